package codec

import "github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

// maxAACConfig is the size of the longest AudioSpecificConfig that fits in an esds box with one-byte lengths.
const maxAACConfig = 104

// ParseAACConfig parses an AudioSpecificConfig (ISO/IEC 14496-3 §1.6.2.1) of AAC Main, LC, SSR or LTP, with or without
// SBR. mediacommon accepts only AAC-LC, and no program_config_element. c.Type is set even if ok is false.
func ParseAACConfig(b []byte) (c mpeg4audio.AudioSpecificConfig, ok bool) {
	r := BitReader{Data: b}
	c.Type, c.SampleRate = mpeg4audio.ObjectType(r.Read(5)), readAACSampleRate(&r)
	channelConfig := r.Read(4)
	if c.Type == mpeg4audio.ObjectTypeSBR || c.Type == mpeg4audio.ObjectTypePS {
		c.ExtensionType, c.ExtensionSampleRate = c.Type, readAACSampleRate(&r)
		c.Type = mpeg4audio.ObjectType(r.Read(5))
	}
	c.FrameLengthFlag = r.Flag()
	if c.DependsOnCoreCoder = r.Flag(); c.DependsOnCoreCoder {
		c.CoreCoderDelay = uint16(r.Read(14))
	}
	r.Pos++ // extensionFlag
	if channelConfig == 0 {
		c.ChannelCount = readPCEChannels(&r)
	} else if channelConfig <= 7 {
		c.ChannelCount = ADTS{channelConfig: byte(channelConfig)}.Channels()
	}
	return c, c.Type >= 1 && c.Type <= 4 && c.SampleRate > 0 && c.ChannelCount > 0 && !r.Overrun() &&
		len(b) <= maxAACConfig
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

// readPCEChannels returns the number of channels in a program_config_element (ISO/IEC 14496-3 table 4.2).
func readPCEChannels(r *BitReader) int {
	r.Pos += 10 // tag, object type and sampling frequency index

	elements := r.Read(4) + r.Read(4) + r.Read(4) // front, side and back
	channels := elements + r.Read(2)              // LFE

	r.Pos += 7 // numbers of data and coupling elements
	for _, mixdownWidth := range [...]int{4, 4, 3} {
		if r.Flag() {
			r.Pos += mixdownWidth
		}
	}
	for range elements {
		channels += r.Read(5) >> 4 // a channel pair
	}
	return channels
}
