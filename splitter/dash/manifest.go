package dash

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"weir/splitter/hls"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/media"
	"weir/splitter/mp4"
)

// A period is a DASH Period: consecutive segments with the same init segment and tracks. Its attributes never change,
// except for sapType. That field is the stream access point type, and is updated to cover each new video segment.
type period struct {
	initNumber int
	last       int64 // the number of its newest segment
	tracks     []trackName
	id         string
	start      time.Duration        // since the Unix epoch
	renditions []manifest.Rendition // by track
	sapType    int                  // the highest among its video segments so far; 0 if one had no keyframe first
}

// newMPD returns a manifest without periods for a window of segments.
func newMPD(target time.Duration, all []hls.Segment) *manifest.MPD {
	var window, longest time.Duration
	for i := range all {
		window += all[i].Lasts
		longest = max(longest, all[i].Lasts)
	}
	// Listed segments are complete, and players poll every half target duration, so a delay of two target durations is
	// enough.
	return &manifest.MPD{MinBufferTime: target, MaxSegmentDuration: longest, Live: &manifest.Live{
		PublishTime: time.Now(), UpdateInterval: target / 2, TimeShiftDepth: max(window, 7*target),
		PresentationDelay: 2*target + time.Second,
	}}
}

// render returns the manifest for the given segments, without its footer.
func (mux *Muxer) render(all []hls.Segment) []byte {
	mpd := newMPD(mux.source.TargetDuration(), all)
	var periods []*period
	for from := 0; from < len(all); {
		to := from + 1
		for to < len(all) && isSamePeriod(&all[from], &all[to]) {
			to++
		}
		p := mux.period(all[from:to], from == 0)
		p.updateSAPType(all[from:to])
		periods = append(periods, p)
		mpd.Periods = append(mpd.Periods, mux.describePeriod(p, all[from:to], &all[len(all)-1]))
		from = to
	}
	mux.periods = periods
	addSplices(mpd.Periods, mux.source.Splices())
	return mpd.AppendMPD(nil)
}

func isSamePeriod(a, b *hls.Segment) bool {
	hasSameTracks := a.Program == b.Program || slices.Equal(offeredTracks(a), offeredTracks(b))
	return a.Inits == b.Inits && a.IsGap == b.IsGap && hasSameTracks
}

// fits reports whether a segment has the period's init segment and tracks.
func (p *period) fits(s *hls.Segment) bool {
	return !s.IsGap && p.initNumber == s.Inits && slices.Equal(p.tracks, offeredTracks(s))
}

// addSplices adds each splice to the period in which it lies.
func addSplices(periods []manifest.Period, splices []manifest.Splice) {
	for _, s := range splices {
		for i := range slices.Backward(periods) {
			if p := &periods[i]; p.Start <= time.Duration(s.Time.UnixNano())+startTolerance {
				p.Splices = append(p.Splices, s)
				break
			}
		}
	}
}

// period returns the period of the given segments, creating it if it is new. A muxer's first period starts at the Unix
// epoch, so that another muxer of the same stream describes it identically.
func (mux *Muxer) period(all []hls.Segment, isFirstListed bool) *period {
	first, last := &all[0], all[len(all)-1].Number
	for i, p := range mux.periods {
		hasNoEnd := isFirstListed && i == len(mux.periods)-1 // and the MPD has not been requested for a whole window
		if p.fits(first) && (p.last >= first.Number || hasNoEnd) {
			p.last = last
			return p
		}
	}
	p := newPeriod(all, 0)
	p.last, p.id = last, fmt.Sprintf("%08x", crc32.ChecksumIEEE(first.Head.Bytes))
	if len(mux.periods) > 0 || !isFirstListed {
		p.start = presentationStart(first).Truncate(time.Millisecond)
		p.id += fmt.Sprintf("-%d", p.start/time.Millisecond)
	}
	return p
}

func newPeriod(all []hls.Segment, start time.Duration) *period {
	p := &period{initNumber: all[0].Inits, tracks: offeredTracks(&all[0]), start: start, sapType: 1}
	for _, name := range p.tracks {
		p.renditions = append(p.renditions, describeTrack(all, name))
	}
	return p
}

func (p *period) updateSAPType(all []hls.Segment) {
	for i := 0; i < len(all) && p.sapType > 0; i++ {
		if t := all[i].SAPType(); t == 0 || t > p.sapType {
			p.sapType = t
		}
	}
}

// subtitleBandwidth is what a subtitle track declares, in bits per second.
const subtitleBandwidth = 2000

// describeTrack returns the rendition of a track. The bandwidth is 25% above the peak of the given segments.
func describeTrack(all []hls.Segment, name trackName) manifest.Rendition {
	t, _ := trackOf(&all[0], name)
	if t.Kind == media.Text {
		return manifest.Rendition{Codecs: t.CodecString, Bandwidth: subtitleBandwidth}
	}
	var peak float64 // bits per second
	var samples int
	var length float64
	for i := range all {
		of, _ := trackOf(&all[i], name)
		if _, duration := of.span(); duration > 0 {
			n, size := of.samples().Size()
			seconds := float64(duration) / float64(t.ClockRate)
			peak = max(peak, float64(8*size)/seconds)
			samples, length = samples+n, length+seconds
		}
	}
	bandwidth := max(1, int64(peak*5/4))
	r := manifest.Rendition{Codecs: t.CodecString, Bandwidth: bandwidth, SampleRate: t.SampleRate, Channels: t.Channels}
	if t.Kind == media.Video {
		head := t.init()
		rate := bmff.VideoFormatOf(head).FrameRate(float64(samples) / length)
		r.Video = manifest.NewVideo(t.Width, t.Height, head, rate)
	}
	return r
}

// describePeriod returns a Period with one AdaptationSet per track. The main audio is labeled as in the newest segment
// of the manifest, since players match the tracks of successive periods by their language.
func (mux *Muxer) describePeriod(p *period, all []hls.Segment, newest *hls.Segment) manifest.Period {
	described := manifest.Period{ID: p.id, Start: p.start}
	for i, name := range p.tracks {
		t, _ := trackOf(&all[len(all)-1], name)
		set := manifest.AdaptationSet{ID: t.index, SAPType: 1, Template: mux.template(p, all, name), Track: t.labels()}
		if now, ok := trackOf(newest, name); ok && set.Track.Kind == "" {
			set.Track = now.labels()
		}
		r := manifest.Representation{ID: string(t.Kind), Rendition: p.renditions[i]}
		if t.further != nil {
			set.ID, r.ID = len(muxedTracks)+t.index, string(name)
		}
		if program := t.segment.Program; program != nil && t.isFirst() {
			set.HasID3 = program.HasID3
			if r.Video != nil {
				r.Video.Captions = media.ParseCaptions(program.Captions)
			}
		}
		if r.Video != nil {
			set.SAPType = p.sapType
		}
		set.Representations = []manifest.Representation{r}
		if t.further == nil || len(set.Template.Timeline) > 0 {
			described.Sets = append(described.Sets, set)
		}
	}
	return described
}

// labels returns the language and the role of a track among which players choose, or the zero Track.
func (t *track) labels() (labels media.Track) {
	audio, _ := t.segment.Offered()
	muxed := slices.IndexFunc(audio, func(a mp4.ProgramTrack) bool { return a.IsMuxed })
	switch {
	case t.further != nil:
		labels = t.further.Track
		labels.IsDefault = t.Kind == media.Audio && muxed < 0 && audio[0].Key == t.further.Key
	case t.Kind == media.Audio && muxed >= 0:
		labels = audio[muxed].Track
		labels.IsDefault = true
	}
	return labels
}

// template lists the segments of one track of a period.
func (mux *Muxer) template(p *period, all []hls.Segment, name trackName) *manifest.SegmentTemplate {
	first, _ := trackOf(&all[0], name)
	query := ""
	if mux.query != "" {
		query = "?" + strings.ReplaceAll(mux.query, "$", "$$")
	}
	t := &manifest.SegmentTemplate{
		Timescale: first.ClockRate, TimeOffset: codec.Ticks(p.start, first.ClockRate),
		Init:  fmt.Sprintf("%s%d.mp4%s", mux.filePrefix(name, "init"), p.initNumber, query),
		Media: mux.filePrefix(name, "seg") + "$Time$.m4s" + query,
	}
	for i := range all {
		if at, duration := spanOf(&all[i], name); duration > 0 {
			t.Timeline = append(t.Timeline, manifest.Span{Start: at, Duration: duration})
		}
	}
	return t
}
