package vod

import (
	"context"
	"errors"
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/asset/index"
)

// checkPlayable returns an error if an asset plays only through its derived renditions.
func checkPlayable(a *index.Asset) error {
	if cause := index.FormatError(""); errors.As(index.CheckPlayable(a), &cause) {
		return &unplayableError{cause}
	}
	return nil
}

// audioSources returns the audio that can be converted, numbered from 0, with the main track first. The default is that
// which the file prefers, even if it is left out.
func (v variant) audioSources() (all []index.Alternate, tracks []media.Track) {
	if main, index := v.MainAudio(); index >= 0 {
		main.IsDefault = v.Head.Configs()[index].IsDefault
		all = append(all, main)
	}
	all = slices.Concat(all, v.Alternates, v.Foreign)
	all = slices.DeleteFunc(all, func(x index.Alternate) bool { return x.Kind != media.Audio })
	for i, x := range all {
		x.ID = i
		tracks = append(tracks, x.Track)
	}
	isMainOrForeign := func(t *media.Track) bool { return t.ID == 0 || all[t.ID].Omission != "" }
	best := media.Select(tracks, media.Audio, isMainOrForeign)
	for i := range tracks {
		tracks[i].IsDefault = i == best.ID
	}
	return all, tracks
}

// derivedRenditions returns the AAC renditions of an offer. Their names do not depend on that.
func (v variant) derivedRenditions(offer *segmentaudio.Offer) (all []rendition) {
	sources, tracks := v.audioSources()
	keys := media.Keys(tracks)
	for _, t := range offer.Originals(tracks) {
		source, key := &sources[t.ID], keys[t.ID]+segmentaudio.KeySuffix
		info := index.TrackInfo{Track: media.Derive(&t, media.AAC), Format: "AAC audio from " + source.Format}
		all = append(all, rendition{
			Alternate: &index.Alternate{TrackInfo: info, Revision: source.Revision}, of: v, key: key, source: source,
			name: segmentName{variant: v.number, version: v.Version, key: key, revision: source.Revision, number: -1},
		})
	}
	return all
}

// Describe returns the rendition for a manifest.
func (r rendition) Describe() manifest.Track {
	if r.source == nil {
		return r.Alternate.Describe()
	}
	t := segmentaudio.Describe(r.Track)
	t.AverageBandwidth = t.Bandwidth
	return t
}

// offerDerived returns the renditions to add to a variant's own, or why they are unavailable. One of them may take over
// as the default. A list that depends on the load has a short maxAge.
func (l *Library) offerDerived(
	e *catalogEntry, v variant, own []rendition, offer *segmentaudio.Offer,
) (derived []rendition, maxAge time.Duration, unavailable error) {
	derived, maxAge = v.derivedRenditions(offer), playlistTTL
	if derived == nil {
		return nil, maxAge, nil
	}
	if l.Converter.IsEnabled() {
		maxAge = incompletePlaylistTTL
	}
	if err := l.Converter.Report(e.path); err != nil {
		return nil, maxAge, err
	}
	replacesMain := func(r rendition) bool { return r.IsDefault && r.source.Omission != "" }
	if len(own) > 0 && own[0].Kind == media.Audio && slices.ContainsFunc(derived, replacesMain) {
		own[0].IsDefault = false
	}
	return derived, maxAge, nil
}

// convert returns segment n of a derived rendition, or its init segment for -1.
func (l *Library) convert(ctx context.Context, e *catalogEntry, r rendition, from index.File, n int) ([]byte, error) {
	if n < 0 {
		return r.Describe().Init.Bytes, nil
	}
	all := r.of.Segments
	s := segmentaudio.Segment{
		Source: r.source.Describe().Init, Span: segmentaudio.SpanOf(all[n].Begins, all[n].End()), Number: int64(n) + 1,
	}
	for k := max(n-1, 0); k < min(n+2, len(all)); k++ {
		err := r.of.ReadAudio(ctx, from, k, r.source, &s)
		isDamagedNeighbor := k != n && errors.As(err, new(index.FormatError))
		if err != nil && !isDamagedNeighbor {
			return nil, err
		}
	}
	return l.Converter.Convert(ctx, e.path, &s)
}

// warningsOf returns the warnings of an asset, except those for audio that is converted instead.
func (l *Library) warningsOf(a *index.Asset) []string {
	all := a.Warnings()
	if a.Foreign == nil || !l.Converter.IsEnabled() {
		return all
	}
	for _, r := range (variant{Asset: a}).derivedRenditions(&segmentaudio.Offer{}) {
		all = slices.DeleteFunc(all, func(w string) bool { return w == r.source.Omission })
	}
	return all
}
