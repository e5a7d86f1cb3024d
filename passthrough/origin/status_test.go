package origin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestFailIsRemembered(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	core, logs := observer.New(zap.DebugLevel)
	b := balancerWithLog(t, zap.New(core), "-source",
		"/cam=rtsp://admin:s3%2Fcr@"+addr+"/user=a_password=s3cr?key=s3cr")
	l := dial(t, b, proxy.DialRequest{Path: "/cam"})
	for range 2 * health.MaxFailures {
		l.Fail(fmt.Errorf("describe %s as admin:s3/cr: 401", l.URL))
	}
	l.Fail(context.Canceled) // canceled by the viewer
	s := status(b)[0]
	if s.LastError == "" || strings.Contains(s.LastError, "s3") || s.LastErrorAt.IsZero() || s.Failures != 0 ||
		s.State != "up" {
		t.Errorf("status = %+v, want a last error without secrets, and that the only origin is not ejected", s)
	}
	for _, e := range logs.All() {
		if text := fmt.Sprint(e.Message, e.ContextMap()); strings.Contains(text, "s3") {
			t.Errorf("logged: %s", text)
		}
	}
	if got := logs.FilterMessage("origin failed").FilterLevelExact(zap.DebugLevel).Len(); got != 2*health.MaxFailures {
		t.Errorf("%d lines about the link, want %d at debug", got, 2*health.MaxFailures)
	}
}

func TestOnlyStateChangesAreLogged(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	b := balancerWithLog(t, zap.New(core), "-origin", "rtsp://u:s3cr@a", "-origin", "rtsp://b")
	b.table.setProbing(true)
	a := b.table.all()[0]
	for range 3 {
		b.recorder.recordDial(a, errors.New("no route as s3cr"), true)
	}
	for range 3 {
		b.recorder.recordProbe(a, nil, true, time.Millisecond)
	}
	for range 5 {
		b.recorder.recordFailure(a, errors.New("reset"))
	}
	var got []string
	for _, e := range logs.All() {
		reason, _ := e.ContextMap()["reason"].(string)
		got = append(got, strings.TrimSpace(e.Message+" "+reason))
	}
	if want := "origin down no route as ***; origin up; origin ejected reset"; strings.Join(got, "; ") != want {
		t.Errorf("logged %q, want %q", strings.Join(got, "; "), want)
	}
}

// At most half of each pool is ejected, even if an origin is in several pools.
func TestHalfOfAPoolStays(t *testing.T) {
	f := func(want int, origins ...string) {
		t.Helper()
		var args []string
		for _, o := range origins {
			args = append(args, "-origin", o)
		}
		b := balancer(t, args...)
		got := 0
		for _, o := range b.table.all() {
			for range health.MaxFailures {
				b.recorder.recordFailure(o, errors.New("reset"))
			}
			if o.health.State() == health.Ejected {
				got++
			}
		}
		if got != want {
			t.Errorf("%d of %q ejected, want %d", got, origins, want)
		}
	}
	f(0, "http://a")
	f(1, "http://a", "http://b")
	f(1, "http://a", "http://b", "http://c")
	f(2, "http://a", "http://b", "http://c", "http://d")
	f(2, "http://a", "http://b", "rtsp://a", "rtsp://b")
	f(0, "http://a#path=/x,path=/y", "http://b#path=/x,path=/z")
}

// Only consecutive failures eject an origin. Errors caused by viewers do not count, and dial errors are not counted
// twice.
func TestSuccessResetsFailures(t *testing.T) {
	b := balancer(t, "-origin", "http://a", "-origin", "http://b")
	a := b.table.all()[0]
	for range 2 * health.MaxFailures {
		b.recorder.recordFailure(a, errors.New("answer 502"))
		b.recorder.recordFailure(a, fmt.Errorf("get: %w", context.Canceled))
		b.recorder.recordFailure(a, fmt.Errorf("get: %w", &dialError{"a:80", errors.New("no route")}))
		b.recorder.recordSuccess(a)
	}
	if s := status(b)[0]; s.State != "up" || s.Ejections != 0 || s.LastError != "answer 502" {
		t.Errorf("status = %+v, want up", s)
	}
}

func TestReady(t *testing.T) {
	var degraded proxy.DegradedError
	if err := balancer(t).Ready(); !errors.As(err, &degraded) {
		t.Errorf("without an origin: %v, want degraded", err)
	}
	if err := balancer(t).Usable(); err == nil || errors.As(err, &degraded) {
		t.Errorf("usable without an origin: %v, want a plain error", err)
	}
	if err := balancer(t, "-source", "/cam=rtsp://c").Usable(); err != nil {
		t.Errorf("usable with a source only: %v", err)
	}
	b := balancer(t, "-origin", "rtsp://u:s3cr@a", "-origin", "rtsp://b", "-origin", "http://w#path=/vod",
		"-source", "/cam=rtsp://c")
	b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		return nil, errors.New("no route as s3cr to " + addr)
	}
	f := func(what, ready, usable string) {
		t.Helper()
		err := b.Ready()
		if fmt.Sprint(err) != ready || err != nil && !errors.As(err, &degraded) {
			t.Errorf("%s: ready = %v, want %s", what, err, ready)
		}
		if err := b.Usable(); fmt.Sprint(err) != usable || errors.As(err, &degraded) {
			t.Errorf("%s: usable = %v, want %s", what, err, usable)
		}
	}
	f("before the first dial", "<nil>", "<nil>")
	all := b.table.all()
	_, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/cam"})
	wantRefusal(t, err, proxy.OriginDown, 5*time.Second)
	cam := "no origin for source /cam: c:554 ejected (origin c:554: no route as s3cr to c:554)"
	f("a dead camera", cam, "<nil>")
	for range b.opts.Fall {
		b.recorder.recordProbe(all[2], errors.New("http probe: status 503"), true, time.Second)
		b.recorder.recordProbe(all[1], errors.New("rtsp probe: EOF"), true, time.Second)
	}
	isHTTP := "no origin for http /vod: w:80 down (http probe: status 503)"
	f("a pool that is gone", isHTTP+"; "+cam, "<nil>")
	_, err = b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/x"})
	wantRefusal(t, err, proxy.OriginDown, 5*time.Second)
	rtsp := "no origin for rtsp /: a:554 ejected (origin a:554: no route as *** to a:554), b:554 down (rtsp probe: EOF)"
	f("all gone", rtsp+"; "+isHTTP+"; "+cam, rtsp+"; "+isHTTP)
}

func TestStatusMarshals(t *testing.T) {
	b := balancer(t, "-origin", "rtsp://u:s3cr@a/x#weight=2", "-origin",
		"https://u:s3cr@b#path=/vod,header=X-Key: s3cr,probe=hls:/x?s3cr", "-source",
		"/cam=rtsp://u:s3cr@c/s3cr?s3cr")
	text, err := json.Marshal(b.Status())
	if err != nil {
		t.Fatal(err)
	}
	counts := `"state":"idle","dials":0,"failures":0,"ejections":0,`
	probes := `"probes":0,"probe_failures":0,"last_probe_s":0}`
	want := `{"origins":[{"name":"a:554/x","scheme":"rtsp","pools":["/"],"weight":2,"sessions":0,` + counts +
		`"probe":"rtsp",` + probes +
		`,{"name":"b:443","scheme":"https","pools":["/vod"],"weight":1,"sessions":0,` + counts + `"probe":"hls",` +
		probes +
		`,{"name":"c:554","scheme":"rtsp","path":"/cam","weight":1,"sessions":0,` + counts + `"probe":"rtsp",` +
		probes + `]}`
	if string(text) != want {
		t.Errorf("status = %s\nwant     %s", text, want)
	}
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	b := NewBalancer(parse(t, "-origin", "rtsp://a", "-origin", "rtsp://b", "-origin", "rtsp://c"), reg, zap.NewNop())
	all := b.table.all()
	b.table.setProbing(true)
	b.recorder.recordDial(all[0], errors.New("no route"), true)
	b.recorder.recordDial(all[1], nil, true)
	all[1].acquire()
	b.recorder.recordProbe(all[0], errors.New("no route"), true, 0)
	for range health.MaxFailures {
		b.recorder.recordFailure(all[1], errors.New("reset"))
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := strings.TrimPrefix(f.GetName(), "weir_passthrough_")
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	want := map[string]float64{"origin_dials_total": 2, "origin_dial_failures_total": 1, "origin_probes_total": 1,
		"origin_probe_failures_total": 1,
		"origin_ejections_total":      1, "resumed_total": 0, "hedged_total": 0, "missing_sought_total": 0,
		"missing_found_total": 0, "playlists_back_total": 0, "playlists_withheld_total": 0, "origin_sessions": 1,
		"origins up": 0, "origins down": 1, "origins ejected": 1, "origins idle": 1,
		"origin_up a:554 ": 0, "origin_up b:554 ": 0, "origin_up c:554 ": 1, "origin_in_use a:554 ": 0,
		"origin_in_use b:554 ": 1, "origin_in_use c:554 ": 0, "origin_maintenance a:554 ": 0,
		"origin_maintenance b:554 ": 0, "origin_maintenance c:554 ": 0}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("metrics = %v\nwant      %v", got, want)
	}
}
