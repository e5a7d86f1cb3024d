package proxytest

import (
	"fmt"
	"strings"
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

// A failed attempt is cleaned up and retried. Only the last failure counts.
func TestTries(t *testing.T) {
	var output []string
	n := 0
	Tries(t, 3, func(t testing.TB) {
		n++
		t.Cleanup(func() { output = append(output, fmt.Sprint("tidy ", n)) })
		if n < 3 {
			t.Fatalf("no %d", n)
		}
	})
	if got := strings.Join(output, ", "); got != "tidy 1, tidy 2, tidy 3" {
		t.Errorf("%s", got)
	}
	v := &recordingTB{TB: t, t: t, timeout: Timeout}
	o := &try{TB: v, last: true}
	done := make(chan struct{})
	go func() { defer close(done); o.Fatal("the last") }()
	<-done
	if !o.Failed() || !v.Failed() {
		t.Error("a last try that fails passes")
	}
}

// An attempt that skips ends the whole test.
func TestTriesSkip(t *testing.T) {
	tries, wentOn := 0, false
	t.Run("skips", func(t *testing.T) {
		Tries(t, 3, func(t testing.TB) {
			tries++
			t.Skip("as it should")
		})
		wentOn = true
	})
	if tries != 1 || wentOn {
		t.Errorf("%d tries, and the test went on: %v; want 1 and false", tries, wentOn)
	}
}
