package vod

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"weir/proxy"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/asset/index"
)

// A variant is a playable asset of a catalog entry, with the number that names it in URLs.
type variant struct {
	*index.Asset
	number int
}

// openVariants opens all variants of an entry. It omits those that cannot be opened, and fails if none is left. maxAge
// is how long a list of them may be cached: only briefly if one is omitted because its origin has failed.
func (l *Library) openVariants(ctx context.Context, e *catalogEntry) (all []variant, maxAge time.Duration, err error) {
	maxAge = playlistTTL
	for file := range e.urls {
		for i, x := range l.openFileVariants(ctx, e, file) {
			switch {
			case x.err == nil:
				all = append(all, variant{x.asset, file + i*maxVariants})
			case isInterrupted(ctx, x.err):
				return nil, 0, x.err
			case isTemporary(x.err):
				maxAge = incompletePlaylistTTL
			}
			if x.err != nil {
				err = moreInformative(err, x.err)
			}
		}
	}
	if len(all) == 0 {
		return nil, 0, err
	}
	return all, maxAge, nil
}

// A variantOpenResult is the outcome of opening one variant.
type variantOpenResult struct {
	asset *index.Asset
	err   error
}

// openFileVariants opens the variants of one source file; a multivariant playlist has several. It opens a few at a
// time, because each takes several requests and holds two segments in memory.
func (l *Library) openFileVariants(ctx context.Context, e *catalogEntry, file int) []variantOpenResult {
	open := func(i int) variantOpenResult {
		o, _, err := l.open(ctx, e, file+i*maxVariants, true)
		if err != nil {
			return variantOpenResult{err: err}
		}
		return variantOpenResult{asset: o.asset}
	}
	all := []variantOpenResult{open(0)}
	if all[0].err != nil {
		return all
	}
	all = append(all, make([]variantOpenResult, all[0].asset.Variants-1)...)
	var g errgroup.Group
	g.SetLimit(4)
	for i := 1; i < len(all); i++ {
		g.Go(func() error {
			defer proxy.Recover(l.log, proxy.ScopeVOD, func(err error) { all[i].err = err })
			all[i] = open(i)
			return nil
		})
	}
	g.Wait() //nolint:errcheck // the errors are in all
	return all
}

// isTemporary reports whether a variant that failed to open may open later without a change to its file.
func isTemporary(err error) bool {
	return !errors.Is(err, errNoAsset) && !errors.Is(err, errNoSegment) && !errors.As(err, new(*unplayableError))
}

// isInterrupted reports whether opening a variant failed because too many assets were being opened, or because ctx
// ended. The request then fails, rather than omitting the variant.
func isInterrupted(ctx context.Context, err error) bool {
	return errors.Is(err, errBusy) || err != nil && ctx.Err() != nil
}

// openFirstVariant opens the first playable variant of an entry.
func (l *Library) openFirstVariant(ctx context.Context, e *catalogEntry) (v variant, err error) {
	for file := range e.urls {
		o, _, openErr := l.open(ctx, e, file, true)
		if openErr == nil {
			return variant{o.asset, file}, nil
		}
		if isInterrupted(ctx, openErr) {
			return v, openErr
		}
		err = moreInformative(err, openErr)
	}
	return v, err
}

// moreInformative returns the earlier of two errors, unless it only says that a file is missing.
func moreInformative(before, now error) error {
	if before == nil || errors.Is(before, errNoAsset) {
		return now
	}
	return before
}

// indexPlaylist returns index.m3u8, or ts.m3u8.
func (l *Library) indexPlaylist(req *http.Request, e *catalogEntry, isTS bool) (*generatedHTTPResponse, error) {
	p, err := l.openProgram(req.Context(), e, segmentaudio.OfferFor(req.URL.RawQuery, isTS))
	if err != nil {
		return nil, err
	}
	return l.multivariantPlaylist(e, p, playlistName, isTS), nil
}

// multivariantPlaylist returns an HLS multivariant playlist. name gives the URI of each media playlist.
func (l *Library) multivariantPlaylist(
	e *catalogEntry, of program, name func(variant int) string, isTS bool,
) *generatedHTTPResponse {
	p := manifest.Multivariant{IsIndependent: true}
	for _, v := range of.variants {
		p.Variants = append(p.Variants, v.describe(name(v.number)))
		p.IsIndependent = p.IsIndependent && v.Keyed
	}
	for _, r := range slices.Concat(of.audio, of.subtitles) {
		if r.Kind == media.Text || of.hasAudioRenditions() {
			t := r.Describe()
			t.URI = renditionPlaylistName(r.of.number, r.key)
			p.Renditions = append(p.Renditions, t)
		}
	}
	if isTS {
		return l.tsIndex(e, of, &p)
	}
	res := playlistResponse(manifest.PlaylistType, p.AppendHLS(nil))
	res.maxAge = of.maxAge
	return res
}

// describe returns the variant's entry in a multivariant playlist.
func (v variant) describe(uri string) (entry manifest.Variant) {
	entry.Kind = media.Audio
	if v.Head.HasVideo() {
		video := v.describeVideo()
		video.URI = strings.TrimSuffix(uri, ".m3u8") + videoOnlySuffix
		entry = manifest.Variant{Track: video, Video: &video}
	}
	entry.Init, entry.URI = v.Head, uri
	entry.Bandwidth, entry.AverageBandwidth = v.Bitrates()
	return entry
}

func (v variant) describeVideo() manifest.Track {
	peak, average := v.Bitrates()
	return manifest.Track{
		Track: media.Track{Kind: media.Video, FrameRate: v.Rate, Captions: v.Captions}, Init: v.Head.Track(0),
		Bandwidth: v.TrackBitrate(0), AverageBandwidth: max(1, average*v.TrackBitrate(0)/max(1, peak)),
	}
}

// playlistResponse returns the response for a playlist or manifest. Unlike a segment, it changes when the asset is
// replaced.
func playlistResponse(kind string, text []byte) *generatedHTTPResponse {
	return &generatedHTTPResponse{status: 200, contentType: kind, body: text, maxAge: playlistTTL, etag: hashOf(text)}
}

func hashOf(b []byte) string {
	h := fnv.New64a()
	h.Write(b) //nolint:errcheck // a hash never fails
	return fmt.Sprintf("%016x", h.Sum64())
}

// targetDuration returns the EXT-X-TARGETDURATION for the duration of the longest segment.
func targetDuration(longest time.Duration) time.Duration {
	return max(1, time.Duration(math.Round(longest.Seconds()+0.001))) * time.Second
}

// mediaPlaylistResponse returns the media playlist called name, with MPEG-TS segments if isTS is set.
func (l *Library) mediaPlaylistResponse(
	ctx context.Context, e *catalogEntry, name string, isTS bool,
) (*generatedHTTPResponse, error) {
	find := l.findPlaylist
	if isTS {
		find = l.tsPlaylist
	}
	p, err := find(ctx, e, name)
	if err != nil {
		return nil, err
	}
	res := playlistResponse(manifest.PlaylistType, p.AppendHLS(make([]byte, 0, 200+64*len(p.Segments))))
	if !p.IsVOD { // a near-VOD channel
		res.maxAge = time.Second
	}
	return res, nil
}

// findPlaylist returns the model of the media playlist called name.
func (l *Library) findPlaylist(ctx context.Context, e *catalogEntry, name string) (*manifest.MediaPlaylist, error) {
	usual, track := cutVideoOnly(name)
	if channel, variant, ok := parseChannelPlaylistName(usual); ok {
		return l.channelPlaylist(ctx, e, channel, variant, track)
	}
	if variant, ok := parseVariantName(usual, ".m3u8"); ok {
		o, x, err := l.openInLadder(ctx, e, variant)
		if err != nil {
			return nil, err
		}
		seg := segmentName{variant: variant, version: o.asset.Version, track: track, hasEvents: o.asset.HasEvents()}
		return mediaPlaylist(o.asset, x, seg), nil
	}
	if variant, key, ok := parseRenditionPlaylistName(name); ok {
		return l.renditionPlaylist(ctx, e, variant, key)
	}
	return nil, errNoAsset // an unrelated file with a similar name
}

// mediaPlaylist returns the on-demand HLS media playlist of the segments that are called name, but for their number.
func mediaPlaylist(a *index.Asset, in *ladder, name segmentName) *manifest.MediaPlaylist {
	p := manifest.MediaPlaylist{
		TargetDuration: targetDuration(in.longest), IsVOD: true, Start: a.LeadIn, Splices: a.Splices,
		Segments: make([]manifest.Segment, len(a.Segments)),
	}
	if !name.isWebVTT {
		name.number = -1
		p.Init = name.String()
	}
	for n, s := range a.Segments {
		name.number = n
		p.Segments[n] = manifest.Segment{URI: name.String(), Duration: s.Lasts}
		if a.Splices != nil {
			p.Segments[n].Date = a.DateOf(s.Begins)
		}
	}
	return &p
}

// openSegment parses the name of a segment or init segment, and opens the version of the asset that it belongs to.
func (l *Library) openSegment(ctx context.Context, e *catalogEntry, name string) (*parsedAsset, segmentName, error) {
	seg, ok := parseSegmentName(name)
	if !ok {
		return nil, seg, errNoAsset // an unrelated file with a similar name
	}
	o, _, err := l.open(ctx, e, seg.variant, false)
	if err == nil && o.asset.Version != seg.version && e.folder != "" {
		if earlier := l.earlierVersion(ctx, &o.variantRef, seg.version, nil); earlier != nil {
			o = earlier
		}
	}
	if err == nil && o.asset.Version != seg.version { // it follows a plan, or was replaced unnoticed by this edge
		o, _, err = l.openInLadder(ctx, e, seg.variant)
		if err == nil && o.asset.Version != seg.version { // near-VOD follows no plan
			o, _, err = l.open(ctx, e, seg.variant, false)
		}
	}
	if err != nil {
		return nil, seg, err
	}
	if o.asset.Version != seg.version ||
		seg.loop > 0 && !newCarousel(o.asset, e.stagger).isCurrentLoop(seg.loop, time.Now()) {
		return nil, seg, errNoSegment
	}
	return o, seg, nil
}

// mediaResponse returns the init segment or media segment with the given name.
func (l *Library) mediaResponse(
	req *http.Request, opts proxy.FetchOptions, e *catalogEntry, name string,
) (*generatedHTTPResponse, error) {
	ctx := req.Context()
	o, seg, err := l.openSegment(ctx, e, name)
	if err != nil {
		return nil, err
	}
	from := l.fileOf(o)
	res := &generatedHTTPResponse{
		status: 200, contentType: "video/mp4", maxAge: segmentTTL, etag: strings.TrimPrefix(name, namePrefix),
	}
	if seg.key != "" {
		err = l.muxRendition(ctx, e, variant{o.asset, seg.variant}, from, seg, res)
	} else {
		from.prepareSegment(req, opts, seg)
		res.segment, err = muxSegment(ctx, o, from, seg)
	}
	l.warn(e.path, l.warningsOf(o.asset)...)
	var cause index.FormatError
	switch {
	case errors.Is(err, errChanged):
		l.evict(o)
		return nil, errNoSegment
	case errors.Is(err, index.ErrNotFound):
		return nil, errNoSegment
	case errors.As(err, &cause):
		return nil, &unplayableError{cause}
	case err != nil:
		return nil, err
	}
	return res, nil
}

func muxSegment(ctx context.Context, o *parsedAsset, from *cachedFile, n segmentName) (_ *segmentBody, err error) {
	if n.number >= 0 {
		body, shift := &segmentBody{}, time.Duration(n.loop)*o.asset.Loop
		var events [][]byte
		if n.hasEvents {
			if events, err = o.asset.EventBoxes(ctx, from, n.number, shift); err != nil {
				return nil, err
			}
		}
		from.segment = body
		body.parts, err = o.asset.MuxSegmentParts(ctx, from, n.number, n.track, shift)
		body.parts = slices.Insert(body.parts, 0, events...)
		return body, err
	}
	if n.track == index.AllTracks {
		return &segmentBody{parts: [][]byte{o.asset.Head.Bytes}}, nil
	}
	if n.track >= 0 && n.track < len(o.asset.Head.Configs()) {
		return &segmentBody{parts: [][]byte{o.asset.Head.Track(n.track).Bytes}}, nil
	}
	return nil, index.ErrNotFound
}

// milliseconds rounds d to whole milliseconds.
func milliseconds(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
