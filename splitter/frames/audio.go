package frames

import (
	"strings"
	"sync/atomic"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
)

// An AudioCodec is an audio encoding name from SDP, in upper case.
type AudioCodec string

// The supported audio codecs.
const (
	AAC   AudioCodec = "MPEG4-GENERIC" // RFC 3640; also stands for MP4A-LATM (RFC 6416)
	MPEG  AudioCodec = "MPA"           // MPEG audio, including MP3 (RFC 2250)
	AC3   AudioCodec = "AC3"           // RFC 4184
	EAC3  AudioCodec = "EAC3"          // RFC 4598; a frame is the syncframes of all substreams for one time
	Opus  AudioCodec = "OPUS"          // RFC 7587; also stands for multiopus
	Mulaw AudioCodec = "PCMU"          // G.711; each packet counts as one frame
	Alaw  AudioCodec = "PCMA"
)

// An AudioDepacketizer extracts the frames from the RTP packets of one audio track. Its Voice field is the codec.
type AudioDepacketizer struct {
	Voice    AudioCodec
	Rate     int // RTP clock rate
	Channels int // from the SDP; at least 1

	// Config is the encoded AudioSpecificConfig, for AAC. It and AAC change if the stream signals another one in band.
	// For Opus with several streams, Config is the channel mapping table (RFC 7845 §5.1.1).
	Config []byte
	AAC    mpeg4audio.AudioSpecificConfig

	adts          codec.ADTSConfig // Config in another form
	fitsADTS      bool
	inBand        codec.ADTSConfig // of the last ADTS frame
	frames        [][]byte         // scratch space for the frames within it
	tickRemainder int              // see aacTicks

	layout      aacAUHeaderLayout
	latm        *latmDepacketizer // nil for other payload formats
	lacksConfig atomic.Bool       // Config is a placeholder
	barren      atomic.Int32      // AAC packets since the last frame, up to maxBarrenPackets

	sequence  sequenceTracker
	partial   []byte // a fragmented frame
	partialTS uint32
	eac3      eac3Assembler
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
	case "MULTIOPUS":
		mapping := codec.ParseOpusMapping(fmtpValue(m.Fmtp, "num_streams"), fmtpValue(m.Fmtp, "coupled_streams"),
			fmtpValue(m.Fmtp, "channel_mapping"))
		if mapping == nil {
			return nil
		}
		s.Voice, s.Rate, s.Channels, s.Config = Opus, 48000, mapping.Channels(), mapping
	case AAC:
		if !s.configureAAC(m.Fmtp) {
			return nil
		}
	case "MP4A-LATM":
		s.Voice = AAC
		s.configureLATM(m.Fmtp)
	case MPEG, AC3, EAC3, Mulaw, Alaw:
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

// Depacketize consumes an RTP packet, and calls put for each complete frame with its RTP timestamp and its duration in
// ticks. The frame is valid only during that call.
func (s *AudioDepacketizer) Depacketize(pkt []byte, put func(frame []byte, ts uint32, ticks int)) {
	ts := rtp.Timestamp(pkt)
	afterLoss, isStale := s.sequence.observe(pkt)
	if isStale {
		return
	}
	if afterLoss || (s.Voice == AAC || s.Voice == EAC3) && ts != s.partialTS {
		s.partial, s.partialTS = s.partial[:0], ts
	}
	hasFrame := false
	emit := func(frame []byte, ticks int) {
		if ticks > 0 && len(frame) > 0 && (s.Voice != AAC || len(frame) <= codec.MaxAACFrame) {
			put(frame, ts, ticks)
			hasFrame = true
		}
		ts += uint32(ticks)
	}
	switch p := rtp.Payload(pkt); s.Voice {
	case AAC:
		emitAAC := func(frame []byte) { s.stripADTS(frame, emit) }
		if s.latm != nil {
			s.depacketizeLATM(pkt, afterLoss, emitAAC)
		} else {
			s.depacketizeAAC(p, emitAAC)
		}
		s.countBarren(hasFrame)
	case Opus:
		emit(p, OpusTicks(p))
	case Mulaw, Alaw:
		emit(p, len(p)/s.Channels)
	case MPEG:
		s.depacketizeMPEG(p, emit)
	case AC3:
		s.depacketizeAC3(p, emit)
	case EAC3:
		s.depacketizeEAC3(p, ts, put)
	}
}

// maxBarrenPackets is how many consecutive AAC packets may yield no frame before Err returns an error. That is about a
// second of audio.
const maxBarrenPackets = 50

func (s *AudioDepacketizer) countBarren(hasFrame bool) {
	if n := s.barren.Load(); hasFrame && n > 0 {
		s.barren.Store(0)
	} else if !hasFrame && n < maxBarrenPackets {
		s.barren.Store(n + 1)
	}
}

// Err returns an error that names the codec while the track's configuration is unknown, or its AAC packets yield no
// frames. It is safe for concurrent use.
func (s *AudioDepacketizer) Err() error {
	if s.lacksConfig.Load() {
		return codec.NewTrackError("audio", string(s.Voice), codec.ErrNoAudioConfig)
	}
	if s.barren.Load() == maxBarrenPackets {
		return codec.NewTrackError("audio", string(s.Voice), codec.ErrBadAudio)
	}
	return nil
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
