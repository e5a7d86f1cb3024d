package cluster

import (
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// leave tells the others, waits until that and all that was told before has gone
// out, and closes the sockets.
func (c *Cluster) leave(list *memberlist.Memberlist) {
	c.setState(stateLeaving)
	if c.upstream != nil {
		c.upstream.http.CloseIdleConnections()
	}
	if c.members.alive.Load() > 1 {
		c.flush()
		if err := list.Leave(c.tuning.leaveTimeout); err != nil {
			c.log.Debug("left without being sure that others heard", zap.Error(err))
		}
		// Others who have not heard yet should still find somebody who answers.
		<-time.After(c.tuning.leaveDelay)
	}
	list.Shutdown() //nolint:errcheck // returns none
}

// flush waits until the queues are empty. They may never be where there is much to
// relay.
func (c *Cluster) flush() {
	tick := time.NewTicker(c.tuning.gossipInterval / 4)
	defer tick.Stop()
	over := time.After(c.tuning.flushTimeout)
	for c.broadcaster.queued() > 0 {
		select {
		case <-over:
			return
		case <-tick.C:
		}
	}
}
