package origintest

import (
	"cmp"
	"context"
	"sync"
	"time"

	"weir/proxy"
)

// reportInterval is the time between RTCP sender reports. The first is sent immediately.
const reportInterval = 2 * time.Second

// A liveSource loops the clip to all live streams.
type liveSource struct {
	clip   *clip
	start  time.Time // see Options.Start
	faults *injectedFaults
	ssrcs  *ssrcPatcher

	mu          sync.Mutex
	streams     []*stream
	packetizers [tracks]packetizer
	count       int // packets so far, for Origin.Lose
}

func (l *liveSource) add(s *stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams = append(l.streams, s)
	for i, m := range s.medias {
		if m != nil {
			l.ssrcs.live[i] = append(l.ssrcs.live[i], s.ssrcs[i])
		}
	}
}

// pace sends each sample at its time, until ctx is done.
func (l *liveSource) pace(ctx context.Context) {
	begin := cmp.Or(l.start, time.Now())
	report := time.Duration(0)
	for n := 0; ; n++ {
		s, due, timestamp := l.clip.looped(n)
		if !proxy.Sleep(ctx, time.Until(begin.Add(due))) {
			return
		}
		if l.faults.stalled.Load() {
			continue
		}
		l.send(s, timestamp)
		if due >= report {
			l.report(begin)
			report = due + reportInterval
		}
	}
}

func (l *liveSource) send(s *sample, timestamp uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.packetizers[s.track].packetize(s, timestamp) {
		l.count++
		if n := int(l.faults.lose.Load()); n > 0 && l.count%n == 0 {
			continue
		}
		for _, st := range l.streams {
			if m := st.medias[s.track]; m != nil {
				st.WritePacketRTP(m, p) //nolint:errcheck // fails only for a closed stream
			}
		}
	}
}

func (l *liveSource) report(begin time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, st := range l.streams {
		for i, m := range st.medias {
			if m != nil {
				sr := l.packetizers[i].report(st.ssrcs[i], now, now.Sub(begin))
				st.WritePacketRTCP(m, &sr) //nolint:errcheck // the stream is closed
			}
		}
	}
}

// changeSSRC switches to new SSRCs, sequence numbers and timestamps.
func (l *liveSource) changeSSRC() {
	l.mu.Lock()
	defer l.mu.Unlock()
	var from [tracks]uint32
	for i := range l.packetizers {
		from[i] = l.packetizers[i].jump()
	}
	l.ssrcs.change(from)
}
