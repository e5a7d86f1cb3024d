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
	byeTimeout        = time.Second
	drainPollInterval = 5 * time.Millisecond
)

// byeWait returns when viewers have got all that there is, as done says, as far as
// they take it.
func waitDrained[V interface{ usesUDP() bool }](ctx context.Context, limit time.Duration, left []V, done func(V) bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, s := range left {
		for !done(s) && proxy.Sleep(ctx, drainPollInterval) {
		}
	}
	if ctx.Err() == nil && slices.ContainsFunc(left, V.usesUDP) {
		proxy.Sleep(ctx, netio.ByeLeadTime)
	}
}

// Finish implements rtsp.Out. Under TLS another goroutine writes the answers.
func (c *conn) Finish() {
	ctx, cancel := context.WithTimeout(context.Background(), byeTimeout)
	defer cancel()
	for !c.isDrained() && proxy.Sleep(ctx, drainPollInterval) {
	}
}

// letGo says goodbye to viewers whose session is about to end though their feed goes
// on, and returns when they have been told, as far as they take it, a second later at
// most.
func sendByes(sessions []*session) {
	now := time.Now()
	for _, s := range sessions {
		s.sendBye(now)
	}
	waitDrained(context.Background(), byeTimeout, sessions, (*session).isDrained)
}
