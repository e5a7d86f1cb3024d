package progressive

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// TSFormat reads a continuous MPEG-TS response.
var TSFormat = fetch.StreamFormat{
	Matches: func(res *fetch.ProbedResponse) bool { _, ok := tsrtp.Find(res.Head); return ok },
	Open: func(_ context.Context, res *fetch.ProbedResponse) (live.Source, error) {
		if res.IsFile() {
			return nil, live.BadSourcef("the URL is a file of %d bytes, not a live stream", res.ContentLength)
		}
		return &tsSource{tsrtp.NewPacketizer(true), res.Reader, res.Body, res.Cancel}, nil
	},
}

// A tsSource reads a continuous MPEG-TS response.
type tsSource struct {
	*tsrtp.Packetizer
	io.Reader
	body   io.Closer
	cancel context.CancelFunc
}

// Description implements live.Source.
func (e *tsSource) Description() *sdp.Session { return tsrtp.Description() }

// Run implements live.Source.
func (e *tsSource) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, e.cancel)()
	align, buf := tsrtp.PacketAligner{}, make([]byte, 64<<10)
	for e.Err == nil {
		n, err := e.Read(buf)
		now := time.Now()
		align.Align(buf[:n], func(ts []byte) { e.Packetize(ts, now, to) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("the response ended: %w", err)
		}
	}
	return e.Err
}

// Close implements live.Source.
func (e *tsSource) Close() {
	e.cancel()
	e.body.Close() //nolint:errcheck // the body is no longer needed
}

func (e *tsSource) Peek(ctx context.Context, show func([]byte) bool) error {
	defer context.AfterFunc(ctx, e.cancel)()
	var early bytes.Buffer
	in, align, buf := io.TeeReader(e.Reader, &early), tsrtp.PacketAligner{}, make([]byte, 64<<10)
	for enough := false; !enough && early.Len() < tsrtp.MaxPeek; {
		n, err := in.Read(buf)
		align.Align(buf[:n], func(ts []byte) { enough = show(ts) || enough })
		if err != nil && !enough {
			return fetch.PreferTimeout(ctx, fmt.Errorf("the response ended: %w", err))
		}
	}
	e.Reader = io.MultiReader(&early, e.Reader)
	return nil
}
