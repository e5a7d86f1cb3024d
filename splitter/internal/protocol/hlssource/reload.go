package hlssource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// resume skips the segments that have been delivered, and empties first, which was downloaded at open, if it is among
// them. A dead encoder leaves its last playlist behind, which would otherwise be replayed at each reconnect. before is
// the playlist of the previous connection, or nil.
func (l *playlistFollower) resume(first *downloadedSegment, before *playlistFollower) {
	next, markers := l.client.History.Next(first.id), markerReader{}
	if before != nil && !l.isRenumbered(before.delivered) {
		next, markers.breakID = max(next, before.delivered), before.markers.breakID
	}
	if next >= l.next && !l.isRenumbered(next) {
		l.next, l.delivered, l.markers = next, next, markers
		first.data, first.next, first.id = nil, next, live.SegmentID{}
	}
}

// isRenumbered reports whether a media sequence number is so far beyond the playlist that its numbering must have been
// reset. A playlist that is only slightly too old comes from a cache.
func (l *playlistFollower) isRenumbered(next uint64) bool {
	return next > l.latest.Next()+max(holdBack, l.latest.Next()-l.startSequence())
}

// maxQueued is how many segments wait to be played, within the memory budget. On a distant link they bridge TCP's slow
// start, which follows every pause between downloads.
const maxQueued = 8

// forEachSegment calls play for first and each following segment, while the next ones are prefetched. It returns why
// there are no more.
func (l *playlistFollower) forEachSegment(
	ctx context.Context, first *downloadedSegment, play func(*downloadedSegment) error,
) (err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	segments, ended := make(chan *downloadedSegment, maxQueued), make(chan error, 1)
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
func (l *playlistFollower) release(s *downloadedSegment) {
	l.delivered = s.next
	if s.id != (live.SegmentID{}) {
		l.client.History.Add(l.historyKey(s), s.id)
	}
	proxy.TrySend(l.recycled, s.data)
	l.budget.Release(s.size)
	s.data, s.size, s.id = nil, 0, live.SegmentID{} // so that a second release does nothing
}

// historyKey returns the number of a segment's playlist in the live.SegmentHistory.
func (l *playlistFollower) historyKey(s *downloadedSegment) int {
	if l.isOptional { // the audio rendition
		return -1
	}
	return s.variant
}

// prefetch runs prefetchAll, sends its error to ended, and closes segments.
func (l *playlistFollower) prefetch(ctx context.Context, segments chan<- *downloadedSegment, ended chan<- error) {
	defer close(segments)
	defer proxy.Recover(l.client.Log, proxy.ScopeSource, func(cause error) { ended <- cause })
	ended <- l.prefetchAll(ctx, segments)
}

// errEnded is returned after the last segment of a playlist with EXT-X-ENDLIST.
var errEnded = errors.New("the playlist has ended")

// prefetchAll downloads segments until the playlist ends or fails. It skips a missing segment, as players do. It fails
// if holdBack segments in a row are missing, since nothing is left to play then, unless the playlist is optional.
func (l *playlistFollower) prefetchAll(ctx context.Context, segments chan<- *downloadedSegment) error {
	defer l.ahead.keep(nil)
	for missing := 0; ; {
		if err := l.awaitSegment(ctx); err != nil {
			return err
		}
		l.failBack(ctx)
		l.fetchAhead(ctx)
		s, err := l.withBudget(ctx, l.fetchWithRetry)
		if err != nil && l.failOver(ctx) {
			continue
		}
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
}

// awaitSegment reloads the playlist whenever that is due, until it lists the next segment.
func (l *playlistFollower) awaitSegment(ctx context.Context) error {
	if l.hasNextInAny(ctx) && !l.latest.Ended && !time.Now().Before(l.reloadAt) {
		l.refresh(ctx)
	}
	for !l.hasNextInAny(ctx) {
		if l.latest.Ended {
			return errEnded
		}
		if !proxy.Sleep(ctx, time.Until(l.reloadAt)) {
			return ctx.Err()
		}
		if err := l.reload(ctx); err != nil {
			if !l.isOptional || ctx.Err() != nil {
				return fmt.Errorf("playlist: %w", err)
			}
			l.reloadAt = time.Now().Add(max(l.latest.Target/2, retryInterval))
		}
		if l.next < l.latest.First() || l.isRenumbered(l.next) {
			l.next = l.startSequence()
		}
	}
	return nil
}

// refresh tries once to reload a playlist that lists the next segment, and reports whether the server sent one. It
// keeps the old playlist if the new one lacks that segment, which stays available for a while (RFC 8216 §6.2.2).
func (l *playlistFollower) refresh(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, max(l.latest.Target, time.Second))
	defer cancel()
	h, u, loadedAt := l.latest, l.currentURL, l.loadedAt
	if l.load(ctx) != nil {
		l.reloadAt = time.Now().Add(h.Target / 2)
		return false
	}
	if l.next < l.latest.First() || l.next >= l.latest.Next() {
		l.latest, l.currentURL, l.loadedAt = h, u, loadedAt
	}
	return true
}

// fetchWithRetry retries fetchSegment for one target duration. If the segment or its key is refused or gone, a token in
// its URL may have expired, so the playlist is reloaded once.
func (l *playlistFollower) fetchWithRetry(ctx context.Context) (s *downloadedSegment, err error) {
	isRefreshed := false
	err = l.retry(ctx, l.latest.Target, func(ctx context.Context) (err error) {
		if s, err = l.fetchSegment(ctx); err != nil && !isRefreshed && mayHaveExpired(err) {
			l.isExpired, isRefreshed = proxy.Refused(err).Reason == proxy.OriginRefused, true
			if !l.refresh(ctx) {
				l.refresh(ctx) // from the other URL; see load
			}
		}
		return err
	})
	return s, err
}

const (
	// retryInterval is the shortest delay between two requests for the same file.
	retryInterval = 200 * time.Millisecond
	// minRequestTimeout is how long a request may be silent. The timeout is two target durations if that is longer,
	// since that much media is buffered.
	minRequestTimeout = 5 * time.Second
)

// retry calls do until it succeeds or the duration within has passed. It retries at least once. Each call has an
// idle timeout, because a connection can die silently.
func (l *playlistFollower) retry(ctx context.Context, within time.Duration, do func(context.Context) error) error {
	limit := minRequestTimeout
	if l.latest != nil {
		limit = max(limit, 2*l.latest.Target)
	}
	since, pause := time.Now(), retryInterval
	for tries := 1; ; tries++ {
		try, end := l.progress.withIdleTimeout(ctx, limit)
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
