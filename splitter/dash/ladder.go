package dash

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/hls"
	"weir/splitter/internal/format/manifest"
)

// A Ladder produces the live DASH of an hls.Ladder. A Period starts whenever a rendition fails, returns or changes. It
// is safe for concurrent use.
type Ladder struct {
	source *hls.Ladder
	query  string

	mu      sync.Mutex
	horizon time.Duration // of text; see render
	text    []byte
	periods []*ladderPeriod
}

// A ladderPeriod is a Period of a ladder. It has a period of its own for each muxer with media in it.
type ladderPeriod struct {
	change
	members map[*hls.Muxer]*period
}

// A change is the start, the end or a change of tracks of a muxer.
type change struct {
	at    time.Duration
	start time.Duration // of the Period for it; not after at
}

// NewLadder is New for a ladder.
func NewLadder(from *hls.Ladder, query string) *Ladder { return &Ladder{source: from, query: query} }

// Get is Muxer.Get.
func (l *Ladder) Get(ctx context.Context, name string) (*hls.Response, error) {
	all, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	id, _, _, _ := parseFileName(name)
	for _, m := range all {
		if m.ID() == id {
			return New(m, l.query).Get(ctx, name)
		}
	}
	return nil, hls.ErrNotFound
}

// A window holds the listed segments of one muxer.
type window struct {
	*Muxer
	segments []hls.Segment
}

// Manifest is Muxer.Manifest.
func (l *Ladder) Manifest(ctx context.Context) (*hls.Response, error) {
	members, err := l.source.Wait(ctx)
	if err != nil {
		return nil, err
	}
	var windows []window
	var ends []time.Duration
	for _, m := range members {
		all, listed, err := m.Segments(ctx)
		if err != nil {
			return nil, err
		}
		if gap, ok := m.OpenGap(); ok && gap.Number == all[len(all)-1].Number+1 { // a failure must be known at once
			all, listed = append(all, gap), listed+1
		}
		windows = append(windows, window{New(m, l.query), all[len(all)-listed:]})
		ends = append(ends, endOf(&all[len(all)-1]))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if horizon := slices.Min(ends); horizon > l.horizon {
		l.text, l.horizon = l.render(windows, horizon), horizon
	}
	end := manifest.AppendLiveEnd(nil, time.Now())
	return &hls.Response{Type: manifest.MPDType, Pieces: [][]byte{l.text, end}}, nil
}

// startOf and endOf return the times of a segment on the manifest's timeline, by its DTS.
func startOf(s *hls.Segment) time.Duration { return time.Duration(s.Zero.UnixNano()) + s.Start }
func endOf(s *hls.Segment) time.Duration   { return startOf(s) + s.Lasts }

// render returns the manifest without its footer. It lists only segments that start before the horizon, which all
// renditions have reached. A later failure thus never shortens a Period of which players have loaded more.
func (l *Ladder) render(windows []window, horizon time.Duration) []byte {
	horizon = l.addPeriods(windows, horizon-minPeriod/10) // the same cut differs a little between audio and video
	mpd := newMPD(windows[0].source.TargetDuration(), windows[len(windows)-1].segments)
	mpd.MaxSegmentDuration = mpd.MinBufferTime + minPeriod
	// The manifest waits for the slowest rendition, and players need a buffer in which to step down.
	mpd.Live.PresentationDelay += mpd.MinBufferTime
	for i, p := range slices.Backward(l.periods) {
		described, isComplete := p.describe(windows, horizon)
		if !isComplete && mpd.Periods != nil { // it is leaving the window
			l.periods = l.periods[i+1:]
			break
		}
		mpd.Periods, horizon = slices.Insert(mpd.Periods, 0, described), p.start
	}
	addSplices(mpd.Periods, windows[0].source.Splices())
	if !l.source.IsAligned() {
		disableFastSwitch(mpd)
	}
	return mpd.AppendMPD(nil)
}

// disableFastSwitch keeps dash.js 5 from replacing the segment under the playhead when it steps up. With unaligned
// keyframes, Chromium then freezes until the next one. dash.js does that by default, unless the new Representation
// signals low latency. The smallest one does not: dash.js would underestimate the throughput from its small fragments.
//
// With low latency, dash.js also changes its speed, which a fixed rate prevents. And it finishes a slow download before
// it steps down, for which it needs one more segment in its buffer.
func disableFastSwitch(mpd *manifest.MPD) {
	byBandwidth := func(a, b manifest.Representation) int { return cmp.Compare(a.Bandwidth, b.Bandwidth) }
	canStepUp := false
	for _, p := range mpd.Periods {
		for _, set := range p.Sets {
			smallest := slices.MinFunc(set.Representations, byBandwidth)
			for _, r := range set.Representations {
				if r.Bandwidth > smallest.Bandwidth {
					r.Template.IsLowLatency, canStepUp = true, true
				}
			}
		}
	}
	if canStepUp {
		mpd.Live.HasFixedRate = true
		mpd.Live.PresentationDelay += mpd.MinBufferTime
	}
}

// minPeriod is how close two changes must be to start only one Period.
const minPeriod = 500 * time.Millisecond

// addPeriods starts a period for each change since the last manifest. The first one starts at the Unix epoch. It returns
// the horizon, or the time of a change before it whose period has to wait for more segments.
func (l *Ladder) addPeriods(windows []window, horizon time.Duration) time.Duration {
	if l.periods == nil {
		l.periods = []*ladderPeriod{newLadderPeriod(windows, change{})}
	}
	for _, c := range l.changes(windows) {
		last := l.periods[len(l.periods)-1]
		if c.start < last.start+minPeriod {
			c.start = c.at
		}
		switch {
		case c.at < last.at+minPeriod:
		case c.at+minPeriod > horizon:
			return min(c.start, horizon)
		default:
			c.start = c.start.Truncate(time.Millisecond)
			l.periods = append(l.periods, newLadderPeriod(windows, c))
		}
	}
	return horizon
}

// changes returns those of all muxers, in order.
func (l *Ladder) changes(windows []window) (all []change) {
	add := func(s *hls.Segment) {
		c := change{presentationStart(s), presentationStart(s)}
		if s.IsGap {
			c.start = lastKeyframe(windows, c.at)
		}
		all = append(all, c)
	}
	for _, w := range windows {
		for i := 1; i < len(w.segments); i++ {
			if a, b := &w.segments[i-1], &w.segments[i]; !isSamePeriod(a, b) {
				add(b)
			}
		}
		newest, own := &w.segments[len(w.segments)-1], l.periods[len(l.periods)-1].members[w.source]
		if isListed := own != nil && own.fits(newest); !isListed && !newest.IsGap { // the muxer is new
			add(newest)
		}
	}
	slices.SortFunc(all, func(a, b change) int { return cmp.Compare(a.at, b.at) })
	return all
}

// lastKeyframe returns the start of the segment at a time, in the first rendition that has video there, or else that
// time. Players drop the frames before a Period, and so would have a hole up to the next keyframe if it started later.
func lastKeyframe(windows []window, at time.Duration) time.Duration {
	for _, w := range windows {
		i := slices.IndexFunc(w.segments, func(s hls.Segment) bool { return endOf(&s) > at+maxDateStep })
		if i >= 0 && !w.segments[i].IsGap && w.source.Name() != hls.AudioMember {
			return min(at, presentationStart(&w.segments[i]))
		}
	}
	return at
}

// newLadderPeriod returns a period with the muxers that have media just after a change.
func newLadderPeriod(windows []window, c change) *ladderPeriod {
	p := &ladderPeriod{c, map[*hls.Muxer]*period{}}
	for _, w := range windows {
		i := slices.IndexFunc(w.segments, func(s hls.Segment) bool { return endOf(&s) > c.at+minPeriod })
		if i < 0 || w.segments[i].IsGap {
			continue
		}
		isOther := func(s hls.Segment) bool { return !isSamePeriod(&w.segments[i], &s) }
		p.members[w.source] = newPeriod(slices.DeleteFunc(slices.Clone(w.segments[i:]), isOther), c.start)
	}
	return p
}

// presentationStart returns the time at which a segment's first frame is presented, or its gap starts.
func presentationStart(s *hls.Segment) time.Duration {
	if s.IsGap {
		return startOf(s)
	}
	if at, duration := spanOf(s, muxedTracks[0]); duration > 0 {
		return rtp.Duration(at, s.Head.Configs()[0].ClockRate)
	}
	return startOf(s)
}

// maxDateStep covers the overlap of two segments that comes from a step of hls.Segment.Zero.
const maxDateStep = 10 * time.Millisecond

// describe returns the Period up to the given time. isComplete is false if one of its muxers has no segment left in it.
func (p *ladderPeriod) describe(windows []window, end time.Duration) (described manifest.Period, isComplete bool) {
	described, isComplete = manifest.Period{ID: fmt.Sprint("ladder-", p.start.Milliseconds()), Start: p.start}, true
	for _, w := range windows {
		own := p.members[w.source]
		if own == nil {
			continue
		}
		segments := slices.DeleteFunc(slices.Clone(w.segments), func(s hls.Segment) bool {
			return endOf(&s) <= p.start+maxDateStep || presentationStart(&s) >= end-time.Millisecond || !own.fits(&s)
		})
		if len(segments) == 0 {
			isComplete = false
			continue
		}
		own.updateSAPType(segments)
		for _, set := range w.describePeriod(own, segments, &w.segments[len(w.segments)-1]).Sets {
			described.Sets = addSet(described.Sets, set, w.source.Name())
		}
	}
	slices.SortStableFunc(described.Sets, func(a, b manifest.AdaptationSet) int { return a.ID - b.ID })
	return described, isComplete
}

// addSet adds the set of one muxer. The video of one codec shares a set, in which players switch.
func addSet(all []manifest.AdaptationSet, set manifest.AdaptationSet, member string) []manifest.AdaptationSet {
	r := set.Representations[0]
	if r.Video == nil {
		set.ID += len(videoCodecs)
		return append(all, set)
	}
	r.ID, r.Template = member, set.Template
	id := max(0, slices.IndexFunc(videoCodecs, func(prefix string) bool { return strings.HasPrefix(r.Codecs, prefix) }))
	i := slices.IndexFunc(all, func(s manifest.AdaptationSet) bool { return s.ID == id })
	if i < 0 {
		set.ID, set.Template, set.IsAligned, set.Representations = id, nil, true, []manifest.Representation{r}
		return append(all, set)
	}
	shared := &all[i]
	shared.IsAligned = shared.IsAligned && isAligned(shared.Representations[0].Template.Timeline, r.Template.Timeline)
	shared.Representations = append(shared.Representations, r)
	if set.SAPType == 0 || shared.SAPType > 0 && set.SAPType > shared.SAPType {
		shared.SAPType = set.SAPType
	}
	return all
}

// videoCodecs are the starts of codec strings. The index is the ID of the codec's AdaptationSet.
var videoCodecs = []string{"avc", "h", "av01", "vp09"}

// isAligned reports whether two timelines have the same boundaries where they overlap.
func isAligned(a, b []manifest.Span) bool {
	if len(a) == 0 || len(b) == 0 {
		return true
	}
	from := max(a[0].Start, b[0].Start)
	isEarlier := func(s manifest.Span) bool { return s.Start < from }
	a, b = slices.DeleteFunc(slices.Clone(a), isEarlier), slices.DeleteFunc(slices.Clone(b), isEarlier)
	n := min(len(a), len(b))
	return slices.EqualFunc(a[:n], b[:n], func(x, y manifest.Span) bool { return x.Start == y.Start })
}
