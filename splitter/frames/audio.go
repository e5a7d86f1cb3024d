package frames

import (
	"encoding/hex"
	"strings"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
)

// An AudioCodec is an audio encoding name from SDP, in upper case.
type AudioCodec string

// The supported audio codecs.
const (
	AAC   AudioCodec = "MPEG4-GENERIC" // RFC 3640
	MPEG  AudioCodec = "MPA"           // MPEG audio, including MP3 (RFC 2250)
	AC3   AudioCodec = "AC3"           // RFC 4184
	Opus  AudioCodec = "OPUS"          // RFC 7587
	Mulaw AudioCodec = "PCMU"          // G.711; each packet counts as one frame
	Alaw  AudioCodec = "PCMA"
)

// An AudioDepacketizer extracts the frames from the RTP packets of one audio track. Its Voice field is the codec.
type AudioDepacketizer struct {
	Voice    AudioCodec
	Rate     int // RTP clock rate
	Channels int // from the SDP; at least 1

	Config []byte // the encoded AudioSpecificConfig, for AAC
	AAC    mpeg4audio.AudioSpecificConfig

	aac     aacDepacketizer
	partial []byte // a fragmented MPEG audio or AC-3 frame
}

// NewAudioDepacketizer returns a depacketizer for an audio track, or nil if its codec or configuration is unsupported.
func NewAudioDepacketizer(m *sdp.Media) *AudioDepacketizer {
	s := &AudioDepacketizer{
		Voice: AudioCodec(strings.ToUpper(m.Encoding)), Rate: m.ClockRate, Channels: max(1, atoi(m.Channels)),
	}
	if m.Type != "audio" {
		return nil
	}
	switch s.Voice {
	case Opus: // always 48 kHz stereo in RTP
		s.Rate, s.Channels = 48000, 2
	case AAC:
		if !s.configureAAC(m.Fmtp) {
			return nil
		}
	case MPEG, AC3, Mulaw, Alaw:
	default:
		return nil
	}
	if !isAudioRate(s.Rate) {
		return nil
	}
	return s
}

// isAudioRate reports whether rate is a plausible sample rate or RTP clock rate for audio. Muxers size silence by it,
// and rely on every frame lasting at least one tick.
func isAudioRate(rate int) bool { return rate >= 1000 && rate <= 384000 }

// configureAAC reads the AAC parameters from an fmtp attribute. Without a valid config it assumes AAC-LC.
func (s *AudioDepacketizer) configureAAC(fmtp string) (ok bool) {
	var err error
	s.aac = aacDepacketizer{
		sizeLength: atoi(fmtpValue(fmtp, "sizelength")), indexLength: atoi(fmtpValue(fmtp, "indexlength")),
	}
	if s.Config, err = hex.DecodeString(fmtpValue(fmtp, "config")); err != nil || s.AAC.Unmarshal(s.Config) != nil {
		s.AAC = mpeg4audio.AudioSpecificConfig{
			Type: mpeg4audio.ObjectTypeAACLC, SampleRate: s.Rate, ChannelCount: s.Channels,
		}
		if s.Config, err = s.AAC.Marshal(); err != nil {
			return false
		}
	}
	return isAudioRate(s.AAC.SampleRate) && s.aac.sizeLength >= 0 && s.aac.indexLength >= 0
}

// Depacketize consumes an RTP packet, and calls put for each complete frame with its RTP timestamp and its duration in
// ticks. The frame is valid only during that call.
func (s *AudioDepacketizer) Depacketize(pkt []byte, put func(frame []byte, ts uint32, ticks int)) {
	ts := rtp.Timestamp(pkt)
	emit := func(frame []byte, ticks int) {
		if ticks > 0 && len(frame) > 0 && (s.Voice != AAC || len(frame) <= codec.MaxAACFrame) {
			put(frame, ts, ticks)
		}
		ts += uint32(ticks)
	}
	switch p := rtp.Payload(pkt); s.Voice {
	case AAC:
		ticks := 1024 * s.Rate / s.AAC.SampleRate
		s.aac.split(p, func(frame []byte) { emit(frame, ticks) })
	case Opus:
		emit(p, OpusTicks(p))
	case Mulaw, Alaw:
		emit(p, len(p)/s.Channels)
	case MPEG:
		s.depacketizeMPEG(p, emit)
	case AC3:
		s.depacketizeAC3(p, emit)
	}
}

// An aacDepacketizer extracts AAC frames from RTP payloads (RFC 3640 §3.2).
type aacDepacketizer struct {
	sizeLength, indexLength int // AU header fields, in bits; both 0 if there are no headers
	partial                 []byte
}

func (a *aacDepacketizer) split(p []byte, put func(frame []byte)) {
	bits := a.sizeLength + a.indexLength
	if bits == 0 {
		put(p)
		return
	}
	if bits != 8 && bits != 16 || len(p) < 2 {
		return
	}
	n := (int(p[0])<<8 | int(p[1])) / bits
	headers, data := p[2:], p[min(len(p), 2+n*bits/8):]
	for i := range n {
		if len(headers) < (i+1)*bits/8 || len(data) == 0 {
			return
		}
		size := int(headers[i*bits/8])
		if bits == 16 {
			size = size<<8 | int(headers[2*i+1])
		}
		if size >>= a.indexLength; size > len(data) { // a fragment
			a.reassemble(data, size, put)
			return
		}
		a.partial = a.partial[:0]
		put(data[:size])
		data = data[size:]
	}
}

// reassemble joins the fragments of a frame. Each fragment's header gives the size of the whole frame.
func (a *aacDepacketizer) reassemble(part []byte, size int, put func(frame []byte)) {
	if a.partial = append(a.partial, part...); len(a.partial) >= size {
		if len(a.partial) == size {
			put(a.partial)
		}
		a.partial = a.partial[:0]
	}
}

// OpusTicks returns the duration of an Opus packet at 48 kHz, from its TOC byte (RFC 6716 §3.1).
func OpusTicks(p []byte) int {
	if len(p) == 0 {
		return 0
	}
	ticks := 0
	switch mode := int(p[0] >> 3); {
	case mode < 12:
		ticks = []int{480, 960, 1920, 2880}[mode&3]
	case mode < 16:
		ticks = []int{480, 960}[mode&1]
	default:
		ticks = 120 << (mode & 3)
	}
	switch p[0] & 3 {
	case 0:
		return ticks
	case 3:
		if len(p) > 1 {
			return ticks * int(p[1]&63)
		}
	}
	return 2 * ticks
}
