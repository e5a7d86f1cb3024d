package tsrtp_test

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live/livetest"
)

// Packets are paced by their PCR, even if each segment carries it on another PID.
func TestPacerFollowsPCRAcrossSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, p := time.Now(), tsrtp.Pacer{MaxWait: tsrtp.MaxGap}
		for segment := range 3 {
			p.PID = tsrtp.UnknownPID
			for i := range 10 {
				n := 100 * (10*segment + i) // 100 ms apart
				ts := livetest.TSPackets(n, 1)
				ts[2], ts[7] = byte(segment), byte(n*90>>17)
				p.Wait(t.Context(), ts)
			}
		}
		if got := time.Since(began).Round(time.Millisecond); got != 2900*time.Millisecond {
			t.Errorf("2.9 s of stream took %v", got)
		}
	})
}
