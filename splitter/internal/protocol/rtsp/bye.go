package rtsp

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/transport/netio"
)

// These constants set how long the server waits for slow viewers to be sent an RTCP BYE, and how often it checks on
// them.
const (
	byeTimeout        = time.Second
	drainPollInterval = 5 * time.Millisecond
)

// waitDrained waits until done returns true for all viewers in left, but no longer than limit. If any of them uses UDP,
// it then waits for netio.ByeLeadTime.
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

// Finish implements rtsp.ResponseWriter. It waits for the goroutine that writes under TLS.
func (c *connWriter) Finish() {
	ctx, cancel := context.WithTimeout(context.Background(), byeTimeout)
	defer cancel()
	for !c.isDrained() && proxy.Sleep(ctx, drainPollInterval) {
	}
}

// sendByes sends RTCP BYE to sessions that end while their feed continues. It waits for the packets to be written, for
// byeTimeout at most.
func sendByes(sessions []*liveSession) {
	now := time.Now()
	for _, s := range sessions {
		s.sendBye(now)
	}
	waitDrained(context.Background(), byeTimeout, sessions, (*liveSession).isDrained)
}
