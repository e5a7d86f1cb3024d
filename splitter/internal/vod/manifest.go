package vod

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/asset/index"
)

// maxManifestSize bounds an MPD, which lists every segment of every variant.
const maxManifestSize = 16 << 20

var errManifestSize = &unplayableError{"the DASH manifest would exceed 16 MiB; use HLS, or fewer variants"}

// manifest returns the DASH MPD (ISO/IEC 23009-1). It lists the same segments as HLS, one track at a time.
func (l *Library) manifest(ctx context.Context, e *catalogEntry, query url.Values) (*generatedHTTPResponse, error) {
	p, err := l.openProgram(ctx, e, segmentaudio.OfferFor(query.Encode(), false))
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
	res := playlistResponse(manifest.MPDType, manifest.ForQuery(text, query))
	res.maxAge = p.maxAge
	return res, nil
}

func describeMPD(p program) *manifest.MPD {
	var mpd manifest.MPD
	period := manifest.Period{Start: time.Duration(index.StartDate.UnixNano()), Splices: p.variants[0].Splices}
	videos := map[string]*index.Asset{}
	period.AreAligned = func(a, b *manifest.Representation) bool {
		return index.AreAligned([]*index.Asset{videos[a.Key], videos[b.Key]})
	}
	for _, v := range p.variants {
		mpd.Duration = max(mpd.Duration, v.Duration()-v.LeadIn)
		mpd.MaxSegmentDuration = max(mpd.MaxSegmentDuration, v.MaxSegmentDuration())
		if v.Head.HasVideo() {
			name := segmentName{variant: v.number, version: v.Version, number: -1, hasEvents: v.HasEvents()}
			r := v.representation(v.describeVideo(), name)
			period.Representations, videos[r.Key] = append(period.Representations, r), v.Asset
		}
	}
	for _, x := range slices.Concat(p.audio, p.subtitles) {
		t := x.Describe()
		if x.Kind == media.Audio && !p.hasAudioRenditions() {
			t.Language = ""
		}
		period.Representations = append(period.Representations, x.of.representation(t, x.name))
	}
	mpd.MinBufferTime, mpd.Periods = mpd.MaxSegmentDuration, []manifest.Period{period}
	return &mpd
}

// representation lists the segments of the track whose init segment is called name. All tracks share the video's
// timeline, in milliseconds.
func (v variant) representation(t manifest.Track, name segmentName) manifest.Representation {
	template := manifest.SegmentTemplate{
		Timescale: 1000, TimeOffset: milliseconds(v.Segments[0].Begins + v.LeadIn),
		Init: name.String(), Media: name.prefix() + "$Number$.m4s", Timeline: make([]manifest.Span, len(v.Segments)),
	}
	for n, s := range v.Segments {
		at := milliseconds(s.Begins)
		template.Timeline[n] = manifest.Span{Start: at, Duration: milliseconds(s.End()) - at}
	}
	t.Key = fmt.Sprint(v.number, "-", cmp.Or(name.key, strconv.Itoa(name.track)))
	r := manifest.Representation{Track: t, Template: template}
	if name.hasEvents {
		r.HasID3, r.HasSCTE35 = v.HasEventsOf(media.ID3), v.HasEventsOf(media.SCTE35)
	}
	if !v.Dependent {
		r.SAPType = 1
	}
	return r
}
