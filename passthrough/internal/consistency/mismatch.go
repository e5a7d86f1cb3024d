package consistency

import (
	"fmt"
	"strings"
	"time"

	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/alert"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

const (
	// mismatchTTL is how long origins count as different after they were last compared.
	mismatchTTL = time.Hour
	// maxMismatches limits the pairs of origins that are reported.
	maxMismatches = 20
)

// A sighting is the last version of a live manifest that cannot be renumbered.
type sighting struct {
	tail
	born time.Time // of an MPD
}

// A mismatch is a manifest that players cannot continue at another origin.
type mismatch struct {
	path, first, second string
	at                  time.Time
}

// compareFixed compares a manifest that cannot be renumbered with its last version, if that was from another origin.
// h is nil for an MPD.
func (r *Request) compareFixed(res Response, h *playlist.HLS) {
	t, m := r.tracker, res.Manifest
	now := t.Now()
	age, _ := cachecontrol.FileAge(res.Header)
	isLive := !m.born.IsZero() || (h != nil && !h.Stored && len(h.Segments) > 0)
	if !isLive || (res.hasPosition() && age > manifest.StallTime(m.position.Target)) {
		return
	}
	own := sighting{tail{Origin: res.Origin, Since: now.Add(-age), UsedAt: now}, m.born}
	if h != nil {
		last := len(h.Segments) - 1
		own.Last.Sequence, own.Segment, own.End = h.Next()-1, r.segmentHash(h.Segments[last]), endDate(h, last)
	}
	old, _ := t.sightings.Get(r.sharedID)
	t.sightings.Add(r.sharedID, own)
	if old.Origin == res.Origin || now.Sub(old.UsedAt) >= tailTTL {
		return
	}
	began, differs := m.born, m.born.Sub(old.born).Abs() > max(m.position.Target/2, time.Second)
	if h != nil {
		_, length := lastStart(h)
		began, differs = own.Since.Add(-length), r.isOtherPackager(h, own.Since, old.tail, old.Last.Sequence)
	}
	if began.After(old.Since.Add(-dateMargin)) { // its encoder may have moved or restarted
		return
	}
	pair := [2]string{min(old.Origin, res.Origin), max(old.Origin, res.Origin)}
	if known, _ := t.mismatches.Peek(pair); differs {
		t.mismatches.Add(pair, mismatch{strings.Clone(r.path), pair[0], pair[1], now})
	} else if known.path == r.path {
		t.mismatches.Remove(pair)
	}
}

// Alerts reports the pairs of healthy origins between which a stream cannot fail over.
func (t *Tracker) Alerts() (all []alert.Alert) {
	for _, m := range t.mismatches.Values() {
		if t.Now().Sub(m.at) >= mismatchTTL || t.cfg.IsDown(m.first) || t.cfg.IsDown(m.second) {
			continue
		}
		all = append(all, alert.Alert{
			Kind: alert.OriginsDiffer, Subject: m.first + " " + m.second, NeedsLog: true,
			Message: fmt.Sprintf("%s and %s differ in their segment numbers, so players would stall at a failover; "+
				"give both packagers the same numbers, or use regular HLS", m.first, m.second),
			Error: fmt.Sprintf("%.200s cannot be renumbered", httprule.RedactTokens(m.path)),
		})
	}
	return all
}
