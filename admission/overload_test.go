package admission

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
)

// newTestShedder returns a loadShedder whose measurements are read from *now.
func newTestShedder(o *Options, log *zap.Logger) (p *loadShedder, now *resourceUtilization) {
	now = &resourceUtilization{unknown, unknown, unknown}
	p = newLoadShedder(o, log)
	p.measure = func(time.Time) resourceUtilization { return *now }
	return p, now
}

func TestShedderWatermarks(t *testing.T) {
	p, now := newTestShedder(&Options{ShedCPU: 95, ShedMemory: 90, ShedFiles: 80}, zap.NewNop())
	f := func(cpu, memory, files float64, want string) {
		t.Helper()
		*now = resourceUtilization{cpu, memory, files}
		p.update(testTime)
		err := p.check()
		if want == "" {
			wantReason(t, "check", err, "")
			return
		}
		r := wantReason(t, "check", err, proxy.Overloaded)
		if !strings.Contains(r.Error(), want) {
			t.Errorf("load %v: %q, want %q in it", *now, r, want)
		}
		if r.RetryAfter < 5*time.Second || r.RetryAfter > 10*time.Second {
			t.Errorf("retry after %v", r.RetryAfter)
		}
	}
	f(unknown, unknown, unknown, "")
	f(94.9, 89.9, 79.9, "")
	f(95, 0, 0, "cpu at 95 % of at most 95")
	f(90.1, 0, 0, "cpu at 90 %")
	f(90, 0, 0, "")
	f(94, 0, 0, "") // shedding resumes only at the limit
	f(0, 97, 0, "memory at 97 % of at most 90")
	f(0, 86, 81, "memory")
	f(0, 85, 81, "files at 81 %")
	f(0, 0, 75, "")
	f(250, 0, 0, "cpu")
	f(unknown, unknown, unknown, "") // unknown usage ends shedding
}

func TestShedderSmallLimits(t *testing.T) {
	p, now := newTestShedder(&Options{}, zap.NewNop())
	*now = resourceUtilization{100, 100, 100}
	p.update(testTime)
	wantReason(t, "limits of 0", p.check(), "")
	// Shedding also ends if the limit is below shedHysteresis.
	p, now = newTestShedder(&Options{ShedCPU: 2}, zap.NewNop())
	f := func(cpu float64, want proxy.Reason) {
		t.Helper()
		now.cpu = cpu
		p.update(testTime)
		wantReason(t, "limit of 2", p.check(), want)
	}
	f(2, proxy.Overloaded)
	f(1.1, proxy.Overloaded)
	f(1, "")
}

// Sustained overload fails the readiness check, but a short peak does not.
func TestShedderReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Pointer[resourceUtilization]
		p := newLoadShedder(&Options{ShedCPU: 95, ShedMemory: 90}, zap.NewNop())
		p.measure = func(time.Time) resourceUtilization { return *now.Load() }
		now.Store(&resourceUtilization{})
		if p.check() != nil || p.ready() != nil {
			t.Error("overloaded before anything was measured")
		}
		go p.run(t.Context())
		synctest.Wait()
		f := func(l resourceUtilization, after time.Duration, want bool) {
			t.Helper()
			time.Sleep(100 * time.Millisecond) // change the usage between two ticks
			now.Store(&l)
			time.Sleep(after)
			synctest.Wait()
			if err := p.ready(); (err == nil) != want {
				t.Errorf("load %v for %v: ready = %v", l, after, err)
			}
		}
		f(resourceUtilization{99, 0, 0}, 2*time.Second, true)
		f(resourceUtilization{99, 0, 0}, 8*time.Second, true)
		f(resourceUtilization{0, 0, 0}, 2*time.Second, true)
		f(resourceUtilization{99, 0, 0}, 9*time.Second, true)
		f(resourceUtilization{0, 95, 0}, 4*time.Second, false) // another resource continues the same overload
		f(resourceUtilization{0, 0, 0}, 1500*time.Millisecond, true)
	})
}

func TestShedderLog(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	p, now := newTestShedder(&Options{ShedCPU: 95, ShedFiles: 90}, zap.New(core))
	f := func(l resourceUtilization, want ...string) {
		t.Helper()
		*now = l
		p.update(testTime)
		p.check()
		var got []string
		for _, e := range logs.TakeAll() {
			b, _ := json.Marshal(e.ContextMap())
			got = append(got, e.Message+" "+string(b))
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("load %v logged %q, want %q", l, got, want)
		}
	}
	f(resourceUtilization{50, 0, 50})
	f(resourceUtilization{96.4, 0, 50}, `overloaded, new viewers are refused {"limit":95,"of":"cpu","percent":96}`)
	f(resourceUtilization{99, 0, 50})
	f(resourceUtilization{92, 0, 91}, `overloaded, new viewers are refused {"limit":90,"of":"files","percent":91}`)
	f(resourceUtilization{80, 0, 91}, `no longer overloaded {"limit":95,"of":"cpu","percent":80}`)
	f(resourceUtilization{80, 0, 10}, `no longer overloaded {"limit":90,"of":"files","percent":10}`)
	f(resourceUtilization{80, 0, 10})
}

func TestShedderStatus(t *testing.T) {
	p, now := newTestShedder(&Options{ShedCPU: 95}, zap.NewNop())
	f := func(want string) {
		t.Helper()
		b, err := json.Marshal(p.status())
		if err != nil || string(b) != want {
			t.Errorf("status %s, %v; want %s", b, err, want)
		}
		p.update(testTime)
	}
	f(`{"shedding":false}`)
	*now = resourceUtilization{12.345, unknown, 0}
	f(`{"shedding":false}`)
	*now = resourceUtilization{97, 3, 1}
	f(`{"cpu_percent":12.3,"files_percent":0,"shedding":false}`)
	f(`{"cpu_percent":97,"memory_percent":3,"files_percent":1,"shedding":true,"why":"cpu at 97 % of at most 95"}`)
}

// The check should cost one atomic load.
func BenchmarkShedderCheck(b *testing.B) {
	p, _ := newTestShedder(&Options{ShedCPU: 95}, zap.NewNop())
	p.update(testTime)
	b.ReportAllocs()
	for b.Loop() {
		if p.check() != nil {
			b.Fatal("overloaded")
		}
	}
}
