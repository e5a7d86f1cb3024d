package splitter

import (
	"sync"

	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/mp4"
	"weir/splitter/radio"
)

// An output is an endless file of a feed, which a packager of type P makes. It is made while somebody watches it, once for all
// of them: to the feed it is one more receiver.
type output[P packager] struct {
	feed *feed
	kind[P]

	mu     sync.Mutex
	from   flow.Reader
	made   P // nil: nobody watches
	users  int
	remove func()              // takes it out of the fan-out
	crowd  *flow.ReceiverGroup // those who have all of it that there is; made with the first packager
}

// A packager makes an endless file. It is a pointer.
type packager interface {
	comparable
	Work(limit int) (left bool)
	Close()
}

// A kind is what the outputs of a format have in common.
type kind[P packager] struct {
	transports bool // a feed that is a transport stream is not taken apart for it

	read func(*flow.Flow) flow.Reader // where to begin
	pack func(from *flow.Reader, media []sdp.Media) (P, error)
}

var mp4Kind = kind[*mp4.Packager]{false, (*flow.Flow).NewReader, func(from *flow.Reader, media []sdp.Media) (*mp4.Packager, error) { return mp4.New(from, media) }}

func radioKind(f radio.Format) kind[*radio.Packager] {
	return kind[*radio.Packager]{false, (*flow.Flow).NewHistoryReader, func(from *flow.Reader, media []sdp.Media) (*radio.Packager, error) { return radio.New(from, media, f) }}
}

// workPiece is how many bytes of packets a worker packages before it turns to others.
const workPiece = 256 << 10

// hold returns the packager of the feed, which has packaged the past. release must be called once by each who got it.
func (f *output[P]) Acquire() (P, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.made == none {
		shown, media := f.feed.flow, f.feed.sdp.Media
		if !f.transports {
			shown, media = f.feed.elementary()
		}
		f.from = f.read(shown)
		made, err := f.pack(&f.from, media)
		if err != nil {
			f.from.Stop()
			return none, err
		}
		for made.Work(workPiece) {
		}
		if f.crowd == nil {
			f.crowd = f.feed.s.pool.NewGroup()
		}
		f.made, f.users, f.remove = made, 0, shown.Join(f)
		made.Work(workPiece) // what was published before the fan-out knew us
	}
	f.users++
	return f.made, nil
}

// release gives a packager back. The last one ends it.
func (f *output[P]) Release(made P) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.made != made {
		return // the feed has ended
	}
	if f.users--; f.users == 0 {
		f.stop()
	}
}

// end tells all who watch that nothing comes any more.
func (f *output[P]) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.made != none {
		f.made.Close()
		f.crowd.Flush() // the workers may have ended
		f.stop()
	}
}

// stop lets go of the ring; mu is held.
func (f *output[P]) stop() {
	f.remove()
	f.from.Stop()
	var none P
	f.made = none
}

// Flush implements flow.Receiver.
func (f *output[P]) Flush(flow.Batch) (left bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var none P
	if f.made == none {
		return false
	}
	f.from.CatchUp()
	left = f.made.Work(workPiece)
	f.crowd.Publish()
	return left
}

// Abort implements flow.Aborter. The viewers are disconnected, and the next one gets a new packager.
func (f *output[P]) Abort(error) { f.end() }
