package hls

import (
	"cmp"
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/scte35"
)

// An SCTE-35 command waits for the first keyframe at or after its time. If it starts or ends a break, a segment starts
// there, since ad inserters replace whole segments. Only then is it listed, so that its date is that segment's.

const (
	maxSplices      = 256                   // that wait, and that are listed; a section has at most 4 KiB
	spliceTolerance = 20 * time.Millisecond // by which a keyframe may precede its splice
	maxBreak        = 15 * time.Minute      // how long a break without a duration or an end stays listed
)

// A pendingSplice is a command whose time has not come. The end of a break that returns by itself has no section.
type pendingSplice struct {
	scte35.Command
	PTS     time.Duration
	Section []byte
}

// A splice is a command that has taken effect. Processes exchange it as JSON.
type splice struct {
	manifest.Splice
	EventID  uint32
	Type     int `json:",omitempty"` // as in scte35.Command
	PTS      time.Duration
	WallTime time.Time // PTS on the timeline of Segment.Zero
}

// spliceState holds the commands of a muxer. Snapshots share Listed, and processes exchange it all as JSON.
type spliceState struct {
	Pending []pendingSplice
	Listed  []splice
}

// listedSplices returns the splices for the playlists of a snapshot.
func (m *Muxer) listedSplices(s *playlistSnapshot) []splice {
	if m.ladder != nil {
		s = cmp.Or(m.ladder.spliceSource(), s)
	}
	return s.splices
}

// add takes the commands in an event, unless it is damaged.
func (s *spliceState) add(e *mp4.Event) {
	all, _ := scte35.ParseAll(e.Data)
	for _, c := range all {
		if c.Kind != scte35.Null {
			s.addCommand(c, e)
		}
	}
}

// addCommand takes a command of an event, unless it is known.
func (s *spliceState) addCommand(c scte35.Command, e *mp4.Event) {
	isNear := func(pts time.Duration) bool { return (pts - e.PTS).Abs() < time.Second }
	isListed := slices.ContainsFunc(s.Listed, func(o splice) bool {
		return isNear(o.PTS) && string(o.Section) == string(e.Data)
	})
	isReplaced := func(o pendingSplice) bool { // by a repetition, a correction or a cancellation
		isAlike := o.Kind == c.Kind && o.Type == c.Type
		isSame := isAlike && (c.Kind != scte35.Other || string(o.Section) == string(e.Data))
		return o.EventID == c.EventID && (isSame && !s.isEarlierBreak(&o, e.PTS) || c.Kind == scte35.Cancel)
	}
	s.Pending = slices.DeleteFunc(slices.Clone(s.Pending), isReplaced) // a copy, since isReplaced reads the list
	if !isListed && c.Kind != scte35.Cancel && len(s.Pending) < maxSplices {
		s.Pending = append(s.Pending, pendingSplice{c, e.PTS, e.Data})
	}
}

// isEarlierBreak reports whether p belongs to another break than a command of its kind and event ID at the given time.
// Some encoders give all breaks one ID, and announce the next before the last has begun.
func (s *spliceState) isEarlierBreak(p *pendingSplice, pts time.Duration) bool {
	if p.Duration > 0 && p.PTS+p.Duration <= pts {
		return true
	}
	return slices.ContainsFunc(s.Pending, func(o pendingSplice) bool {
		isBetween := p.PTS < o.PTS && o.PTS <= pts
		isBackToBack := p.Kind == scte35.In && p.PTS == o.PTS && o.PTS < pts
		isCounterpart := o.EventID == p.EventID && o.Type == p.Type && o.Kind != p.Kind
		return isCounterpart && (isBetween || isBackToBack)
	})
}

// dropPending drops the commands for times before a muxer's first frame.
func (s *spliceState) dropPending(before time.Duration) {
	s.Pending = slices.DeleteFunc(s.Pending, func(p pendingSplice) bool { return p.PTS < before })
}

// resume adapts the pending commands to a successor, in which the same frames are earlier by about the given time.
func (s *spliceState) resume(earlier time.Duration) {
	const margin = 100 * time.Millisecond // for the dates of another edge; a keyframe must not be missed
	for i := range s.Pending {
		s.Pending[i].PTS -= earlier + margin
	}
}

func (p *pendingSplice) isDueAt(f *mp4.Fragment) bool {
	return f.Key && p.PTS <= f.PresentationTime()+spliceTolerance
}

// cutsAt reports whether a segment must start at f.
func (s *spliceState) cutsAt(f *mp4.Fragment) bool {
	return slices.ContainsFunc(s.Pending, func(p pendingSplice) bool { return p.Kind != scte35.Other && p.isDueAt(f) })
}

// apply lists the commands that are due at f, which is in segment g.
func (s *spliceState) apply(f *mp4.Fragment, g *segment) {
	for i := 0; i < len(s.Pending); i++ {
		p := s.Pending[i]
		if !p.isDueAt(f) {
			continue
		}
		s.Pending, i = slices.Delete(s.Pending, i, i+1), i-1
		if p.Section != nil {
			s.list(&p, f, g)
		}
		if p.Kind == scte35.Out && p.AutoReturn {
			end := scte35.Command{Kind: scte35.In, EventID: p.EventID}
			s.Pending = append(s.Pending, pendingSplice{Command: end, PTS: p.PTS + p.Duration})
		}
	}
}

func (s *spliceState) list(p *pendingSplice, f *mp4.Fragment, g *segment) {
	listed := splice{EventID: p.EventID, Type: p.Type, PTS: p.PTS, WallTime: g.dates.Zero.Add(f.PresentationTime())}
	listed.Splice = manifest.Splice{
		Time: g.date.Add(f.Begins).Truncate(time.Millisecond), Duration: p.Duration, Section: p.Section,
		IsOut: p.Kind == scte35.Out, IsIn: p.Kind == scte35.In,
	}
	listed.ID = uint32(listed.Time.UnixMilli()) // encoders reuse event IDs
	for slices.ContainsFunc(s.Listed, func(o splice) bool { return o.ID == listed.ID }) {
		listed.ID++
	}
	if listed.IsIn {
		listed.Out = s.openBreak(&p.Command)
		listed.IsIn = listed.Out != nil || p.Type == 0 // a descriptor without its start ends nothing
	}
	s.Listed = append(slices.Clip(s.Listed[max(0, len(s.Listed)+1-maxSplices):]), listed)
}

// openBreak returns the start of the break that a command ends, or nil.
func (s *spliceState) openBreak(end *scte35.Command) *manifest.Splice {
	var open []scte35.Command
	var starts []*manifest.Splice
	for _, o := range s.Listed {
		if o.IsOut && s.endOf(&o) == nil {
			open, starts = append(open, scte35.Command{EventID: o.EventID, Type: o.Type}), append(starts, &o.Splice)
		}
	}
	if i := end.StartIn(open); i >= 0 {
		return starts[i]
	}
	return nil
}

// endOf returns the command that has ended a break, or nil.
func (s *spliceState) endOf(start *splice) *splice {
	i := slices.IndexFunc(s.Listed, func(o splice) bool { return o.Out != nil && o.Out.ID == start.ID })
	if i < 0 {
		return nil
	}
	return &s.Listed[i]
}

// prune drops the commands whose range ends before the given date (RFC 8216 §6.2.1).
func (s *spliceState) prune(before time.Time) {
	if len(s.Listed) == 0 {
		return
	}
	s.Listed = slices.DeleteFunc(slices.Clone(s.Listed), func(o splice) bool {
		end := o.Time.Add(o.Duration)
		if in := s.endOf(&o); in != nil {
			end = in.Time
		} else if o.IsOut && o.Duration == 0 {
			end = o.Time.Add(maxBreak)
		}
		return end.Before(before)
	})
}
