package srt

import (
	"context"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/diagnose"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/remux"
	"weir/splitter/internal/srtconn"
	"weir/splitter/mpegts"
)

// An output is a share in the MPEG-TS packager of a feed.
type output struct {
	*remux.PackagerOutput[*mpegts.Packager]
	packager *mpegts.Packager
}

// acquireOutput starts the feed's packager if necessary, and waits until it has a keyframe. The caller releases the
// output.
func acquireOutput(ctx context.Context, f *live.Feed) (o output, err error) {
	o.PackagerOutput = remux.TS.Of(f)
	tracks := o.Select()
	tracks.ReportOmitted()
	if o.packager, err = o.Acquire(); err != nil {
		return o, tracks.Refusal()
	}
	if _, err = diagnose.AwaitStart(ctx, &tracks, o.packager.Start); err != nil {
		o.release()
	}
	return o, err
}

func (o output) release() { o.Release(o.packager) }

// catchUpSpeed is how much faster than real time the GOP cache is sent. SRT has no congestion control, so a link with
// little headroom would lose most of it if it came at once.
const catchUpSpeed = 2

// send sends the stream from its last keyframe on, until the feed or the connection ends or ctx is done.
func (o output) send(ctx context.Context, c *srtconn.Conn, sent func(n int), jumped func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wg.Go(func() {
		select {
		case <-c.Done():
			cancel(c.Err())
		case <-ctx.Done():
		}
	})
	var marker tsrtp.ViewerSkipSplicer
	b := o.packager.Start(ctx)
	for due, isCached := time.Now(), true; b != nil; b = b.Next(ctx) {
		if to := o.packager.Skip(b); to != b {
			b, due, isCached = to, time.Now(), true
			marker.Skip()
			jumped()
		}
		ts := marker.Mark(b.Bytes)
		if err := c.Send(ctx, ts); err != nil {
			return err
		}
		sent(len(ts))
		if next := b.After(); isCached && next != nil {
			due = due.Add(min(max(next.At-b.At, 0), time.Second) / catchUpSpeed)
			proxy.Sleep(ctx, time.Until(due))
		} else {
			isCached = false
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return c.Flush(ctx)
}
