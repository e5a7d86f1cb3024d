package sources

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/mpegts"
)

// A rolling source is a live playlist of HLS whose segments are MPEG-TS. They come at once, and are given as they are due.
type rolling struct {
	*list
	*Packetizer
	first *segment
	end   context.CancelFunc
	lacks string // what is not given, and why
}

var (
	_ Source   = (*rolling)(nil)
	_ Follower = (*rolling)(nil)
	_ Partial  = (*rolling)(nil)
)

// openRolling goes on with an answer that is a playlist, and asks for more within the context live. The source calls end when it is closed.
func openRolling(ctx, live context.Context, end context.CancelFunc, w *Client, res *http.Response, body io.Reader) (Source, error) {
	s, err := roll(live, newList(w), end, res, body)
	if err != nil {
		end()
		return nil, PreferTimeout(ctx, err)
	}
	return s, nil
}

// roll gets the first segment, and goes by what that is.
func roll(ctx context.Context, l *list, end context.CancelFunc, res *http.Response, body io.Reader) (Source, error) {
	if err := l.read(res, body); err != nil {
		return nil, err
	}
	l.named = OriginalURL(res.Request)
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
	align, rest := Aligner{}, first.data
	isTS := align.Sync(&rest)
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
	return &rolling{list: l, Packetizer: NewPacketizer(new(counters)), first: first, end: end}
}

// Description implements Source.
func (r *rolling) Description() *sdp.Session { return Description() }

// Missing implements Partial.
func (r *rolling) Missing() string { return r.lacks }

// Follow implements Follower.
func (r *rolling) Follow(before Follower) {
	if b, ok := before.(*rolling); ok && r.resume(b.list) {
		r.first.data, r.first.next = nil, r.next
	}
}

// piece is how much of a segment is looked at in one go, in bytes: the aligner may keep a copy.
const piece = 100 * PacketsPerRTP * PacketSize

// Run implements Source.
func (r *rolling) Run(ctx context.Context, to Sink) error {
	align, due := Aligner{}, Pacer{PID: UnknownPID, MaxWait: MaxGap}
	give := func(ts []byte) {
		for len(ts) > 0 && ctx.Err() == nil && r.Err == nil {
			n := min(len(ts), PacketsPerRTP*PacketSize)
			due.Wait(ctx, ts[:n])
			r.Packetize(ts[:n], time.Now(), to)
			ts = ts[n:]
		}
	}
	first := r.first
	r.first = nil
	err := r.each(ctx, first, func(s *segment) error {
		due.PID = UnknownPID
		for b := range slices.Chunk(s.data, piece) {
			align.Align(b, give)
		}
		return cmp.Or(ctx.Err(), r.Err)
	})
	return cmp.Or(ctx.Err(), err)
}

// Close implements Source.
func (r *rolling) Close() { r.end() }
