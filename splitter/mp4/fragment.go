package mp4

import (
	"encoding/binary"
	"time"

	"weir/splitter/chain"
)

// A Fragment is a piece of the endless file, the same for everybody.
type Fragment struct {
	chain.Link[Fragment]

	Head  *InitSegment // what it is to be read with; another one than before goes out in front of it
	Key   bool         // a player can begin here
	Away  bool         // time has passed without pictures, or without sound if there is only that: the source was away
	Bytes []byte

	Begins, Lasts time.Duration // in the time of the file: when it is decoded, and for how long

	number int64
	offset int64 // bytes of the stream before it
}

// A sample is a picture, or a frame of sound.
type sample struct {
	data  []byte
	ticks int // how long it lasts
	shift int // how much later than decoded it is shown
	key   bool
}

// A run is the samples of one track in a fragment.
type run struct {
	track   int
	at      int64 // when the first one is decoded
	samples []sample
}

// lasts is the time of all samples together.
func (r *run) lasts() (ticks int64) {
	for _, s := range r.samples {
		ticks += int64(s.ticks)
	}
	return ticks
}

// Flags of ISO/IEC 14496-12 §8.8.
const (
	baseIsFragment = 0x020000
	runHas         = 0x000f01 // where its data is, and of each sample length, size, flags, and when it is shown
	isKey          = 0x02000000
	isNoKey        = 0x01010000
)

// Sizes of boxes, in bytes. tracks have one run each.
const (
	sizeHeader = 8 + 16      // moof, mfhd
	sizeTrack  = 8 + 16 + 20 // traf, tfhd, tfdt
	sizeRun    = 20
	sizeSample = 16
)

// fragment writes moof and mdat into one piece of the right length.
func fragment(number int64, runs []run) []byte {
	b := header(number, runs, true)
	for _, r := range runs {
		for _, s := range r.samples {
			b = append(b, s.data...)
		}
	}
	return b
}

// header is a fragment up to its data. whole says that there is to be room for that.
func header(number int64, runs []run, whole bool) []byte {
	head, data := sizeHeader, 8
	for _, r := range runs {
		head += sizeTrack + sizeRun + sizeSample*len(r.samples)
		for _, s := range r.samples {
			data += len(s.data)
		}
	}
	room := head + 8
	if whole {
		room = head + data
	}
	b := make([]byte, 0, room)
	b = append(be32(b, head), "moof"...)
	b = append(be32(b, 16), "mfhd"...)
	b = be32(be32(b, 0), int(number))
	offset := head + 8
	for _, r := range runs {
		b, offset = r.append(b, offset)
	}
	return append(be32(b, data), "mdat"...)
}

// append writes what a fragment says of a track whose data is at an offset, and returns where the next one's is.
func (r *run) append(b []byte, offset int) ([]byte, int) {
	size := sizeRun + sizeSample*len(r.samples)
	b = append(be32(b, sizeTrack+size), "traf"...)
	b = append(be32(b, 16), "tfhd"...)
	b = be32(be32(b, baseIsFragment), r.track)
	b = append(be32(b, 20), "tfdt"...)
	b = binary.BigEndian.AppendUint64(be32(b, 1<<24), uint64(r.at))
	b = append(be32(b, size), "trun"...)
	b = be32(be32(be32(b, 1<<24|runHas), len(r.samples)), offset)
	for _, s := range r.samples {
		flags := isNoKey
		if s.key {
			flags = isKey
		}
		b = be32(be32(be32(be32(b, s.ticks), len(s.data)), flags), s.shift)
		offset += len(s.data)
	}
	return b, offset
}
