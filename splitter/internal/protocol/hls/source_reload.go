package hls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy"
)

// resume skips the segments that the previous connection has delivered, and reports whether the segment downloaded at
// open is among them. A dead encoder leaves its last playlist behind, which would otherwise be replayed at each
// reconnect.
func (l *playlistFollower) resume(before *playlistFollower) bool {
	if before.delivered < l.next || before.delivered > l.latest.Next()+holdBack {
		return false
	}
	l.next = before.delivered
	return true
}

// forEachSegment calls play for first and each following segment, while the next ones are prefetched. It returns why
// there are no more.
func (l *playlistFollower) forEachSegment(ctx context.Context, first *segment, play func(*segment) error) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	segments, ended := make(chan *segment, 1), make(chan error, 1)
	go l.prefetch(ctx, segments, ended)
	for s := first; s != nil; s = <-segments { // drains the channel, even after an error
		if err == nil {
			err = play(s)
		}
		if err != nil {
			stop() // stops the prefetching
			continue
		}
		l.release(s)
	}
	return cmp.Or(err, <-ended)
}

// release marks a segment as delivered, and returns its memory to the budget. Its data must no longer be used.
func (l *playlistFollower) release(s *segment) {
	l.delivered = s.next
	select {
	case l.recycled <- s.data:
	default:
	}
	l.budget.Release(s.size)
	s.data, s.size = nil, 0 // so that a second release does nothing
}

// prefetch runs prefetchAll, sends its error to ended, and closes segments.
func (l *playlistFollower) prefetch(ctx context.Context, segments chan<- *segment, ended chan<- error) {
	defer close(segments)
	defer proxy.Recover(l.client.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
	ended <- l.prefetchAll(ctx, segments)
}

// errEnded is returned after the last segment of a playlist with EXT-X-ENDLIST.
var errEnded = errors.New("the playlist has ended")

// prefetchAll downloads segments until the playlist ends or fails. It skips a missing segment, as players do. It fails
// if holdBack segments in a row are missing, since nothing is left to play then, unless the playlist is optional.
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
		// Restart at the live edge if we have fallen out of the window or the numbering has been reset. A playlist that
		// is only slightly older than the previous one comes from a cache.
		if l.next < l.latest.First() || l.next > l.latest.Next()+holdBack {
			l.next = l.startSequence()
		}
	}
	return errEnded
}

// fetchWithRetry retries fetchSegment for one target duration.
func (l *playlistFollower) fetchWithRetry(ctx context.Context) (s *segment, err error) {
	err = l.retry(ctx, l.latest.Target, func(ctx context.Context) (err error) {
		s, err = l.fetchSegment(ctx)
		return err
	})
	return s, err
}

const (
	// retryInterval is the shortest delay between two requests for the same file.
	retryInterval = 200 * time.Millisecond
	// minRequestTimeout is the shortest timeout of a request. The timeout is two target durations if that is longer,
	// since that much media is buffered.
	minRequestTimeout = 5 * time.Second
)

// retry calls do until it succeeds or the duration within has passed. It retries at least once. Each call has a
// timeout, because a connection can die silently.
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
		if err == nil || errors.Is(err, errTooLarge) || tries > 1 && time.Since(since) > within ||
			!proxy.Sleep(ctx, pause) {
			return err
		}
		if proxy.Refused(err).Reason == proxy.OriginRefused { // servers lock out clients that keep trying
			pause *= 2
		}
	}
}
