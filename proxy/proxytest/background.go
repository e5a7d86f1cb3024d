package proxytest

import (
	"context"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"
)

// Background calls run on a new goroutine until the test ends or stop is called. stop waits for it to return. An error
// fails the test.
func Background(t testing.TB, run func(context.Context) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				t.Errorf("Run: %v", err)
			}
		case <-time.After(Timeout):
			t.Errorf("Run still blocks %v after its context is done", Timeout)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Go is like [Background] for a function that returns no error.
func Go(t testing.TB, run func(context.Context)) (stop func()) {
	t.Helper()
	return Background(t, func(ctx context.Context) error { run(ctx); return nil })
}

// Must fails the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ReadAll reads r to the end, and fails the test on an error.
func ReadAll(t testing.TB, r io.Reader) string {
	t.Helper()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatalf("after %d bytes: %v", len(b), err)
	}
	return string(b)
}

// Need calls [Missing] unless program is installed. A test that uses it has the build tag e2e.
func Need(t testing.TB, program, packages string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		Missing(t, program, packages)
	}
}

// Missing skips the test because it lacks a prerequisite, or fails it in CI. packages names the Debian packages that
// provide it, if there are any.
func Missing(t testing.TB, what, packages string) {
	t.Helper()
	if packages != "" {
		what += " (Debian: apt-get install " + packages + ")"
	}
	if os.Getenv("CI") != "" {
		t.Fatal("the test needs", what)
	}
	t.Skip("the test needs", what)
}
