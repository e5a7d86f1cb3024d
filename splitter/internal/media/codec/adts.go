package codec

import (
	"slices"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"
)

// aacSampleRates is indexed by sampling frequency index (ISO/IEC 14496-3 table 1.18).
var aacSampleRates = []int{96000, 88200, 64000, 48000, 44100, 32000, 24000, 22050, 16000, 12000, 11025, 8000, 7350}

const (
	// ADTSHeaderLen is the length of an ADTS header without a CRC.
	ADTSHeaderLen = 7
	// MaxAACFrame is the largest frame that an ADTS header can describe. AAC allows 768 bytes per channel.
	MaxAACFrame = 1<<13 - 1 - ADTSHeaderLen
)

// ADTSConfig is the AAC configuration that an ADTS stream carries (ISO/IEC 13818-7 §6.2). It is comparable.
type ADTSConfig struct {
	objectType, rateIndex, channelConfig byte
	pce                                  aacProgramConfigElement // the layout, if channelConfig is 0 and it is known
}

// NewADTSConfig converts an AudioSpecificConfig with a standard channel layout, and reports whether ADTS can express
// it. HE-AAC is signaled as its AAC-LC core; decoders detect SBR themselves.
func NewADTSConfig(c *mpeg4audio.AudioSpecificConfig) (ADTSConfig, bool) {
	rate, layout := slices.Index(aacSampleRates, c.SampleRate), slices.Index(aacChannels[:8], AACChannels(c))
	ok := rate >= 0 && layout >= 1 && c.Type >= 1 && c.Type <= 4
	return ADTSConfig{objectType: byte(c.Type), rateIndex: byte(rate), channelConfig: byte(max(layout, 0))}, ok
}

// ADTSOf is like NewADTSConfig for an encoded AudioSpecificConfig with any layout of up to eight channels, or with a
// program_config_element.
func ADTSOf(config []byte) (ADTSConfig, bool) {
	c, ok := readAACConfig(&BitReader{Data: config})
	a, _ := NewADTSConfig(&c.AudioSpecificConfig)
	if !ok || int(a.rateIndex) >= len(aacSampleRates) {
		return ADTSConfig{channelConfig: a.channelConfig}, false // enough for Silence
	}
	switch c.channelConfig {
	case 0:
		a.channelConfig, a.pce = 0, c.pce
	case 11: // 6.1
		a.channelConfig, a.pce = 0, a.newPCE("\x00\x10\x11\x01\x30")
	}
	return a, a.Channels() > 0
}

// HasADTSSync reports whether b starts like an ADTS header. A raw frame cannot: it would start with its end element.
func HasADTSSync(b []byte) bool { return len(b) > 1 && b[0] == 0xff && b[1]&0xf6 == 0xf0 }

// ParseADTS parses the ADTS header at the start of b. It returns the length of the header and the size of the frame
// including the header. size is 0 if b starts with no valid header. Channels is 0 if the header leaves the layout to a
// program_config_element; see Split.
func ParseADTS(b []byte) (a ADTSConfig, headerLen, size int) {
	if len(b) < ADTSHeaderLen || !HasADTSSync(b) {
		return ADTSConfig{}, 0, 0
	}
	a = ADTSConfig{objectType: b[2]>>6 + 1, rateIndex: b[2] >> 2 & 15, channelConfig: b[2]&1<<2 | b[3]>>6}
	headerLen, size = ADTSHeaderLen, int(b[3]&3)<<11|int(b[4])<<3|int(b[5]>>5)
	if b[1]&1 == 0 {
		headerLen += 2 + 2*int(b[6]&3) // the positions of further blocks, and the CRC
	}
	if int(a.rateIndex) >= len(aacSampleRates) || size <= headerLen {
		return ADTSConfig{}, 0, 0
	}
	return a, headerLen, size
}

// Split appends to blocks the one to four raw AAC frames within an ADTS frame, and sets a to their configuration. A
// block that cannot be delimited is nil. frame must have the size that ParseADTS returns for it.
//
// Some encoders send a program_config_element only once. Until one arrives, Split infers the layout from the frame.
func (a *ADTSConfig) Split(blocks [][]byte, frame []byte) [][]byte {
	h, headerLen, _ := ParseADTS(frame)
	b, more, hasCRC := frame[headerLen:], int(frame[6]&3), frame[1]&1 == 0
	if h.channelConfig == 0 {
		if r := (BitReader{Data: b}); r.Read(3) == idPCE {
			if p := readPCE(&r, 0); !r.Overrun() && len(p.encoded) < maxAACConfig-2 {
				h.pce = p
			}
		}
		if h.pce.elements == "" && h.rateIndex == a.rateIndex {
			h.pce = a.pce
		}
		if h.pce.elements == "" {
			_, elements := h.scanBlock(b)
			h.pce = h.newPCE(elements)
		}
	}
	if *a = h; more == 0 {
		return append(blocks, b)
	}
	for range more + 1 {
		size, _ := h.scanBlock(b)
		if size == 0 {
			blocks, b = append(blocks, nil), nil
			continue
		}
		if blocks = append(blocks, b[:size]); hasCRC {
			size = min(size+2, len(b))
		}
		b = b[size:]
	}
	return blocks
}

// ObjectType returns the audio object type, which is 2 for AAC-LC.
func (a ADTSConfig) ObjectType() int { return int(a.objectType) }

// SampleRate returns the sample rate in Hz.
func (a ADTSConfig) SampleRate() int { return aacSampleRates[a.rateIndex] }

// Channels returns the number of channels, or 0 if the layout is unknown.
func (a ADTSConfig) Channels() int { return a.elements().channels() }

// HasPCE reports whether a program_config_element gives the layout.
func (a ADTSConfig) HasPCE() bool { return a.pce.elements != "" }

// Standard returns the configuration with the standard layout that is closest to a's. Chromium refuses an
// AudioSpecificConfig with a program_config_element, but follows one within the frames; see WithPCE.
func (a ADTSConfig) Standard() ADTSConfig {
	return ADTSConfig{objectType: a.objectType, rateIndex: a.rateIndex, channelConfig: byte(min(a.Channels(), 7))}
}

func (a ADTSConfig) elements() aacChannelElements {
	if a.HasPCE() {
		return a.pce.elements
	}
	return standardElements[a.channelConfig]
}

// Config returns the AudioSpecificConfig.
func (a ADTSConfig) Config() []byte {
	w := bitWriter{data: []byte{a.objectType<<3 | a.rateIndex>>1, a.rateIndex<<7 | a.channelConfig<<3}}
	if !a.HasPCE() {
		return w.data
	}
	copyPCE(&w, &BitReader{Data: []byte(a.pce.encoded), Pos: 3})
	return append(w.data, 0)
}

// AppendFrame appends an ADTS header and frame, which has at most MaxAACFrame bytes. If the layout needs a
// program_config_element, every frame gets one, so that a player can start anywhere.
func (a ADTSConfig) AppendFrame(b, frame []byte) []byte {
	layout := a.pce.encoded
	if StartsWithPCE(frame) || len(layout)+len(frame) > MaxAACFrame {
		layout = ""
	}
	n := ADTSHeaderLen + len(layout) + len(frame)
	b = append(b, 0xff, 0xf1, (a.objectType-1)<<6|a.rateIndex<<2|a.channelConfig>>2,
		a.channelConfig<<6|byte(n>>11), byte(n>>3), byte(n<<5)|0x1f, 0xfc)
	return append(append(b, layout...), frame...)
}

// StartsWithPCE reports whether a raw frame starts with a program_config_element.
func StartsWithPCE(frame []byte) bool { return len(frame) > 0 && frame[0]>>5 == idPCE }

// WithPCE returns a raw frame of configuration a, starting with a program_config_element. That makes a decoder switch
// to the frame's layout, whatever layout its container declares. The result is frame itself or a new slice.
func (a ADTSConfig) WithPCE(frame []byte) []byte {
	if StartsWithPCE(frame) {
		return frame
	}
	p := a.pce
	if !a.HasPCE() {
		_, elements := a.scanBlock(frame) // encoders number their elements in different ways
		if elements == "" {
			elements = a.elements()
		}
		p = a.newPCE(elements)
	}
	return append([]byte(p.encoded), frame...)
}

// Silence returns a silent raw frame.
func (a ADTSConfig) Silence() []byte {
	var w bitWriter
	for _, e := range []byte(a.elements()) {
		if w.write(int(e), 7); e>>4 == idCPE {
			w.write(1, 1) // a common window, without bands
			w.write(0, 35)
		} else {
			w.write(0, 22)
		}
	}
	w.write(idEND, 3)
	return w.data
}
