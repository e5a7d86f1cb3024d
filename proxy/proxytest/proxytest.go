// Package proxytest provides shared test helpers: fakes for a mode's dependencies, RTSP clients, child processes, and
// [TestMode], the conformance suite for modes.
//
// It imports testing and is never part of the binary. It uses only loopback addresses.
package proxytest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Timeout is how long tests wait for an expected event. It is generous enough for a busy machine, and only a failing
// test waits that long.
const Timeout = time.Minute

// Main runs a package's tests, calls the cleanup functions in last, and fails if goroutines have leaked. Parallel
// tests mostly wait, so by default it runs more of them at once than there are cores.
func Main(m *testing.M, last ...func()) {
	if !slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.fuzz") }) {
		flag.Set("test.parallel", "24") //nolint:errcheck // package testing declares it
	}
	code := m.Run()
	for _, f := range last {
		f()
	}
	if code == 0 {
		http.DefaultClient.CloseIdleConnections()
		if err := findLeaks(); err != nil {
			fmt.Fprintf(os.Stderr, "goroutines left after the tests: %v\n", err)
			code = 1
		}
	}
	os.Exit(code)
}

// findLeaks reports goroutines that do not exit. It counts attempts instead of measuring time, so a busy machine waits
// longer.
func findLeaks(opts ...goleak.Option) (err error) {
	for range 10 {
		if err = goleak.Find(opts...); err == nil { // tries 20 times in half a second
			return nil
		}
	}
	return err
}

// TimedOut reports whether err is a timeout of a context or of a socket. A dial may return either, because both
// deadlines expire at the same time.
func TimedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// WaitFor fails the test unless cond becomes true within Timeout. what completes the sentence
// "… did not happen".
func WaitFor(t testing.TB, what string, cond func() bool) {
	t.Helper()
	waitWithin(t, timeoutOf(t), what, cond)
}

func waitWithin(t testing.TB, timeout time.Duration, what string, cond func() bool) {
	t.Helper()
	for began := time.Now(); !cond(); {
		waited := time.Since(began)
		if waited > timeout {
			t.Fatalf("%s: not within %v", what, timeout)
		}
		// back off, because cond may be expensive
		time.Sleep(min(max(waited/10, 5*time.Millisecond), 50*time.Millisecond))
	}
}

// RetryWithLongerLimit runs try, a test step that must meet a time limit on real sockets. Each time try returns an
// error, it runs again with twice the limit. try should return an error only for failures that a stalled machine can
// cause, and report all others through t, which ends the retries. Retries are recorded like those of [Retry].
func RetryWithLongerLimit(t testing.TB, first time.Duration, try func(limit time.Duration) error) {
	t.Helper()
	for limit := first; ; limit *= 2 {
		err := try(limit)
		switch {
		case err == nil:
			return
		case limit > Timeout/10 || t.Failed():
			t.Fatalf("with a limit of %v: %v", limit, err)
		}
		t.Logf("with a limit of %v: %v", limit, err)
		recordRetry(t, err)
	}
}

// timeoutOf returns Timeout, unless t overrides it, as this package's own tests do.
func timeoutOf(t testing.TB) time.Duration {
	if v, ok := t.(interface{ waitTimeout() time.Duration }); ok {
		return v.waitTimeout()
	}
	return Timeout
}

// Logger returns a debug-level logger that writes to the test's log. It drops entries after the test has ended.
func Logger(t testing.TB) *zap.Logger {
	w := &testWriter{t: t}
	t.Cleanup(w.end)
	cfg := zap.NewDevelopmentEncoderConfig()
	cfg.TimeKey = ""
	return zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(cfg), w, zap.DebugLevel))
}

// A testWriter is a [zapcore.WriteSyncer] for a test's log.
type testWriter struct {
	mu sync.Mutex // held while logging, because testing panics if the test has ended
	t  testing.TB // nil once the test has ended
}

func (w *testWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Logf("%s", b)
	}
	return len(b), nil
}

func (w *testWriter) Sync() error { return nil }

func (w *testWriter) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.t = nil
}
