package hls

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
	"time"

	"weir/splitter/mp4"
)

// MPEG audio stands in segments as it is (RFC 8216 §3.4): hls.js and iPhones do not take it in MP4. There are no parts of
// those: nobody needs a radio with low latency.

func packed(h *mp4.InitSegment) bool { return h.Layer > 0 }

// codecs are as players of HLS know them.
func codecs(h *mp4.InitSegment) string {
	if packed(h) {
		return fmt.Sprintf("mp4a.40.%d", 31+h.Layer) // ISO/IEC 14496-3 §1.5.1
	}
	return h.Codecs
}

// ending is that of the segment's name.
func (g *segment) ending() string {
	if packed(g.head) {
		return ".mp3"
	}
	return ".m4s"
}

// pack takes the frames out of the MP4, once for all who ask, and puts them behind the time of the first one.
func (g *segment) pack() []byte {
	g.apart.packing.Do(func() {
		g.apart.packed = g.tracks()[0].Append(timeTag(g.begins))
	})
	return g.apart.packed
}

const timeOwner = "com.apple.streaming.transportStreamTimestamp\x00"

// timeTag is an ID3 tag with one frame: a time in 33 bits, of 90000 ticks a second.
func timeTag(at time.Duration) []byte {
	const size = byte(len(timeOwner) + 8)
	b := append([]byte{'I', 'D', '3', 4, 0, 0, 0, 0, 0, 10 + size, 'P', 'R', 'I', 'V', 0, 0, 0, size, 0, 0}, timeOwner...)
	ticks := uint64(at/time.Second)*90000 + uint64(at%time.Second)*90000/uint64(time.Second)
	return binary.BigEndian.AppendUint64(b, ticks&(1<<33-1))
}

var soundName = regexp.MustCompile("^" + Prefix + `[0-9a-f]{8}_seg\d+\.mp3$`)

// IsSound reports whether a playlist may call a segment so that ends like an endless file.
func IsPackedAudio(name string) bool {
	return strings.HasPrefix(name, Prefix) && soundName.MatchString(name)
}
