package relay

import (
	"testing"
	"testing/synctest"
	"time"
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
