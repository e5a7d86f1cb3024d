package health

import (
	"math"
	"testing"
	"time"
)

// epoch is the start time of the health tests.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func at(d time.Duration) time.Time { return epoch.Add(d) }

func wantState(t testing.TB, what string, h *Health, now time.Time, want string) {
	t.Helper()
	h.EndEjection(now)
	if got := h.State(); got != want {
		t.Errorf("%s: %s, want %s", what, got, want)
	}
}

func TestHealthOfDials(t *testing.T) {
	var h Health
	wantState(t, "at first", &h, epoch, Idle)
	h.DialWorked(epoch)
	wantState(t, "after a dial", &h, epoch, Up)
	h.DialFailed(epoch, true)
	wantState(t, "after one that failed", &h, at(time.Hour), Down)
	h.Probed(true, true, epoch, 2, 3)
	wantState(t, "after one good probe", &h, epoch, Down)
	h.Probed(false, false, epoch, 2, 3)
	h.Probed(true, true, epoch, 2, 3)
	wantState(t, "after good, bad, good", &h, epoch, Down)
	h.Probed(true, true, at(time.Second), 2, 3)
	wantState(t, "after two good ones", &h, epoch, Up)
	h.DialFailed(epoch, true)
	h.DialWorked(epoch)
	wantState(t, "when the last resort worked", &h, epoch, Up)
}

func TestHealthOfProbes(t *testing.T) {
	var h Health
	h.Probed(true, true, epoch, 2, 3)
	wantState(t, "one good probe", &h, epoch, Up)
	if d := h.NextInterval(time.Minute); d < 54*time.Second || d > 66*time.Second {
		t.Errorf("next probe after %v, although the origin is healthy", d)
	}
	h.Probed(false, false, epoch, 2, 3)
	h.Probed(false, false, epoch, 2, 3)
	wantState(t, "two bad probes", &h, epoch, Up)
	if d := h.NextInterval(time.Minute); d < 10*time.Second || d > 14*time.Second {
		t.Errorf("next probe after %v, though the last one was bad", d)
	}
	h.Probed(true, true, epoch, 2, 3)
	h.Probed(false, false, epoch, 2, 3)
	h.Probed(false, false, epoch, 2, 3)
	wantState(t, "a good one between", &h, epoch, Up)
	h.Probed(false, false, epoch, 2, 3)
	wantState(t, "three bad ones", &h, epoch, Down)
	h.DialWorked(epoch)
	wantState(t, "a dial where probes could not dial", &h, epoch, Up)
	for range 3 {
		h.Probed(false, true, epoch, 2, 3)
	}
	h.DialWorked(epoch)
	wantState(t, "a dial where probes could dial, too", &h, epoch, Down)
	h = Health{Down: true}
	if h.WeightFactor(at(time.Hour), time.Minute) != 1 {
		t.Error("slow start before it has recovered once")
	}
}

// An origin that crashed with active sessions and restarted is not left ejected, and repeated restarts do not lengthen
// its ejections.
func TestRestartClearsEjection(t *testing.T) {
	var h Health
	now := epoch
	for range 20 {
		for range MaxFailures {
			h.Failed(now, 0, true)
		}
		wantState(t, "after its sessions have ended", &h, now, Ejected)
		h.DialFailed(now, true)
		wantState(t, "when nobody is there", &h, now, Down)
		now = now.Add(time.Second)
		h.Probed(true, true, now, 1, 3)
		wantState(t, "when it is back", &h, now, Up)
	}
	if h.ejections > 0 {
		t.Errorf("%d ejections are not forgiven", h.ejections)
	}
}

func TestHealthWithoutProbes(t *testing.T) {
	var h Health
	h.DialFailed(epoch, false)
	wantState(t, "after the dial", &h, at(4*time.Second), Ejected)
	h.DialFailed(at(4*time.Second), false) // a failed last-resort dial does not extend the ejection
	wantState(t, "after 5 s", &h, at(5*time.Second), Up)
	h.DialFailed(at(5*time.Second), false)
	wantState(t, "again", &h, at(14*time.Second), Ejected)
	h.DialWorked(at(14 * time.Second))
	wantState(t, "after a dial that worked", &h, at(14*time.Second), Up)
}

// failUntilEjected records failures until the origin is ejected, and returns the length of the ejection.
func failUntilEjected(t testing.TB, h *Health, now time.Time) time.Duration {
	t.Helper()
	h.EndEjection(now)
	for i := range MaxFailures {
		if ejected := h.Failed(now, 0, true); ejected != (i == MaxFailures-1) {
			t.Fatalf("failure %d: ejected = %v", i+1, ejected)
		}
	}
	return h.ejectedUntil.Sub(now)
}

func TestEjectionGrowsAndIsForgiven(t *testing.T) {
	var h Health
	now := epoch
	f := func(want time.Duration) {
		t.Helper()
		if got := failUntilEjected(t, &h, now); got != want {
			t.Errorf("ejected for %v, want %v", got, want)
		}
		now = h.ejectedUntil
	}
	f(5 * time.Second)
	f(10 * time.Second)
	f(20 * time.Second)
	f(40 * time.Second)
	f(80 * time.Second)
	f(160 * time.Second)
	f(5 * time.Minute)
	f(5 * time.Minute)
	now = now.Add(4 * time.Minute) // four of the eight ejections decay
	f(80 * time.Second)
	now = now.Add(time.Hour)
	f(5 * time.Second)
}

func TestConsecutiveFailures(t *testing.T) {
	var h Health
	h.Failed(epoch, 0, true)
	h.Failed(epoch, 0, true)
	h.Succeeded()
	h.Failed(epoch, 0, true)
	h.Failed(epoch, 0, true)
	wantState(t, "a success between four failures", &h, epoch, Up)
	h.Failed(at(time.Minute), 0, true)
	wantState(t, "failures of long ago", &h, at(time.Minute), Up)
	h.Failed(at(time.Minute), 0, true)
	if h.Failed(at(time.Minute), 0, false) {
		t.Error("ejected though the pool cannot do without it")
	}
	if !h.Failed(at(time.Minute), 0, true) {
		t.Error("not ejected once the pool can")
	}
	wantState(t, "in the end", &h, at(time.Minute), Ejected)
	h.DialWorked(at(time.Minute))
	wantState(t, "a dial that worked says nothing of answers", &h, at(time.Minute), Ejected)
	if h.Failed(at(time.Minute), 0, true) {
		t.Error("ejected twice at once")
	}
	h = Health{}
	for i := range 20 {
		if ejected := h.Failed(epoch, 200, true); ejected != (i == 19) {
			t.Errorf("failure %d beside 200 working sessions: ejected = %v, want it at the twentieth", i+1, ejected)
		}
	}
}

func TestSlowStart(t *testing.T) {
	var h Health
	f := func(after time.Duration, want float64) {
		t.Helper()
		if got := h.WeightFactor(at(after), 30*time.Second); math.Abs(got-want) > 1e-9 {
			t.Errorf("share %v after its return = %v, want %v", after, got, want)
		}
	}
	h.Probed(true, true, epoch, 1, 1)
	f(0, 1) // no slow start at startup
	h.DialFailed(epoch, true)
	h.Probed(true, true, epoch, 1, 1)
	f(0, 0.1)
	f(10*time.Second, 0.4)
	f(15*time.Second, 0.55)
	f(30*time.Second, 1)
	f(time.Hour, 1)
	if got := h.WeightFactor(epoch, 0); got != 1 {
		t.Errorf("share without slow start = %v", got)
	}
	h = Health{}
	until := epoch.Add(failUntilEjected(t, &h, epoch))
	h.EndEjection(until.Add(3 * time.Second))
	f(8*time.Second, 0.19)
}
