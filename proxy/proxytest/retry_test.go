package proxytest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// A fakeTB records failures instead of failing the test.
type fakeTB struct {
	testing.TB
	failed bool
}

func (f *fakeTB) Failed() bool          { return f.failed }
func (f *fakeTB) Error(...any)          { f.failed = true }
func (f *fakeTB) Fatal(...any)          { f.failed = true; runtime.Goexit() }
func (f *fakeTB) Fatalf(string, ...any) { f.Fatal() }

// runFake runs test with a fakeTB.
func runFake(t testing.TB, test func(testing.TB)) *fakeTB {
	f, done := &fakeTB{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		test(f)
	}()
	<-done
	return f
}

func TestRetry(t *testing.T) {
	errLost := errors.New("the player lost a frame\nand printed more")
	f := func(name string, step func(t testing.TB, n int) error, wantAttempts int, wantFailure bool) {
		t.Run(name, func(t *testing.T) {
			log := filepath.Join(t.TempDir(), "retries")
			t.Setenv(retryLogEnv, log)
			attempts := 0
			got := runFake(t, func(t testing.TB) {
				Retry(t, func(t testing.TB) error { attempts++; return step(t, attempts) })
			})
			if attempts != wantAttempts || got.Failed() != wantFailure {
				t.Errorf("%d attempts, failed: %v; want %d, %v", attempts, got.Failed(), wantAttempts, wantFailure)
			}
			lines, _ := os.ReadFile(log)
			if want := strings.Repeat(t.Name()+": the player lost a frame\n", wantAttempts-1); string(lines) != want {
				t.Errorf("the retry log is %q, want %q", lines, want)
			}
		})
	}
	f("success", func(testing.TB, int) error { return nil }, 1, false)
	f("lost once", func(_ testing.TB, n int) error { return map[int]error{1: errLost}[n] }, 2, false)
	f("always lost", func(testing.TB, int) error { return errLost }, maxAttempts, true)
	f("failed assertion", func(t testing.TB, _ int) error { t.Error("wrong"); return errLost }, 1, true)
	f("fatal assertion", func(t testing.TB, _ int) error { t.Fatal("wrong"); return errLost }, 1, true)
}

func TestRetryCleansUpBetweenAttempts(t *testing.T) {
	t.Setenv(retryLogEnv, "")
	var events []string
	t.Run("", func(t *testing.T) {
		n := 0
		Retry(t, func(t testing.TB) error {
			n++
			events = append(events, fmt.Sprint("attempt ", n))
			t.Cleanup(func() { events = append(events, "first cleanup") })
			t.Cleanup(func() { events = append(events, "second cleanup") })
			return map[int]error{1: errors.New("lost")}[n]
		})
		events = append(events, "rest of the test")
	})
	want := []string{
		"attempt 1", "second cleanup", "first cleanup", "attempt 2", "rest of the test", "second cleanup",
		"first cleanup",
	}
	if !slices.Equal(events, want) {
		t.Errorf("events %q, want %q", events, want)
	}
}

func TestRetryCleansUpBeforeTempDirIsRemoved(t *testing.T) {
	Retry(t, func(t testing.TB) error {
		dir := t.TempDir()
		t.Cleanup(func() {
			if _, err := os.Stat(dir); err != nil {
				t.Error(err)
			}
		})
		return nil
	})
}
