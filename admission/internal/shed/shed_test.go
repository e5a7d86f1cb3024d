package shed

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

// newTestShedder returns a Shedder whose measurements are read from *now.
func newTestShedder(o Limits, log *zap.Logger) (p *Shedder, now *Utilization) {
	now = &Utilization{unknown, unknown}
	p = New(o, log)
	p.Measure = func(time.Time) Utilization { return *now }
	p.MeasureCPU = func(time.Time) CPUSample { return CPUSample{} }
	return p, now
}

func TestShedderWatermarks(t *testing.T) {
	p, now := newTestShedder(Limits{CPU: 95, Memory: 90, Files: 80}, zap.NewNop())
	f := func(memory, files float64, want string) {
		t.Helper()
		*now = Utilization{memory, files}
		p.update(p.measuredAt.Add(time.Second))
		if got := p.Reason(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("load %v: %q, want %q in it", *now, got, want)
		}
	}
	f(unknown, unknown, "")
	f(89.9, 79.9, "")
	f(90, 0, "memory at 90 % of at most 90")
	f(85.1, 0, "memory at 85 %")
	f(85, 0, "")
	f(89, 0, "") // shedding resumes only at the limit
	f(97, 0, "memory at 97 % of at most 90")
	f(86, 81, "memory")
	f(85, 81, "files at 81 %")
	f(0, 75, "")
	f(250, 0, "memory")
	f(unknown, unknown, "") // unknown usage ends shedding
}

func TestShedderSmallLimits(t *testing.T) {
	p, now := newTestShedder(Limits{}, zap.NewNop())
	*now = Utilization{100, 100}
	p.update(p.measuredAt.Add(time.Second))
	if got := p.Reason(); got != "" {
		t.Errorf("limits of 0: %s", got)
	}
	// Shedding also ends if the limit is below shedHysteresis.
	p, now = newTestShedder(Limits{Memory: 2}, zap.NewNop())
	f := func(memory float64, want bool) {
		t.Helper()
		now.Memory = memory
		p.update(p.measuredAt.Add(time.Second))
		if got := p.Reason(); (got != "") != want {
			t.Errorf("limit of 2, usage %v: %q", memory, got)
		}
	}
	f(2, true)
	f(1.1, true)
	f(1, false)
}

// Sustained overload fails the readiness check, but a short peak does not.
func TestShedderReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Pointer[Utilization]
		p := New(Limits{Memory: 95, Files: 90}, zap.NewNop())
		p.Measure = func(time.Time) Utilization { return *now.Load() }
		p.MeasureCPU = func(time.Time) CPUSample { return CPUSample{} }
		now.Store(&Utilization{})
		if p.Reason() != "" || p.Ready() != nil {
			t.Error("overloaded before anything was measured")
		}
		go p.Run(t.Context())
		synctest.Wait()
		f := func(l Utilization, after time.Duration, want bool) {
			t.Helper()
			time.Sleep(100 * time.Millisecond) // change the usage between two ticks
			now.Store(&l)
			time.Sleep(after)
			synctest.Wait()
			if err := p.Ready(); (err == nil) != want || !want && proxy.Refused(err).Reason != proxy.Overloaded {
				t.Errorf("load %v for %v: ready = %v", l, after, err)
			}
		}
		f(Utilization{99, 0}, 2*time.Second, true)
		f(Utilization{99, 0}, 8*time.Second, true)
		f(Utilization{0, 0}, 2*time.Second, true)
		f(Utilization{99, 0}, 9*time.Second, true)
		f(Utilization{0, 95}, 4*time.Second, false) // another resource continues the same overload
		f(Utilization{0, 0}, 1500*time.Millisecond, true)
	})
}

func TestShedderLog(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	p, now := newTestShedder(Limits{Memory: 95, Files: 90}, zap.New(core))
	f := func(l Utilization, want ...string) {
		t.Helper()
		*now = l
		p.update(p.measuredAt.Add(time.Second))
		var got []string
		for _, e := range logs.TakeAll() {
			b, _ := json.Marshal(e.ContextMap())
			got = append(got, e.Message+" "+string(b))
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("load %v logged %q, want %q", l, got, want)
		}
	}
	f(Utilization{50, 50})
	f(Utilization{96.4, 50}, `overloaded, new viewers are refused {"limit":95,"of":"memory","percent":96}`)
	f(Utilization{99, 50})
	f(Utilization{92, 91}, `overloaded, new viewers are refused {"limit":90,"of":"files","percent":91}`)
	f(Utilization{80, 91}, `no longer overloaded {"limit":95,"of":"memory","percent":80}`)
	f(Utilization{80, 10}, `no longer overloaded {"limit":90,"of":"files","percent":10}`)
	f(Utilization{80, 10})
}

func TestShedderStatus(t *testing.T) {
	p, now := newTestShedder(Limits{Memory: 95}, zap.NewNop())
	f := func(want string) {
		t.Helper()
		b, err := json.Marshal(p.Status())
		if err != nil || string(b) != want {
			t.Errorf("status %s, %v; want %s", b, err, want)
		}
		p.update(p.measuredAt.Add(time.Second))
	}
	f(`{"shedding":false}`)
	*now = Utilization{12.345, unknown}
	f(`{"shedding":false}`)
	*now = Utilization{97, 1}
	f(`{"memory_percent":12.3,"shedding":false}`)
	f(`{"memory_percent":97,"files_percent":1,"shedding":true,"why":"memory at 97 % of at most 95"}`)
}

// The check should cost one atomic load.
func BenchmarkShedderCheck(b *testing.B) {
	p, _ := newTestShedder(Limits{Memory: 95}, zap.NewNop())
	p.update(p.measuredAt.Add(time.Second))
	b.ReportAllocs()
	for b.Loop() {
		if p.Reason() != "" {
			b.Fatal("overloaded")
		}
	}
}
