package frames

import (
	"cmp"
	"encoding/hex"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/splitter/internal/format/codec"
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
		n := atoi(fmtpValue(fmtp, name))
		ok = ok && n >= 0 && n <= 32
		return n
	}
	l = aacAUHeaderLayout{
		size: width("sizelength"), index: width("indexlength"), indexDelta: width("indexdeltalength"),
		ctsDelta: width("ctsdeltalength"), dtsDelta: width("dtsdeltalength"),
		flags:         width("randomaccessindication") + width("streamstateindication"),
		auxiliarySize: width("auxiliarydatasizelength"), constantSize: max(0, atoi(fmtpValue(fmtp, "constantsize"))),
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
	var err error
	if s.Config, err = hex.DecodeString(fmtpValue(fmtp, "config")); err == nil {
		if s.AAC, ok = codec.ParseAACConfig(s.Config); ok {
			return isAudioRate(s.AAC.SampleRate)
		}
	}
	if s.AAC.Type == lowDelay || s.AAC.Type == escape {
		return false
	}
	s.AAC = aacLC(s.Rate, s.Channels)
	s.Config, err = s.AAC.Marshal()
	return err == nil
}

func aacLC(rate, channels int) mpeg4audio.AudioSpecificConfig {
	return mpeg4audio.AudioSpecificConfig{Type: mpeg4audio.ObjectTypeAACLC, SampleRate: rate, ChannelCount: channels}
}

// setAACConfig switches to the AAC configuration c. It returns false if c is invalid or an ADTS header cannot express
// it.
func (s *AudioDepacketizer) setAACConfig(c mpeg4audio.AudioSpecificConfig) (ok bool) {
	if c == s.AAC {
		return true
	}
	config, err := c.Marshal()
	if _, ok = codec.NewADTS(&c); !ok || err != nil {
		return false
	}
	s.AAC, s.Config = c, config
	return true
}

// depacketizeAAC extracts the frames of a payload (RFC 3640 §3.2).
func (s *AudioDepacketizer) depacketizeAAC(p []byte, put func(frame []byte)) {
	l := &s.layout
	if hasADTSSync(p) && l.hasHeaders { // the source sends no AU headers after all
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

// hasADTSSync reports whether b starts like an ADTS header. A raw frame cannot: it would start with its end element.
func hasADTSSync(b []byte) bool { return len(b) > 1 && b[0] == 0xff && b[1]&0xf6 == 0xf0 }

// stripADTS emits an AAC frame, or the frames within it if the source has left ADTS headers on. Those headers describe
// the audio better than the SDP does, except for a profile other than AAC-LC, which is often a camera's mistake.
func (s *AudioDepacketizer) stripADTS(b []byte, emit func(frame []byte, ticks int)) {
	if !hasADTSSync(b) {
		emit(b, s.aacTicks())
		return
	}
	for {
		h, headerLen, size := codec.ParseADTSAnyLayout(b)
		if size == 0 || size > len(b) {
			return
		}
		channels := cmp.Or(h.Channels(), s.AAC.ChannelCount)
		if h.SampleRate() != s.AAC.SampleRate || channels != s.AAC.ChannelCount ||
			h.ObjectType() == int(mpeg4audio.ObjectTypeAACLC) && s.AAC.Type != mpeg4audio.ObjectTypeAACLC {
			s.setAACConfig(aacLC(h.SampleRate(), channels))
		}
		emit(b[headerLen:size], s.aacTicks())
		b = b[size:]
	}
}

// aacTicks returns the duration of an AAC frame.
func (s *AudioDepacketizer) aacTicks() int {
	if s.AAC.FrameLengthFlag {
		return 960 * s.Rate / s.AAC.SampleRate
	}
	return 1024 * s.Rate / s.AAC.SampleRate
}
