package load

import (
	"context"
	"sync/atomic"

	"weir/proxy/protocol/rtspclient"
)

// An rtspClient is a simulated RTSP viewer.
type rtspClient struct {
	o       rtspclient.Options
	stall   bool
	playing atomic.Pointer[rtspclient.Client]
}

// watch implements client.
func (c *rtspClient) watch(ctx context.Context) error {
	if c.stall {
		c.o.OnPacket = func(int, []byte) {
			if c.playing.Load() != nil { // blocking earlier would delay the PLAY response
				<-ctx.Done()
			}
		}
	}
	v, err := rtspclient.Open(ctx, c.o)
	if err != nil {
		return err
	}
	c.playing.Store(v)
	return v.Run(ctx)
}

// progress implements client.
func (c *rtspClient) progress() (opened bool, bytes uint64) {
	v := c.playing.Load()
	if v == nil {
		return false, 0
	}
	return true, v.Stats().Bytes
}

// stats implements client.
func (c *rtspClient) stats() clientStats {
	v := c.playing.Load()
	if v == nil {
		return clientStats{}
	}
	st := v.Stats()
	seen := clientStats{stalled: c.stall, packets: st.Packets, lost: st.Lost, reordered: st.Reordered}
	seen.milestones[milestoneResponse], seen.milestones[milestoneFirstData] = st.PlayAfter, st.FirstPacketAfter
	if v.DetectsKeyframes() {
		seen.milestones[milestonePlayable] = st.FirstKeyAfter
	}
	return seen
}

var _ client = (*rtspClient)(nil)
