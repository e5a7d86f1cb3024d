package consistency

import (
	"math"
	"slices"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/manifest"
)

// Two origins of a feed are replicas, or packagers with their own numbers. A replica that lags is waited for. The
// playlist of another packager continues the one that viewers have, after a discontinuity.

// replicaTargets is by how many target durations a replica may differ, if no dates show that it is one.
const replicaTargets = 3

// isOtherPackager reports whether h, which has gained its last segment at changedAt, has other numbers than old. last
// is the number that the last segment of old had at its origin.
func (r *Request) isOtherPackager(h *playlist.HLS, changedAt time.Time, old tail, last uint64) bool {
	if len(h.Segments) == 0 {
		return false
	}
	mean := meanLength(h).Seconds()
	lead := float64(int64(h.Next()-1-last)) * mean // in seconds
	i, isListed := len(h.Segments)-1, h.First() <= last && last < h.Next()
	if isListed {
		i = int(last - h.First())
	}
	if isListed && old.Segment != 0 && r.segmentHash(h.Segments[i]) != old.Segment {
		return true
	}
	end := endDate(h, i)
	if end.IsZero() || old.End.IsZero() {
		elapsed := max(0, changedAt.Sub(old.Since).Seconds())
		tolerance := replicaTargets*max(h.Target.Seconds(), mean) + mean/2
		return lead < -tolerance || (lead > tolerance+1.25*elapsed && !old.IsUndated)
	}
	if isListed {
		lead = 0
	}
	canCatchUp := manifest.Position{Next: h.Next(), Target: h.Target}.CanCatchUp(manifest.Position{Next: last + 1})
	return !canCatchUp || math.Abs(end.Sub(old.End).Seconds()-lead) > (mean+math.Abs(lead))/2
}

// meanLength returns that of the last segments of h, which must have one.
func meanLength(h *playlist.HLS) (mean time.Duration) {
	const count = 10
	last := h.Segments[max(0, len(h.Segments)-count):]
	for _, s := range last {
		mean += s.Length / time.Duration(len(last))
	}
	return mean
}

// endDate returns when h.Segments[i] ends by EXT-X-PROGRAM-DATE-TIME, or the zero value.
func endDate(h *playlist.HLS, i int) time.Time {
	var length time.Duration
	for _, s := range slices.Backward(h.Segments[:i+1]) {
		length += s.Length
		if !s.Time.IsZero() {
			return s.Time.Add(length)
		}
		if s.Break {
			break
		}
	}
	return time.Time{}
}

// lastAtOrigin returns the number that the last segment of the tail has at its origin.
func (e tail) lastAtOrigin(offset renumber.Offset) uint64 {
	if e.Origin != offset.Origin {
		return e.Last.Sequence
	}
	return e.Last.Sequence - offset.To.Sequence + offset.From.Sequence
}

// firstSince returns the first segment of m with media from after a time, or else the last one.
func (m *Manifest) firstSince(since time.Time) renumber.Numbers {
	h := m.hls
	i := len(h.Segments) - 1
	left := m.changedAt.Sub(since) - h.Segments[i].Length
	for ; i > 0 && left > h.Segments[i-1].Length/2; i-- {
		left -= h.Segments[i-1].Length
	}
	return renumber.NumbersOf(h, i)
}

// maxSiblingGap is by how many segments the renditions of one packager may differ when it fails.
const maxSiblingGap = 3

// followLead returns the offset of the rendition that has led the stream to another origin, adjusted for one with the
// tail old. Players match renditions by their numbers, so all get the same shift. ok is false if the renditions of the
// packagers are not numbered alike.
func followLead(
	lead renumber.Offset, h *playlist.HLS, old tail, own renumber.Offset, now time.Time,
) (o renumber.Offset, ok bool) {
	o = lead
	if old.Origin == lead.Origin { // it was there first, and lacks only the discontinuity
		next := old.lastAtOrigin(own) + 1
		if next < h.Sequence || next >= h.Next() || old.Last.Discontinuity+1 != lead.To.Discontinuity {
			return o, false
		}
		o.From, o.To.Sequence = renumber.NumbersOf(h, int(next-h.Sequence)), old.Last.Sequence+1
		return o, true
	}
	gap := int64(old.Last.Sequence + 1 - lead.To.Sequence)
	isPlaying := now.Sub(old.UsedAt) < 2*old.Longest+dateMargin
	if isPlaying || (old.Origin != "" && gap > 0) {
		o.From.Sequence += uint64(gap)
		o.To.Sequence += uint64(gap)
		if max(gap, -gap) > maxSiblingGap || o.From.Sequence < h.Sequence {
			return o, false
		}
	}
	return o, o.From.Sequence < h.Next()+maxSiblingGap
}
