package hls

import (
	"cmp"
	"context"
	"io"
	"net/http"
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
	first   *segment
	cancel  context.CancelFunc
	missing string // see live.PartialSource
}

var (
	_ live.Source          = (*tsSource)(nil)
	_ live.ResumableSource = (*tsSource)(nil)
	_ live.PartialSource   = (*tsSource)(nil)
)

// Format reads live HLS playlists.
var Format = fetch.Format{
	Matches: func(res *fetch.Response) bool { return playlist.IsHLS(res.Head) },
	Open: func(ctx context.Context, res *fetch.Response) (live.Source, error) {
		s, err := openPlaylist(res.Context, newPlaylistFollower(res.Client), res.Cancel, res.Response, res.Reader)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		return s, nil
	},
}

// openPlaylist opens a live HLS playlist as a source. It downloads the first segment, whose container format determines
// the type of the source.
func openPlaylist(
	ctx context.Context, l *playlistFollower, end context.CancelFunc, res *http.Response, body io.Reader,
) (live.Source, error) {
	if err := l.read(res, body); err != nil {
		return nil, err
	}
	l.configuredURL = fetch.OriginalURL(res.Request)
	var audio *playlistFollower
	if l.latest.Multivariant {
		var err error
		if audio, err = l.selectVariant(ctx); err != nil {
			return nil, err
		}
	}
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

func newTSSource(l *playlistFollower, first *segment, end context.CancelFunc) *tsSource {
	return &tsSource{playlistFollower: l, Packetizer: tsrtp.NewPacketizer(true), first: first, cancel: end}
}

// Description implements live.Source.
func (r *tsSource) Description() *sdp.Session { return tsrtp.Description() }

// Missing implements live.PartialSource.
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
	err := r.forEachSegment(ctx, first, func(s *segment) error {
		due.PID = tsrtp.UnknownPID
		for b := range slices.Chunk(s.data, chunkSize) {
			align.Align(b, emit)
		}
		return cmp.Or(ctx.Err(), r.Err)
	})
	return cmp.Or(ctx.Err(), err)
}

// Close implements live.Source.
func (r *tsSource) Close() { r.cancel() }

func (r *tsSource) Peek(_ context.Context, show func([]byte) bool) error {
	(&tsrtp.PacketAligner{}).Align(r.first.data, func(ts []byte) { show(ts) })
	return nil
}
