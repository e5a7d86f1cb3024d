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

// Background runs a part until the test ends or stop is called, which waits for its end. An error
// of the part fails the test.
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
			t.Errorf("Run goes on %v after its context is done", Timeout)
		}
	})
	t.Cleanup(stop)
	return stop
}

// Go is Background for what has no error.
func Go(t testing.TB, run func(context.Context)) (stop func()) {
	t.Helper()
	return Background(t, func(ctx context.Context) error { run(ctx); return nil })
}

// Must fails the test by an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ReadAll returns what there is to read, and fails the test if it breaks off.
func ReadAll(t testing.TB, r io.Reader) string {
	t.Helper()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatalf("after %d bytes: %v", len(b), err)
	}
	return string(b)
}

// Need skips a test where a program is missing that one of Debian's packages brings, and with
// -short, since real programs take their time. In CI a missing program is a failure.
func Need(t testing.TB, program, packages string) {
	t.Helper()
	Slow(t)
	if _, err := exec.LookPath(program); err != nil {
		Missing(t, program, packages)
	}
}

// Missing is Need for what is known to be missing.
func Missing(t testing.TB, what, packages string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf("%s is not installed (%s)", what, packages)
	}
	t.Skipf("%s is not installed (Debian: apt-get install %s)", what, packages)
}

// Slow skips a test with -short: it plays with real players, browsers or namespaces, or watches
// for seconds.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short")
	}
}
