package hlssource

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"weir/proxy/playlist"
	"weir/proxy/sdp"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/mpegts"
)

// A tsSource relays the MPEG-TS segments of a live playlist without demuxing them, paced by their PCR.
type tsSource struct {
	*playlistFollower
	*tsrtp.Packetizer
	first   *downloadedSegment
	cancel  context.CancelFunc
	missing string // see live.TrackOmittingSource
}

var (
	_ live.Source              = (*tsSource)(nil)
	_ live.ResumableSource     = (*tsSource)(nil)
	_ live.TrackOmittingSource = (*tsSource)(nil)
)

// Format reads live HLS playlists.
var Format = fetch.StreamFormat{
	Matches: func(res *fetch.ProbedResponse) bool { return playlist.IsHLS(res.Head) },
	Open: func(ctx context.Context, res *fetch.ProbedResponse) (live.Source, error) {
		s, err := openPlaylist(res.Context, newPlaylistFollower(res.Client), res.Cancel, res.Response, res.Reader)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		return s, nil
	},
}

// maxVariantTries is how many variants of a multivariant playlist are tried before the source fails to open.
const maxVariantTries = 4

// openPlaylist opens a live HLS playlist as a source. Of a multivariant playlist, it opens the best variant that works.
func openPlaylist(
	ctx context.Context, l *playlistFollower, end context.CancelFunc, res *http.Response, body io.Reader,
) (live.Source, error) {
	h, err := readPlaylist(res, body, nil)
	if err != nil {
		return nil, err
	}
	if l.sourceURL = fetch.OriginalURL(res.Request); !h.Multivariant && len(h.Segments) > 0 {
		l.setPlaylist(h, res.Request.URL, time.Now())
		return openMedia(ctx, l, nil, end)
	}
	variants := rankVariants(h)
	for rank, v := range variants[:min(len(variants), maxVariantTries)] {
		if codecScore(v.Codecs) < min(codecScore(variants[0].Codecs), scoreVideoOnly) {
			break // a fault of the video must not turn the channel into radio
		}
		s, why := l.openVariant(ctx, h, res.Request.URL, rank, end)
		if why == nil || ctx.Err() != nil {
			return s, why
		}
		err = cmp.Or(err, why)
	}
	return nil, cmp.Or(err, errNoSegments)
}

// openVariant opens the variant of a given rank in the multivariant playlist h, which was found at base.
func (l *playlistFollower) openVariant(
	ctx context.Context, h *playlist.HLS, base *url.URL, rank int, end context.CancelFunc,
) (live.Source, error) {
	main, err := l.forChild(h, base, func(h *playlist.HLS) string { return variantAt(h, rank).URI })
	if err == nil {
		err = main.load(ctx)
	}
	var audio *playlistFollower
	audioURI := func(h *playlist.HLS) string { return h.AudioURI(variantAt(h, rank)) }
	if err == nil && audioURI(h) != "" {
		audio, err = l.forChild(h, base, audioURI)
	}
	if err != nil {
		return nil, err
	}
	return openMedia(ctx, main, audio, end)
}

// openMedia downloads the first segment of a media playlist, whose container format determines the type of the source.
// audio follows a separate audio rendition, and may be nil.
func openMedia(ctx context.Context, l, audio *playlistFollower, end context.CancelFunc) (live.Source, error) {
	first, err := l.firstSegment(ctx, l.startSequence())
	if err != nil {
		return nil, err
	}
	rest, isTS := tsrtp.Find(first.data)
	if !isTS && isPackedAudio(first) {
		return openAudioSource(l, first, end)
	}
	if isTS && (audio == nil || mpegts.HasAudio(rest)) {
		return newTSSource(l, first, end), nil
	}
	skew, err := openRenditionSource(ctx, l, first, audio, end)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil && (skew.missing == "" || !isTS):
		return skew, nil
	case !isTS:
		return nil, err
	}
	r := newTSSource(l, first, end) // the transport stream may have tracks that cannot be demuxed
	if err == nil {
		r.missing = skew.missing
	} else {
		r.missing = missingAudio(err)
	}
	return r, nil
}

func newTSSource(l *playlistFollower, first *downloadedSegment, end context.CancelFunc) *tsSource {
	return &tsSource{playlistFollower: l, Packetizer: tsrtp.NewPacketizer(true), first: first, cancel: end}
}

// Description implements live.Source.
func (r *tsSource) Description() *sdp.Session { return tsrtp.Description() }

// Missing implements live.TrackOmittingSource.
func (r *tsSource) Missing() string { return r.missing }

// Follow implements live.ResumableSource.
func (r *tsSource) Follow(before live.ResumableSource) {
	if b, ok := before.(*tsSource); ok && r.resume(b.playlistFollower) {
		r.first.data, r.first.next = nil, r.next
	}
}

// chunkSize is how many bytes of a segment are split into TS packets at once. It is limited because that step may copy
// its input.
const chunkSize = 100 * tsrtp.PacketsPerRTP * tsrtp.PacketSize

// Run implements live.Source.
func (r *tsSource) Run(ctx context.Context, to live.Sink) error {
	align, due := tsrtp.PacketAligner{}, tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: tsrtp.MaxGap}
	emit := func(ts []byte) {
		for len(ts) > 0 && ctx.Err() == nil && r.Err == nil {
			n := min(len(ts), tsrtp.PacketsPerRTP*tsrtp.PacketSize)
			due.Wait(ctx, ts[:n])
			r.Packetize(ts[:n], time.Now(), to)
			ts = ts[n:]
		}
	}
	first := r.first
	r.first = nil
	next := first.next
	err := r.forEachSegment(ctx, first, func(s *downloadedSegment) error {
		if s != first && (s.discontinuity || s.next != next+1) {
			r.Discontinuity(to)
			due = tsrtp.Pacer{MaxWait: tsrtp.MaxGap}
		}
		due.PID, next = tsrtp.UnknownPID, s.next
		for b := range slices.Chunk(s.data, chunkSize) {
			align.Align(b, emit)
		}
		r.Flush(time.Now(), to)
		return cmp.Or(ctx.Err(), r.Err)
	})
	return cmp.Or(ctx.Err(), err)
}

// Close implements live.Source.
func (r *tsSource) Close() { r.cancel() }

// Peek implements tsrtp.TSSource.
func (r *tsSource) Peek(_ context.Context, show func([]byte) bool) error {
	(&tsrtp.PacketAligner{}).Align(r.first.data, func(ts []byte) { show(ts) })
	return nil
}
