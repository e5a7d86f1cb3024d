package rtsp

import (
	"context"
	"time"
)

// tcpAckProgress records when a TCP peer last acknowledged new data.
type tcpAckProgress struct {
	acked uint64 // bytes
	since time.Time
}

// closeStalled disconnects the TCP viewers of feeds that have acknowledged nothing for the write timeout, until ctx is
// done. A write deadline is not enough: the socket buffer holds megabytes, which is a minute of a camera's video.
func (s *Server) closeStalled(ctx context.Context) {
	tick := time.NewTicker(min(s.cfg.WriteTimeout/4, time.Second))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			for _, v := range s.sessions() {
				if c := v.conn; v.udp == nil && c.raw != nil &&
					!c.progress.isProgressing(c.raw, now, s.cfg.WriteTimeout) {
					c.fail(errSlow)
				}
			}
		}
	}
}
