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

// ADTS is the AAC configuration that an ADTS header carries (ISO/IEC 13818-7 §6.2).
type ADTS struct{ objectType, rateIndex, channelConfig byte }

// NewADTS converts an AudioSpecificConfig, and reports whether ADTS can express it. HE-AAC is signaled as its AAC-LC
// core; decoders detect SBR themselves.
func NewADTS(c *mpeg4audio.AudioSpecificConfig) (ADTS, bool) {
	rate, channels := slices.Index(aacSampleRates, c.SampleRate), c.ChannelCount
	if channels == 8 {
		channels = 7
	}
	ok := rate >= 0 && channels >= 1 && channels <= 7 && c.Type >= 1 && c.Type <= 4
	return ADTS{byte(c.Type), byte(rate), byte(channels)}, ok
}

// ParseADTS parses the ADTS header at the start of b. It returns the length of the header and the size of the frame
// including the header. size is 0 if b starts with no valid header, or with one that covers several AAC frames or gives
// no channel configuration.
func ParseADTS(b []byte) (a ADTS, headerLen, size int) {
	if a, headerLen, size = ParseADTSAnyLayout(b); a.channelConfig == 0 {
		return ADTS{}, 0, 0
	}
	return a, headerLen, size
}

// ParseADTSAnyLayout is like ParseADTS, but also accepts a header that leaves the channel layout to a
// program_config_element. Channels is then 0.
func ParseADTSAnyLayout(b []byte) (a ADTS, headerLen, size int) {
	if len(b) < ADTSHeaderLen || b[0] != 0xff || b[1]&0xf6 != 0xf0 || b[6]&3 != 0 {
		return ADTS{}, 0, 0
	}
	a = ADTS{b[2]>>6 + 1, b[2] >> 2 & 15, b[2]&1<<2 | b[3]>>6}
	headerLen, size = ADTSHeaderLen, int(b[3]&3)<<11|int(b[4])<<3|int(b[5]>>5)
	if b[1]&1 == 0 {
		headerLen += 2 // CRC
	}
	if int(a.rateIndex) >= len(aacSampleRates) || size <= headerLen {
		return ADTS{}, 0, 0
	}
	return a, headerLen, size
}

// ObjectType returns the audio object type, which is 2 for AAC-LC.
func (a ADTS) ObjectType() int { return int(a.objectType) }

// SampleRate returns the sample rate in Hz.
func (a ADTS) SampleRate() int { return aacSampleRates[a.rateIndex] }

// Channels returns the number of channels.
func (a ADTS) Channels() int {
	if a.channelConfig == 7 {
		return 8
	}
	return int(a.channelConfig)
}

// Config returns the AudioSpecificConfig.
func (a ADTS) Config() []byte {
	return []byte{a.objectType<<3 | a.rateIndex>>1, a.rateIndex<<7 | a.channelConfig<<3}
}

// AppendFrame appends an ADTS header and frame, which has at most MaxAACFrame bytes.
func (a ADTS) AppendFrame(b, frame []byte) []byte {
	n := ADTSHeaderLen + len(frame)
	b = append(b, 0xff, 0xf1, (a.objectType-1)<<6|a.rateIndex<<2|a.channelConfig>>2,
		a.channelConfig<<6|byte(n>>11), byte(n>>3), byte(n<<5)|0x1f, 0xfc)
	return append(b, frame...)
}
