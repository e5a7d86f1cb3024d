package splitter

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// end lets all viewers go. gave up says that they had been waiting.
func (f *feed) end(ctx context.Context, gaveUp bool) {
	f.setState("ended", "")
	f.flow.End(time.Now())
	f.mp4Output.end()
	f.transport.end()
	for _, o := range f.radio {
		o.end()
	}
	f.hlsOutput.end()
	f.apart.end()
	defer f.cast.end()
	f.mu.Lock()
	left := make([]*session, 0, len(f.sessions))
	for s := range f.sessions {
		left = append(left, s)
	}
	f.mu.Unlock()
	if ctx.Err() == nil { // else the workers have ended too
		byeWait(ctx, left, (*session).served)
	}
	for _, s := range left {
		s.close()
	}
	f.log.Info("feed down", zap.Bool("gave_up", gaveUp), zap.Int("viewers", len(left)))
}

// For how long the goodbye waits for viewers who are behind, and how often it looks.
const (
	byeTime  = time.Second
	byeEvery = 5 * time.Millisecond
	// headStart is by how much a goodbye over UDP is ahead of the end of the connection, behind which players
	// listen no more.
	ByeLeadTime = 50 * time.Millisecond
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
		proxy.Sleep(ctx, ByeLeadTime)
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
