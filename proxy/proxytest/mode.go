package proxytest

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"weir/proxy"
)

type buildFunc = func(proxy.Env) (proxy.Mode, error)

// A conformanceTest checks one requirement that package proxy places on every mode.
type conformanceTest struct {
	name string
	run  func(testing.TB, buildFunc)
}

// conformanceTests returns the suite, ordered so that the first failure is the most informative.
func conformanceTests() []conformanceTest {
	return []conformanceTest{
		{"new starts nothing", testNewStartsNothing},
		{"run ends with its context", testRunEndsWithContext},
		{"status and ready at all times", testStatusAtAllTimes},
		{"metrics are well named", testMetricNames},
		{"two instances coexist", testTwoInstances},
		{"http gets a response", testHTTPResponds},
		{"http releases its tickets", testHTTPReleasesTickets},
		{"describe without an origin gets a response", testDescribeWithoutOrigin},
		{"a connection ends with its context", testConnEndsWithContext},
		{"a connection ends while the upstream hangs", testConnEndsWhileDialHangs},
		{"a connection ends with its viewer", testConnEndsWithViewer},
		{"garbage ends a connection", testGarbageEndsConn},
		{"a playing viewer has a ticket", testPlayNeedsTicket},
		{"a refused viewer cannot play", testRefusedViewerCannotPlay},
	}
}

// TestMode is the conformance suite that every mode must pass. build is called many times, and must create the mode as
// cmd/weir would, but on unused ports. The mode may pass requests on to Env.Next.
//
// The suite checks for leaked goroutines, so no other test may run in parallel.
func TestMode(t *testing.T, build func(proxy.Env) (proxy.Mode, error)) {
	for _, p := range conformanceTests() {
		t.Run(p.name, func(t *testing.T) { p.check(t, build) })
	}
}

// check runs the test, and then checks for leaked goroutines.
func (c conformanceTest) check(t testing.TB, build buildFunc) {
	before := goleak.IgnoreCurrent()
	c.run(t, build)
	if t.Failed() {
		return // a failed test may well leak
	}
	if err := findLeaks(before); err != nil {
		t.Errorf("goroutines are left: %v", err)
	}
}

// A modeFixture is a mode with fake dependencies.
type modeFixture struct {
	t        testing.TB
	mode     proxy.Mode
	next     *NextHandler
	upstream *Upstream
	gate     *FakeAdmitter
	cancel   context.CancelFunc
	done     chan error // receives the result of Run
}

// startMode builds and runs a mode. A nil upstream has no origin, and a nil gate admits every viewer.
func startMode(t testing.TB, build buildFunc, upstream *Upstream, gate *FakeAdmitter) *modeFixture {
	t.Helper()
	env := Env(t)
	if upstream != nil {
		env.Upstream = upstream
	}
	if gate != nil {
		env.Gate = gate
	}
	r := newModeFixture(t, build, env)
	r.start()
	return r
}

// newModeFixture builds a mode without running it.
func newModeFixture(t testing.TB, build buildFunc, env proxy.Env) *modeFixture {
	t.Helper()
	mode, err := build(env)
	if err != nil {
		t.Fatalf("build: %v", err)
	}
	return &modeFixture{
		t: t, mode: mode, done: make(chan error, 1),
		next: env.Next.(*NextHandler), upstream: env.Upstream.(*Upstream), gate: env.Gate.(*FakeAdmitter),
	}
}

func (f *modeFixture) start() {
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.t.Cleanup(cancel) // in case the test fails before stop
	go f.run(ctx)
}

func (f *modeFixture) run(ctx context.Context) { f.done <- f.mode.Run(ctx) }

// stop cancels Run and waits for it to return.
func (f *modeFixture) stop() {
	f.t.Helper()
	f.cancel()
	select {
	case err := <-f.done:
		if err != nil {
			f.t.Errorf("Run = %v, want nil: cancellation is not an error", err)
		}
	case <-time.After(timeoutOf(f.t)):
		f.t.Fatalf("Run still blocks %v after its context is done", timeoutOf(f.t))
	}
}

func testNewStartsNothing(t testing.TB, build buildFunc) {
	env := Env(t)
	before := goleak.IgnoreCurrent()
	r := newModeFixture(t, build, env)
	if err := goleak.Find(before); err != nil {
		t.Errorf("New has started goroutines: %v", err)
	}
	r.start() // only Run releases what New has bound
	r.stop()
}

func testRunEndsWithContext(t testing.TB, build buildFunc) {
	r := startMode(t, build, nil, nil)
	select {
	case err := <-r.done:
		t.Fatalf("Run = %v before its context is done", err)
	case <-time.After(50 * time.Millisecond): // enough to catch a Run that does not block
	}
	r.stop()
}

func testStatusAtAllTimes(t testing.TB, build buildFunc) {
	r := newModeFixture(t, build, Env(t))
	checkStatus(t, r.mode)
	r.start()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 25 {
				checkStatus(t, r.mode)
			}
		})
	}
	r.getHTTP("GET", "/nobody-knows") // gives the status some content
	wg.Wait()
	r.stop()
	checkStatus(t, r.mode)
}

func checkStatus(t testing.TB, m proxy.Mode) {
	if _, err := json.Marshal(m.Status()); err != nil {
		t.Errorf("Status does not marshal: %v", err)
	}
	// Ready may return an error, but the error's message must not be empty.
	var degraded proxy.DegradedError
	if err := m.Ready(); err != nil && !errors.As(err, &degraded) && err.Error() == "" {
		t.Error("Ready is an error with an empty text")
	}
}

func testMetricNames(t testing.TB, build buildFunc) {
	env := Env(t)
	reg := prometheus.NewRegistry()
	env.Metrics = &strictRegisterer{Registerer: reg, t: t}
	r := newModeFixture(t, build, env)
	r.start()
	r.getHTTP("GET", "/nobody-knows")
	r.stop()
	families, err := reg.Gather()
	if err != nil {
		t.Errorf("gather: %v", err)
	}
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "weir_") {
			t.Errorf("metric %s: its name must begin with weir_", f.GetName())
		}
		if f.GetHelp() == "" {
			t.Errorf("metric %s: no help", f.GetName())
		}
	}
}

// A strictRegisterer fails the test if a registration fails, for example as a duplicate.
type strictRegisterer struct {
	prometheus.Registerer
	t testing.TB
}

func (r *strictRegisterer) Register(c prometheus.Collector) error {
	err := r.Registerer.Register(c)
	if err != nil {
		r.t.Errorf("register metric: %v", err)
	}
	return err
}

func (r *strictRegisterer) MustRegister(cs ...prometheus.Collector) {
	for _, c := range cs {
		r.Register(c) //nolint:errcheck // Register has failed the test
	}
}

func testTwoInstances(t testing.TB, build buildFunc) {
	first, second := startMode(t, build, nil, nil), startMode(t, build, nil, nil)
	first.getHTTP("GET", "/nobody-knows")
	second.getHTTP("GET", "/nobody-knows")
	first.stop()
	second.getHTTP("GET", "/nobody-knows-either")
	checkStatus(t, second.mode)
	second.stop()
}
