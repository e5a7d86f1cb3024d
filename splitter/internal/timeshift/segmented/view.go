// Package segmented presents a time-shift window as HLS and DASH. The name of a media playlist says what it lists,
// since ffmpeg, VLC and GStreamer do not pass a query on. It knows nothing of HTTP.
//
//	weir_past_RENDITION_TRACK_all.m3u8       the media playlist of the whole window
//	weir_past_RENDITION_TRACK_allMILLIS.m3u8   the same since a change of codecs
//	weir_past_RENDITION_TRACK_pSTART-END-BEGAN.m3u8   that of a View, in Unix milliseconds or 0
//	weir_past_RENDITION_TRACK_iHASH.mp4      an init segment
//	weir_past_RENDITION_TRACK_sMILLIS.m4s    the segment that starts at that Unix time, for HLS
//	weir_past_RENDITION_TRACK_sMILLIS-SKIP.m4s   its rest from the keyframe that many milliseconds later
//	weir_past_RENDITION_TRACK_tRATE-TICKS.m4s   the same for DASH, by the time of its first sample
package segmented

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
)

// Prefix starts the name of every file that a playlist or MPD refers to.
const Prefix = hls.Prefix + "past_"

// A View is the part of a window that a player has asked for. The zero value is all of it, up to the live edge.
type View struct {
	timeshift.Range
	// Began is when a player has asked for the Range. ffmpeg and VLC start near the end of a playlist that is not
	// complete, so it reaches only a little beyond Start at first, and advances in real time. That of an open Range
	// stays so, and slides. That of a closed one gets the rest after startDelay, so that players can seek.
	Began time.Time
	// Audio selects the derived tracks of a multivariant playlist or MPD. It may be nil.
	Audio *segmentaudio.Offer

	since    time.Time // without a Range: what ends before this time is left out
	playhead playhead  // of a delayed view; zero if it is not known
}

func (v View) isWhole() bool   { return v.Start.IsZero() }
func (v View) isDelayed() bool { return !v.isWhole() && v.IsOpen() }

func (v View) isStarting(now time.Time) bool { return !v.IsOpen() && now.Sub(v.Began) < startDelay }

// String returns the view's part of a file name.
func (v View) String() string {
	if !v.since.IsZero() {
		return fmt.Sprint("all", v.since.UnixMilli())
	}
	if v.isWhole() {
		return "all"
	}
	return fmt.Sprintf("p%d-%d-%d", v.Start.UnixMilli(), max(v.End.UnixMilli(), 0), max(v.Began.UnixMilli(), 0))
}

const (
	// maxKeyframeDistance is how far before the requested time playback may start, to begin with a keyframe.
	maxKeyframeDistance = 30 * time.Second
	// maxRecordingDelay is how long after its end a segment may still appear in the window.
	maxRecordingDelay = 45 * time.Second

	// delayedAhead is how many segments a delayed playlist has from the one that is due. Players start three from the
	// end.
	delayedAhead = 3
	// maxPause is how much it keeps before that one. A player whose segment is no longer listed jumps ahead.
	maxPause = 35 * time.Minute
	// startDelay is how long a player may take from the multivariant playlist to its media playlists.
	startDelay = 5 * time.Second
)

var errNotRecorded = &proxy.Refusal{
	Reason: proxy.NotFound, Detail: "nothing is recorded for that time; timeshift.json lists what is",
}

// clamp moves the start of a view into the window. Players ask for more than there is.
func (v View) clamp(w *timeshift.Window) (View, error) {
	if v.isWhole() {
		return v, nil
	}
	ranges := w.Ranges()
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].End.After(v.Start) })
	if i == len(ranges) {
		isNearlyLive := v.IsOpen() && v.Start.Sub(ranges[i-1].End) < maxRecordingDelay
		if !isNearlyLive {
			return v, errNotRecorded
		}
		v.Start = ranges[i-1].End.Add(-time.Millisecond)
	} else if v.Start.Before(ranges[i].Start) {
		v.Start = ranges[i].Start.Add(time.Millisecond) // names have whole milliseconds
	}
	if !v.IsOpen() && !v.Start.Before(v.End) {
		return v, errNotRecorded
	}
	return v, nil
}

// all returns the segments of a rendition from the view's start to its end, or to the newest.
func (v View) all(ctx context.Context, w *timeshift.Window, rendition string) ([]*timeshift.Segment, error) {
	if v.isWhole() {
		all, err := w.Segments(ctx, rendition, timeshift.Range{Start: w.Ranges()[0].Start})
		return all[indexAt(all, v.since):], err
	}
	all, err := w.Segments(ctx, rendition, timeshift.Range{Start: v.Start.Add(-maxKeyframeDistance), End: v.End})
	return all[startIndex(all, v.Start):], err
}

// listed returns the segments of a rendition that its playlist has at the given time.
func (v View) listed(
	ctx context.Context, w *timeshift.Window, rendition string, now time.Time,
) ([]*timeshift.Segment, error) {
	if !v.isDelayed() {
		all, err := v.all(ctx, w, rendition)
		if len(all) > 0 && v.isStarting(now) && !v.isOver(all, now) {
			due := v.Start.Add(max(now.Sub(v.Began), 0))
			all = all[:min(indexAt(all, due)+delayedAhead, len(all))]
		}
		return all, err
	}
	recorded := timeline(w.History()) // a gap that the viewer has skipped must count even after it has expired
	due := v.dueOffset(recorded, now)
	first := max(due-maxPause, recorded.offsetOf(v.Start)-maxKeyframeDistance)
	last := max(due, recorded.offsetOf(w.Ranges()[0].Start)) + delayedAhead*maxKeyframeDistance
	near := timeshift.Range{Start: recorded.timeAt(first), End: recorded.timeAt(last)}
	all, err := w.Segments(ctx, rendition, near)
	all = consecutive(all, indexAt(all, recorded.timeAt(due))+1)
	if len(all) > 1 && all[0].Start.After(v.Start) && lacksReferences(all) {
		all = all[1:]
	}
	end := min(indexAt(all, recorded.timeAt(due))+delayedAhead, len(all))
	return all[startIndex(all[:end], v.Start):end], err
}

// dueOffset returns where in the recording the player of a delayed view is.
func (v View) dueOffset(recorded timeline, now time.Time) time.Duration {
	offset, since := recorded.offsetOf(v.Start), v.Began
	if !v.playhead.at.IsZero() {
		offset, since = recorded.offsetOf(v.playhead.due), v.playhead.at
	}
	return min(offset+max(now.Sub(since), 0), recorded.length())
}

// consecutive returns the segments around an index that have consecutive numbers. A playlist states only its first
// number, so one that slid over the segments of a missing edge would renumber the rest.
func consecutive(all []*timeshift.Segment, around int) []*timeshift.Segment {
	from := 0
	for i := 1; i < len(all); i++ {
		switch {
		case all[i].Number == all[i-1].Number+1:
		case i > around:
			return all[from:i]
		default:
			from = i
		}
	}
	return all[from:]
}

// lacksReferences reports whether the first of several segments is the rest of a GOP, as after a move of the recording.
func lacksReferences(all []*timeshift.Segment) bool { return !all[0].IsKey && all[1].IsKey }

// startIn returns where players start in a playlist that begins with the given segment, or 0 to leave it to them.
func (v View) startIn(first *timeshift.Segment) time.Duration {
	if v.isWhole() || first.Start.Sub(v.Start) >= time.Second {
		return 0
	}
	return max(v.Start.Sub(first.Start), time.Millisecond)
}

// isOver reports whether a view that has the given segments will get no more.
func (v View) isOver(listed []*timeshift.Segment, now time.Time) bool {
	if v.IsOpen() {
		return false
	}
	last := listed[len(listed)-1]
	return !last.End().Before(v.End) || now.Sub(v.End) > 3*last.Format.TargetDuration+time.Second
}

// indexAt returns the index of the first segment that ends after t, or else len(all).
func indexAt(all []*timeshift.Segment, t time.Time) int {
	return sort.Search(len(all), func(i int) bool { return all[i].End().After(t) })
}

// startIndex returns the index of the segment that a player needs first to show time t, or the last one.
func startIndex(all []*timeshift.Segment, t time.Time) int {
	at := min(indexAt(all, t), max(len(all)-1, 0))
	for i := at; i >= 0 && i < len(all) && all[i].Format.Run == all[at].Format.Run; i-- {
		if all[i].IsKey {
			return i
		}
	}
	return at
}

// A timeline measures time without the gaps between its ranges. It has at least one.
type timeline []timeshift.Range

func (l timeline) length() time.Duration { return l.offsetOf(l[len(l)-1].End) }

// offsetOf returns how much is recorded before t. It is negative before the first range.
func (l timeline) offsetOf(t time.Time) time.Duration {
	offset := min(t.Sub(l[0].Start), 0)
	for _, r := range l {
		offset += min(max(t.Sub(r.Start), 0), r.End.Sub(r.Start))
	}
	return offset
}

// timeAt is the inverse of offsetOf. It continues the first range and the last.
func (l timeline) timeAt(offset time.Duration) time.Time {
	for len(l) > 1 && offset >= l[0].End.Sub(l[0].Start) {
		offset, l = offset-l[0].End.Sub(l[0].Start), l[1:]
	}
	return l[0].Start.Add(offset)
}

// A rendition has the segments of one rendition in a view, at least one.
type rendition struct {
	name     string
	segments []*timeshift.Segment
}

// renditions returns those that have segments in a view. If the stream has been a ladder for only some of the time,
// it returns the form that lasts longer, because a player cannot change between them.
func (v View) renditions(ctx context.Context, w *timeshift.Window) ([]rendition, error) {
	var single, ladder []rendition
	for _, name := range w.Renditions() {
		if name == timeshift.TransportRendition {
			continue
		}
		all, err := v.all(ctx, w, name)
		all = withDerived(all, v.Audio)
		switch {
		case err != nil:
			return nil, err
		case len(all) == 0, !all[len(all)-1].End().After(v.Start.Add(-maxKeyframeDistance / 2)):
		case name == timeshift.MainRendition:
			single = []rendition{{name, all}}
		default:
			ladder = append(ladder, rendition{name, all})
		}
	}
	isLonger := func(r rendition) bool { return single == nil || len(r.segments) >= len(single[0].segments) }
	switch {
	case slices.ContainsFunc(ladder, isLonger):
		return ladder, nil
	case single == nil:
		return nil, errNotRecorded
	}
	return single, nil
}

// targetDuration returns the longest target duration among the segments.
func targetDuration(all []*timeshift.Segment) (target time.Duration) {
	for _, s := range all {
		target = max(target, s.Format.TargetDuration)
	}
	return target
}
