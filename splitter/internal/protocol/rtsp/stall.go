package rtsp

import (
	"context"
	"time"
)

// taken is how far a viewer has acknowledged what it was sent, and since when.
type taken struct {
	acked uint64 // bytes
	since time.Time
}

// endStuck closes viewers over TCP who have taken nothing for the lag: a socket holds megabytes
// before it is full, and of a camera's pictures that is a minute.
func (s *Server) endStuck(ctx context.Context) {
	tick := time.NewTicker(min(s.opt.Lag/4, time.Second))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, v := range s.views() {
				if c := v.conn; v.udp == nil && c.raw != nil && !c.taken.takes(c.raw, now, s.opt.Lag) {
					c.fail(errSlow)
				}
			}
		}
	}
}
