package frames

import (
	"bytes"
	"cmp"
	"encoding/hex"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/splitter/internal/media/codec"
)

// An aacAUHeaderLayout holds the widths in bits of the header fields in an AAC RTP payload (RFC 3640 §3.2.1, §3.2.2).
// gortsplib's decoder is not used, because it supports only size, index and indexDelta, and needs marker bits.
type aacAUHeaderLayout struct {
	size, index, indexDelta int
	ctsDelta, dtsDelta      int // each follows a flag that says whether it is present
	flags                   int // RAP-flag and Stream-state
	auxiliarySize           int

	constantSize int  // of a frame in bytes, if size is 0
	hasHeaders   bool // the payload has an AU header section
}

// parseAULayout reads a layout from an fmtp attribute.
func parseAULayout(fmtp string) (l aacAUHeaderLayout, ok bool) {
	ok = true
	width := func(name string) int {
		n := atoi(codec.FmtpValue(fmtp, name))
		ok = ok && n >= 0 && n <= 32
		return n
	}
	l = aacAUHeaderLayout{
		size: width("sizelength"), index: width("indexlength"), indexDelta: width("indexdeltalength"),
		ctsDelta: width("ctsdeltalength"), dtsDelta: width("dtsdeltalength"),
		flags:         width("randomaccessindication") + width("streamstateindication"),
		auxiliarySize: width("auxiliarydatasizelength"),
		constantSize:  max(0, atoi(codec.FmtpValue(fmtp, "constantsize"))),
	}
	l.hasHeaders = l.size+l.index+l.indexDelta+l.ctsDelta+l.dtsDelta+l.flags > 0
	return l, ok
}

// readHeader reads an AU header, and returns the size of its frame, or 0 if the layout does not give one. Like ffmpeg,
// it ignores the index and the time deltas, so interleaved frames are not put in order.
func (l *aacAUHeaderLayout) readHeader(r *codec.BitReader, indexWidth int) (size int) {
	size = r.Read(l.size)
	r.Pos += indexWidth
	for _, width := range [...]int{l.ctsDelta, l.dtsDelta} {
		if width > 0 && r.Flag() {
			r.Pos += width
		}
	}
	r.Pos += l.flags
	if l.size == 0 {
		return l.constantSize
	}
	return size
}

// indexDeltaWidth returns the width of AU-Index-delta, the index field of all AU headers but the first. Many sources
// make it as wide as AU-Index without declaring that. The length of the AU header section shows whether they do.
func (l *aacAUHeaderLayout) indexDeltaWidth(sectionBits int) int {
	if n := l.size + l.index + l.flags; l.indexDelta == 0 && l.ctsDelta+l.dtsDelta == 0 && n > 0 && sectionBits%n == 0 {
		return l.index
	}
	return l.indexDelta
}

// configureAAC reads the parameters of RFC 3640 from an fmtp attribute. Without a valid config it assumes AAC-LC.
func (s *AudioDepacketizer) configureAAC(fmtp string) (ok bool) {
	const lowDelay, escape = 23, 31 // object types of AAC-LD, and of AAC-ELD and USAC
	if s.layout, ok = parseAULayout(fmtp); !ok {
		return false
	}
	if config, err := hex.DecodeString(codec.FmtpValue(fmtp, "config")); err == nil {
		if s.setAACConfig(config) {
			return true
		}
		if c, isValid := codec.ParseAACConfig(config); isValid || c.Type == lowDelay || c.Type == escape {
			return false
		}
	}
	return s.setAACLC(s.Rate, s.Channels)
}

func aacLC(rate, channels int) mpeg4audio.AudioSpecificConfig {
	return mpeg4audio.AudioSpecificConfig{Type: mpeg4audio.ObjectTypeAACLC, SampleRate: rate, ChannelCount: channels}
}

// setAACLC switches to AAC-LC with a standard layout, and reports whether there is one.
func (s *AudioDepacketizer) setAACLC(rate, channels int) (ok bool) {
	config, err := aacLC(rate, channels).Marshal()
	return err == nil && s.setAACConfig(config)
}

// setAACConfig switches to an AudioSpecificConfig, unless it is invalid.
func (s *AudioDepacketizer) setAACConfig(config []byte) (ok bool) {
	if s.Config != nil && bytes.Equal(config, s.Config) {
		return true
	}
	c, ok := codec.ParseAACConfig(config)
	if !ok || !isAudioRate(c.SampleRate) {
		return false
	}
	s.AAC, s.Config, s.params = c, config, nil
	s.adts, s.fitsADTS = codec.ADTSOf(config)
	return true
}

// depacketizeAAC extracts the frames of a payload (RFC 3640 §3.2).
func (s *AudioDepacketizer) depacketizeAAC(p []byte, put func(frame []byte)) {
	l := &s.layout
	if codec.HasADTSSync(p) && l.hasHeaders { // the source sends no AU headers after all
		put(p)
		return
	}
	r, headersEnd := codec.BitReader{Data: p}, 0
	if l.hasHeaders {
		headersEnd = 16 + r.Read(16)
	}
	rest := codec.BitReader{Data: p, Pos: (headersEnd + 7) &^ 7}
	auxiliaryBits := rest.Read(l.auxiliarySize)
	if rest.Pos += auxiliaryBits; auxiliaryBits < 0 || rest.Pos < 0 || rest.Overrun() {
		return
	}
	indexWidth, deltaWidth := l.index, l.indexDeltaWidth(headersEnd-16)
	for data := p[(rest.Pos+7)/8:]; len(data) > 0; indexWidth = deltaWidth {
		size := l.readHeader(&r, indexWidth)
		switch {
		case r.Pos > headersEnd || size < 0:
			return
		case size > len(data):
			s.reassembleAAC(data, size, put)
			return
		case size == 0 && l.size == 0:
			size = len(data)
		}
		s.partial = s.partial[:0]
		put(data[:size])
		data = data[size:]
	}
}

// reassembleAAC joins the fragments of a frame. Each fragment's header gives the size of the whole frame.
func (s *AudioDepacketizer) reassembleAAC(part []byte, size int, put func(frame []byte)) {
	if size > codec.MaxAACFrame+codec.ADTSHeaderLen {
		return
	}
	if s.partial = append(s.partial, part...); len(s.partial) >= size {
		if len(s.partial) == size {
			put(s.partial)
		}
		s.partial = s.partial[:0]
	}
}

// stripADTS emits an AAC frame, or the frames within it if the source has left ADTS headers on.
func (s *AudioDepacketizer) stripADTS(b []byte, emit func(frame []byte, ticks int)) {
	if !codec.HasADTSSync(b) {
		emit(b, s.aacTicks())
		return
	}
	for {
		_, _, size := codec.ParseADTS(b)
		if size == 0 || size > len(b) {
			return
		}
		s.frames = s.inBand.Split(s.frames[:0], b[:size])
		s.followADTS()
		for _, frame := range s.frames {
			emit(frame, s.aacTicks())
		}
		b = b[size:]
	}
}

// followADTS switches to the configuration of the last ADTS frame. That describes the audio better than the SDP does,
// except for a profile other than AAC-LC, or mono or stereo without a channel configuration, which are often a camera's
// mistakes.
func (s *AudioDepacketizer) followADTS() {
	h := &s.inBand
	switch channels := cmp.Or(h.Channels(), codec.AACChannels(&s.AAC)); {
	case *h == s.adts:
	case h.HasPCE() && channels > 2, s.adts.HasPCE() && h.Channels() > 0:
		s.setAACConfig(h.Config())
	case h.SampleRate() != s.AAC.SampleRate, channels != codec.AACChannels(&s.AAC),
		h.ObjectType() == int(mpeg4audio.ObjectTypeAACLC) && s.AAC.Type != mpeg4audio.ObjectTypeAACLC:
		s.setAACLC(h.SampleRate(), channels)
	}
}

// aacTicks returns the duration of the next AAC frame. If the RTP clock is not the sample rate, rounding does not add
// up.
func (s *AudioDepacketizer) aacTicks() int {
	n := codec.AACFrameSamples(&s.AAC)*s.Rate + s.tickRemainder
	s.tickRemainder = n % s.AAC.SampleRate
	return n / s.AAC.SampleRate
}
