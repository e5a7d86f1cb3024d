package playlist

import (
	"cmp"
	"encoding/xml"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Track has the URIs of one Representation in an MPD. It has either Segments or a Template.
type Track struct {
	Init      string   // "" if there is none, or if it is a byte range
	Segments  []string // those of a SegmentList, or the one file whose byte ranges are the segments
	Template  string   // with $Number$ or $Time$ left in place
	Bandwidth int64    // in bits per second; 0 if absent

	numbering
	start, end float64 // of the Period, in seconds; end is +Inf if it is unknown
	timescale  float64
}

// A numbering holds the attributes of a SegmentTemplate that name its segments. Inner levels of an MPD inherit them.
type numbering struct {
	first  int64 // startNumber
	offset int64 // presentationTimeOffset
	runs   []segmentRun
}

// A segmentRun is an S element, in ticks. A count of 0 or less lasts until the end of the Period.
type segmentRun struct{ time, duration, count int64 }

// These bound DASH.Tracks. Further tracks, segments and S elements are left out.
const (
	maxTrackBytes = 4 * MaxSize
	maxRuns       = 1 << 16 // of one SegmentTimeline
)

var templateVariable = regexp.MustCompile(`\$(Number|Time)(?:%0(\d{1,2})d)?\$`)

// Expand returns the template with a value, usually a decimal number, in place of its variable.
func (t *Track) Expand(value string) string {
	return templateVariable.ReplaceAllStringFunc(t.Template, func(variable string) string {
		width, _ := strconv.Atoi(templateVariable.FindStringSubmatch(variable)[2])
		if _, err := strconv.ParseUint(value, 10, 64); err != nil {
			return value
		}
		return strings.Repeat("0", max(width-len(value), 0)) + value
	})
}

// Following returns the number or time of the first segment after the given one, which may be -1. exists is false if
// the MPD does not have that segment yet. elapsed is the time since DASH.Born in a live MPD, and otherwise 0.
func (t *Track) Following(value int64, elapsed time.Duration) (next int64, exists bool) {
	isByTime := strings.Contains(t.Template, "$Time")
	next = t.first
	for _, r := range t.runs {
		step, count := int64(1), t.countOf(r, elapsed)
		if isByTime {
			next, step = r.time, r.duration
		}
		if passed := max(value-next+step, 0) / step; passed < count {
			return next + passed*step, true
		}
		next += count * step
	}
	return next, false
}

// ValueOf returns the number or time in the path of a segment, if that fits the template.
func (t *Track) ValueOf(name string) (value int64, ok bool) {
	before, _, isTemplate := strings.Cut(t.Template, "$")
	after, _, _ := strings.Cut(t.Template[strings.LastIndexByte(t.Template, '$')+1:], "?")
	digits, hasPrefix := strings.CutPrefix(name, before)
	digits, hasSuffix := strings.CutSuffix(digits, after)
	if !isTemplate || !hasPrefix || !hasSuffix {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 62)
	return int64(n), err == nil
}

// nextSegments is how many segments after those that a live MPD has may be a player's next one. The copy of the MPD may
// be one behind the origin's, and countOf leaves one out.
const nextSegments = 3

// IsNext reports whether a number or time directly follows the segments that a live MPD has. elapsed is as in
// Following.
func (t *Track) IsNext(value int64, elapsed time.Duration) bool {
	if len(t.runs) == 0 {
		return false
	}
	step := int64(1)
	if strings.Contains(t.Template, "$Time") {
		step = t.runs[len(t.runs)-1].duration
	}
	next, exists := t.Following(value, elapsed)
	return !exists && value >= next && (value-next)/step < nextSegments
}

// countOf returns the segments of a run. If that follows from the clock, the newest is left out, since it may be late.
func (t *Track) countOf(r segmentRun, elapsed time.Duration) int64 {
	if r.count > 0 {
		return r.count
	}
	until := func(seconds float64) float64 {
		return ((seconds-t.start)*t.timescale - float64(r.time-t.offset)) / float64(r.duration)
	}
	count := math.Ceil(until(t.end) - 0.01) // durations are rounded
	if elapsed != 0 {
		count = min(count, until(elapsed.Seconds())-1)
	}
	return int64(max(min(count, 1<<40), 0))
}

// Size estimates the bytes of memory that t uses.
func (t *Track) Size() int {
	size := 128 + len(t.Init) + len(t.Template) + 24*len(t.runs)
	for _, uri := range t.Segments {
		size += 16 + len(uri)
	}
	return size
}

// A trackParser is the part of an mpdParser that builds DASH.Tracks.
type trackParser struct {
	numberings        [levels]numbering
	mpdEnd, periodEnd float64  // in seconds
	periodTracks      int      // the index of the Period's first track
	segments          []string // of the Representation
	trackBytes        int
}

// beginTrackElement follows mpdParser.begin.
func (p *mpdParser) beginTrackElement(e xml.StartElement) {
	n := &p.numberings[p.level]
	switch e.Name.Local {
	case "MPD":
		p.trackParser = trackParser{mpdEnd: cmp.Or(xsSeconds(attrValue(e, "mediaPresentationDuration")), math.Inf(1))}
	case "Period":
		*n = numbering{first: 1}
		p.beginPeriod(xsSeconds(attrValue(e, "duration")))
	case "AdaptationSet", "Representation":
		*n = p.numberings[p.level-1]
	case "SegmentTemplate":
		n.first, n.offset = attrInt(e, "startNumber", n.first), attrInt(e, "presentationTimeOffset", n.offset)
		if d := attrInt(e, "duration", 0); d > 0 {
			n.runs = []segmentRun{{time: n.offset, duration: d}}
		}
	case "SegmentTimeline":
		n.runs = nil
	case "S":
		n.addRun(e)
	case "Initialization":
		if attrValue(e, "range") == "" {
			p.init[p.level] = cmp.Or(p.init[p.level], attrValue(e, "sourceURL"))
		}
	}
}

func (p *mpdParser) beginPeriod(duration float64) {
	for i := p.periodTracks; i < len(p.mpd.Tracks) && p.start > 0; i++ {
		p.mpd.Tracks[i].end = min(p.mpd.Tracks[i].end, p.start)
	}
	p.periodTracks, p.periodEnd = len(p.mpd.Tracks), p.mpdEnd
	if duration > 0 {
		p.periodEnd = p.start + duration
	}
}

func (n *numbering) addRun(e xml.StartElement) {
	last := &segmentRun{count: 1}
	if len(n.runs) > 0 {
		last = &n.runs[len(n.runs)-1]
	}
	r := segmentRun{attrInt(e, "t", last.time+last.count*last.duration), attrInt(e, "d", 0), attrInt(e, "r", 0) + 1}
	if last.count <= 0 {
		last.count = (r.time - last.time) / last.duration
	}
	if r.duration > 0 && len(n.runs) < maxRuns {
		n.runs = append(n.runs, r)
	}
}

// addSegment adds a URI to Track.Segments.
func (p *mpdParser) addSegment(uri string) {
	p.trackBytes += 16 + len(uri)
	if uri != "" && p.trackBytes <= maxTrackBytes {
		p.segments = append(p.segments, uri)
	}
}

// endTrack adds the current Representation to DASH.Tracks.
func (p *mpdParser) endTrack() {
	t := Track{numbering: p.numberings[inRepresentation], start: p.start, end: p.periodEnd, timescale: p.timescale()}
	t.Bandwidth = parseBitrate(p.bandwidth)
	if ref := innermost(p.init); ref != "" {
		t.Init = p.expand(ref)
	}
	if len(p.segments) == 1 && templateVariable.MatchString(p.segments[0]) {
		t.Template, p.segments = p.segments[0], nil
	}
	p.trackBytes += t.Size()
	t.Segments, p.segments = slices.Clone(slices.Compact(p.segments)), nil
	if p.trackBytes <= maxTrackBytes {
		p.mpd.Tracks = append(p.mpd.Tracks, t)
	}
}

// attrInt returns an integer attribute, or otherwise if it is absent or malformed.
func attrInt(e xml.StartElement, name string, otherwise int64) int64 {
	text := attrValue(e, name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseInt(text, 10, 62)
	if err != nil {
		return otherwise
	}
	return n
}
