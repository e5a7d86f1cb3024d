package proxytest

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEventuallyAcceptsBothReleasedForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(wantFailure bool, args ...any) {
			t.Helper()
			ready := time.Now().Add(2 * time.Second)
			args = append(args, func() bool { return time.Now().After(ready) })
			if got := runFake(t, func(t testing.TB) { Eventually(t, args...) }); got.Failed() != wantFailure {
				t.Errorf("Eventually(t, %v…) failed: %v, want %v", args[0], got.Failed(), wantFailure)
			}
		}
		f(false, "ready")
		f(false, 3*time.Second, "ready")
		f(false, 3_000_000_000, "ready")
		f(true, time.Second, "ready")
		f(true, "ready", "one argument too many")
	})
}
