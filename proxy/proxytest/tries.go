package proxytest

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
)

// Tries runs test up to n times, until it passes. Each attempt has its own cleanup functions, and only the last
// attempt's failures count.
func Tries(t testing.TB, n int, test func(t testing.TB)) {
	t.Helper()
	for i := 1; ; i++ {
		one := &try{TB: t, last: i == n}
		done := make(chan struct{})
		go func() { // Fatal ends only this goroutine
			defer close(done)
			defer one.tidy()
			test(one)
		}()
		<-done
		if t.Skipped() { // Skip has ended only the attempt's goroutine
			t.SkipNow()
		}
		if !one.Failed() || one.last {
			return
		}
		t.Logf("try %d of %d has failed", i, n)
	}
}

// A try is an attempt of Tries. Its failures count only if it is the last one.
type try struct {
	testing.TB
	last bool

	mu       sync.Mutex
	failed   bool
	cleanups []func()
}

func (o *try) Cleanup(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cleanups = append(o.cleanups, f)
}

func (o *try) tidy() {
	for {
		o.mu.Lock()
		n := len(o.cleanups)
		if n == 0 {
			o.mu.Unlock()
			return
		}
		f := o.cleanups[n-1]
		o.cleanups = o.cleanups[:n-1]
		o.mu.Unlock()
		f()
	}
}

func (o *try) Failed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failed
}

func (o *try) Fail() {
	o.mu.Lock()
	o.failed = true
	o.mu.Unlock()
	if o.last {
		o.TB.Fail()
	}
}

func (o *try) FailNow() {
	o.Fail()
	runtime.Goexit()
}

func (o *try) Error(args ...any) {
	o.TB.Helper()
	o.TB.Log(fmt.Sprint(args...))
	o.Fail()
}

func (o *try) Errorf(format string, args ...any) {
	o.TB.Helper()
	o.TB.Logf(format, args...)
	o.Fail()
}

func (o *try) Fatal(args ...any) {
	o.TB.Helper()
	o.Error(args...)
	runtime.Goexit()
}

func (o *try) Fatalf(format string, args ...any) {
	o.TB.Helper()
	o.Errorf(format, args...)
	runtime.Goexit()
}
