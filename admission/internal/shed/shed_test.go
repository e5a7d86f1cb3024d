package shed

import (
	"encoding/json"
	"slices"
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

// The log has the refusals and the long waits that happen, and not the state of a resource.
func TestShedderLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.DebugLevel)
		p, now := newTestShedder(Limits{Memory: 95}, zap.New(core))
		f := func(after time.Duration, isShedding bool, want ...string) {
			t.Helper()
			<-time.After(after)
			p.update(time.Now())
			var got []string
			for _, e := range logs.TakeAll() {
				b, _ := json.Marshal(e.ContextMap())
				got = append(got, e.Message+" "+string(b))
			}
			if !slices.Equal(got, want) || p.Status().Shedding != isShedding {
				t.Errorf("logged %q, want %q; %+v", got, want, p.Status())
			}
		}
		now.Memory = 99
		f(time.Second, true)
		now.Memory = 50
		f(time.Second, false)
		p.NoteRefusal("a")
		f(time.Second, true, `overloaded, new viewers are refused {"refused":1,"why":"a"}`)
		p.NoteRefusal("a")
		p.NoteRefusal("b")
		f(9*time.Second, true)
		f(time.Second, true, `overloaded, new viewers are refused {"refused":2,"why":"b"}`)
		f(time.Second, false, `no longer overloaded {}`)

		wait := func(d time.Duration, want ...string) {
			t.Helper()
			p.Viewers.refill(0)
			go p.Viewers.Await(t.Context(), 0)
			f(d, false, want...)
		}
		wait(time.Second)
		wait(3*time.Second, `new viewers wait for CPU {"wait":3000000000}`)
		wait(4 * time.Second)
		if got := p.Status().Wait; got != 4 {
			t.Errorf("the longest wait is %v s", got)
		}
		f(reportInterval, false)
		if got := p.Status().Wait; got != 0 {
			t.Errorf("the longest wait is still %v s", got)
		}
	})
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
