package ffmpeg

import (
	"fmt"
	"strings"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// An Encoder describes how ffmpeg writes the audio of a derived track; see media.Derive.
type Encoder struct {
	Name         string // in ffmpeg
	FrameSamples int
	Delay        int // how many samples of the output precede time 0 of the input
	// Cut returns the first frame of some output, and what follows. frame is nil if there is no complete one.
	Cut func(output []byte) (frame, rest []byte)

	options string
}

// Encoders has the encoders by codec.
var Encoders = map[media.Codec]*Encoder{
	// Noise substitution would make the joins between the outputs of two processes audible.
	media.AAC:  {"aac", 1024, 1024, cutADTS, "-aac_coder fast -aac_pns 0 -f adts"},
	media.Opus: {"libopus", 960, 120, cutOpus, "-application lowdelay -compression_level 5 -vbr off -f data"},
}

// Args returns the arguments for input in a container, such as "matroska" or "mov". The output has no timestamps: it
// starts at the input's time 0, and is padded or trimmed wherever it would be 10 ms off.
func (e *Encoder) Args(container string) []string { return e.args(container, ":first_pts=0") }

// ArgsFrom is like Args, but the output starts at a time after the input's first frame. The input may then change its
// layout, at which ffmpeg restarts its filters.
func (e *Encoder) ArgsFrom(container string, start time.Duration) []string {
	return e.args(container, fmt.Sprint(",atrim=start=", start.Seconds()))
}

// limiter keeps a downmix from clipping. The center and surround channels are mixed in at -3 dB (ITU-R BS.775), because
// gains that sum to 1 would make the dialog of 5.1 8 dB too quiet. The limiter delays the audio by its attack, in ms.
const limiter = ",aformat=channel_layouts=stereo,alimiter=limit=0.9:attack=1:level=0"

func (e *Encoder) args(container, start string) []string {
	return strings.Fields("-probesize 32 -analyzeduration 1 -copyts -f " + container + " -i pipe:0 -map 0:a:0 " +
		"-filter_threads 1 -af aresample=48000:async=1:min_hard_comp=0.01:rematrix_maxval=1000" + start + limiter +
		" -ac 2 -b:a 128k -threads 1 -flush_packets 1 -c:a " + e.Name + " " + e.options + " pipe:1")
}

func cutADTS(b []byte) (frame, rest []byte) {
	_, headerLen, size := codec.ParseADTS(b)
	if size <= headerLen || size > len(b) {
		return nil, b
	}
	return b[headerLen:size], b[size:]
}

// cutOpus needs no container, because the bit rate is constant.
func cutOpus(b []byte) (frame, rest []byte) {
	const size = media.DerivedBitRate / 8 / 50
	if len(b) < size {
		return nil, b
	}
	return b[:size], b[size:]
}
