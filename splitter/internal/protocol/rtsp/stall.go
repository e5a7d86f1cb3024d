package rtsp

import (
	"context"
	"time"
)

// taken is how far a viewer has acknowledged what it was sent, and since when.
type ackProgress struct {
	acked uint64 // bytes
	since time.Time
}

// endStuck closes viewers over TCP who have taken nothing for the lag: a socket holds megabytes
// before it is full, and of a camera's pictures that is a minute.
func (s *Server) closeStalled(ctx context.Context) {
	tick := time.NewTicker(min(s.cfg.Lag/4, time.Second))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, v := range s.sessions() {
				if c := v.conn; v.udp == nil && c.raw != nil && !c.waitWritable.isProgressing(c.raw, now, s.cfg.Lag) {
					c.fail(errSlow)
				}
			}
		}
	}
}
