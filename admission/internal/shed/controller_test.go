package shed

import (
	"cmp"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// A workload describes a simulated edge. Costs are in CPUs.
type workload struct {
	target       int
	inputs       float64       // the cost without viewers
	viewer       float64       // the cost of one
	prebuffer    float64       // seconds of media that a viewer gets at once
	handshake    float64       // CPU seconds
	lead         time.Duration // between its admission and its first media
	allowed      float64       // 0 for two
	available    float64       // what other processes or an outer quota leave; 0 for two
	throttling   time.Duration // the delay that even an idle process has in a throttled cgroup
	hasSpikes    bool          // every third sample misses two more periods of that cgroup
	isContinuous bool
	keyframes    float64 // the fraction of a viewer's cost that falls into one interval of every eight
	batchable    float64 // the fraction of a viewer's cost that is paid per write, not per byte
}

// A simulatedEdge queues the work for which it has no CPU.
type simulatedEdge struct {
	*Shedder
	workload
	t *testing.T

	mu                        sync.Mutex
	admitted, playing, failed int
	intervals                 int
	used, backlog             float64 // CPU seconds
	longestDelay, longestWait time.Duration
	wasUnready                bool
	lateAt, fullAt            time.Time
}

func simulate(t *testing.T, w workload, test func(*simulatedEdge)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w.allowed, w.available = cmp.Or(w.allowed, 2), cmp.Or(w.available, 2)
		e := &simulatedEdge{Shedder: New(Limits{CPU: w.target}, zap.NewNop()), workload: w, t: t}
		e.Measure = func(time.Time) Utilization { return Utilization{} }
		e.MeasureCPU, e.Audience = e.work, e.audience
		go e.Run(t.Context())
		<-time.After(6*time.Second + time.Microsecond) // so that no viewer races with a sample
		test(e)
	})
}

func (e *simulatedEdge) audience() Audience {
	e.mu.Lock()
	defer e.mu.Unlock()
	a := Audience{Viewers: e.admitted}
	if e.isContinuous || e.batchable > 0 {
		a.Continuous = e.admitted
	}
	if e.batchable > 0 {
		a.Batched = e.admitted
	}
	if e.prebuffer > joinCost.Seconds() { // segments, not a GOP
		a.Prebuffered = seconds(float64(e.playing) * e.prebuffer)
	}
	return a
}

// work does that of one interval.
func (e *simulatedEdge) work(time.Time) CPUSample {
	const frame, steps = 0.04, 25
	e.mu.Lock()
	defer e.mu.Unlock()
	usedBefore := e.used
	e.intervals++
	viewer := e.viewer * (1 - e.keyframes)
	if e.intervals%8 == 0 {
		viewer += 8 * e.viewer * e.keyframes
	}
	for range steps {
		writes := frame / max(frame, 2*e.backlog/e.available) // per frame
		demand := e.inputs + float64(e.playing)*viewer*(1-e.batchable+e.batchable*writes)
		e.backlog += demand * interval.Seconds() / steps
		done := min(e.backlog, e.available*interval.Seconds()/steps)
		e.used, e.backlog = e.used+done, e.backlog-done
	}
	delay := seconds(e.backlog / e.available)
	if e.hasSpikes && e.intervals%3 == 0 {
		delay += 200 * time.Millisecond
	}
	if delay+e.throttling >= maxDelay/2 {
		e.lateAt = time.Now()
	}
	if e.used-usedBefore >= e.allowed*float64(e.target)/100*interval.Seconds() {
		e.fullAt = time.Now()
	}
	e.longestDelay, e.wasUnready = max(e.longestDelay, delay), e.wasUnready || e.Ready() != nil
	return CPUSample{Used: seconds(e.used), Allowed: e.allowed, Delay: delay + e.throttling}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// arrive has n viewers try once, and returns when all have played for a while.
func (e *simulatedEdge) arrive(n int, over time.Duration) {
	var wg sync.WaitGroup
	for range n {
		wg.Go(e.view)
		<-time.After(over / time.Duration(n))
	}
	wg.Wait()
	<-time.After(time.Minute + interval/2)
	synctest.Wait()
}

// shakeHands queues the work of a handshake, and returns how long it takes.
func (e *simulatedEdge) shakeHands() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.handshake == 0 {
		return 0
	}
	e.backlog += e.handshake
	return seconds(e.backlog / e.available)
}

func (e *simulatedEdge) view() {
	began := time.Now()
	isAdmitted := e.Handshakes.Await(e.t.Context(), 0)
	if isAdmitted {
		waited := time.Since(began)
		<-time.After(e.shakeHands())
		isAdmitted = e.Viewers.Await(e.t.Context(), waited)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.longestWait = max(e.longestWait, time.Since(began))
	if !isAdmitted {
		e.failed++
		load, isLate := e.inputs+float64(e.admitted)*e.viewer, time.Since(e.lateAt) <= longWindow+interval
		if load < 0.9*e.allowed*float64(e.target)/100 && !isLate && time.Since(e.fullAt) > longWindow {
			e.t.Errorf("%+v: refused at %.2f CPUs, without a delay", e.workload, load)
		}
		return
	}
	e.admitted++
	time.AfterFunc(e.lead, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.playing++
		e.backlog += e.viewer * e.prebuffer
	})
}

func TestCrowdThatFitsIsAdmitted(t *testing.T) {
	f := func(name string, w workload, n int, over, maxWait time.Duration) {
		t.Helper()
		simulate(t, w, func(e *simulatedEdge) {
			e.arrive(n, over)
			if e.failed > 0 || e.longestWait > maxWait || e.wasUnready {
				t.Errorf("%s: %d refused, longest wait %v, unready: %v", name, e.failed, e.longestWait, e.wasUnready)
			}
		})
	}
	f("HLS", workload{target: 95, viewer: 0.001, prebuffer: 5}, 1200, 2*time.Second, burstTimeout*3/2)
	f("radio", workload{target: 95, viewer: 0.0001}, 5000, time.Second, 4*time.Second)
	f("cheap viewers with TLS", workload{target: 95, viewer: 0.0002, prebuffer: 10}, 3200, 0, burstTimeout)
	f("costly handshakes", workload{target: 95, viewer: 0.0003, prebuffer: 3, handshake: 0.0015}, 3000, 0, burstTimeout)
	f("radio over TLS", workload{target: 95, viewer: 0.0001, handshake: 0.0015}, 4000, 0, burstTimeout)
	f("6 s segments", workload{target: 95, viewer: 0.001, prebuffer: 15}, 900, 5*time.Second, burstTimeout)
	f("a class", workload{target: 95, viewer: 0.001}, 200, 0, 0)
	f("a recorder's video wall", workload{target: 95, inputs: 1.2, viewer: 0.001}, 64, 0, 2*time.Second)
	f("a busy machine", workload{target: 95, available: 0.1, viewer: 0.001, prebuffer: 5}, 50, 4*time.Second, 0)
	f("a throttled container", workload{
		target: 95, allowed: 0.1, available: 0.04, throttling: 70 * time.Millisecond,
		inputs: 0.013, viewer: 0.0002, prebuffer: 0.5, isContinuous: true,
	}, 48, 0, 4*time.Second)
	f("a container with two busy programs", workload{
		target: 95, allowed: 0.08, available: 0.027, throttling: 50 * time.Millisecond, hasSpikes: true,
		inputs: 0.011, viewer: 0.0001, prebuffer: 0.5, isContinuous: true,
	}, 48, 0, 4*time.Second)
	rtsp := workload{target: 95, viewer: 0.001, prebuffer: 0.5, batchable: 0.7}
	f("RTSP beyond the target", rtsp, 3200, 0, burstTimeout*3/2)
	for _, allowed := range []float64{0.07, 0.5, 2} {
		for _, inputs := range []float64{0.02, 0.45} {
			for _, start := range []float64{0.2, 1} {
				w := workload{
					target: 95, allowed: allowed, available: allowed, inputs: inputs * allowed,
					viewer: 0.0004, prebuffer: start, isContinuous: true,
				}
				f(fmt.Sprintf("%+v", w), w, int((0.79-inputs)*allowed/w.viewer), 0, 3*time.Second)
			}
		}
	}
	f("switched off", workload{viewer: 0.001}, 5000, time.Second, 0)
}

func TestRecorderReconnectsAtOnce(t *testing.T) {
	w := workload{target: 95, allowed: 0.1, available: 0.1, inputs: 0.025, viewer: 0.0004, isContinuous: true}
	simulate(t, w, func(e *simulatedEdge) {
		e.arrive(128, time.Minute)
		e.mu.Lock()
		e.admitted, e.playing = 0, 0
		e.mu.Unlock()
		<-time.After(interval)
		e.arrive(128, 0)
		if e.failed > 0 || e.longestWait > 3*time.Second {
			t.Errorf("%d refused, longest wait %v", e.failed, e.longestWait)
		}
	})
}

// However long a crowd presses, the edge fills up, and its viewers stay less than a small buffer behind.
func TestEdgeFindsItsCapacity(t *testing.T) {
	f := func(name string, w workload, low, high int) {
		t.Helper()
		simulate(t, w, func(e *simulatedEdge) {
			e.arrive(20000, time.Minute)
			if e.admitted < low || e.admitted > high {
				t.Errorf("%s: %d viewers, want %d to %d", name, e.admitted, low, high)
			}
			if e.longestDelay > 1500*time.Millisecond || e.longestWait > (burstTimeout+standingTimeout)*3/2 {
				t.Errorf("%s: media was %v late, and a newcomer waited for %v", name, e.longestDelay, e.longestWait)
			}
			if w.available > 0 && e.wasUnready {
				t.Errorf("%s: the edge was unready", name)
			}
		})
	}
	f("HLS", workload{target: 95, viewer: 0.001, prebuffer: 5}, 1800, 2000)
	f("distant viewers", workload{target: 95, viewer: 0.001, prebuffer: 3, lead: time.Second / 2}, 1800, 2000)
	f("expensive viewers", workload{target: 95, viewer: 0.006}, 300, 333)
	f("a lower target", workload{target: 50, viewer: 0.001, batchable: 0.7}, 950, 1100)
	f("a busy neighbor", workload{target: 95, available: 1, viewer: 0.001, prebuffer: 5}, 800, 1020)
	f("RTMP", workload{target: 95, viewer: 0.001, prebuffer: 0.5, isContinuous: true}, 1800, 2000)
	f("FLV with large keyframes", workload{target: 95, viewer: 0.001, keyframes: 0.2, isContinuous: true}, 1500, 2000)
	f("batching", workload{target: 95, viewer: 0.001, batchable: 0.7}, 3000, 6000)
	f("RTSP that gains little by batching", workload{target: 95, viewer: 0.001, batchable: 0.2}, 1900, 2500)
}

// The simulated load is perfectly even, so the quota shows only once the edge has just passed it.
func TestEdgeFindsAQuotaThatItCannotRead(t *testing.T) {
	for allowed, quota := range map[float64]float64{2: 0.25, 4: 2, 64: 1} {
		w := workload{target: 95, allowed: allowed, available: quota, viewer: 0.001, prebuffer: 5}
		capacity := int(quota / w.viewer)
		simulate(t, w, func(e *simulatedEdge) {
			e.arrive(capacity*6/10, time.Minute)
			e.arrive(capacity*20, time.Minute)
			if e.admitted > capacity*101/100 || e.admitted < capacity*9/10 || e.longestDelay > 1500*time.Millisecond {
				t.Errorf("%+v: %d viewers of %d, and media was %v late", w, e.admitted, capacity, e.longestDelay)
			}
		})
	}
}

// A short job on the same machine looks most like such a quota.
func TestCrowdIsAdmittedAfterABriefShortage(t *testing.T) {
	simulate(t, workload{target: 95, viewer: 0.001, prebuffer: 5}, func(e *simulatedEdge) {
		e.arrive(300, time.Minute)
		for _, available := range []float64{0.2, 2} {
			e.mu.Lock()
			e.available = available
			e.mu.Unlock()
			<-time.After(time.Second)
		}
		e.arrive(700, 5*time.Second)
		if e.failed > 0 || e.longestDelay < maxDelay {
			t.Errorf("%d refused after a delay of %v", e.failed, e.longestDelay)
		}
	})
}

// A crowd that is a little too large looks most like one that fits.
func TestSuddenCrowdDoesNotOverfillAnIdleEdge(t *testing.T) {
	for _, w := range []workload{
		{viewer: 0.001}, {viewer: 0.001, prebuffer: 5, handshake: 0.001}, {viewer: 0.002, prebuffer: 1.5},
		{viewer: 0.001, prebuffer: 3, lead: time.Second / 2},
		{viewer: 0.0004, isContinuous: true}, {viewer: 0.002, prebuffer: 1, isContinuous: true},
		{viewer: 0.0004, prebuffer: 1, lead: 200 * time.Millisecond, isContinuous: true},
		{viewer: 0.0004, prebuffer: 1, lead: 400 * time.Millisecond, isContinuous: true},
		{viewer: 0.0004, prebuffer: 0.5, keyframes: 0.2, isContinuous: true},
	} {
		w.target = 95
		capacity := int(2 / w.viewer)
		simulate(t, w, func(e *simulatedEdge) {
			e.arrive(capacity*3/2, 0)
			if e.admitted > capacity || e.admitted < capacity*2/3 || e.longestDelay > 1500*time.Millisecond {
				t.Errorf("%+v: %d viewers of %d, and media was %v late", w, e.admitted, capacity, e.longestDelay)
			}
		})
	}
}

func TestSaturatedEdgeRefusesQuicklyAndIsUnready(t *testing.T) {
	simulate(t, workload{target: 50, inputs: 1.5}, func(e *simulatedEdge) {
		if err := e.Ready(); err != nil {
			t.Errorf("after 6 s: %v", err)
		}
		e.arrive(10, 0)
		if e.failed != 10 || e.longestWait > standingTimeout {
			t.Errorf("%d refused after %v", e.failed, e.longestWait)
		}
		const want = "cpu at 75 % of at most 50, with a queueing delay of 0s"
		if s := e.Status(); e.Ready() == nil || s.Why != want || *s.CPU != 75 {
			t.Errorf("ready: %v; status %+v", e.Ready(), s)
		}
		e.SetLimits(Limits{CPU: 95})
		<-time.After(interval)
		e.arrive(10, 0)
		if e.admitted != 10 || e.Ready() != nil || e.Reason() != "" {
			t.Errorf("with a higher target: %d admitted, %v, %q", e.admitted, e.Ready(), e.Reason())
		}
	})
}

func TestStarvation(t *testing.T) {
	for inputs, want := range map[float64]bool{2: false, 3: true} {
		simulate(t, workload{inputs: inputs}, func(e *simulatedEdge) {
			if e.IsStarved() != want {
				t.Errorf("a demand of %v CPUs: starved is %v", inputs, !want)
			}
		})
	}
}
