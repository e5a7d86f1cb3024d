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
	data      []byte
	duration  int // how long it lasts
	ptsOffset int // how much later than decoded it is shown
	key       bool
}

// A run is the samples of one track in a fragment.
type sampleRun struct {
	track   int
	dts     int64 // when the first one is decoded
	samples []sample
}

// lasts is the time of all samples together.
func (r *sampleRun) duration() (ticks int64) {
	for _, s := range r.samples {
		ticks += int64(s.duration)
	}
	return ticks
}

// Flags of ISO/IEC 14496-12 §8.8.
const (
	defaultBaseIsMoof  = 0x020000
	trunFlags          = 0x000f01 // where its data is, and of each sample length, size, flags, and when it is shown
	syncSampleFlags    = 0x02000000
	nonSyncSampleFlags = 0x01010000
)

// Sizes of boxes, in bytes. tracks have one run each.
const (
	moofSize      = 8 + 16      // moof, mfhd
	trafSize      = 8 + 16 + 20 // traf, tfhd, tfdt
	trunSize      = 20
	trunEntrySize = 16
)

// fragment writes moof and mdat into one piece of the right length.
func marshalFragment(number int64, runs []sampleRun) []byte {
	b := marshalHeader(number, runs, true)
	for _, r := range runs {
		for _, s := range r.samples {
			b = append(b, s.data...)
		}
	}
	return b
}

// header is a fragment up to its data. whole says that there is to be room for that.
func marshalHeader(number int64, runs []sampleRun, withData bool) []byte {
	head, data := moofSize, 8
	for _, r := range runs {
		head += trafSize + trunSize + trunEntrySize*len(r.samples)
		for _, s := range r.samples {
			data += len(s.data)
		}
	}
	room := head + 8
	if withData {
		room = head + data
	}
	b := make([]byte, 0, room)
	b = append(be32(b, head), "moof"...)
	b = append(be32(b, 16), "mfhd"...)
	b = be32(be32(b, 0), int(number))
	offset := head + 8
	for _, r := range runs {
		b, offset = r.appendTraf(b, offset)
	}
	return append(be32(b, data), "mdat"...)
}

// append writes what a fragment says of a track whose data is at an offset, and returns where the next one's is.
func (r *sampleRun) appendTraf(b []byte, offset int) ([]byte, int) {
	size := trunSize + trunEntrySize*len(r.samples)
	b = append(be32(b, trafSize+size), "traf"...)
	b = append(be32(b, 16), "tfhd"...)
	b = be32(be32(b, defaultBaseIsMoof), r.track)
	b = append(be32(b, 20), "tfdt"...)
	b = binary.BigEndian.AppendUint64(be32(b, 1<<24), uint64(r.dts))
	b = append(be32(b, size), "trun"...)
	b = be32(be32(be32(b, 1<<24|trunFlags), len(r.samples)), offset)
	for _, s := range r.samples {
		flags := nonSyncSampleFlags
		if s.key {
			flags = syncSampleFlags
		}
		b = be32(be32(be32(be32(b, s.duration), len(s.data)), flags), s.ptsOffset)
		offset += len(s.data)
	}
	return b, offset
}
