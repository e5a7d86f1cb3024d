package rtsp

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/netio"
)

// For how long the goodbye waits for viewers who are behind, and how often it looks.
const (
	byeTime  = time.Second
	byeEvery = 5 * time.Millisecond
)

// byeWait returns when viewers have got all that there is, as done says, as far as
// they take it.
func byeWait[V interface{ byUDP() bool }](ctx context.Context, left []V, done func(V) bool) {
	ctx, cancel := context.WithTimeout(ctx, byeTime)
	defer cancel()
	for _, s := range left {
		for !done(s) && proxy.Sleep(ctx, byeEvery) {
		}
	}
	if ctx.Err() == nil && slices.ContainsFunc(left, V.byUDP) {
		proxy.Sleep(ctx, netio.ByeLeadTime)
	}
}

// Finish implements rtsp.Out. Under TLS another goroutine writes the answers.
func (c *conn) Finish() {
	ctx, cancel := context.WithTimeout(context.Background(), byeTime)
	defer cancel()
	for !c.told() && proxy.Sleep(ctx, byeEvery) {
	}
}

// letGo says goodbye to viewers whose session is about to end though their feed goes
// on, and returns when they have been told, as far as they take it, a second later at
// most.
func letGo(views []*session) {
	now := time.Now()
	for _, s := range views {
		s.goodbye(now)
	}
	byeWait(context.Background(), views, (*session).told)
}
