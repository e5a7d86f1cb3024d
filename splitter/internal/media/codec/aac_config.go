package codec

import (
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"
)

// maxAACConfig is the size of the longest AudioSpecificConfig that fits in an esds box with one-byte lengths.
const maxAACConfig = 104

// aacChannels is indexed by channel configuration (ISO/IEC 14496-3 table 1.19).
var aacChannels = [16]int{1: 1, 2, 3, 4, 5, 6, 8, 11: 7, 8, 24, 8}

// ParseAACConfig parses an AudioSpecificConfig (ISO/IEC 14496-3 §1.6.2.1) of AAC Main, LC, SSR or LTP, with or without
// SBR. mediacommon accepts only AAC-LC, and no program_config_element. c.Type is set even if ok is false.
func ParseAACConfig(b []byte) (c mpeg4audio.AudioSpecificConfig, ok bool) {
	x, ok := readAACConfig(&BitReader{Data: b})
	return x.AudioSpecificConfig, ok && len(b) <= maxAACConfig
}

// AACFrameSamples returns the duration of a frame at c.SampleRate.
func AACFrameSamples(c *mpeg4audio.AudioSpecificConfig) int {
	if c.FrameLengthFlag {
		return 960
	}
	return 1024
}

// AACChannels returns the number of channels of a configuration from ParseAACConfig.
func AACChannels(c *mpeg4audio.AudioSpecificConfig) int {
	//lint:ignore SA1019 its replacement, ChannelConfig, cannot express the layout of a program_config_element
	return c.ChannelCount
}

// An aacConfig is an AudioSpecificConfig with its channel layout.
type aacConfig struct {
	mpeg4audio.AudioSpecificConfig
	channelConfig int
	pce           aacProgramConfigElement // if channelConfig is 0
}

func readAACConfig(r *BitReader) (c aacConfig, ok bool) {
	start := r.Pos
	c.Type, c.SampleRate = mpeg4audio.ObjectType(r.Read(5)), readAACSampleRate(r)
	c.channelConfig = r.Read(4)
	if c.Type == mpeg4audio.ObjectTypeSBR || c.Type == mpeg4audio.ObjectTypePS {
		c.ExtensionType, c.ExtensionSampleRate = c.Type, readAACSampleRate(r)
		c.Type = mpeg4audio.ObjectType(r.Read(5))
	}
	c.FrameLengthFlag = r.Flag()
	if c.DependsOnCoreCoder = r.Flag(); c.DependsOnCoreCoder {
		c.CoreCoderDelay = uint16(r.Read(14))
	}
	hasExtension := r.Flag()
	channels := aacChannels[c.channelConfig]
	if c.channelConfig == 0 {
		c.pce = readPCE(r, start)
		channels = c.pce.elements.channels()
	}
	//lint:ignore SA1019 see AACChannels
	c.ChannelCount = channels
	if hasExtension {
		r.Pos++ // extensionFlag3
	}
	return c, c.Type >= 1 && c.Type <= 4 && c.SampleRate > 0 && channels > 0 && !r.Overrun()
}

// readAACSampleRate reads a sampling frequency index, or an explicit rate. It returns 0 for a reserved index.
func readAACSampleRate(r *BitReader) int {
	switch i := r.Read(4); {
	case i < len(aacSampleRates):
		return aacSampleRates[i]
	case i == 15:
		return r.Read(24)
	}
	return 0
}

// The IDs of the syntactic elements of a raw_data_block (ISO/IEC 14496-3 table 4.85).
const (
	idSCE = iota // single channel
	idCPE        // channel pair
	idCCE        // coupling channel
	idLFE
	idDSE // data stream
	idPCE // program config
	idFIL
	idEND
)

// aacChannelElements lists the elements of an AAC frame that carry channels. Each byte is ID<<4 | instance tag.
type aacChannelElements string

// standardElements is indexed by channel configuration.
var standardElements = [8]aacChannelElements{
	"", "\x00", "\x10", "\x00\x10", "\x00\x10\x01", "\x00\x10\x11", "\x00\x10\x11\x30", "\x00\x10\x11\x12\x30",
}

func (all aacChannelElements) channels() int {
	n := len(all)
	for _, e := range []byte(all) {
		if e>>4 == idCPE {
			n++
		}
	}
	return n
}

// An aacProgramConfigElement is a program_config_element, which assigns channel elements to speakers (ISO/IEC 14496-3
// table 4.2).
type aacProgramConfigElement struct {
	encoded  string // as at the start of a raw_data_block: with its ID, in whole bytes, and without a comment
	elements aacChannelElements
}

// readPCE reads a program_config_element. Its byte alignment counts from the bit position origin.
func readPCE(r *BitReader, origin int) aacProgramConfigElement {
	var w bitWriter
	w.write(idPCE, 3)
	elements := copyPCE(&w, r)
	r.align(origin)
	commentLen := r.Read(8)
	r.Pos += 8 * commentLen
	return aacProgramConfigElement{string(append(w.data, 0)), elements}
}

// copyPCE copies the fields of a program_config_element up to its byte alignment.
func copyPCE(w *bitWriter, r *BitReader) aacChannelElements {
	w.copy(r, 10)                                      // tag, object type and sampling frequency index
	full := w.copy(r, 4) + w.copy(r, 4) + w.copy(r, 4) // front, side and back
	lfe, data, coupling := w.copy(r, 2), w.copy(r, 3), w.copy(r, 4)
	for _, mixdownWidth := range [...]int{4, 4, 3} {
		w.copy(r, mixdownWidth*w.copy(r, 1))
	}
	var elements []byte
	for range full {
		elements = append(elements, byte(w.copy(r, 5)))
	}
	for range lfe {
		elements = append(elements, idLFE<<4|byte(w.copy(r, 4)))
	}
	for range 4*data + 5*coupling {
		w.copy(r, 1)
	}
	return aacChannelElements(elements)
}

// newPCE returns a program_config_element that places elements as the standard channel configurations do: those up to
// the first pair in front, and the others behind. It returns the zero value if there are none or too many.
func (a ADTSConfig) newPCE(elements aacChannelElements) aacProgramConfigElement {
	var front, back, lfe []byte
	for _, e := range []byte(elements) {
		switch {
		case e>>4 == idLFE:
			lfe = append(lfe, e)
		case aacChannelElements(front).channels() == len(front):
			front = append(front, e)
		default:
			back = append(back, e)
		}
	}
	if len(front) == 0 || len(front)+len(back) > 15 || len(lfe) > 3 {
		return aacProgramConfigElement{}
	}
	var w bitWriter
	w.write(idPCE<<10|int(a.objectType-1)<<4|int(a.rateIndex), 13)
	w.write(len(front)<<10|len(back)<<2|len(lfe), 14)
	w.write(0, 10) // no data or coupling elements, and no mixdown
	for _, e := range append(front, back...) {
		w.write(int(e), 5)
	}
	for _, e := range lfe {
		w.write(int(e), 4)
	}
	return aacProgramConfigElement{string(append(w.data, 0)), elements}
}
