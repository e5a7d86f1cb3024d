package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"weir/proxy/playlist"
	"weir/splitter/internal/live"
	"weir/splitter/internal/loadcache"
)

// A variantChoice lets the main playlist continue with another variant while its own has failed, without reopening the
// source, and return to the best one. The zero value has no other variants.
type variantChoice struct {
	ranks    []int // of the variants that can replace each other, the best first
	current  int   // index in ranks
	triedAt  time.Time
	isBackup func(rank int) bool // reports whether a variant has the bandwidth of the best one
}

// returnInterval is the time between two attempts to return to a better variant, in target durations.
const returnInterval = 3

// newVariantChoice returns the choice for a source that has opened the variant with a given rank in h. It omits the
// variants before rank that isUnplayable.
func newVariantChoice(h *playlist.HLS, rank int, isUnplayable []bool) (c variantChoice) {
	all := rankVariants(h)
	own := &all[rank]
	for i, v := range all[:min(len(all), maxVariantTries)] {
		hasSameVideo := codecScore(v.Codecs) == codecScore(own.Codecs) && videoOf(&v).Codec == videoOf(own).Codec
		hasSameAudio := (h.AudioURI(&v) == "") == (h.AudioURI(own) == "")
		if hasSameVideo && hasSameAudio && !(i < rank && isUnplayable[i]) {
			c.ranks = append(c.ranks, i)
		}
	}
	c.current, c.triedAt = slices.Index(c.ranks, rank), time.Now()
	c.isBackup = func(rank int) bool { return all[rank].Bandwidth == all[c.ranks[0]].Bandwidth }
	return c
}

// isSubstitute reports whether the current variant has a lower quality than the best.
func (c *variantChoice) isSubstitute() bool { return c.current > 0 && !c.isBackup(c.ranks[c.current]) }

// reload loads the playlist, or that of another variant if it fails or has stopped growing (RFC 8216 §6.2.1).
func (l *playlistFollower) reload(ctx context.Context) error {
	if len(l.variants.ranks) < 2 {
		return l.retry(ctx, holdBack*l.latest.Target, l.load)
	}
	for began := time.Now(); ; {
		err := l.retry(ctx, l.latest.Target/4, l.load)
		isStale := time.Since(l.grewAt) > l.latest.Target*5/4
		if (err != nil || isStale) && l.failOver(ctx) {
			return nil
		}
		isRefused := live.IsLoginRefused(err) // servers lock out clients that keep trying
		if err == nil || ctx.Err() != nil || isRefused || time.Since(began) > holdBack*l.latest.Target {
			return err
		}
	}
}

// failOver switches to the best other variant that has the next segment, and reports whether there is one.
func (l *playlistFollower) failOver(ctx context.Context) bool {
	return l.switchVariant(ctx, len(l.variants.ranks), l.latest.Target/2)
}

// hasNextInAny is hasNext, but it first looks for a variant that has media where this one has a gap. It leaves a
// gap at the end of the playlist for the next call, since the other variants may not list that time yet.
func (l *playlistFollower) hasNextInAny(ctx context.Context) bool {
	for ; l.isAtGap() && !l.failOver(ctx); l.next++ {
		isLiveEdge := l.next+1 == l.latest.Next() && !l.latest.Ended
		if isLiveEdge && len(l.variants.ranks) > 1 {
			return false
		}
	}
	return l.hasNext()
}

// failBack switches to a better variant if one works again.
func (l *playlistFollower) failBack(ctx context.Context) {
	l.switchVariant(ctx, l.variants.current, returnInterval*l.latest.Target)
}

// switchVariant tries the first n variants, unless the last attempt was within the given interval.
func (l *playlistFollower) switchVariant(ctx context.Context, n int, interval time.Duration) bool {
	c := &l.variants
	if n == 0 || time.Since(c.triedAt) < interval {
		return false
	}
	defer func() { c.triedAt = time.Now() }()
	for i, rank := range c.ranks[:n] {
		if i != c.current && l.adopt(ctx, rankURI(rank)) {
			c.current, l.hasSwitched = i, true
			l.shareSubstitute()
			return true
		}
	}
	return false
}

// adopt continues with another playlist, if that delivers the next segment within a target duration.
func (l *playlistFollower) adopt(ctx context.Context, choose func(*playlist.HLS) string) bool {
	ctx, cancel := context.WithTimeout(ctx, max(l.latest.Target, time.Second))
	defer cancel()
	other := l.forExtra(choose, l.maxBytes)
	other.isExtra = false // or the gate would let extras delay it
	if other.loadExtra(ctx) != nil {
		return false
	}
	next := l.counterpartIn(other)
	other.next = next
	if next < other.latest.First() || other.isAtGap() || !other.hasNext() {
		return false
	}
	if _, err := other.fetchSegment(ctx); err != nil {
		return false
	}
	l.choose, l.parent, l.isExpired, l.hasFailed = choose, other.parent, false, false
	l.next, l.init, l.keyCache, l.latest = next, other.init, other.keyCache, nil
	l.setPlaylist(other.latest, other.currentURL, other.loadedAt)
	return true
}

// counterpartIn returns the media sequence number that the next segment has in another variant. The numbers need not be
// the same (RFC 8216 §6.2.4), but usually are. They are taken to be unless dates or the live edges contradict that.
func (l *playlistFollower) counterpartIn(other *playlistFollower) uint64 {
	next, listed := l.next, min(max(l.next, l.latest.First()), l.latest.Next())
	if ours := programDates(l.latest); ours != nil && listed == next {
		earliest := ours[next-l.latest.First()].Add(-min(maxOverlap, l.latest.Target/2))
		if i := slices.IndexFunc(programDates(other.latest), earliest.Before); i > 0 {
			next = other.latest.First() + uint64(i)
		}
	}
	date := l.grewAt.Add(-l.durationFrom(listed))
	byDate := other.sequenceBefore(other.loadedAt.Sub(date) - l.latest.Target/2)
	if max(byDate, next)-min(byDate, next) < holdBack {
		return next
	}
	return byDate
}

// programDates returns the EXT-X-PROGRAM-DATE-TIME of each segment and of the playlist's end, or nil.
func programDates(h *playlist.HLS) (dates []time.Time) {
	var date time.Time
	for _, s := range h.Segments {
		date = cmp.Or(s.Time, date)
		if date.IsZero() {
			return nil
		}
		dates, date = append(dates, date), date.Add(s.Length)
	}
	return append(dates, date)
}

// A substitute is a lower variant that the main playlist follows. Its extra needs the same segments.
type substitute struct {
	choose   func(*playlist.HLS) string
	segments *loadcache.Cache[*[]byte]
}

// shareSubstitute is called for the main playlist when it has got another variant.
func (l *playlistFollower) shareSubstitute() {
	var s *substitute
	if c := &l.variants; c.isSubstitute() {
		s = &substitute{rankURI(c.ranks[c.current]), loadcache.New[*[]byte](maxVariantBytes, l.client.Log)}
	}
	l.substitute.Store(s)
}

// fetchShared is fetchDecrypted for the next segment. That of a substitute is downloaded once for both its followers.
func (l *playlistFollower) fetchShared(ctx context.Context, s *playlist.MediaSegment, memory []byte) ([]byte, error) {
	shared, parent := l.substitute.Load(), l.newest.Load()
	if shared == nil || shared.choose(parent.HLS) != l.choose(parent.HLS) {
		return l.fetchDecrypted(ctx, s.Range, s.Locks, memory)
	}
	b, err := shared.segments.Get(ctx, fmt.Sprint(l.next, s.Range), func(ctx context.Context) (*[]byte, int64, error) {
		b, err := l.fetchDecrypted(ctx, s.Range, s.Locks, nil)
		return &b, int64(cap(b)), err
	})
	if err != nil {
		return nil, err
	}
	return readAll(bytes.NewReader(*b), int64(len(*b)), l.maxBytes, memory)
}
