package manifest

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Representation is a track with its segments.
type Representation struct {
	Track
	Template SegmentTemplate
	SetID    int // of its AdaptationSet; the next free one is used if another set has it
	// SAPType is the highest type of stream access point that starts a video segment, or 0 if some lack one.
	SAPType   int
	HasID3    bool // segments may have emsg boxes with ID3 tags
	HasSCTE35 bool // or with SCTE-35 sections
}

// CommonSAPType returns the Representation.SAPType that covers two others.
func CommonSAPType(a, b int) int {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// A Run is a stretch of time in which a rendition keeps its tracks. It lasts until the next one. A gap has no tracks.
type Run struct {
	Start           time.Duration // since the Unix epoch; stays the same while its segments expire
	Representations []Representation
}

// A Period is a stretch of time in which no rendition changes. Without an ID, it must be the only one.
type Period struct {
	ID              string
	Start           time.Duration
	Representations []Representation
	Splices         []Splice
	// AreAligned reports whether two video tracks have the same segment boundaries.
	AreAligned func(a, b *Representation) bool
}

const (
	// MinPeriod is how close two changes must be to start only one Period.
	MinPeriod = 500 * time.Millisecond
	// Tolerance is how much two times may differ and still be the same, as after a step of the clock.
	Tolerance = 10 * time.Millisecond
	// Forever is later than any segment.
	Forever = 1 << 33 * time.Second
)

// Periods cuts the runs of each rendition into Periods, with the segments that start before end. A Period starts with
// every run, and its ID is that time in milliseconds.
func Periods(renditions [][]Run, splices []Splice, end time.Duration) (all []Period) {
	starts := []time.Duration{Forever}
	for _, r := range slices.Concat(renditions...) {
		starts = append(starts, r.Start)
	}
	slices.Sort(starts)
	for i, start := range starts[:len(starts)-1] {
		if starts[i+1]-start < MinPeriod {
			continue
		}
		p := Period{ID: fmt.Sprint(start.Milliseconds()), Start: start, AreAligned: areMostlyAligned}
		for _, runs := range renditions {
			p.add(runs, min(starts[i+1], end))
		}
		if p.Representations != nil {
			all = append(all, p)
		}
	}
	for _, s := range splices {
		addSplice(all, s)
	}
	return all
}

// add adds the tracks that a rendition has at the Period's start. Audio without a language is labeled as in the newest
// run, since players match the tracks of successive Periods by their language.
func (p *Period) add(runs []Run, end time.Duration) {
	n := sort.Search(len(runs), func(i int) bool { return runs[i].Start > p.Start })
	if n == 0 {
		return
	}
	for _, r := range runs[n-1].Representations {
		for _, newest := range runs[len(runs)-1].Representations {
			if r.Kind == media.Audio && r.Language == "" && newest.Key == r.Key {
				r.Track.Track = newest.Track.Track
			}
		}
		t := &r.Template
		t.TimeOffset, t.Timeline = codec.Ticks(p.Start, t.Timescale), t.between(p.Start, end)
		if len(t.Timeline) > 0 && !IsUnlisted(r.Init) {
			p.Representations = append(p.Representations, r)
		}
	}
}

// addSplice adds a splice to the Period in which it lies, unless another rendition has reported it.
func addSplice(all []Period, s Splice) {
	n := sort.Search(len(all), func(i int) bool { return all[i].Start > time.Duration(s.Time.UnixNano())+MinPeriod })
	if n > 0 && !slices.ContainsFunc(all[n-1].Splices, func(known Splice) bool { return known.ID == s.ID }) {
		all[n-1].Splices = append(all[n-1].Splices, s)
	}
}

// areMostlyAligned reports whether more than two thirds of the segments that two tracks have for the same time end
// together. A handover or a failure cuts even aligned renditions at different frames.
func areMostlyAligned(a, b *Representation) bool {
	from, to := max(a.Template.start(), b.Template.start()), min(a.Template.end(), b.Template.end())
	ours, theirs := a.Template.between(from, to), b.Template.between(from, to)
	shared, most := 0, max(len(ours), len(theirs))
	for len(ours) > 0 && len(theirs) > 0 {
		switch d := a.Template.endOf(ours[0]) - b.Template.endOf(theirs[0]); {
		case d < -frameTolerance:
			ours = ours[1:]
		case d > frameTolerance:
			theirs = theirs[1:]
		default:
			shared, ours, theirs = shared+1, ours[1:], theirs[1:]
		}
	}
	return 3*shared > 2*most
}

// frameTolerance is how much the ends of aligned segments may differ, as with different frame rates.
const frameTolerance = 100 * time.Millisecond

// An adaptationSet has an audio or subtitle track, or aligned video tracks of one codec.
type adaptationSet struct {
	id         int
	members    []*Representation
	switchable []string // the IDs of the other sets with video of that codec
	label      string   // empty if there is no choice
	isMain     bool     // of audio
}

// adaptationSets groups the Period's tracks. DASH-IF requires aligned segments within a set, and ExoPlayer relies on
// that: after a switch, it continues with the next segment number.
func (p *Period) adaptationSets() (all []*adaptationSet) {
	var tracks []*Track
	for _, r := range p.Representations {
		tracks = append(tracks, &r.Track)
		fits := func(s *adaptationSet) bool { return s.hasVideoLike(&r) && p.AreAligned(s.members[0], &r) }
		if i := slices.IndexFunc(all, fits); i >= 0 {
			all[i].members = append(all[i].members, &r)
			continue
		}
		for slices.ContainsFunc(all, func(s *adaptationSet) bool { return s.id == r.SetID }) {
			r.SetID++
		}
		all = append(all, &adaptationSet{id: r.SetID, members: []*Representation{&r}})
	}
	menuOf(tracks, media.Video).equalizeFrameRates()
	slices.SortFunc(all, func(a, b *adaptationSet) int { return a.id - b.id })
	for _, s := range all {
		s.setLabel(tracks)
		s.startTogether()
		for _, other := range all {
			if other != s && s.hasVideoLike(other.members[0]) {
				s.switchable = append(s.switchable, fmt.Sprint(other.id))
			}
		}
	}
	return all
}

func (s *adaptationSet) hasVideoLike(r *Representation) bool {
	first := s.members[0]
	areVideo := first.Kind == media.Video && r.Kind == media.Video
	return areVideo && media.CodecOf(first.Init.Codecs) == media.CodecOf(r.Init.Codecs)
}

// setLabel labels subtitles, and audio that has a language or alternatives among the given tracks.
func (s *adaptationSet) setLabel(all menu) {
	t := &s.members[0].Track
	choices := menuOf(all, t.Kind)
	isPlainAudio := t.Kind == media.Audio && len(choices) == 1 && t.Language == ""
	if t.Kind != media.Video && !isPlainAudio {
		s.label = choices.names()[slices.Index(choices, t)]
		s.isMain = t == choices.best()
	}
}

// startTogether drops the segments that have expired in another member, so that equal numbers have equal times.
func (s *adaptationSet) startTogether() {
	for _, r := range s.members {
		for _, other := range s.members {
			if rest := r.Template.between(other.Template.start(), Forever); other != r && len(rest) > 0 {
				r.Template.Timeline = rest
			}
		}
	}
}

// A SegmentTemplate lists the segments of a representation. Its times are in ticks of Timescale.
type SegmentTemplate struct {
	Timescale   int
	TimeOffset  int64  // the time at which the Period starts
	Init, Media string // URI templates. $Number$ counts from 0, and is only for a static MPD.
	Timeline    []Span
}

// A Span is the start and the duration of a segment.
type Span struct{ Start, Duration int64 }

func (t *SegmentTemplate) start() time.Duration         { return t.startOf(t.Timeline[0]) }
func (t *SegmentTemplate) end() time.Duration           { return t.endOf(t.Timeline[len(t.Timeline)-1]) }
func (t *SegmentTemplate) startOf(s Span) time.Duration { return media.Time(s.Start, t.Timescale) }
func (t *SegmentTemplate) endOf(s Span) time.Duration {
	return media.Time(s.Start+s.Duration, t.Timescale)
}

// between returns the segments that overlap a range.
func (t *SegmentTemplate) between(from, to time.Duration) []Span {
	all := t.Timeline
	all = all[sort.Search(len(all), func(i int) bool { return t.endOf(all[i]) > from+Tolerance }):]
	return all[:sort.Search(len(all), func(i int) bool { return t.startOf(all[i]) >= to-Tolerance })]
}
