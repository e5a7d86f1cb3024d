// Package proxytest is what tests of Weir's parts share: fakes of everything a
// mode is given, a connection as the front hands it over, and TestMode, the
// suite that every mode must pass.
//
// It imports testing and is never part of the binary. It needs nothing but
// loopback addresses; nothing in it waits longer than Patience.
package proxytest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Patience is how long a test waits for what must come. Nothing that works takes as long, on a
// busy machine either: only a test that fails waits for all of it.
const Timeout = time.Minute

// Main runs a package's tests and then fails if goroutines are left. last is called after the tests,
// to tidy up.
func Main(m *testing.M, last ...func()) {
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

// leaked says which goroutines are left, after giving them time to end. It counts its looks, not the
// time: a busy machine has fewer of them in a second.
func findLeaks(opts ...goleak.Option) (err error) {
	for range 10 {
		if err = goleak.Find(opts...); err == nil { // looks twenty times, over half a second
			return nil
		}
	}
	return err
}

// TimedOut reports whether an error says that the time was over. Of a dial package net says it in one way or another: its
// deadline and that of the context are at the same moment.
func TimedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// WaitFor fails the test unless cond becomes true within Patience. what completes the sentence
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
		time.Sleep(min(max(waited/10, 5*time.Millisecond), 50*time.Millisecond)) // to look costs time, too
	}
}

// Unhurried tries what has to keep within a limit of time on real sockets, with limits that double
// from the first: a busy machine exceeds a short one though nothing is wrong. The last try's error
// fails the test.
func RetryWithLongerLimit(t testing.TB, first time.Duration, try func(limit time.Duration) error) {
	t.Helper()
	for limit := first; ; limit *= 2 {
		err := try(limit)
		switch {
		case err == nil:
			return
		case limit > Timeout/10:
			t.Fatalf("with a limit of %v: %v", limit, err)
		}
		t.Logf("with a limit of %v: %v", limit, err)
	}
}

// patienceOf is Patience, unless a test of this package looks at what is stuck.
func timeoutOf(t testing.TB) time.Duration {
	if v, ok := t.(interface{ waitTimeout() time.Duration }); ok {
		return v.waitTimeout()
	}
	return Timeout
}

// Logger writes to the test's log, down to debug. What comes after the test has
// ended is dropped: parts may be slow to go.
func Logger(t testing.TB) *zap.Logger {
	w := &testWriter{t: t}
	t.Cleanup(w.end)
	cfg := zap.NewDevelopmentEncoderConfig()
	cfg.TimeKey = ""
	return zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(cfg), w, zap.DebugLevel))
}

// A testWriter is a zapcore.WriteSyncer.
type testWriter struct {
	mu sync.Mutex // held while writing: testing panics if the test ends meanwhile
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
