package rtsp

import (
	"strings"
	"time"

	"weir/splitter/internal/netio"
)

// leadTime is for how long a new viewer of a group is sent everything besides: until the switches between have heard
// that they are in it. What comes twice players drop.
const joinDelay = time.Second

// lead sends a viewer of a group the start burst, and what follows until they hear the group, to the group's ports at
// their own address (as RFC 6285 does). It comes from where the group comes from: players drop what has another source.
func (u *udpTarget) sendUnicastBurst(s *session, reports [][]byte, stop chan struct{}) {
	if !s.acceptsUnicastBurst() || !s.feed.group.isSender() {
		u.halt()
		return
	}
	b := s.feed.group.batch()
	if b == nil { // they have left meanwhile
		u.halt()
		return
	}
	u.addReports(b, reports)
	tick := time.NewTicker(netio.PaceInterval)
	defer tick.Stop()
	for began := time.Now(); ; {
		caughtUp, stopped := u.burstOnce(b, stop)
		if stopped {
			return
		}
		if caughtUp && time.Since(began) > joinDelay {
			u.halt()
			return
		}
		select {
		case <-stop:
		case <-tick.C:
		}
	}
}

func (u *udpTarget) burstOnce(b *netio.Batch, stop chan struct{}) (caughtUp, stopped bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != stop {
		return false, true
	}
	defer b.Send()
	return u.addPackets(b, netio.PacePackets), false
}

// hearsLead reports whether the viewer's player takes what is not sent to the group. ffmpeg does not: it binds to the
// group's address.
func (s *session) acceptsUnicastBurst() bool {
	return !strings.HasPrefix(s.conn.Viewer.UserAgent, "Lavf")
}
