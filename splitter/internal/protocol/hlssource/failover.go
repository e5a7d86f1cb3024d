package hlssource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/loadcache"
)

// A variantChoice lets the main playlist continue with another variant while its own has failed, without reopening the
// source, and return to the best one. The zero value has no other variants.
type variantChoice struct {
	ranks    []int               // of the variants that can replace each other, the best first
	current  int                 // index in ranks
	isBackup func(rank int) bool // reports whether a variant has the bandwidth of the best one

	standbys [maxVariantTries]standby // by index in ranks
	triedAt  time.Time                // of the last failover
	probedAt time.Time                // when the better variants were last tested
	last     span                     // the segment that was downloaded last; zero if its PTS is unknown
}

// A standby is a variant that the main playlist does not follow.
type standby struct {
	*playlistFollower           // nil until it is first tested
	since             time.Time // from when it has passed every test; zero if it failed the last
}

// returnInterval is the time between two tests of a better variant that fails, in target durations.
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
	c.current, c.triedAt, c.probedAt = slices.Index(c.ranks, rank), time.Now(), time.Now()
	c.isBackup = func(rank int) bool { return all[rank].Bandwidth == all[c.ranks[0]].Bandwidth }
	return c
}

// isSubstitute reports whether the current variant has a lower quality than the best.
func (c *variantChoice) isSubstitute() bool { return c.current > 0 && !c.isBackup(c.ranks[c.current]) }

// advance notes a segment that the main playlist has downloaded.
func (c *variantChoice) advance(s *downloadedSegment) {
	if len(c.ranks) > 1 {
		c.last = spanOf(s)
	}
}

// isRepeat reports whether most of a segment of another variant precedes the end of the last one. Variants have the
// same timestamps (RFC 8216 §6.2.4), but a backup from another encoder may not, so a long step back is no repeat.
func (c *variantChoice) isRepeat(s span) bool {
	if s.date.IsZero() || c.last.date.IsZero() || s.discontinuities > c.last.discontinuities {
		return false
	}
	behind := c.last.start + c.last.duration - s.start
	behind -= behind.Round(ptsWrap)
	return behind > s.duration/2 && behind <= (holdBack+1)*s.target
}

// spanOf returns the zero span if the segment has no readable PTS.
func spanOf(s *downloadedSegment) span {
	if s.init == nil {
		if pts, _, ok := firstPTS(s.data); ok {
			return span{listing: s.listing, start: pts}
		}
	} else if reader, err := newSegmentDemuxer(s, media.Video, 0, 0); err == nil {
		if pts, err := readStartPTS(reader, s); err == nil {
			return span{listing: s.listing, start: pts}
		}
	}
	return span{}
}

func (l *playlistFollower) isStale() bool { return time.Since(l.grewAt) > l.latest.Target*5/4 }

// reload loads the playlist, or that of another variant if it fails or has stopped growing (RFC 8216 §6.2.1).
func (l *playlistFollower) reload(ctx context.Context) error {
	if len(l.variants.ranks) < 2 {
		return l.retry(ctx, holdBack*l.latest.Target, l.load)
	}
	for began := time.Now(); ; {
		err := l.retry(ctx, l.latest.Target/4, l.load)
		if (err != nil || l.isStale()) && l.failOver(ctx) {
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
	c := &l.variants
	if time.Since(c.triedAt) < l.latest.Target/2 {
		return false
	}
	defer func() { c.triedAt = time.Now() }()
	for i := range c.ranks {
		if i != c.current && l.probe(ctx, i) == nil {
			l.adopt(i)
			return true
		}
	}
	return false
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

// failBack tests the better variants, and switches to one that is stable.
func (l *playlistFollower) failBack(ctx context.Context) {
	c, delay := &l.variants, l.client.FailbackDelay
	isRetryDue := delay > 0 && time.Since(c.probedAt) >= returnInterval*l.latest.Target
	for i := range c.current {
		s := &c.standbys[i]
		if s.since.IsZero() && !isRetryDue {
			continue
		}
		err := l.probe(ctx, i)
		if isRetryDue {
			c.probedAt = time.Now()
		}
		switch {
		case errors.Is(err, errNotListed) && !s.isStale(): // it is only a little behind
		case err != nil:
			s.since = time.Time{}
		case s.since.IsZero():
			s.since = time.Now()
		case live.IsStable(s.since, time.Now(), delay):
			l.adopt(i)
			return
		}
	}
}

var (
	errNotListed = errors.New("the variant has no new segment")
	errGap       = errors.New("the variant lacks the next segment")
)

// probe moves a standby to the first segment with new media. It fails unless that arrives within a target duration.
func (l *playlistFollower) probe(ctx context.Context, i int) error {
	ctx, cancel := context.WithTimeout(ctx, max(l.latest.Target, time.Second))
	defer cancel()
	other := l.standbyAt(i)
	if err := other.loadExtra(ctx); err != nil {
		return err
	}
	for other.next = l.counterpartIn(other); other.next < other.latest.Next(); {
		if other.next < other.latest.First() || other.isAtGap() {
			return errGap
		}
		s, err := other.fetchSegment(ctx)
		if err != nil {
			return err
		}
		if !l.variants.isRepeat(spanOf(s)) && l.client.History.Next(s.id) == 0 {
			other.next--
			return nil
		}
	}
	return errNotListed
}

func (l *playlistFollower) standbyAt(i int) *playlistFollower {
	s := &l.variants.standbys[i]
	if s.playlistFollower == nil {
		s.playlistFollower = l.forExtra(rankURI(l.variants.ranks[i]), l.maxBytes)
		s.isExtra = false // or the gate would let extras delay it
	}
	s.init, s.keyCache = cachedInitSegment{}, cachedAESKey{} // it may have missed a discontinuity
	return s.playlistFollower
}

// adopt continues with a standby that probe has accepted.
func (l *playlistFollower) adopt(i int) {
	c := &l.variants
	other, left := c.standbys[i], l.standbyAt(c.current)
	left.latest, left.grewAt = l.latest, l.grewAt
	for j := range c.standbys {
		c.standbys[j].since = time.Time{}
	}
	c.current, c.probedAt, l.hasSwitched = i, time.Now(), true
	l.choose, l.parent, l.isExpired, l.hasFailed = other.choose, other.parent, false, false
	l.next, l.init, l.keyCache, l.latest = other.next, other.init, other.keyCache, nil
	l.setPlaylist(other.latest, other.currentURL, other.loadedAt)
	l.shareSubstitute()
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
	byDate := other.sequenceBefore(other.grewAt.Sub(date) - l.latest.Target/2)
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
		segments := loadcache.New[*[]byte](maxVariantBytes, l.client.Log)
		segments.IdleTTL = 0
		s = &substitute{rankURI(c.ranks[c.current]), segments}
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
