package proxy_test

import (
	"errors"
	"testing"

	"weir/proxy"
)

// A DegradedError error must not mask a failure that makes the node unready.
func TestJoinReadiness(t *testing.T) {
	down, slow := errors.New("down"), proxy.DegradedError("slow")
	f := func(want string, degraded bool, errs ...error) {
		t.Helper()
		got := proxy.JoinReadiness(errs...)
		text := ""
		if got != nil {
			text = got.Error()
		}
		if _, is := errors.AsType[proxy.DegradedError](got); text != want || is != degraded {
			t.Errorf("Worst(%v) = %v, want %q", errs, got, want)
		}
	}
	f("", false)
	f("", false, nil, nil)
	f("down", false, slow, down, nil)
	f("slow", true, nil, slow)
	f("slow; slow", true, slow, slow)
	f("down\ndown", false, down, proxy.JoinReadiness(slow, down), slow)
}
