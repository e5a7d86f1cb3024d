package mpegts

import (
	"encoding/hex"
	"fmt"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// The formats that the demuxer supports.
var (
	h264Format      = &streamFormat{media: "video", rtpmap: "H264/90000", packetize: packetizeVideo, codec: rtp.H264}
	h265Format      = &streamFormat{media: "video", rtpmap: "H265/90000", packetize: packetizeVideo, codec: rtp.H265}
	adtsFormat      = &streamFormat{media: "audio", packetize: packetizeAudio, read: readADTS, audioCodec: frames.AAC}
	latmFormat      = &streamFormat{media: "audio", packetize: packetizeAudio, read: readLATM, audioCodec: frames.AAC}
	mpegAudioFormat = &streamFormat{media: "audio", packetize: packetizeAudio, read: readMPEG, audioCodec: frames.MPEG}
	ac3Format       = &streamFormat{media: "audio", packetize: packetizeAudio, read: readAC3, audioCodec: frames.AC3}
	opusFormat      = &streamFormat{media: "audio", packetize: packetizeAudio, read: readOpus, audioCodec: frames.Opus}
)

// An audioFrame is a parsed frame of an audio elementary stream.
type audioFrame struct {
	size   int // in bytes, including its header
	ticks  int // duration at rate
	rate   int
	rtpmap string // encoding for the SDP rtpmap attribute
	fmtp   string
	data   []byte // nil if the frame is incomplete
}

// packetizeAudio emits the audio frames of a PES payload as RTP packets.
func packetizeAudio(t *demuxTrack, data []byte, at int64, hasPTS bool, emit func(*demuxTrack, []byte)) {
	t.parseAudio(data, at, hasPTS, func(s *audioFrame) {
		t.packetizer.WriteAudio(t.format.audioCodec, s.data, uint32(t.pts), func(pkt []byte) { emit(t, pkt) })
	})
}

// parseAudio calls put for each audio frame in a PES payload, with t.pts set to the frame's PTS. A frame may continue
// in the next PES packet. The packet's PTS belongs to the first frame that starts in it.
func (t *demuxTrack) parseAudio(data []byte, at int64, hasPTS bool, put func(*audioFrame)) {
	old := len(t.partialFrame)
	b := append(t.partialFrame, data...)
	off, lost := 0, false
	for off < len(b) {
		s, ok := t.format.read(t, b[off:])
		if ok && lost && off+s.size < len(b) { // frame data can look like a sync word
			_, ok = t.format.read(t, b[off+s.size:])
		}
		if lost = !ok; lost {
			off++
			continue
		}
		if s.data == nil {
			break
		}
		if t.rtpmap == "" {
			t.rtpmap, t.fmtp, t.rate = s.rtpmap, s.fmtp, int64(s.rate)
		}
		if off >= old && hasPTS {
			t.pts, t.hasPTS, hasPTS = at*t.rate/90000, true, false
		}
		if !t.noteFormatChange(&s) && t.hasPTS {
			put(&s)
		}
		t.pts += int64(s.ticks)
		off += s.size
	}
	if t.partialFrame = append(b[:0], b[min(off, len(b)):]...); t.truncated || len(t.partialFrame) > maxPayload {
		t.partialFrame = t.partialFrame[:0]
	}
}

// noteFormatChange reports whether a frame's format differs from the track's SDP, and counts consecutive frames with
// the same new format.
func (t *demuxTrack) noteFormatChange(s *audioFrame) bool {
	if s.rtpmap == t.rtpmap && s.fmtp == t.fmtp {
		t.mismatches = 0
		return false
	}
	if is := s.rtpmap + " " + s.fmtp; is != t.mismatchFormat {
		t.mismatchFormat, t.mismatches = is, 0
	}
	t.mismatches++
	return true
}

// frameBody returns the bytes of a frame after its header, or nil if b does not hold the whole frame.
func frameBody(b []byte, header, size int) []byte {
	if len(b) < size {
		return nil
	}
	return b[header:size]
}

func describeAAC(rate, channels int, config []byte) (info, fmtp string) {
	return fmt.Sprintf("MPEG4-GENERIC/%d/%d", rate, channels),
		"sizelength=13;indexlength=3;indexdeltalength=3;config=" + hex.EncodeToString(config)
}

// readADTS parses an AAC frame with an ADTS header.
func readADTS(_ *demuxTrack, b []byte) (s audioFrame, ok bool) {
	if b[0] != 0xff || len(b) > 1 && b[1]&0xf6 != 0xf0 {
		return s, false
	}
	if len(b) < 9 {
		return s, true
	}
	adts, header, size := codec.ParseADTS(b)
	if size == 0 {
		return s, false
	}
	s = audioFrame{size: size, ticks: 1024, rate: adts.SampleRate(), data: frameBody(b, header, size)}
	if s.data != nil {
		s.rtpmap, s.fmtp = describeAAC(s.rate, adts.Channels(), adts.Config())
	}
	return s, true
}

// readLATM parses an AAC frame in LOAS/LATM, which repeats its configuration in band (ISO/IEC 14496-3 §1.7).
func readLATM(t *demuxTrack, b []byte) (s audioFrame, ok bool) {
	if b[0] != 0x56 || len(b) > 1 && b[1]&0xe0 != 0xe0 {
		return s, false
	}
	if len(b) < 3 {
		return s, true
	}
	size := 3 + (int(b[1]&0x1f)<<8 | int(b[2]))
	s.size = size
	element := frameBody(b, 3, size)
	if element == nil {
		return s, true
	}
	x := mpeg4audio.AudioMuxElement{MuxConfigPresent: true, StreamMuxConfig: t.latmConfig}
	if x.Unmarshal(element) != nil || len(x.Payloads) != 1 || len(x.Payloads[0]) != 1 || len(x.Payloads[0][0]) != 1 {
		return s, false
	}
	t.latmConfig = x.StreamMuxConfig
	info := t.latmConfig.Programs[0].Layers[0].AudioSpecificConfig
	config, err := info.Marshal()
	if s.data = x.Payloads[0][0][0]; err != nil || info.SampleRate <= 0 || len(s.data) == 0 ||
		len(s.data) > maxLATMFrame {
		return s, false
	}
	s.ticks, s.rate = 1024, info.SampleRate
	s.rtpmap, s.fmtp = describeAAC(s.rate, info.ChannelCount, config)
	return s, true
}

// maxLATMFrame is the largest AAC frame whose size fits the 13 bits of an RTP AU header.
const maxLATMFrame = 1<<13 - 1

func readMPEG(_ *demuxTrack, b []byte) (s audioFrame, ok bool) {
	if len(b) < 4 {
		return s, b[0] == 0xff
	}
	h, ok := frames.MPEGHeader(b)
	if !ok {
		return s, false
	}
	return audioFrame{
		size: h.Size, ticks: h.Ticks(90000), rate: 90000, rtpmap: "MPA/90000", data: frameBody(b, 0, h.Size),
	}, true
}

func readAC3(_ *demuxTrack, b []byte) (s audioFrame, ok bool) {
	if len(b) < 8 {
		return s, b[0] == 0x0b
	}
	h, ok := frames.AC3Header(b)
	if !ok {
		return s, false
	}
	return audioFrame{
		size: h.Size, ticks: h.Samples, rate: h.Rate, rtpmap: fmt.Sprintf("AC3/%d/%d", h.Rate, h.Channels),
		data: frameBody(b, 0, h.Size),
	}, true
}

// readOpus parses an Opus packet with its TS control header.
func readOpus(_ *demuxTrack, b []byte) (s audioFrame, ok bool) {
	if b[0] != 0x7f || len(b) > 1 && b[1]&0xe0 != 0xe0 {
		return s, false
	}
	if len(b) < 3 {
		return s, true
	}
	header, size := 2, 0
	for header < len(b) {
		n := int(b[header])
		header, size = header+1, size+n
		if n < 255 {
			break
		}
	}
	for flag := byte(0x10); flag >= 0x08; flag >>= 1 { // start and end trim fields
		if b[1]&flag != 0 {
			header += 2
		}
	}
	s = audioFrame{size: header + size, rate: 48000, rtpmap: "opus/48000/2", data: frameBody(b, header, header+size)}
	if size == 0 {
		return s, false
	}
	if s.data != nil {
		s.ticks = frames.OpusTicks(s.data)
	}
	return s, true
}
