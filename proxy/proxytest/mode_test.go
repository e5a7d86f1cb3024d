package proxytest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy"
)

func TestMinimalModePasses(t *testing.T) { TestMode(t, buildMinimalMode(faults{})) }

// A mode that passes every request on also conforms.
func TestDelegatingModePasses(t *testing.T) {
	TestMode(t, func(env proxy.Env) (proxy.Mode, error) { return &delegatingMode{env.Next}, nil })
}

type delegatingMode struct{ proxy.Handler }

func (*delegatingMode) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (*delegatingMode) Status() any                   { return nil }
func (*delegatingMode) Ready() error                  { return nil }

// respondWith returns a function that writes text as the response to a DESCRIBE.
func respondWith(text string) func(*proxy.RTSPConn) {
	return func(c *proxy.RTSPConn) { _, _ = io.WriteString(c, text) }
}

const notFound = "RTSP/1.0 404 Not Found\r\nCSeq: 7\r\n\r\n"

// Each injected fault fails the conformance test that covers it.
func TestBadModesFail(t *testing.T) {
	over := make(chan struct{})
	defer close(over)
	f := func(name, want string, bad faults) {
		t.Helper()
		runConformanceTest(t, name, buildMinimalMode(bad)).wantFailure(want)
	}
	f("new starts nothing", "New has started goroutines", faults{onNew: func(*minimalMode) { go func() { <-over }() }})
	f("run ends with its context", "before its context is done", faults{onRun: func(context.Context) error {
		return nil
	}})
	f("run ends with its context", "Run = context canceled", faults{onRun: func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}})
	f("status and ready at all times", "does not marshal", faults{onStatus: func() any { return func() {} }})
	f("metrics are well named", "must begin with weir_", faults{metric: "tiny_viewers"})
	f("metrics are well named", "register metric", faults{onNew: func(m *minimalMode) {
		m.env.Metrics.MustRegister(m.served)
	}})

	f("http gets a response", "panics: oops", faults{onHTTP: func(http.ResponseWriter, *http.Request) {
		panic("oops")
	}})
	f("http gets a response", "got no response", faults{onHTTP: func(http.ResponseWriter, *http.Request) {}})

	const describe = "describe without an origin gets a response"
	f(describe, "request 7 got no response", faults{onReject: func(*proxy.RTSPConn) {}})
	f(describe, "want 400 or more", faults{onReject: respondWith("RTSP/1.0 200 OK\r\nCSeq: 7\r\n\r\n")})
	f(describe, `CSeq "8", want "7"`, faults{onReject: respondWith("RTSP/1.0 404 Not Found\r\nCSeq: 8\r\n\r\n")})
	f(describe, "ServeRTSP panics: oops", faults{onReject: func(c *proxy.RTSPConn) {
		respondWith(notFound)(c)
		panic("oops")
	}})
	f("garbage ends a connection", "garbage got", faults{onReject: respondWith(notFound + "RTSP/1.0 200 OK\r\n\r\n")})
	f("a connection ends with its viewer", "but the connection is open", faults{keepConn: true})

	const play = "a playing viewer has a ticket"
	f(play, "but the connection is open", faults{keepConn: true})
	f(play, "without having been admitted", faults{noTicket: true})
	f("a refused viewer cannot play", "got 200", faults{ignoreGate: true})
}

// A recordingTB collects the failures of a conformance test.
type recordingTB struct {
	testing.TB // the real test; the failing methods are overridden
	t          *testing.T
	timeout    time.Duration // replaces Timeout

	mu       sync.Mutex
	failures []string
	cleanups []func()
}

// runConformanceTest runs the named test on a mode, without failing t.
func runConformanceTest(t *testing.T, name string, build buildFunc) *recordingTB {
	t.Helper()
	return runConformanceTestWithin(t, Timeout, name, build)
}

func runConformanceTestWithin(t *testing.T, timeout time.Duration, name string, build buildFunc) *recordingTB {
	t.Helper()
	v := &recordingTB{TB: t, t: t, timeout: timeout}
	for _, p := range conformanceTests() {
		if p.name == name {
			done := make(chan struct{})
			go v.run(p, build, done)
			<-done
			return v
		}
	}
	panic(fmt.Sprintf("there is no conformance test %q", name))
}

// run runs the test and its cleanups. Fatalf ends its goroutine early.
func (v *recordingTB) run(p conformanceTest, build buildFunc, done chan<- struct{}) {
	defer close(done)
	defer func() {
		for len(v.cleanups) > 0 {
			last := v.cleanups[len(v.cleanups)-1]
			v.cleanups = v.cleanups[:len(v.cleanups)-1]
			last()
		}
	}()
	p.check(v, build)
}

func (v *recordingTB) hasFailure(want string) bool {
	return strings.Contains(strings.Join(v.failures, "\n"), want)
}

func (v *recordingTB) wantFailure(want string) {
	v.t.Helper()
	if !v.hasFailure(want) {
		v.t.Errorf("the suite reports %q, want %q", strings.Join(v.failures, "\n"), want)
	}
}

func (v *recordingTB) Helper() {}

func (v *recordingTB) waitTimeout() time.Duration { return v.timeout }

func (v *recordingTB) Cleanup(f func()) { v.cleanups = append(v.cleanups, f) }

func (v *recordingTB) Failed() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.failures) > 0
}

func (v *recordingTB) Errorf(format string, args ...any) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.failures = append(v.failures, fmt.Sprintf(format, args...))
}

func (v *recordingTB) Fail() { v.Errorf("Fail") }

func (v *recordingTB) Error(args ...any) { v.Errorf("%s", fmt.Sprint(args...)) }

func (v *recordingTB) Fatalf(format string, args ...any) {
	v.Errorf(format, args...)
	runtime.Goexit()
}

func (v *recordingTB) Fatal(args ...any) { v.Fatalf("%s", fmt.Sprint(args...)) }
