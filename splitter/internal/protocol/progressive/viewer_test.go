package progressive

import (
	"context"
	"slices"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/backlog"
)

// burstSkips maps a burst to the one that a viewer gets instead.
type burstSkips map[*mpegts.PacketBurst]*mpegts.PacketBurst

func (s burstSkips) Skip(b *mpegts.PacketBurst) *mpegts.PacketBurst {
	if to := s[b]; to != nil {
		return to
	}
	return b
}

// A markRecorder notes for each write whether its first TS packet has discontinuity_indicator.
type markRecorder struct {
	streamWriter
	marks []bool
}

func (r *markRecorder) write(_ context.Context, ts []byte) error {
	r.marks = append(r.marks, tsrtp.IsDiscontinuous(ts))
	return nil
}

func TestSkipInTSIsMarked(t *testing.T) {
	var bursts []*mpegts.PacketBurst
	for i := range 5 {
		packet := []byte{tsrtp.SyncByte, 0x41, 0, 0x10 | byte(i), tsrtp.PacketSize - 1: 0}
		if bursts = append(bursts, &mpegts.PacketBurst{Link: backlog.NewLink[mpegts.PacketBurst](), Bytes: packet}); i > 0 {
			bursts[i-1].Add(bursts[i])
		}
	}
	bursts[4].End()
	out := &markRecorder{}
	feeds := livetest.NewRegistry(t, live.RegistryConfig{}, livetest.NoBatch)
	x := &httpViewer{meter: feeds.Counters("/tv").NewMeter(nil), out: out}
	proxytest.Must(t, x.streamTS(t.Context(), burstSkips{bursts[2]: bursts[3]}, bursts[0]))
	if want := []bool{false, false, true, false}; !slices.Equal(out.marks, want) {
		t.Errorf("discontinuities: %v, want %v", out.marks, want)
	}
}
