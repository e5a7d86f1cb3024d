package splitter

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// attend keeps the feed of a path alive though nobody watches: it asks for it as
// a viewer would, again before that is forgotten.
func (s *Splitter) attend(ctx context.Context, path string) {
	for ; ctx.Err() == nil; proxy.Sleep(ctx, grace/2) {
		_, err := s.find(ctx, name{path: path}, false)
		if err != nil {
			s.log.Debug("source that is always to be pulled", zap.String("path", path), zap.Error(err))
		}
		if isLoginRefused(err) { // each attempt still dials, to learn whether the credentials have changed
			proxy.Sleep(ctx, minLoginDelay/2)
		}
	}
}

// runFeed is a feed's life, and what is left of it.
func (s *Splitter) runFeed(ctx context.Context, f *feed) {
	defer proxy.Recover(f.log, proxy.ScopeSource, func(error) { s.forget(f) }) // from closing the outputs
	f.run(ctx)
	f.releaseAllowance()
	if f.err == nil {
		s.met.streams.receive(f)
	}
	s.note(f)
	if verdict := (*stored)(nil); errors.As(f.err, &verdict) {
		proxy.Sleep(ctx, takeWithin)
		verdict.found.Swap(nil).Close()
	}
}

// takeWithin is how long a connection to an origin is kept for the viewer who has asked, and may have gone.
const takeWithin = time.Second

// note forgets a feed that has ended, and remembers why if it never was one.
func (s *Splitter) note(f *feed) {
	if s.forget(f) && f.err != nil && !errors.Is(f.err, errStored) {
		s.complain(f.name, f.err)
	}
}

// forget removes an ended feed and caches its error. It reports false if a newer feed has replaced it.
func (s *Splitter) forget(f *feed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.err == nil {
		s.memory.complaints.Remove(f.name)
	}
	if s.feeds[f.name] != f {
		return false
	}
	delete(s.feeds, f.name)
	if f.err != nil {
		s.memory.judge(f.name, f.err)
	}
	return true
}

// complain says why a path has no feed. Paths that viewers invent are kept out of the
// log, and so is what has been said before: a camera that is off is asked for again and
// again.
func (s *Splitter) complain(n name, err error) {
	level := zap.InfoLevel
	reason := proxy.Refused(err).Reason
	if s.memory.complained(n, reason) || reason == proxy.NotFound && !s.isOff(n.path, err) || reason == proxy.NoOrigin {
		level = zap.DebugLevel
	}
	s.log.Log(level, "no feed", zap.String("path", n.path), zap.Error(err))
}

// lookup is find for a viewer, who may be another edge.
func (s *Splitter) lookup(ctx context.Context, v *proxy.Viewer, n name) (*feed, error) {
	release, err := s.reserveFeed(ctx, v, n)
	if err != nil {
		return nil, err
	}
	f, err := s.findCharged(ctx, n, v.Peer, release)
	if isLoginRefused(err) {
		s.logins.demand(n.path)
	}
	if err == nil && v.Peer && !f.forEdge(ctx) {
		err = &proxy.Refusal{Reason: proxy.PeerChain}
	}
	if err == nil && f.orphaned() {
		err = &proxy.Refusal{Reason: proxy.NoOrigin}
	}
	return f, err
}

// find returns the feed of a name, begins it if there is none, and waits until
// it plays; direct has a new one ask origins only. Errors are *proxy.Refusal, but for
// errStored.
func (s *Splitter) find(ctx context.Context, n name, direct bool) (*feed, error) {
	f, err := s.findCharged(ctx, n, direct, nil)
	if err == nil {
		f.releaseAllowance() // the node itself needs the feed
	}
	return f, err
}

// findCharged is find with a share of an allowance, or nil. A new feed keeps the share until its first viewer joins.
func (s *Splitter) findCharged(ctx context.Context, n name, direct bool, release func()) (*feed, error) {
	f, fresh, err := s.takeInTurn(ctx, n, direct, release)
	if !fresh && release != nil {
		release()
	}
	if err != nil {
		return nil, err
	}
	if fresh {
		select {
		case s.start <- f:
		case <-ctx.Done():
			s.drop(f)
			return nil, proxy.Refused(ctx.Err())
		case <-s.closed:
			return nil, &proxy.Refusal{Reason: proxy.Draining}
		}
	}
	select {
	case <-f.opened:
		return f, f.err
	case <-ctx.Done():
		return nil, proxy.Refused(ctx.Err())
	case <-s.closed:
		return nil, &proxy.Refusal{Reason: proxy.Draining}
	}
}

// takeInTurn is take, and waits while other queries of the path may yet turn out to be no feeds.
func (s *Splitter) takeInTurn(ctx context.Context, n name, direct bool, release func()) (f *feed, fresh bool, err error) {
	for {
		f, fresh, err = s.take(n, direct, release)
		if errors.Is(err, errQueries) {
			s.log.Warn("viewers ask for more queries of a path than it may have; if some make no difference, add them to -cache.ignore-query",
				zap.String("path", n.path), zap.Int("streams", maxQueries))
		}
		if full := (*crowding)(nil); !errors.As(err, &full) {
			return f, fresh, err
		} else if !wait(ctx, full.opened) {
			return nil, false, proxy.Refused(ctx.Err())
		}
	}
}

// A crowding is why a name has to wait: other queries of its path are being asked about.
type crowding struct{ *feed }

func (*crowding) Error() string { return "other queries of the path are being asked about" }

func wait(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// take returns the feed of a name, or a fresh one that is yet to be started, or the
// verdict on it.
func (s *Splitter) take(n name, direct bool, release func()) (f *feed, fresh bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.feeds[n]; f != nil {
		switch running := f.touch(); {
		case running && direct && f.waitsForEdge(s.env.Peers):
			return nil, false, &proxy.Refusal{Reason: proxy.PeerChain}
		case running:
			return f, false, nil
		}
		if err := f.refused(); err != nil { // it is about to be noted
			return nil, false, err
		}
	}
	if err := s.memory.verdict(n); err != nil {
		return nil, false, err
	}
	if other, err := s.room(n); err != nil {
		return nil, false, err
	} else if other != nil {
		return nil, false, &crowding{other}
	}
	f = newFeed(n, s)
	f.allowance = release
	f.pull.direct.Store(direct)
	f.touch()
	s.feeds[n] = f
	return f, true, nil
}

// drop forgets a feed that never began to run.
func (s *Splitter) drop(f *feed) {
	f.releaseAllowance()
	f.err = proxy.Refused(context.Canceled)
	f.setState("ended", "")
	close(f.opened)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.feeds[f.name] == f {
		delete(s.feeds, f.name)
	}
}

// feedNamed returns the feed n in any state, or nil.
func (s *Splitter) feedNamed(n name) *feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.feeds[n]
}

// has reports whether a path has a feed, or that of a film a channel.
func (s *Splitter) has(path string) bool {
	return slices.ContainsFunc(s.list(), func(f *feed) bool { return f.path == path || f.channel == path })
}
