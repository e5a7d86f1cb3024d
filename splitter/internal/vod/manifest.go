package vod

import (
	"context"
	"fmt"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/vod/asset"
)

// maxManifestSize bounds an MPD, which lists every segment of every variant.
const maxManifestSize = 16 << 20

var errManifestSize = &unplayableError{"the DASH manifest would exceed 16 MiB; use HLS, or fewer variants"}

// manifest returns the DASH MPD (ISO/IEC 23009-1). It lists the same segments as HLS, one track at a time. The audio
// comes from the first variant that has any.
func (l *Library) manifest(ctx context.Context, e *catalogEntry) (*generatedHTTPResponse, error) {
	all, maxAge, err := l.openVariants(ctx, e)
	if err != nil {
		return nil, err
	}
	minSize := 0 // checked first, to bound the memory that writing takes
	for _, v := range all {
		if v.Head.HasVideo() {
			minSize += len(v.Segments) * len(`<S t="0" d="1"/>`)
		}
	}
	if minSize > maxManifestSize {
		return nil, errManifestSize
	}
	text := describeMPD(all).AppendMPD(nil)
	if len(text) > maxManifestSize {
		return nil, errManifestSize
	}
	res := playlistResponse(manifest.MPDType, text)
	res.maxAge = maxAge
	return res, nil
}

func describeMPD(all []variant) *manifest.MPD {
	var mpd manifest.MPD
	video, audio := manifest.AdaptationSet{SAPType: 1}, manifest.AdaptationSet{SAPType: 1}
	for _, v := range all {
		mpd.Duration = max(mpd.Duration, v.Duration()-v.LeadIn)
		mpd.MaxSegmentDuration = max(mpd.MaxSegmentDuration, v.MaxSegmentDuration())
		if v.Dependent {
			video.SAPType = 0
		}
		for i, track := range v.Head.Tracks() {
			switch {
			case track.Kind == media.Video:
				video.Representations = append(video.Representations, v.representation(i))
			case audio.Representations == nil:
				audio.Representations = append(audio.Representations, v.representation(i))
			}
		}
	}
	var period manifest.Period
	for _, set := range []manifest.AdaptationSet{video, audio} {
		if set.Representations != nil {
			period.Sets = append(period.Sets, set)
		}
	}
	mpd.MinBufferTime, mpd.Periods = mpd.MaxSegmentDuration, []manifest.Period{period}
	return &mpd
}

// representation describes track i. Audio and video share the video timeline, in milliseconds.
func (v variant) representation(i int) manifest.Representation {
	name := segmentName{variant: v.number, version: v.Version, track: i, number: -1}
	template := &manifest.SegmentTemplate{
		Timescale: 1000, TimeOffset: milliseconds(v.Segments[0].Begins + v.LeadIn),
		Init: name.String(), Media: name.prefix() + "$Number$.m4s", Timeline: make([]manifest.Span, len(v.Segments)),
	}
	for n, s := range v.Segments {
		at := milliseconds(s.Begins)
		template.Timeline[n] = manifest.Span{Start: at, Duration: milliseconds(s.Begins+s.Lasts) - at}
	}
	track := v.Head.Tracks()[i]
	r := manifest.Representation{ID: fmt.Sprintf("%d-%d", v.number, i), Template: template}
	r.Codecs, r.Bandwidth = track.Codec, v.TrackBitrate(i)
	if track.Kind == media.Video {
		r.Video = v.describeVideo()
	} else {
		r.SampleRate = sampleRate(v.Tracks()[i])
	}
	return r
}

// sampleRate returns the sample rate of an audio track. That is its timescale, unless the sample entry contradicts it.
// For HE-AAC, the entry may have half of the rate.
func sampleRate(t asset.Track) int {
	if t.Hertz == 0 || t.Rate == 2*t.Hertz {
		return t.Rate
	}
	return t.Hertz
}
