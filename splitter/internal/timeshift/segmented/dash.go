package segmented

import (
	"context"
	"fmt"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/timeshift"
)

// MPD returns the manifest of a view: a static one for a range that is over, and otherwise a dynamic one on the
// timeline of the live manifest. The second piece of that is the result of manifest.AppendLiveEnd.
func MPD(ctx context.Context, w *timeshift.Window, v View) (*hls.Response, error) {
	v, err := v.clamp(w)
	if err != nil {
		return nil, err
	}
	all, err := v.renditions(ctx, w)
	if err != nil {
		return nil, err
	}
	now, leader := time.Now(), all[len(all)-1].segments
	target := targetDuration(leader)
	mpd := &manifest.MPD{MinBufferTime: target, MaxSegmentDuration: target + time.Second/2, Periods: periods(all)}
	if mpd.Periods == nil {
		return nil, errNotRecorded
	}
	if v.isOver(leader, now) {
		makeStatic(mpd, v.Range, timeline(w.Ranges()))
		return &hls.Response{Type: manifest.MPDType, Pieces: [][]byte{mpd.AppendMPD(nil)}}, nil
	}
	shortenNewest(mpd.Periods[len(mpd.Periods)-1])
	mpd.Live = &manifest.Live{
		PublishTime: now, UpdateInterval: target / 2, PresentationDelay: 3*target + time.Second,
		TimeShiftDepth: max(now.Sub(leader[0].Start), 7*target),
	}
	if !v.isWhole() {
		mpd.Live.PresentationDelay = max(mpd.Live.PresentationDelay, now.Sub(v.Start))
	}
	pieces := [][]byte{mpd.AppendMPD(nil), manifest.AppendLiveEnd(nil, now)}
	return &hls.Response{Type: manifest.MPDType, Pieces: pieces}, nil
}

// periods returns the Periods of some renditions.
func periods(all []rendition) []manifest.Period {
	var runs [][]manifest.Run
	var splices []manifest.Splice
	for _, r := range all {
		runs = append(runs, r.runs())
		for _, s := range r.segments {
			splices = append(splices, s.Splices...)
		}
	}
	return manifest.Periods(runs, splices, manifest.Forever)
}

// runs divides a rendition where it changes its tracks or has a gap, at which dash.js would end.
func (r rendition) runs() (all []manifest.Run) {
	for rest := r.segments; len(rest) > 0; {
		n, format := 1, rest[0].Format
		for n < len(rest) && rest[n].Format.Since.Equal(format.Since) {
			n++
		}
		run := manifest.Run{Start: time.Duration(format.Since.UnixNano())}
		for _, t := range tracksOf(rest[:n]) {
			x := manifest.Representation{Track: t, Template: selector{r.name, t.Key}.template(rest[:n])}
			x.Key, x.HasID3 = r.name+"-"+t.Key, hasTags(format, t.Key)
			run.Representations = append(run.Representations, x)
		}
		all, rest = append(all, run), rest[n:]
	}
	return all
}

// template lists one track of segments that all have it.
func (s selector) template(segments []*timeshift.Segment) manifest.SegmentTemplate {
	format := segments[0].Format
	track := s.tracks(format)[0]
	rate := timescale(&format.Tracks[track])
	t := manifest.SegmentTemplate{
		Timescale: rate, Init: s.initName(format), Media: s.fileName(fmt.Sprintf("t%d-$Time$.m4s", rate)),
	}
	for _, g := range segments {
		if track < len(g.Spans) && g.Spans[track].Duration > 0 {
			t.Timeline = append(t.Timeline, g.Spans[track])
		}
	}
	for i := 1; i < len(t.Timeline); i++ { // segments may overlap by a step of the clock
		previous := &t.Timeline[i-1]
		previous.Duration = max(min(previous.Duration, t.Timeline[i].Start-previous.Start), 1)
	}
	return t
}

// shortenNewest ends the last entry of each track where the next one may start at the earliest. VLC does not read an
// entry again, and skips one that starts within its predecessor.
func shortenNewest(p manifest.Period) {
	for _, r := range p.Representations {
		newest := &r.Template.Timeline[len(r.Template.Timeline)-1]
		newest.Duration = max(newest.Duration-codec.Ticks(timeshift.MaxSlewStep, r.Template.Timescale), 1)
	}
}

// makeStatic moves the Periods of an MPD to a timeline that covers r without its gaps.
func makeStatic(mpd *manifest.MPD, r timeshift.Range, recorded timeline) {
	start := time.Duration(r.Start.UnixNano())
	for len(mpd.Periods) > 1 && mpd.Periods[1].Start <= start {
		mpd.Periods = mpd.Periods[1:]
	}
	mpd.Periods[0].Start = start
	mpd.Duration = recorded.offsetOf(r.End) - recorded.offsetOf(r.Start)
	for i := range mpd.Periods {
		p := &mpd.Periods[i]
		for j := range p.Representations {
			t := &p.Representations[j].Template
			t.TimeOffset = codec.Ticks(p.Start, t.Timescale)
		}
		moved := recorded.offsetOf(time.Unix(0, int64(p.Start))) - recorded.offsetOf(r.Start)
		for j := range p.Splices {
			p.Splices[j].Time = p.Splices[j].Time.Add(moved - p.Start)
		}
		p.Start = moved
	}
}
