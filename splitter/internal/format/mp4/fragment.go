package mp4

import (
	"encoding/binary"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/codec"
)

// A Fragment is one moof and mdat pair of a live MP4 stream. All viewers share it, so it must not be modified.
type Fragment struct {
	backlog.Link[Fragment]

	Head  *InitSegment // its init segment; send it first if it differs from the last one
	Key   bool         // a player can start here
	Away  bool         // a timeline gap precedes it, as after a source outage
	Bytes []byte

	// IntraRefresh qualifies Key: a player can start here, but the frame is not independently decodable.
	IntraRefresh bool

	Begins, Lasts time.Duration // decode time and duration
	PTS           time.Duration // of its first frame on the flow's timeline, which Packager.StartAt does not shift

	Program *Program // nil unless the packager is from NewProgramPackager
	Events  []Event  // that have arrived since the previous fragment

	alternates  []sampleRun   // further audio; track is the index in Program
	shift       time.Duration // see Packager.StartAt
	nextAudio   int64         // decode time of the audio that follows it, in ticks and without shift
	isLast      bool          // the source has stopped, so it takes all pending audio
	number      int64
	offset, end int64           // bytes of the stream before it, and including it
	pooled      *backlog.Buffer // the memory of Bytes; see Packager.ReuseFragments
}

// Release must be the last use of Bytes if the packager reuses its fragments. Otherwise it does nothing.
func (f *Fragment) Release() {
	if f.pooled != nil {
		f.pooled.Release()
		f.Bytes, f.pooled = nil, nil
	}
}

// StartBytes returns Bytes for the start of a segment or a response, with a traf box even for audio that has no samples
// yet. VLC 3 takes the time of each track from the first moof box that it loads, and would drop all audio as late.
func (f *Fragment) StartBytes() []byte {
	if len(f.Head.configs) < 2 || !f.Head.CanSplit(f.Bytes) {
		return f.Bytes
	}
	tracks := f.Head.SplitTracks(f.Bytes)
	if len(tracks[1].samples) > 0 {
		return f.Bytes
	}
	audio := sampleRun{track: 2, dts: f.nextAudio + codec.Ticks(f.shift, f.Head.configs[1].ClockRate)}
	return marshalFragment(f.number, []sampleRun{tracks[0].sampleRun, audio})
}

// PresentationTime returns the PTS on the timeline of Begins.
func (f *Fragment) PresentationTime() time.Duration { return f.PTS + f.shift }

func (f *Fragment) position() (offset int64, at time.Duration) { return f.offset, f.Begins }

// A sample is a video or audio frame.
type sample struct {
	data      []byte
	duration  int // in ticks
	ptsOffset int // PTS minus DTS, in ticks
	key       bool
	promise   *media.Promise // of data that replaces the silence; may be nil
}

// A sampleRun holds the samples of one track in a fragment.
type sampleRun struct {
	track   int
	dts     int64 // of the first sample
	samples []sample
}

// duration returns the total duration of the samples.
func (r *sampleRun) duration() (ticks int64) {
	for _, s := range r.samples {
		ticks += int64(s.duration)
	}
	return ticks
}

// Flags of tfhd boxes, trun boxes and samples (ISO/IEC 14496-12 §8.8).
const (
	defaultBaseIsMoof  = 0x020000
	trunFlags          = 0x000f01 // data offset; per-sample duration, size, flags and PTS offset
	syncSampleFlags    = 0x02000000
	nonSyncSampleFlags = 0x01010000
)

// Box sizes in bytes, without the children that vary in number. Each traf has one trun.
const (
	moofSize      = 8 + 16      // moof, mfhd
	trafSize      = 8 + 16 + 20 // traf, tfhd, tfdt
	trunSize      = 20
	trunEntrySize = 16
)

// marshalFragment writes a moof and its mdat into one buffer of exactly the right size.
func marshalFragment(number int64, runs []sampleRun) []byte {
	return appendSamples(marshalHeader(number, runs, true), runs)
}

// marshalPooled is marshalFragment with reusable memory.
func marshalPooled(number int64, runs []sampleRun) ([]byte, *backlog.Buffer) {
	header := marshalHeader(number, runs, false)
	mdat := header[len(header)-8:]
	b := backlog.NewBuffer(len(header) - len(mdat) + int(binary.BigEndian.Uint32(mdat)))
	return appendSamples(append(b.Bytes, header...), runs), b
}

// marshalParts is marshalFragment without a copy: it returns the header, and then the data of each sample.
func marshalParts(number int64, runs []sampleRun) [][]byte {
	parts := [][]byte{marshalHeader(number, runs, false)}
	for _, r := range runs {
		for _, s := range r.samples {
			parts = append(parts, s.data)
		}
	}
	return parts
}

func appendSamples(b []byte, runs []sampleRun) []byte {
	for _, r := range runs {
		for _, s := range r.samples {
			b = append(b, s.data...)
		}
	}
	return b
}

// marshalHeader returns a fragment up to its sample data. If withData is set, the buffer has capacity for that data.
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

// appendTraf appends the traf box of a run whose data starts at offset, and returns the offset after that data.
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
