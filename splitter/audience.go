package splitter

import (
	"context"
	"time"
)

// An audience is who watches a feed, and until when it is wanted without them. The feed's lock guards it.
type audience struct {
	sessions map[*session]struct{}
	watchers map[*watcher]struct{} // over HTTP
	keep     time.Time             // wanted until then, after its last viewer
	asked    time.Time             // wanted until then, for those who come back with SETUP
	changed  chan struct{}         // a viewer left, or keep moved: capacity 1
}

func newAudience() audience {
	return audience{sessions: map[*session]struct{}{}, watchers: map[*watcher]struct{}{}, changed: make(chan struct{}, 1)}
}

// viewers is how many there are.
func (a *audience) viewers() int { return len(a.sessions) + len(a.watchers) }

// wake has whoever waits for the feed to be unwanted look again.
func (a *audience) wake() {
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// waitUnwanted calls stop when the feed has had no viewer for the linger.
func (f *feed) waitUnwanted(ctx context.Context, stop func(), done chan<- struct{}) {
	defer close(done)
	for {
		d := f.wanted()
		if d <= 0 {
			stop()
			return
		}
		t := time.NewTimer(d)
		select {
		case <-ctx.Done():
		case <-t.C:
		case <-f.changed:
		}
		t.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// wanted returns for how long at least the feed is wanted; 0 or less: it is not,
// and has ended from here on, for whoever comes next shall begin another.
func (f *feed) wanted() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.viewers() > 0 {
		return time.Hour
	}
	until := f.keep
	if f.asked.After(until) {
		until = f.asked
	}
	d := time.Until(until)
	if d <= 0 {
		f.source.change("ended", "")
	}
	return d
}

// grace is how long a feed without viewers waits for SETUP after DESCRIBE, but in tests.
const grace = 2 * time.Second

// touch keeps the feed for a viewer who is about to join; false if it has ended.
func (f *feed) touch() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = time.Now().Add(f.s.joinTime)
	return f.source.state != "ended"
}

// refused is why the feed never played; nil if it did, or may yet.
func (f *feed) refused() error {
	select {
	case <-f.opened:
		return f.err
	default:
		return nil
	}
}

// join counts a viewer; false if the feed has ended.
func (f *feed) join(v member) bool {
	f.releaseAllowance()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.source.state == "ended" {
		return false
	}
	v.enrol(&f.audience)
	return true
}

// A member is a viewer of a feed. Its methods are called with feed.mu held.
type member interface {
	enrol(*audience)
	strike(*audience)
}

func (s *session) enrol(a *audience)  { a.sessions[s] = struct{}{} }
func (s *session) strike(a *audience) { delete(a.sessions, s) }
func (w *watcher) enrol(a *audience)  { a.watchers[w] = struct{}{} }
func (w *watcher) strike(a *audience) { delete(a.watchers, w) }

// counts reports whether a viewer who joined has not left.
func (f *feed) counts(s *session) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, is := f.sessions[s]
	return is
}

// leave is the opposite of join. After the last one the linger begins.
func (f *feed) leave(v member) {
	f.mu.Lock()
	v.strike(&f.audience)
	if f.viewers() == 0 {
		f.keep = time.Now().Add(f.s.opt.Linger)
	}
	f.mu.Unlock()
	f.wake()
}
