package dash

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
)

// A presentation is the MPD of a ladder's muxers, or of a single one. It remembers what must not change while the
// window slides.
type presentation struct {
	mu        sync.Mutex
	horizon   time.Duration       // of text: the time that all renditions have reached
	text      []byte              // without its footer
	mpd       *manifest.MPD       // of text
	final     []byte              // see finalManifest
	histories map[string]*history // by the ID of the muxer
	newest    change              // that has started a Period
	pairings  map[pairing]bool    // whether the tracks are aligned
	rankings  map[string][]string // the keys of the video tracks, lowest first, by the ID of the Period
}

// A pairing is two video tracks in a Period.
type pairing struct{ period, a, b string }

// manifest returns the current MPD. It waits until each muxer has a complete segment.
func (p *presentation) manifest(ctx context.Context, all []*hls.Muxer, query string) (*hls.Response, error) {
	var windows []window
	horizon := manifest.Forever
	for _, m := range all {
		retained, listed, err := m.Segments(ctx)
		if err != nil {
			return nil, err
		}
		segments := retained[len(retained)-listed:]
		if gap, ok := m.OpenGap(); ok && gap.Number == segments[listed-1].Number+1 { // a failure must be known at once
			segments = append(segments, gap)
		}
		windows = append(windows, window{Muxer: New(m, query), segments: segments, retained: retained})
		horizon = min(horizon, endOf(&segments[len(segments)-1]))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if horizon > p.horizon {
		p.mpd = p.describe(windows, horizon)
		p.text, p.horizon = p.mpd.AppendMPD(nil), horizon
	}
	end := manifest.AppendLiveEnd(nil, time.Now())
	return &hls.Response{Type: manifest.MPDType, Pieces: [][]byte{p.text, end}}, nil
}

// finalManifest is manifest for sealed muxers. The MPD is static, and lacks the current time: a cache would take each
// change of it for new media.
func (p *presentation) finalManifest(ctx context.Context, all []*hls.Muxer, query string) (*hls.Response, error) {
	res, err := p.manifest(ctx, all, query)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.final == nil {
		p.mpd.Duration, p.mpd.Live.PublishTime = p.horizon, time.Now()
		p.final = p.mpd.AppendMPD(nil)
	}
	res.Pieces = [][]byte{p.final}
	return res, nil
}

// describe returns the manifest of the windows up to horizon.
func (p *presentation) describe(windows []window, horizon time.Duration) *manifest.MPD {
	hasRestarted := skipOutage(windows)
	end := p.follow(windows, horizon)
	var renditions [][]manifest.Run
	var expired time.Duration // some rendition has lost its segments before this time
	for _, w := range windows {
		renditions = append(renditions, w.describeRuns())
		if first := &w.segments[0]; first.Number > w.origin {
			expired = max(expired, presentationStart(first))
		}
	}
	last := &windows[len(windows)-1]
	mpd := last.newMPD(hasRestarted)
	mpd.Periods = manifest.Periods(renditions, windows[0].source.Splices(), end)
	for len(mpd.Periods) > 1 && mpd.Periods[1].Start <= expired+manifest.Tolerance {
		mpd.Periods = mpd.Periods[1:]
	}
	known, rankings := p.pairings, p.rankings
	p.pairings, p.rankings = map[pairing]bool{}, map[string][]string{}
	for i := range mpd.Periods {
		period := &mpd.Periods[i]
		period.ID = last.periodID(period)
		period.AreAligned = p.keepAlignment(*period, known, last.source.Ladder())
		p.rankings[period.ID] = keepRanking(period, rankings[period.ID])
	}
	return mpd
}

// keepRanking raises the bandwidths of a Period's video tracks so that those of one codec keep the given order, and
// returns it. dash.js stops loading video for good when two of them change places. A nil order is chosen by the pixel
// rates first, since the bit rates may yet be those of a still scene.
func keepRanking(period *manifest.Period, ranking []string) []string {
	videos := map[string]*manifest.Representation{}
	for i, r := range period.Representations {
		if r.Kind == media.Video {
			videos[r.Key] = &period.Representations[i]
		}
	}
	if ranking == nil {
		ranking = slices.Sorted(maps.Keys(videos))
		slices.SortStableFunc(ranking, func(a, b string) int { return compareQuality(videos[a], videos[b]) })
	}
	least := map[int]int64{} // by SetID
	for _, key := range ranking {
		if r := videos[key]; r != nil {
			r.Bandwidth = max(r.Bandwidth, least[r.SetID])
			least[r.SetID] = r.Bandwidth + 1
		}
	}
	return ranking
}

func compareQuality(a, b *manifest.Representation) int {
	pixelRate := func(r *manifest.Representation) int {
		return r.Init.Width * r.Init.Height * max(1, int(math.Round(r.FrameRate)))
	}
	return cmp.Or(cmp.Compare(pixelRate(a), pixelRate(b)), cmp.Compare(a.Bandwidth, b.Bandwidth))
}

// keepAlignment returns a Period.AreAligned that keeps its first answer, since the AdaptationSets of a Period must not
// change. The single segments of a new Period may end together by chance, so the ladder's keyframes count too.
func (p *presentation) keepAlignment(
	period manifest.Period, known map[pairing]bool, l *hls.Ladder,
) func(a, b *manifest.Representation) bool {
	return func(a, b *manifest.Representation) bool {
		key := pairing{period.ID, a.Key, b.Key}
		isAligned, ok := known[key]
		if !ok {
			startTogether := a.Template.Timeline[0].Start == b.Template.Timeline[0].Start
			isAligned = period.AreAligned(a, b) && (startTogether || l.IsAligned())
		}
		p.pairings[key] = isAligned
		return isAligned
	}
}

// A window holds the listed segments of one muxer.
type window struct {
	*Muxer
	*history
	segments []hls.Segment
	retained []hls.Segment // those, and the older ones that can still be fetched
}

// newMPD returns a manifest without Periods. hasRestarted is the result of skipOutage.
func (w *window) newMPD(hasRestarted bool) *manifest.MPD {
	target := w.source.TargetDuration()
	var length, longest time.Duration
	for _, s := range w.segments {
		length, longest = length+s.Lasts, max(longest, s.Lasts)
		_, listed := w.listedSpan(w.retained, &s, muxedTracks[0])
		if _, own := spanOf(&s, muxedTracks[0]); listed > own {
			longest = max(longest, media.Time(listed, s.Head.Configs()[0].ClockRate))
		}
	}
	// Listed segments are complete, and players poll every half target duration, so a delay of two target durations is
	// enough. A ladder waits for its slowest rendition, and its players need a buffer in which to step down.
	delay := 2*target + time.Second
	if w.source.Ladder() != nil {
		delay, longest = delay+target, max(longest, target+time.Second/2)
	}
	depth := 7 * target
	if hasRestarted { // a player that waits before the outage must find itself outside the window
		depth = delay
	}
	return &manifest.MPD{MinBufferTime: target, MaxSegmentDuration: longest, Live: &manifest.Live{
		PublishTime: time.Now(), UpdateInterval: target / 2, TimeShiftDepth: max(length, depth),
		PresentationDelay: delay,
	}}
}

// periodID returns an ID that another muxer of the same stream chooses too.
func (w *window) periodID(p *manifest.Period) string {
	if w.source.Ladder() != nil {
		return "ladder-" + p.ID
	}
	n := sort.Search(len(w.runs), func(i int) bool { return w.runs[i].start > p.Start })
	return strings.TrimSuffix(fmt.Sprintf("%08x-%s", w.runs[n-1].checksum, p.ID), "-0")
}

// describeRuns returns the runs that have started a Period.
func (w *window) describeRuns() (all []manifest.Run) {
	for _, segments := range split(w.segments) {
		if r := w.runOf(&segments[0]); r != nil {
			all = append(all, manifest.Run{Start: r.start, Representations: w.describe(r, segments)})
		}
	}
	return all
}

// videoCodecs has the codecs of a ladder by the ID of their first AdaptationSet.
var videoCodecs = []media.Codec{media.H264, media.H265, media.AV1, media.VP9}

// describe returns the tracks of a run's segments.
func (w *window) describe(of *run, segments []hls.Segment) (all []manifest.Representation) {
	last := &segments[len(segments)-1]
	if last.IsGap {
		return nil
	}
	for i := range segments {
		of.sapType = manifest.CommonSAPType(of.sapType, segments[i].SAPType())
	}
	for _, described := range last.Describe() {
		name := trackName(described.Key)
		t, _ := trackOf(last, name)
		r := manifest.Representation{
			Track: described, Template: w.template(segments, name), SetID: len(muxedTracks) + t.index,
			SAPType: of.sapType, HasID3: t.hasID3(),
		}
		if t.further == nil {
			r.Key, r.SetID = string(t.Kind), t.index
		}
		if name := w.source.Name(); name == hls.AudioMember {
			r.SetID += len(videoCodecs)
		} else if name != "" {
			r.Key, r.SetID = name, max(0, slices.Index(videoCodecs, t.Codec))
		}
		all = append(all, r)
	}
	return all
}

// template lists one track of a run's segments.
func (w *window) template(all []hls.Segment, name trackName) manifest.SegmentTemplate {
	first, _ := trackOf(&all[0], name)
	query := ""
	if w.query != "" {
		query = "?" + strings.ReplaceAll(w.query, "$", "$$")
	}
	t := manifest.SegmentTemplate{
		Timescale: first.ClockRate,
		Init:      fmt.Sprintf("%s%d%s", w.filePrefix(name, "init"), all[0].Inits, w.fileSuffix(".mp4")+query),
		Media:     w.filePrefix(name, "seg") + "$Time$" + w.fileSuffix(".m4s") + query,
	}
	for i := range all {
		if at, duration := w.listedSpan(w.retained, &all[i], name); duration > 0 {
			t.Timeline = append(t.Timeline, manifest.Span{Start: at, Duration: duration})
		}
	}
	return t
}
