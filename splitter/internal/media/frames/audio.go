package frames

import (
	"sync/atomic"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// An AudioDepacketizer extracts the frames from the RTP packets of one audio track. Its Voice field is the codec.
type AudioDepacketizer struct {
	Voice    media.Codec
	Rate     int // RTP clock rate
	Channels int // from the SDP; at least 1

	// Config is the encoded AudioSpecificConfig, for AAC. It and AAC change if the stream signals another one in band.
	// For Opus with several streams, Config is the channel mapping table (RFC 7845 §5.1.1).
	Config []byte
	AAC    mpeg4audio.AudioSpecificConfig

	params        *media.AudioParams // the last result of Params, unless Config has changed
	adts          codec.ADTSConfig   // Config in another form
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
	return newAudioDepacketizer(new(media.TrackOf(m, 0)))
}

// AudioParamsOf returns the configuration that a track declares, or nil if it is not supported audio.
func AudioParamsOf(t *media.Track) *media.AudioParams {
	if s := newAudioDepacketizer(t); s != nil {
		return s.Params()
	}
	return nil
}

func newAudioDepacketizer(t *media.Track) *AudioDepacketizer {
	if t.Kind != media.Audio {
		return nil
	}
	s := &AudioDepacketizer{Voice: t.Codec, Rate: t.ClockRate, Channels: max(1, t.Channels)}
	switch s.Voice {
	case media.Opus: // always stereo in RTP
		s.Channels = 2
	case media.MultiOpus:
		mapping := codec.ParseOpusMapping(codec.FmtpValue(t.Config, "num_streams"),
			codec.FmtpValue(t.Config, "coupled_streams"), codec.FmtpValue(t.Config, "channel_mapping"))
		if mapping == nil {
			return nil
		}
		s.Voice, s.Channels, s.Config = media.Opus, mapping.Channels(), mapping
	case media.AAC:
		if !s.configureAAC(t.Config) {
			return nil
		}
	case media.LATM:
		s.Voice = media.AAC
		s.configureLATM(t.Config)
	case media.MPEGAudio, media.AC3, media.EAC3, media.Mulaw, media.Alaw:
	default:
		return nil
	}
	if !isAudioRate(s.Rate) {
		return nil
	}
	return s
}

// Params returns the current configuration.
func (s *AudioDepacketizer) Params() *media.AudioParams {
	if s.params == nil {
		s.params = &media.AudioParams{
			Codec: s.Voice, Channels: s.Channels, Config: s.Config, AAC: s.AAC, ADTS: s.adts, FitsADTS: s.fitsADTS,
			IsPlaceholder: s.lacksConfig.Load(),
		}
	}
	return s.params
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
	if afterLoss || (s.Voice == media.AAC || s.Voice == media.EAC3) && ts != s.partialTS {
		s.partial, s.partialTS = s.partial[:0], ts
	}
	hasFrame := false
	emit := func(frame []byte, ticks int) {
		if ticks > 0 && len(frame) > 0 && (s.Voice != media.AAC || len(frame) <= codec.MaxAACFrame) {
			put(frame, ts, ticks)
			hasFrame = true
		}
		ts += uint32(ticks)
	}
	switch p := rtp.Payload(pkt); s.Voice {
	case media.AAC:
		emitAAC := func(frame []byte) { s.stripADTS(frame, emit) }
		if s.latm != nil {
			s.depacketizeLATM(pkt, afterLoss, emitAAC)
		} else {
			s.depacketizeAAC(p, emitAAC)
		}
		s.countBarren(hasFrame)
	case media.Opus:
		emit(p, OpusTicks(p))
	case media.Mulaw, media.Alaw:
		emit(p, len(p)/s.Channels)
	case media.MPEGAudio:
		s.depacketizeMPEG(p, emit)
	case media.AC3:
		s.depacketizeAC3(p, emit)
	case media.EAC3:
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
