package httpclient

import (
	"testing"
	"time"
)

func TestLatencyEstimate(t *testing.T) {
	f := func(limit, want time.Duration, elapsed ...time.Duration) {
		t.Helper()
		var u Latency
		for _, d := range elapsed {
			u.Observe(d)
		}
		if got := u.Threshold(limit); got != want {
			t.Errorf("%v: late after %v, want %v", elapsed, got, want)
		}
	}
	f(3*time.Second, time.Second)
	f(3*time.Second, time.Second, 100*time.Millisecond)
	f(3*time.Second, 2*time.Second, 100*time.Millisecond, 400*time.Millisecond)
	f(3*time.Second, 3*time.Second, 5*time.Second)
	f(500*time.Millisecond, 500*time.Millisecond)
	many := make([]time.Duration, 100)
	f(3*time.Second, time.Second, append([]time.Duration{3 * time.Second}, many...)...)
}
