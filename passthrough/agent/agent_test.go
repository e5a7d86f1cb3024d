package agent

import (
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// Reports follow an origin's death and recovery, with one bit per service.
func TestAgentReportsHealth(t *testing.T) {
	server, ear := httpOrigin(t), newFakePeers()
	o := fastOptions()
	o.RTSP, o.HTTP = hostOf(server.URL()), hostOf(server.HTTPURL())
	o.Probes = listFlag{"rtsp=describe:/live/clock", "http=http:/hello.txt=200"}
	a := runAgent(t, o, ear)
	ear.await(t, "both services well", func(r report.Report) bool { return r.Well == 0b11 })
	if err := a.Ready(); err != nil {
		t.Errorf("ready: %v", err)
	}
	server.Die()
	ear.await(t, "both services unwell", func(r report.Report) bool { return r.Well == 0 })
	err, degraded := a.Ready().(proxy.DegradedError)
	if !degraded || !strings.Contains(string(err), "rtsp is unhealthy: describe probe: ") ||
		!strings.Contains(string(err), "; http is unhealthy: ") {
		t.Errorf("ready: %v", a.Ready())
	}
	if err := server.Revive(); err != nil {
		t.Fatal(err)
	}
	ear.await(t, "both services well again", func(r report.Report) bool { return r.Well == 0b11 })
}

// The agent's probes accept untrusted certificates.
func TestAgentProbesTLS(t *testing.T) {
	web := httptest.NewTLSServer(http.NotFoundHandler())
	defer web.Close()
	plain := newSilentServer(t)
	f := func(addr, probe string, ok bool) {
		t.Helper()
		o := fastOptions()
		o.HTTPS, o.Probes, o.Timeout = addr, listFlag{probe}, 10*time.Second
		a := newTestAgent(t, o, newFakePeers())
		ctx, cancel := context.WithTimeout(t.Context(),
			map[bool]time.Duration{true: 10 * time.Second, false: 100 * time.Millisecond}[ok])
		defer cancel()
		if err := a.services[0].probe.Do(ctx, a.services[0].target); (err == nil) != ok {
			t.Errorf("%s of %s: %v", probe, addr, err)
		}
	}
	f(hostOf(web.URL), "https=tcp", true)
	f(hostOf(web.URL), "https=http:/=404", true)
	f(plain.Addr().String(), "https=tcp", false)
}

// A service that has never responded is reported unhealthy from the start, not only after -fall failures.
func TestUnhealthyUntilFirstSuccess(t *testing.T) {
	ear, o := newFakePeers(), fastOptions()
	o.RTSP = proxytest.ClosedAddr(t)
	o.Check = time.Hour // only one probe runs during the test
	a := newTestAgent(t, o, ear)
	a.probe(t.Context(), a.services[0])
	f := func(probes string, want uint32) {
		t.Helper()
		for _, p := range probes {
			a.recordProbe(a.services[0], map[rune]error{'-': io.EOF}[p], 0, time.Now())
		}
		if r := a.report(); r.Well != want {
			t.Errorf("after %s: %+v", probes, r)
		}
	}
	f("", 0)
	f("+", 0)
	f("+", 1)
	f("--", 1)
	f("-", 0)
	f("+-+", 0)
	f("+", 1)
	a = newTestAgent(t, o, ear)
	f("+", 1) // a successful first probe suffices
}

// The admin API takes the origin out of rotation and puts it back.
func TestAgentDrains(t *testing.T) {
	server, ear := httpOrigin(t), newFakePeers()
	o := fastOptions()
	o.RTSP = hostOf(server.URL())
	a := runAgent(t, o, ear)
	ear.await(t, "well", func(r report.Report) bool { return r.Well == 1 && !r.Draining })
	post := func(path, want string) {
		t.Helper()
		w := httptest.NewRecorder()
		a.Routes().ServeHTTP(w, httptest.NewRequest("POST", path, nil))
		if w.Code != 200 || w.Body.String() != want {
			t.Errorf("POST %s: %d %q", path, w.Code, w.Body)
		}
	}
	post("/drain", "{\"draining\":true}\n")
	ear.await(t, "draining told", func(r report.Report) bool { return r.Draining && r.Well == 1 })
	if _, ttl, _ := ear.lastReport(); ttl != drainTTL {
		t.Errorf("it counts for %v", ttl)
	}
	if err := a.Ready(); err == nil || err.Error() != "draining" {
		t.Errorf("ready while draining: %v", err)
	}
	post("/ready", "{\"draining\":false}\n")
	ear.await(t, "back told", func(r report.Report) bool { return !r.Draining && r.Well == 1 })
	if _, ttl, _ := ear.lastReport(); ttl != report.TTL || a.Ready() != nil {
		t.Errorf("it counts for %v, ready %v", ttl, a.Ready())
	}
	w := httptest.NewRecorder()
	if a.Routes().ServeHTTP(w, httptest.NewRequest("GET", "/drain", nil)); w.Code != 405 {
		t.Errorf("GET /drain: %d", w.Code)
	}
}

// Large changes are reported immediately, and small ones within two seconds.
func TestReportTiming(t *testing.T) {
	o := fastOptions()
	o.HTTP, o.Capacity = "127.0.0.1:1", 100
	now := time.Now()
	f := func(since time.Duration, sessions, later int, cpu float64, want bool) {
		t.Helper()
		a := newTestAgent(t, o, newFakePeers())
		a.host.sessions = sessions
		a.publish(now)
		a.host.sessions, a.host.cpu = later, cpu
		if got := a.isReportDue(now.Add(since)); got != want {
			t.Errorf("%v after: %d and then %d sessions, CPU %v: due %v", since, sessions, later, cpu, got)
		}
	}
	f(time.Second, 50, 50, 0, false)
	f(2*time.Second, 50, 50, 0, true)
	f(time.Second, 50, 54, 0, false)
	f(time.Second, 50, 55, 0, true)
	f(time.Second, 50, 45, 0, true)
	f(time.Second, 0, 1, 0, true)
	f(time.Second, 50, 50, 0.59, false)
	f(time.Second, 50, 50, 0.61, true)
}

func TestAgentLoad(t *testing.T) {
	f := func(m hostStats, capacity int, bandwidth proxy.BitRate, want float64) {
		t.Helper()
		a := &Agent{opts: Options{Capacity: capacity, Bandwidth: bandwidth}, host: m}
		if got := a.load(); got != want {
			t.Errorf("load of %+v with %d and %v = %v, want %v", m, capacity, bandwidth, got, want)
		}
	}
	f(hostStats{}, 0, 0, 0)
	f(hostStats{cpu: 0.5, pressure: 0.25}, 0, 0, 0.5)
	f(hostStats{cpu: 0.25, pressure: 0.75}, 0, 0, 0.375)
	f(hostStats{sessions: 90, rate: 1e9}, 0, 0, 0)
	f(hostStats{sessions: 90, rate: 1e9, cpu: 0.1}, 100, 0, 0.9)
	f(hostStats{sessions: 90, rate: 95e7}, 100, 1e9, 0.95)
	f(hostStats{sessions: 200}, 100, 0, 1)
}

func TestMeter(t *testing.T) {
	var m hostUsageMeter
	at := time.Now()
	f := func(busy, total, sent uint64, hasSent bool, cpu float64, rate proxy.BitRate) {
		t.Helper()
		at = at.Add(time.Second)
		got := m.add(hostCounters{at: at, cpu: cpuTime{busy, total}, sent: sent, hasSent: hasSent})
		if math.Abs(got.cpu-cpu) > 1e-9 || got.rate != rate {
			t.Errorf("busy %d of %d, sent %d: %+v, want %v and %v", busy, total, sent, got, cpu, rate)
		}
	}
	f(100, 1000, 5000, true, 0, 0) // the first reading is cumulative since boot and yields no rate
	f(150, 1100, 6000, true, 0.5, 8000)
	f(150, 1200, 6000, true, 0.5-0.5/3, 5333)
	f(150, 0, 0, false, 0.5-0.5/3, 5333) // counters are unavailable
	f(400, 1400, 1e12, true, 0.5-0.5/3, 5333)
	f(100, 1500, 10, true, 0.5-0.5/3, 5333) // the counters were reset
}

// The status shows unknown values as null rather than zero.
func TestAgentStatus(t *testing.T) {
	o := fastOptions()
	o.HTTP = "127.0.0.1:1"
	a := newTestAgent(t, o, newFakePeers())
	s := a.Status().(Status)
	if s.Sessions != nil || s.Told != nil || s.Services[0].State != "idle" {
		t.Errorf("before: %+v", s)
	}
	if err, ok := a.Ready().(proxy.DegradedError); !ok || err != "http has not been probed yet" {
		t.Errorf("ready before: %v", a.Ready())
	}
	a.host = hostStats{sessions: 3, counted: true}
	a.recordProbe(a.services[0], nil, 0, time.Now())
	a.publish(time.Now())
	s = a.Status().(Status)
	if s.Sessions == nil || *s.Sessions != 3 || s.Told == nil || s.Told.Sessions != 3 || s.Services[0].State != "up" {
		t.Errorf("after: %+v", s)
	}
}
