package vod

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/vod/asset"
)

// maxManifestSize bounds an MPD, which lists every segment of every variant.
const maxManifestSize = 16 << 20

var errManifestSize = &unplayableError{"the DASH manifest would exceed 16 MiB; use HLS, or fewer variants"}

// manifest returns the DASH MPD (ISO/IEC 23009-1). It lists the same segments as HLS, one track at a time.
func (l *Library) manifest(ctx context.Context, e *catalogEntry) (*generatedHTTPResponse, error) {
	p, err := l.openProgram(ctx, e)
	if err != nil {
		return nil, err
	}
	segments := 0 // checked first, to bound the memory that writing takes
	for _, v := range p.variants {
		if v.Head.HasVideo() {
			segments += len(v.Segments)
		}
	}
	for _, r := range slices.Concat(p.audio, p.subtitles) {
		segments += len(r.of.Segments)
	}
	if segments*len(`<S t="0" d="1"/>`) > maxManifestSize {
		return nil, errManifestSize
	}
	text := describeMPD(p).AppendMPD(nil)
	if len(text) > maxManifestSize {
		return nil, errManifestSize
	}
	res := playlistResponse(manifest.MPDType, text)
	res.maxAge = p.maxAge
	return res, nil
}

func describeMPD(p program) *manifest.MPD {
	var mpd manifest.MPD
	videos := videoAssets(p.variants)
	video := manifest.AdaptationSet{SAPType: 1, IsAligned: len(videos) > 1 && asset.AreAligned(videos)}
	for _, v := range p.variants {
		mpd.Duration = max(mpd.Duration, v.Duration()-v.LeadIn)
		mpd.MaxSegmentDuration = max(mpd.MaxSegmentDuration, v.MaxSegmentDuration())
		if v.Dependent {
			video.SAPType = 0
		}
		if v.Head.HasVideo() {
			name := segmentName{variant: v.number, version: v.Version, number: -1, hasEvents: v.HasEvents()}
			r := v.representation(name)
			v.declareEvents(&video)
			r.Codecs, r.Bandwidth, r.Video = v.Head.Configs()[0].CodecString, v.TrackBitrate(0), v.describeVideo()
			video.Representations = append(video.Representations, r)
		}
	}
	period := manifest.Period{Start: time.Duration(asset.StartDate.UnixNano()), Splices: p.variants[0].Splices}
	if video.Representations != nil {
		period.Sets = append(period.Sets, video)
	}
	for _, x := range slices.Concat(p.audio, p.subtitles) {
		set := manifest.AdaptationSet{SAPType: 1, Track: x.Track}
		if x.name.hasEvents {
			x.of.declareEvents(&set)
		}
		r := x.of.representation(x.name)
		r.Rendition = x.describe()
		if x.Kind == media.Audio && !p.hasAudioRenditions() {
			set.Track, r.Channels = media.Track{}, 0
		}
		set.Representations = []manifest.Representation{r}
		period.Sets = append(period.Sets, set)
	}
	mpd.MinBufferTime, mpd.Periods = mpd.MaxSegmentDuration, []manifest.Period{period}
	return &mpd
}

// declareEvents declares the variant's emsg boxes in the set of its first track.
func (v variant) declareEvents(set *manifest.AdaptationSet) {
	set.HasID3 = set.HasID3 || v.HasEventsOf(media.ID3)
	set.HasSCTE35 = set.HasSCTE35 || v.HasEventsOf(media.SCTE35)
}

// representation lists the segments of the track whose init segment is called name. All tracks share the video's
// timeline, in milliseconds.
func (v variant) representation(name segmentName) manifest.Representation {
	template := &manifest.SegmentTemplate{
		Timescale: 1000, TimeOffset: milliseconds(v.Segments[0].Begins + v.LeadIn),
		Init: name.String(), Media: name.prefix() + "$Number$.m4s", Timeline: make([]manifest.Span, len(v.Segments)),
	}
	for n, s := range v.Segments {
		at := milliseconds(s.Begins)
		template.Timeline[n] = manifest.Span{Start: at, Duration: milliseconds(s.End()) - at}
	}
	id := fmt.Sprint(v.number, "-", cmp.Or(name.key, strconv.Itoa(name.track)))
	return manifest.Representation{ID: id, Template: template}
}
