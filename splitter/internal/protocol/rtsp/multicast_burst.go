package rtsp

import (
	"strings"
	"time"

	"weir/splitter/internal/transport/netio"
)

// joinDelay is how long a new member also gets the stream by unicast, until its IGMP join has reached the switches.
// Players drop the duplicates.
const joinDelay = time.Second

// sendUnicastBurst sends a new member the start burst, and then the live packets for joinDelay, to the group's ports at
// its own address (as in RFC 6285). They come from the group's source address, because players drop other sources.
func (u *udpTarget) sendUnicastBurst(s *liveSession, reports [][]byte, stop chan struct{}) {
	if !s.acceptsUnicastBurst() || !s.feed.group.isSender() {
		u.halt()
		return
	}
	b := s.feed.group.batch()
	if b == nil { // the group has been closed
		u.halt()
		return
	}
	u.addReports(b, reports)
	began := time.Now()
	netio.Pace(stop, func() bool {
		caughtUp, stopped := u.burstOnce(b, stop)
		if caughtUp && time.Since(began) > joinDelay {
			u.halt()
			return true
		}
		return stopped
	})
}

func (u *udpTarget) burstOnce(b *netio.DatagramBatch, stop chan struct{}) (caughtUp, stopped bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != stop {
		return false, true
	}
	defer b.Send()
	return u.addPackets(b, netio.PacePackets), false
}

// acceptsUnicastBurst reports whether the player receives unicast packets on the group's ports. ffmpeg does not, since
// it binds to the group's address.
func (s *liveSession) acceptsUnicastBurst() bool {
	return !strings.HasPrefix(s.conn.Viewer.UserAgent, "Lavf")
}
