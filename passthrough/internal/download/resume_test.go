package download

import (
	"testing"
	"time"

	"weir/passthrough/internal/httpclient"
)

func TestStallTimeout(t *testing.T) {
	f := func(gap time.Duration, moves int, want time.Duration) {
		t.Helper()
		if got := (&stallTimeoutEstimator{longest: gap, searches: moves}).timeout(); got != want {
			t.Errorf("gap %v, %d moves: quiet = %v, want %v", gap, moves, got, want)
		}
	}
	f(0, 0, httpclient.MinStallTimeout)
	f(150*time.Millisecond, 0, httpclient.MinStallTimeout)
	f(time.Second, 0, 5*time.Second)
	f(time.Minute, 0, httpclient.MaxStallTimeout)
	f(time.Second, 1, 5*time.Second)
	f(0, 2, 4*time.Second)
	f(0, 1000, httpclient.MaxStallTimeout)
}
