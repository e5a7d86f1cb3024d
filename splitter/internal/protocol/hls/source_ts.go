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

// A rolling source is a live playlist of HLS whose segments are MPEG-TS. They come at once, and are given as they are due.
type rolling struct {
	*list
	*tsrtp.Packetizer
	first *segment
	end   context.CancelFunc
	lacks string // what is not given, and why
}

var (
	_ live.Source   = (*rolling)(nil)
	_ live.Follower = (*rolling)(nil)
	_ live.Partial  = (*rolling)(nil)
)

// Format reads live HLS playlists.
var Format = fetch.Format{
	Matches: func(res *fetch.Response) bool { return playlist.IsHLS(res.Head) },
	Open: func(ctx context.Context, res *fetch.Response) (live.Source, error) {
		s, err := roll(res.Context, newList(res.Client), res.Cancel, res.Response, res.Reader)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		return s, nil
	},
}

// roll gets the first segment, and goes by what that is.
func roll(ctx context.Context, l *list, end context.CancelFunc, res *http.Response, body io.Reader) (live.Source, error) {
	if err := l.read(res, body); err != nil {
		return nil, err
	}
	l.named = fetch.OriginalURL(res.Request)
	var sound *list
	if l.now.Multivariant {
		var err error
		if sound, err = l.vary(ctx); err != nil {
			return nil, err
		}
	}
	first, err := l.begin(ctx, l.start())
	if err != nil {
		return nil, err
	}
	rest, isTS := tsrtp.Find(first.data)
	if !isTS && isSounds(first) {
		return openSounds(l, first, end)
	}
	if isTS && (sound == nil || mpegts.HasAudio(rest)) {
		return newRolling(l, first, end), nil
	}
	apart, err := openRenditions(ctx, l, first, sound, end)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil && (apart.lacks == "" || !isTS):
		return apart, nil
	case !isTS:
		return nil, err
	}
	r := newRolling(l, first, end) // the stream as it comes may have more than pictures that are known
	if err == nil {
		r.lacks = apart.lacks
	} else {
		r.lacks = lacksSound(err)
	}
	return r, nil
}

func newRolling(l *list, first *segment, end context.CancelFunc) *rolling {
	return &rolling{list: l, Packetizer: tsrtp.NewPacketizer(true), first: first, end: end}
}

// Description implements Source.
func (r *rolling) Description() *sdp.Session { return tsrtp.Description() }

// Missing implements Partial.
func (r *rolling) Missing() string { return r.lacks }

// Follow implements Follower.
func (r *rolling) Follow(before live.Follower) {
	if b, ok := before.(*rolling); ok && r.resume(b.list) {
		r.first.data, r.first.next = nil, r.next
	}
}

// piece is how much of a segment is looked at in one go, in bytes: the aligner may keep a copy.
const piece = 100 * tsrtp.PacketsPerRTP * tsrtp.PacketSize

// Run implements Source.
func (r *rolling) Run(ctx context.Context, to live.Sink) error {
	align, due := tsrtp.Aligner{}, tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: tsrtp.MaxGap}
	give := func(ts []byte) {
		for len(ts) > 0 && ctx.Err() == nil && r.Err == nil {
			n := min(len(ts), tsrtp.PacketsPerRTP*tsrtp.PacketSize)
			due.Wait(ctx, ts[:n])
			r.Packetize(ts[:n], time.Now(), to)
			ts = ts[n:]
		}
	}
	first := r.first
	r.first = nil
	err := r.each(ctx, first, func(s *segment) error {
		due.PID = tsrtp.UnknownPID
		for b := range slices.Chunk(s.data, piece) {
			align.Align(b, give)
		}
		return cmp.Or(ctx.Err(), r.Err)
	})
	return cmp.Or(ctx.Err(), err)
}

// Close implements Source.
func (r *rolling) Close() { r.end() }

func (r *rolling) Peek(_ context.Context, show func([]byte) bool) error {
	(&tsrtp.Aligner{}).Align(r.first.data, func(ts []byte) { show(ts) })
	return nil
}
