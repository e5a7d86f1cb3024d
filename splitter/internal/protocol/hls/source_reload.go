package hls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy"
)

// resume passes over what another life of the source has given, and reports whether it has given the first segment. An encoder that has
// died leaves its last playlist behind, which would be played again and again.
func (l *playlistFollower) resume(before *playlistFollower) bool {
	if before.delivered < l.next || before.delivered > l.latest.Next()+holdBack {
		return false
	}
	l.next = before.delivered
	return true
}

// each has play give one segment after the other, from the first one on, and returns why there are no more. The next ones are got
// meanwhile.
func (l *playlistFollower) forEachSegment(ctx context.Context, first *segment, play func(*segment) error) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	segments, ended := make(chan *segment, 1), make(chan error, 1)
	go l.prefetch(ctx, segments, ended)
	for s := first; s != nil; s = <-segments { // the last ones, too, when there are no more
		if err == nil {
			err = play(s)
		}
		if err != nil {
			stop() // nothing more is to be got
			continue
		}
		l.release(s)
	}
	return cmp.Or(err, <-ended)
}

// played makes room for others. Nobody has anything of the segment any more.
func (l *playlistFollower) release(s *segment) {
	l.delivered = s.next
	select {
	case l.recycled <- s.data:
	default:
	}
	l.budget.Release(s.size)
	s.data, s.size = nil, 0 // it may be said again
}

// follow gives segments as they are listed, and then says why there are no more.
func (l *playlistFollower) prefetch(ctx context.Context, segments chan<- *segment, ended chan<- error) {
	defer close(segments)
	defer proxy.Recover(l.client.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
	ended <- l.prefetchAll(ctx, segments)
}

// errEnded says that a playlist has come to its end.
var errEnded = errors.New("the playlist has ended")

// getAll gets segments until the playlist ends or is not to be had. A segment that is not there is passed over, as players do, but not
// as many in a row as have been got before they were due.
func (l *playlistFollower) prefetchAll(ctx context.Context, segments chan<- *segment) error {
	for missing := 0; !l.latest.Ended || l.next < l.latest.Next(); {
		for l.hasNext() {
			s, err := l.withBudget(ctx, l.fetchWithRetry)
			if err != nil {
				missing++
				if ctx.Err() != nil || missing == holdBack && !l.isOptional {
					return fmt.Errorf("segment %d: %w", l.next, err)
				}
				l.next++
				continue
			}
			missing = 0
			select {
			case segments <- s:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if !proxy.Sleep(ctx, max(l.latest.Target/2, retryInterval)) {
			return ctx.Err()
		}
		if err := l.retry(ctx, holdBack*l.latest.Target, l.load); err != nil && (!l.isOptional || ctx.Err() != nil) {
			return fmt.Errorf("playlist: %w", err)
		}
		// It has left us behind, or numbers anew. One that is a little older than the last one comes from a cache.
		if l.next < l.latest.First() || l.next > l.latest.Next()+holdBack {
			l.next = l.startSequence()
		}
	}
	return errEnded
}

// segmentInTime is segment, which is tried for as long as it lasts.
func (l *playlistFollower) fetchWithRetry(ctx context.Context) (s *segment, err error) {
	err = l.retry(ctx, l.latest.Target, func(ctx context.Context) (err error) {
		s, err = l.fetchSegment(ctx)
		return err
	})
	return s, err
}

const (
	// quickest is the least time between two requests for what was not there.
	retryInterval = 200 * time.Millisecond
	// patience is the least time that a request has. It has twice the target duration if that is more: so much has been got before it.
	minRequestTimeout = 5 * time.Second
)

// again does something until it works, or for some time, but twice at least. Its requests end in time: a connection may be dead, and
// nobody says so.
func (l *playlistFollower) retry(ctx context.Context, within time.Duration, do func(context.Context) error) error {
	limit := minRequestTimeout
	if l.latest != nil {
		limit = max(limit, 2*l.latest.Target)
	}
	since, pause := time.Now(), retryInterval
	for tries := 1; ; tries++ {
		try, end := context.WithTimeout(ctx, limit)
		err := do(try)
		end()
		if err == nil || errors.Is(err, errTooLarge) || tries > 1 && time.Since(since) > within || !proxy.Sleep(ctx, pause) {
			return err
		}
		if proxy.Refused(err).Reason == proxy.OriginRefused { // servers lock out clients that keep trying
			pause *= 2
		}
	}
}
