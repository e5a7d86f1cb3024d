package proxytest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	maxAttempts = 3
	// retryLogEnv names a file that gets one line per retry.
	retryLogEnv = "TEST_RETRY_LOG"
)

// Retry runs a step that an external program, such as a player, can lose when the machine pauses. The step returns
// an error to report such a loss, and is then run again, three times in all. A failure reported through t is an
// assertion about Weir and is never retried.
//
// Cleanup functions of a lost attempt run before the next attempt starts.
func Retry(t testing.TB, step func(t testing.TB) error) {
	t.Helper()
	for n := 1; ; n++ {
		a := &retryAttempt{TB: t}
		err := a.run(step)
		if err == nil {
			return
		}
		if t.Failed() || n == maxAttempts {
			t.Fatalf("attempt %d: %v", n, err)
		}
		t.Logf("attempt %d of %d: %v", n, maxAttempts, err)
		recordRetry(t, err)
		a.cleanUp()
	}
}

func recordRetry(t testing.TB, cause error) {
	name := os.Getenv(retryLogEnv)
	if name == "" {
		return
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	line, _, _ := strings.Cut(cause.Error(), "\n")
	if _, err := fmt.Fprintf(f, "%s: %.200s\n", t.Name(), line); err != nil {
		t.Fatal(err)
	}
}

// A retryAttempt is a test with its own list of cleanup functions.
type retryAttempt struct {
	testing.TB

	mu       sync.Mutex
	cleanups []func()
}

// run runs one attempt of step. It registers the attempt's cleanup with the test only afterward, so that the step's
// processes are stopped before its temporary directories are removed.
func (a *retryAttempt) run(step func(testing.TB) error) error {
	defer a.TB.Cleanup(a.cleanUp)
	return step(a)
}

func (a *retryAttempt) Cleanup(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cleanups = append(a.cleanups, f)
}

func (a *retryAttempt) cleanUp() {
	a.mu.Lock()
	cleanups := a.cleanups
	a.cleanups = nil
	a.mu.Unlock()
	for _, f := range slices.Backward(cleanups) {
		f()
	}
}
