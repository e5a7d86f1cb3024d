package derive

import (
	"bytes"
	"hash/crc32"
	"sort"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/timeline"
)

const (
	// maxBacklog is how far back a conversion can start. HLS players start three segments behind the live edge.
	maxBacklog      = 30 * time.Second
	maxBacklogBytes = 2 << 20
	frameOverhead   = 128 // the bytes that a frame takes besides its data
)

// An originalFrame is a frame to convert.
type originalFrame struct {
	start, end time.Duration
	format     inputFormat
	data       []byte
	checksum   uint32
}

// A backlog has the recent frames of an original track, and the promises of the derived frames that cover them. It is
// a frames.Sink.
type backlog struct {
	media.PlainSink
	original     media.Track
	frameSamples int64 // of a derived frame

	frames       []originalFrame
	size         int
	end          time.Duration // of the last frame
	resumedAt    time.Duration // the start of the first frame after the last gap
	arrivedAt    time.Time
	jitter       timeline.AudioJitterFilter
	isContiguous bool // the next frame is expected at end

	promises []*media.Promise
	next     int64 // the index after the last promise
	settled  int64 // promises before this index have their data, or never will
	promiser media.Promiser
}

// indexAt returns the index of the derived frame that covers a time, and timeOf the start of a frame.
func (b *backlog) indexAt(t time.Duration) int64 {
	return codec.Ticks(t, media.DerivedSampleRate) / b.frameSamples
}

func (b *backlog) timeOf(index int64) time.Duration {
	return media.Time(index*b.frameSamples, media.DerivedSampleRate)
}

func (b *backlog) Tracks() []media.Track { return []media.Track{b.original} }

func (b *backlog) WriteFrame(f *media.Frame) {
	format, duration := formatOf(&b.original, f)
	if duration <= 0 {
		return
	}
	b.isContiguous = b.isContiguous && b.jitter.Correction(int64(f.PTS-b.end), int64(duration), int(time.Second)) == 0
	start := f.PTS
	if b.isContiguous {
		start = b.end
	} else if start < b.end {
		return
	}
	if start-b.end > duration {
		b.resumedAt = start
	}
	b.end, b.isContiguous, b.arrivedAt = start+duration, true, time.Now()
	b.frames = append(b.frames, originalFrame{start, b.end, format, bytes.Clone(f.Data), crc32.ChecksumIEEE(f.Data)})
	b.size += len(f.Data) + frameOverhead
	for b.next = max(b.next, b.indexAt(start)); b.timeOf(b.next) < b.end; b.next++ {
		b.promises = append(b.promises, &media.Promise{Promiser: b.promiser, Index: b.next})
	}
	for len(b.frames) > 1 && (b.size > maxBacklogBytes || b.end-b.frames[0].start > maxBacklog) {
		b.size -= len(b.frames[0].data) + frameOverhead
		b.frames = b.frames[1:]
	}
	first := b.indexAt(b.frames[0].start)
	b.promises, b.settled = b.promisesFrom(first), max(b.settled, first)
}

// framesAfter returns the frames that end after a time. They stay valid and unchanged.
func (b *backlog) framesAfter(t time.Duration) []originalFrame {
	return b.frames[sort.Search(len(b.frames), func(i int) bool { return b.frames[i].end > t }):]
}

func (b *backlog) promisesFrom(index int64) []*media.Promise {
	return b.promises[sort.Search(len(b.promises), func(i int) bool { return b.promises[i].Index >= index }):]
}

// lag returns the duration of the open promises.
func (b *backlog) lag() time.Duration { return b.timeOf(int64(len(b.promisesFrom(b.settled)))) }

// settle gives a promise a copy of its data, and gives up on earlier ones. There is none for a gap in the original.
func (b *backlog) settle(index int64, data []byte) {
	if rest := b.promisesFrom(index); index >= b.settled && len(rest) > 0 {
		if rest[0].Index == index {
			rest[0].Fulfill(bytes.Clone(data))
		}
		b.settled = index + 1
	}
}
