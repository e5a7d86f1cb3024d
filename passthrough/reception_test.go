package passthrough

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// The origin's frames last 40 ms.
func TestSlowOriginIsBehindButSlowViewerIsNot(t *testing.T) {
	f := func(originGap, viewerGap time.Duration, want bool) {
		synctest.Test(t, func(t *testing.T) {
			withMemViewer(t, newMemUpstream(originGap, "one"), func(s *memViewer) {
				for range 500 {
					s.Frame()
					<-time.After(viewerGap)
				}
				if got := s.relay.Receptions()["/cam"]; got.BehindSince.IsZero() == want || got.LossRatio > 0 {
					t.Errorf("sent every %v, and read every %v: %+v", originGap, viewerGap, got)
				}
			})
		})
	}
	f(40*time.Millisecond, 0, false)
	f(66*time.Millisecond, 0, true)
	f(40*time.Millisecond, 66*time.Millisecond, false)
}

// A lagGate admits one viewer, and counts its lags.
type lagGate struct {
	proxy.Admitter
	proxy.Ticket
	lags atomic.Int32
}

func (g *lagGate) Admit(ctx context.Context, v *proxy.Viewer) (_ proxy.Ticket, err error) {
	g.Ticket, err = g.Admitter.Admit(ctx, v)
	return g, err
}

func (g *lagGate) RecordLag() { g.lags.Add(1) }

func TestOnlySlowViewerLags(t *testing.T) {
	f := func(originGap, viewerGap time.Duration, every int, want bool) {
		synctest.Test(t, func(t *testing.T) {
			withMemEdge(t, newMemUpstream(originGap, "one"), func(h *memEdge) {
				gate := &lagGate{Admitter: h.gate}
				h.relay.Env.Gate = gate
				p := h.dial("/cam")
				p.Play(overTCP)
				for n := range 500 {
					p.Frame()
					if n%every == 0 {
						<-time.After(viewerGap)
					}
				}
				if lags := gate.lags.Load(); (lags > 0) != want {
					t.Errorf("sent every %v, and read with pauses of %v: %d lags", originGap, viewerGap, lags)
				}
			})
		})
	}
	f(40*time.Millisecond, 66*time.Millisecond, 1, true)
	f(40*time.Millisecond, 300*time.Millisecond, 25, false) // as at large keyframes
	f(66*time.Millisecond, 0, 1, false)
}
