// Package remux runs the packagers that turn a feed into one continuous stream: fragmented MP4, MPEG-TS, or audio
// frames. Each runs once per feed, for as long as it has users, and protocols share it.
package remux

import (
	"context"
	"sync"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
	"weir/splitter/radio"
)

// A Stream is the live.Output that runs one packager of type P for a feed. The packager exists while the stream has
// users, and all of them read the same bytes.
type Stream[P Packager] struct {
	Viewers *flow.ReceiverGroup // receivers to flush whenever the packager has produced output

	feed *live.Feed
	format[P]

	mu       sync.Mutex
	reader   flow.Reader
	packager P // nil while there are no users
	users    int
	leave    func() // removes it from the fan-out
}

// A Packager produces a continuous stream from the packets of a flow. It must be a pointer type.
type Packager interface {
	comparable
	Work(limit int) (left bool)
	Close()
}

// A format says how to start the packager of one kind of stream.
type format[P Packager] struct {
	passesTS bool // the packager takes an MPEG-TS feed as it is, without demuxing

	newReader   func(*flow.Flow) flow.Reader // chooses where in the flow to start
	newPackager func(from *flow.Reader, media []sdp.Media) (P, error)
}

// The kinds of streams.
var (
	MP4 = newKind(format[*mp4.Packager]{
		newReader:   (*flow.Flow).NewReader,
		newPackager: func(from *flow.Reader, media []sdp.Media) (*mp4.Packager, error) { return mp4.New(from, media) },
	})
	TS = newKind(format[*mpegts.Packager]{
		passesTS: true, newReader: (*flow.Flow).NewReader, newPackager: newTSPackager,
	})
	// Audio has a kind for each file extension of radio.Formats.
	Audio = audioKinds()
)

func newKind[P Packager](of format[P]) *live.Kind[*Stream[P]] {
	return &live.Kind[*Stream[P]]{New: func(f *live.Feed) *Stream[P] {
		return &Stream[P]{Viewers: f.NewGroup(), feed: f, format: of}
	}}
}

// tsWriteInterval is how much of a transport stream is written to a viewer at once. Players buffer far more. For 150
// viewers of 8 Mbit/s, one write per frame took 1.6 times the CPU of a bare writer, and this interval 1.1 times.
const tsWriteInterval = 200 * time.Millisecond

func newTSPackager(from *flow.Reader, media []sdp.Media) (*mpegts.Packager, error) {
	p, err := mpegts.New(from, media)
	if err == nil {
		p.Gather = tsWriteInterval
	}
	return p, err
}

func audioKinds() map[string]*live.Kind[*Stream[*radio.Packager]] {
	kinds := map[string]*live.Kind[*Stream[*radio.Packager]]{}
	for ext, codec := range radio.Formats {
		kinds[ext] = newKind(format[*radio.Packager]{
			newReader: (*flow.Flow).NewHistoryReader,
			newPackager: func(from *flow.Reader, media []sdp.Media) (*radio.Packager, error) {
				return radio.New(from, media, codec)
			},
		})
	}
	return kinds
}

// Acquire returns the packager, and starts it if necessary; it has then processed the GOP cache. Each successful call
// must be paired with Release.
func (f *Stream[P]) Acquire() (P, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.packager == none {
		src, media := f.feed.Flow, f.feed.SDP.Media
		if !f.passesTS {
			src, media = f.feed.Elementary()
		}
		f.reader = f.newReader(src)
		packager, err := f.newPackager(&f.reader, media)
		if err != nil {
			f.reader.Stop()
			return none, err
		}
		for packager.Work(live.WorkQuantum) {
		}
		f.packager, f.users, f.leave = packager, 0, src.Join(f)
		packager.Work(live.WorkQuantum) // catch up on what arrived before Join
	}
	f.users++
	return f.packager, nil
}

// Release ends one use of a packager. The last one stops it.
func (f *Stream[P]) Release(packager P) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.packager != packager {
		return // the feed has ended
	}
	if f.users--; f.users == 0 {
		f.stop()
	}
}

// end closes the packager, which ends the responses of its viewers.
func (f *Stream[P]) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.packager != none {
		f.packager.Close()
		f.Viewers.Flush() // the workers may have stopped
		f.stop()
	}
}

// stop leaves the fan-out and releases the ring. The lock must be held.
func (f *Stream[P]) stop() {
	f.leave()
	f.reader.Stop()
	var none P
	f.packager = none
}

// Flush implements flow.Receiver.
func (f *Stream[P]) Flush(flow.Batch) (left bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.packager == none {
		return false
	}
	f.reader.CatchUp()
	left = f.packager.Work(live.WorkQuantum)
	f.Viewers.Publish()
	return left
}

// Abort implements flow.Aborter. The viewers are disconnected, and the next one gets a new packager.
func (f *Stream[P]) Abort(error) { f.end() }

// Close implements live.Output.
func (f *Stream[P]) Close(context.Context) { f.end() }

// Reset implements live.Resetter.
func (f *Stream[P]) Reset() {
	if !f.passesTS {
		f.end()
	}
}
