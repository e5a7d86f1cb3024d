package load

import (
	"context"
	"sync/atomic"

	"weir/proxy/rtspclient"
)

// An rtspClient is a simulated RTSP viewer.
type rtspClient struct {
	o       rtspclient.Options
	stall   bool
	playing atomic.Pointer[rtspclient.Client]
}

// watch implements client.
func (s *rtspClient) watch(ctx context.Context) error {
	if s.stall {
		s.o.OnPacket = func(int, []byte) {
			if s.playing.Load() != nil { // blocking earlier would delay the PLAY response
				<-ctx.Done()
			}
		}
	}
	v, err := rtspclient.Open(ctx, s.o)
	if err != nil {
		return err
	}
	s.playing.Store(v)
	return v.Run(ctx)
}

// progress implements client.
func (s *rtspClient) progress() (opened bool, bytes uint64) {
	v := s.playing.Load()
	if v == nil {
		return false, 0
	}
	return true, v.Stats().Bytes
}

// stats implements client.
func (s *rtspClient) stats() clientStats {
	v := s.playing.Load()
	if v == nil {
		return clientStats{}
	}
	st := v.Stats()
	seen := clientStats{stalled: s.stall, packets: st.Packets, lost: st.Lost, reordered: st.Reordered}
	seen.milestones[milestoneResponse], seen.milestones[milestoneFirstData] = st.PlayAfter, st.FirstPacketAfter
	if v.DetectsKeyframes() {
		seen.milestones[milestonePlayable] = st.FirstKeyAfter
	}
	return seen
}

var _ client = (*rtspClient)(nil)
