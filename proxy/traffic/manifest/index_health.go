package manifest

import (
	"maps"
	"net/http"
	"time"

	"weir/proxy/monitor/stream"
)

// minFrozenTime is the least time without a new segment after which the players of a stream count as starved.
const minFrozenTime = 15 * time.Second

// goneTTL is how long after its last 404 a manifest counts as gone. It outlasts the slots of its players.
const goneTTL = 5 * time.Minute

// Health is what the recent versions of a stream's live manifests show.
type Health struct {
	stream.Reception           // of the manifest that lags most
	FrozenSince      time.Time // set if they are still read, and none of them advances
	GoneSince        time.Time // set if the origin no longer has them
}

// A liveProgress follows the versions of a live manifest.
type liveProgress struct {
	Progress
	isMeasured     bool // its versions show a position
	meter          stream.Meter
	listed         time.Duration // the media that its versions have added
	readAt, goneAt time.Time
}

func (p *liveProgress) frozenTime() time.Duration { return max(minFrozenTime, StallTime(p.Target)) }

// confirm records that the manifest has been read. It forgets what it knew before a time without players. p may be nil.
func (p *liveProgress) confirm() {
	if p == nil {
		return
	}
	now := time.Now()
	if now.Sub(p.readAt) > p.frozenTime() {
		p.Since, p.meter = now, stream.Meter{}
	}
	p.readAt, p.goneAt = now, time.Time{}
}

// follow records a new version of m. x.mu must be held.
func (x *Index) follow(m *entry, l *listing) {
	if !l.isLive {
		delete(x.live, m)
		return
	}
	if x.live[m] == nil {
		x.live[m] = new(liveProgress)
	}
	p := x.live[m]
	p.confirm()
	p.Target, p.isMeasured = l.position.Target, l.hasPosition && l.position.Target > 0
	switch added := l.position.Next - p.Next; {
	case !p.isMeasured, added == 0:
		return
	case l.position.Next < p.Next && p.IsCurrent(p.readAt): // versions may be read out of order
		return
	case l.isDASH && added < uint64(time.Hour.Milliseconds()):
		p.listed += time.Duration(added) * time.Millisecond
	case added <= uint64(len(l.segments)):
		for _, s := range l.segments[len(l.segments)-int(added):] {
			p.listed += s.Length
		}
	default: // a restart
		p.meter = stream.Meter{}
	}
	p.Move(l.position, p.readAt)
	// A segment may wait for a player's reload, and for a cache on the way.
	p.meter.Observe(stream.Arrival{Position: p.listed, At: p.readAt, Jitter: 2 * p.Target})
}

// NoteResponse records what the header of a response says about the manifest at a path: that it is unchanged, or that
// its event is over, so that it is not expected to advance.
func (x *Index) NoteResponse(name string, res *http.Response) {
	isOver := res.Header[stream.EventOverHeader] != nil
	if !isOver && res.StatusCode != http.StatusNotModified {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.progressOf(name)
	p.confirm()
	if p != nil && isOver {
		p.Since, p.meter = p.readAt, stream.Meter{}
	}
}

// NoteGone records that the origin has not found a manifest that a player has requested.
func (x *Index) NoteGone(name string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p := x.progressOf(name); p != nil {
		p.goneAt = time.Now()
	}
}

// LiveSegmentDuration returns the duration of a segment that a live HLS playlist lists, and 0 for any other path. That
// leaves out parts and DASH segments, whose requests an origin may hold until they exist. A short segment, as
// before an advertisement, counts with the mean duration, because its neighbors fill the player's buffer.
func (x *Index) LiveSegmentDuration(name string) time.Duration {
	x.mu.Lock()
	defer x.mu.Unlock()
	m, listed := x.find(name)
	if m == nil || !m.isLive {
		return 0
	}
	if m.isDASH || listed.duration <= m.partTarget {
		return 0
	}
	return max(listed.duration, m.meanDuration)
}

// progressOf returns nil unless name is a live manifest. x.mu must be held.
func (x *Index) progressOf(name string) *liveProgress {
	if m, listed := x.find(name); m != nil && listed.rendition == nil {
		return x.live[m]
	}
	return nil
}

// Health returns the health of the live streams by Title. A stream is frozen or gone only if all of its manifests in
// use are.
func (x *Index) Health() map[string]Health {
	x.mu.Lock()
	defer x.mu.Unlock()
	all, advancing := map[string]Health{}, map[string]Health{}
	for m, p := range x.live {
		unread := time.Since(p.readAt)
		if unread > p.frozenTime() && time.Since(p.goneAt) > goneTTL {
			continue
		}
		top, _ := x.topOf(m)
		title := x.streamOf(top, true, 0).Title
		h, r := all[title], p.meter.Reception()
		switch {
		case !p.goneAt.IsZero() && unread > StallTime(p.Target): // otherwise it may be gone for one viewer only
			h.GoneSince = p.readAt
		case p.isMeasured && p.readAt.Sub(p.Since) >= p.frozenTime():
			h.FrozenSince = p.Since
		case r.Lag >= advancing[title].Lag:
			advancing[title] = Health{Reception: r}
		}
		all[title] = h
	}
	maps.Copy(all, advancing)
	return all
}
