package vod

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/asset/index"
)

// A rendition is an audio or subtitle track of a variant, with a playlist and segments of its own.
type rendition struct {
	*index.Alternate
	of   variant
	key  string      // see media.Keys
	name segmentName // of its init segment

	source *index.Alternate // from which it is derived, or nil
}

// renditionsOf returns the audio tracks of a variant, the main one first, and its subtitles.
func (l *Library) renditionsOf(
	ctx context.Context, e *catalogEntry, v variant, revalidate bool,
) (all []rendition, maxAge time.Duration, err error) {
	set, err := l.sidecarsOf(ctx, e, revalidate)
	if err != nil {
		return nil, 0, err
	}
	var alternates []index.Alternate
	main, mainIndex := v.MainAudio()
	if mainIndex >= 0 {
		alternates = append(alternates, main)
	}
	alternates = append(alternates, v.Alternates...)
	for _, x := range set.files {
		l.warn(e.path, x.Omission)
		if x.Omission == "" {
			alternates = append(alternates, v.Sidecar(x.TrackInfo, x.revision, func() []media.Cue {
				l.warn(e.path, x.parse().damage)
				return x.parse().cues
			}))
		}
	}
	var tracks []media.Track
	for _, x := range alternates {
		tracks = append(tracks, x.Track)
	}
	for i, key := range media.Keys(tracks) {
		x := &alternates[i]
		x.ID = i
		name := segmentName{variant: v.number, version: v.Version, key: key, revision: x.Revision, number: -1}
		if x.IsDefault && x.Kind == media.Audio {
			name.track, name.key, name.hasEvents = mainIndex, "", mainIndex == 0 && v.HasEvents()
		}
		all = append(all, rendition{Alternate: x, of: v, key: key, name: name})
	}
	if set.isIncomplete {
		return all, incompletePlaylistTTL, nil
	}
	return all, playlistTTL, nil
}

// A program is what a multivariant playlist or an MPD lists.
type program struct {
	variants         []variant
	audio, subtitles []rendition
	maxAge           time.Duration // how long the list may be cached
}

// openProgram opens the variants of an entry. The renditions come from the first variant that has audio.
func (l *Library) openProgram(ctx context.Context, e *catalogEntry, offer *segmentaudio.Offer) (p program, err error) {
	if p.variants, p.maxAge, err = l.openVariants(ctx, e); err != nil {
		return p, err
	}
	if err := l.alignVariants(ctx, e, p.variants); err != nil {
		return p, err
	}
	first := slices.IndexFunc(p.variants, func(v variant) bool {
		_, index := v.MainAudio()
		return index >= 0
	})
	v := p.variants[max(first, 0)]
	all, maxAge, err := l.renditionsOf(ctx, e, v, true)
	if err != nil {
		return p, err
	}
	p.maxAge = min(p.maxAge, maxAge)
	for _, r := range all {
		if r.Kind == media.Audio {
			p.audio = append(p.audio, r)
		} else {
			p.subtitles = append(p.subtitles, r)
		}
	}
	unplayable := checkPlayable(v.Asset)
	derived, maxAge, err := l.offerDerived(e, v, p.audio, offer)
	if err != nil && (offer.IsAACOnly || unplayable != nil) {
		return p, ffmpeg.Refusal(err)
	}
	if derived == nil && unplayable != nil {
		return p, unplayable
	}
	p.audio, p.maxAge = append(p.audio, derived...), min(p.maxAge, maxAge)
	return p, nil
}

// hasAudioRenditions reports whether the audio is labeled, and in HLS apart from the video. That takes several tracks.
// If the others are left out, the label tells viewers which language remains.
func (p *program) hasAudioRenditions() bool {
	if len(p.audio) != 1 {
		return len(p.audio) > 1
	}
	isLeftOut := func(t index.TrackInfo) bool { return t.Kind == media.Audio && t.Omission != "" }
	r := p.audio[0]
	isMain := r.name.key == ""
	return !isMain || r.Language != "" && slices.ContainsFunc(r.of.TrackInfos(), isLeftOut)
}

// findRendition returns the rendition of a variant with the given key.
func (l *Library) findRendition(
	ctx context.Context, e *catalogEntry, v variant, key string, revalidate bool,
) (r rendition, err error) {
	all, _, err := l.renditionsOf(ctx, e, v, revalidate)
	all = append(all, v.derivedRenditions(&segmentaudio.Offer{IsAACOnly: true})...)
	switch i := slices.IndexFunc(all, func(r rendition) bool { return r.key == key }); {
	case i < 0:
		return r, moreInformative(err, errNoSegment)
	case all[i].IsDerived && !l.Converter.IsEnabled():
		return r, ffmpeg.Refusal(l.Converter.Report(e.path))
	default:
		return all[i], nil
	}
}

// renditionPlaylist returns the HLS media playlist of a rendition.
func (l *Library) renditionPlaylist(
	ctx context.Context, e *catalogEntry, number int, key string,
) (*manifest.MediaPlaylist, error) {
	o, x, err := l.openInLadder(ctx, e, number)
	if err != nil {
		return nil, err
	}
	r, err := l.findRendition(ctx, e, variant{o.asset, number}, key, true)
	if err != nil {
		return nil, err
	}
	r.name.isWebVTT = r.Kind == media.Text
	return mediaPlaylist(o.asset, x, r.name), nil
}

// muxRendition fills in the response for a segment of an alternate.
func (l *Library) muxRendition(
	ctx context.Context, e *catalogEntry, v variant, from *cachedFile, name segmentName, res *generatedHTTPResponse,
) error {
	all, _, _ := l.renditionsOf(ctx, e, v, false) // findRendition reports the error
	name.key = currentKey(all, name)
	r, err := l.findRendition(ctx, e, v, name.key, false)
	if err != nil || r.Revision != name.revision { // perhaps this edge has not noticed a change
		if r, err = l.findRendition(ctx, e, v, name.key, true); err != nil {
			return err
		}
	}
	if r.Revision != name.revision { // a viewer that started before an edit goes on with the new text
		res.maxAge, res.etag = incompletePlaylistTTL, ""
	}
	switch {
	case r.name.key == "", name.number >= len(v.Segments), name.isWebVTT && r.Kind != media.Text:
		return errNoSegment
	case r.IsDerived:
		res.body, err = l.convert(ctx, e, r, from, name.number)
	case name.number < 0:
		res.body = r.InitSegment()
	case r.Kind == media.Text:
		return l.muxSubtitles(ctx, e, r, from, name, res)
	default:
		res.segment = &segmentBody{}
		from.segment = res.segment
		res.segment.parts, err = v.MuxAudio(ctx, from, name.number, r.Alternate)
	}
	return err
}

// muxSubtitles fills in the response for a subtitle segment. A damaged one is empty, because some players stop at an
// error in any track.
func (l *Library) muxSubtitles(
	ctx context.Context, e *catalogEntry, r rendition, from *cachedFile, name segmentName, res *generatedHTTPResponse,
) error {
	cues, err := r.Cues(ctx, from, name.number)
	if errors.Is(err, errChanged) || ctx.Err() != nil {
		return moreInformative(err, ctx.Err())
	}
	if err != nil {
		l.warn(e.path, fmt.Sprintf("%s has a gap: %v", r.Name(), err))
		res.maxAge, res.etag = incompletePlaylistTTL, ""
	}
	s := r.of.Segments[name.number]
	start, end := s.Begins.Round(time.Millisecond), s.End().Round(time.Millisecond) // as in the MPD
	if name.isWebVTT {
		res.contentType, res.body = subtitle.WebVTTType, subtitle.AppendWebVTT(nil, cues, start, end)
		res.header = http.Header{"X-Content-Type-Options": {"nosniff"}}
	} else {
		res.contentType, res.body = "application/mp4", subtitle.WVTTSegment(int64(name.number)+1, cues, start, end)
	}
	return nil
}
