package dash

import (
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/hls"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/media"
)

// A period is a DASH Period: the segments that share an init segment. Its attributes never change, except for sapType.
// That field is the stream access point type, and is updated to cover each new video segment.
type period struct {
	initNumber int
	id         string
	start      time.Duration        // since the Unix epoch
	renditions []manifest.Rendition // by track
	sapType    int                  // the highest among its video segments so far; 0 if one had no keyframe first
}

// render returns the manifest for the given segments, without its footer.
func (mux *Muxer) render(all []hls.Segment) []byte {
	target := mux.source.TargetDuration()
	var window, longest time.Duration
	for i := range all {
		window += all[i].Lasts
		longest = max(longest, all[i].Lasts)
	}
	// Listed segments are complete, and players poll every half target duration, so a delay of two target durations is
	// enough.
	mpd := manifest.MPD{MinBufferTime: target, MaxSegmentDuration: longest, Live: &manifest.Live{
		PublishTime: time.Now(), UpdateInterval: target / 2, TimeShiftDepth: max(window, 7*target),
		PresentationDelay: 2*target + time.Second,
	}}
	var periods []*period
	for from := 0; from < len(all); {
		to := from + 1
		for to < len(all) && all[to].Inits == all[from].Inits {
			to++
		}
		p := mux.period(all[from:to])
		p.updateSAPType(all[from:to])
		periods = append(periods, p)
		mpd.Periods = append(mpd.Periods, mux.describePeriod(p, all[from:to]))
		from = to
	}
	mux.periods = periods
	return mpd.AppendMPD(nil)
}

// period returns the period of the given segments, creating it if it is new. A muxer's first period starts at the Unix
// epoch, so that another muxer of the same stream describes it identically.
func (mux *Muxer) period(all []hls.Segment) *period {
	for _, p := range mux.periods {
		if p.initNumber == all[0].Inits {
			return p
		}
	}
	p := &period{initNumber: all[0].Inits, id: fmt.Sprintf("%08x", crc32.ChecksumIEEE(all[0].Head.Bytes)), sapType: 1}
	if len(mux.periods) > 0 {
		at, _, _ := trackSpan(&all[0], 0)
		p.start = rtp.Duration(at, all[0].Head.Tracks()[0].Rate).Truncate(time.Millisecond)
		p.id += fmt.Sprintf("-%d", p.start/time.Millisecond)
	}
	for i := range all[0].Head.Tracks() {
		p.renditions = append(p.renditions, describeTrack(all, i))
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

// describeTrack returns the rendition of a track. The bandwidth is 25% above the peak of the given segments.
func describeTrack(all []hls.Segment, track int) manifest.Rendition {
	t := all[0].Head.Tracks()[track]
	var peak float64 // bits per second
	var samples int
	var length float64
	for i := range all {
		if _, duration, _ := trackSpan(&all[i], track); duration > 0 {
			n, size := all[i].Tracks()[track].Size()
			seconds := float64(duration) / float64(t.Rate)
			peak = max(peak, float64(8*size)/seconds)
			samples, length = samples+n, length+seconds
		}
	}
	bandwidth := max(1, int64(peak*5/4))
	r := manifest.Rendition{Codecs: t.Codec, Bandwidth: bandwidth, SampleRate: t.Hertz, Channels: t.Channels}
	if t.Kind == media.Video {
		rate := bmff.VideoFormatOf(t.Head).FrameRate(float64(samples) / length)
		r.Video = manifest.NewVideo(t.Width, t.Height, t.Head, rate)
	}
	return r
}

// describePeriod returns a Period with one AdaptationSet per track.
func (mux *Muxer) describePeriod(p *period, all []hls.Segment) manifest.Period {
	described := manifest.Period{ID: p.id, Start: p.start}
	for track, r := range p.renditions {
		id, sapType := "audio", 1
		if r.Video != nil {
			id, sapType = "video", p.sapType
		}
		described.Sets = append(described.Sets, manifest.AdaptationSet{
			SAPType: sapType, Template: mux.template(p, all, track),
			Representations: []manifest.Representation{{ID: id, Rendition: r}},
		})
	}
	return described
}

// template lists the segments of one track of a period.
func (mux *Muxer) template(p *period, all []hls.Segment, track int) *manifest.SegmentTemplate {
	rate, query := all[0].Head.Tracks()[track].Rate, ""
	if mux.query != "" {
		query = "?" + strings.ReplaceAll(mux.query, "$", "$$")
	}
	t := &manifest.SegmentTemplate{
		Timescale: rate, TimeOffset: codec.Ticks(p.start, rate),
		Init:  fmt.Sprintf("%s%d.mp4%s", mux.filePrefix(track, "init"), p.initNumber, query),
		Media: mux.filePrefix(track, "seg") + "$Time$.m4s" + query,
	}
	for i := range all {
		if at, duration, _ := trackSpan(&all[i], track); duration > 0 {
			t.Timeline = append(t.Timeline, manifest.Span{Start: at, Duration: duration})
		}
	}
	return t
}
