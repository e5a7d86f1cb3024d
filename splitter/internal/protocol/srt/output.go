package srt

import (
	"context"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/transport/srtconn"
)

// maxPushLag is how old the keyframe may be at which a push starts.
const maxPushLag = 500 * time.Millisecond

// liveStart returns the last keyframe if it is recent, as in a stream that has just begun, and otherwise the newest
// burst. It returns nil if the stream has ended.
func liveStart(ctx context.Context, packager *mpegts.Packager) *mpegts.PacketBurst {
	keyframe := packager.Start(ctx)
	if keyframe == nil {
		return nil
	}
	newest := keyframe
	for newest.After() != nil {
		newest = newest.After()
	}
	if newest.At-keyframe.At <= maxPushLag {
		return keyframe
	}
	return newest
}

// A meter counts what is sent.
type meter struct {
	sent   func(n int)
	jumped func()
}

// send sends the stream from b on, until the feed or the connection ends or ctx is done.
func send(ctx context.Context, packager *mpegts.Packager, c *srtconn.Conn, b *mpegts.PacketBurst, m meter) error {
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
	for due, isCached := time.Now(), true; b != nil; b = b.Next(ctx) {
		if to := packager.Skip(b); to != b {
			b, due, isCached = to, time.Now(), true
			marker.Skip()
			m.jumped()
		}
		ts := marker.Mark(b.Bytes)
		if err := c.Send(ctx, ts); err != nil {
			return err
		}
		m.sent(len(ts))
		if next := b.After(); isCached && next != nil {
			due = due.Add(catchUpDelay(c, next.At-b.At))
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

// catchUpDelay returns how long to take for cached media of a duration. SRT has no congestion control, and links are
// commonly sized with a headroom of 25%, which retransmissions need too.
func catchUpDelay(c *srtconn.Conn, d time.Duration) time.Duration {
	d = min(max(d, 0), time.Second)
	switch c.Headroom() {
	case srtconn.HeadroomNone:
		return d
	case srtconn.HeadroomAmple:
		return d / 2
	default:
		return d * 10 / 11
	}
}
