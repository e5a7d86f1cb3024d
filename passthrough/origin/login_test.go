package origin

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A fakeCamera accepts OPTIONS without credentials, and DESCRIBE only with the right password.
type fakeCamera struct {
	password  atomic.Value // holds a string
	asked     atomic.Int64 // number of DESCRIBE requests
	off       atomic.Bool
	forbidden string // the end of a URL that is refused with any password
	uses403   bool   // for that URL and the right password, instead of 401
}

func (c *fakeCamera) dial(context.Context, string, string) (net.Conn, error) {
	if c.off.Load() {
		return nil, errors.New("no route")
	}
	near, far := net.Pipe()
	go c.serve(far)
	return near, nil
}

func (c *fakeCamera) serve(conn net.Conn) {
	defer conn.Close()
	for in := wire.NewReader(bufio.NewReader(conn)); ; {
		msg, err := in.Next()
		if err != nil {
			return
		}
		req := msg.(*wire.Request)
		res := &wire.Response{
			Code: 200, Phrase: "OK", Header: wire.Header{{Name: "CSeq", Value: req.Header.Get("CSeq")}},
		}
		if req.Method == "DESCRIBE" && !strings.HasSuffix(req.URL, "/s") {
			c.asked.Add(1)
			res.Code, res.Phrase = 404, "Not Found"
		} else if req.Method == "DESCRIBE" {
			c.asked.Add(1)
			knows := base64.StdEncoding.EncodeToString([]byte("admin:" + c.password.Load().(string)))
			isForbidden := c.forbidden != "" && strings.HasSuffix(req.URL, c.forbidden)
			isRight := strings.HasSuffix(req.Header.Get("Authorization"), knows)
			if isForbidden && isRight && c.uses403 {
				res.Code, res.Phrase = 403, "Forbidden"
			} else if isForbidden || !isRight {
				res.Code, res.Phrase = 401, "Unauthorized"
				res.Header.Add("WWW-Authenticate", `Basic realm="cam"`)
			}
		}
		if _, err := conn.Write(res.Append(nil)); err != nil {
			return
		}
	}
}

// gaugesBySource returns the values of a gauge, keyed by its source label.
func gaugesBySource(t *testing.T, reg prometheus.Gatherer, name string) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	proxytest.Must(t, err)
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name {
				values[m.GetLabel()[1].GetValue()] = m.GetGauge().GetValue()
			}
		}
	}
	return values
}

// A camera that rejects the edge's password is reported even without viewers. The problem is logged once, and logins
// are rare enough to avoid a lockout.
func TestSourceRefusesPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		reg := prometheus.NewPedanticRegistry()
		b := NewBalancer(parse(t, "-source", "/cam/7=rtsp://admin:old@192.0.2.7/s"), reg, zap.New(core))
		cam := &fakeCamera{}
		cam.password.Store("new")
		b.Dial = cam.dial
		proxytest.Background(t, b.Run)
		synctest.Wait()
		f := func(trouble string, up, refused float64) {
			t.Helper()
			if s := status(b)[0]; s.Trouble != trouble || (s.State == "up") != (trouble == "") {
				t.Errorf("status is %q and %s, want %q, and up only without trouble", s.Trouble, s.State, trouble)
			}
			if err := b.Ready(); (err != nil) != (trouble != "") ||
				err != nil && !strings.Contains(err.Error(), "source /cam/7 (192.0.2.7:554) refuses the password") {
				t.Errorf("Ready() = %v", err)
			}
			if got := gaugesBySource(t, reg, "weir_passthrough_origin_up")["/cam/7"]; got != up {
				t.Errorf("up is %v, want %v", got, up)
			}
			if got := gaugesBySource(t, reg, "weir_passthrough_origin_password_refused")["/cam/7"]; got != refused {
				t.Errorf("password_refused is %v, want %v", got, refused)
			}
		}
		f("refuses the password", 0, 1)
		time.Sleep(time.Hour)
		f("refuses the password", 0, 1)
		if n := cam.asked.Load(); n > 26 { // two requests per login, the first without credentials
			t.Errorf("it got %d requests in an hour", n)
		}
		const warning = "source failed"
		if got := logs.FilterMessage(warning).FilterLevelExact(zap.WarnLevel).Len(); got != 1 {
			t.Errorf("%d warnings, want 1", got)
		}
		cam.off.Store(true)
		time.Sleep(time.Minute)
		asked := cam.asked.Load()
		cam.off.Store(false)
		time.Sleep(2 * time.Second)
		if cam.asked.Load() == asked {
			t.Error("a recovered camera is not checked")
		}
		cam.password.Store("old")
		time.Sleep(rejectedLoginInterval + 10*time.Second)
		f("", 1, 0)
		if logs.FilterMessage("source idle").Len() != 1 {
			t.Error("the recovery is not logged")
		}
	})
}

// A wrong path is reported like a wrong password, and a corrected URL is checked by the next probe.
func TestCorrectedSourceRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := func(url string) Options { return parse(t, "-source", "/cam/7="+url) }
		b := NewBalancer(source("rtsp://admin:new@192.0.2.7/S"), prometheus.NewRegistry(), zap.NewNop())
		cam := &fakeCamera{}
		cam.password.Store("new")
		b.Dial = cam.dial
		proxytest.Background(t, b.Run)
		f := func(trouble string) {
			t.Helper()
			time.Sleep(missingStreamInterval + 6*time.Second)
			if got := status(b)[0].Trouble; got != trouble {
				t.Errorf("trouble is %q, want %q", got, trouble)
			}
		}
		f("has no such stream")
		proxytest.Must(t, b.Configure(source("rtsp://admin:old@192.0.2.7/s")))
		f("refuses the password")
		proxytest.Must(t, b.Configure(source("rtsp://admin:new@192.0.2.7/s")))
		f("")
	})
}

// An origin going down is logged as a warning, and its recovery as info. Its metrics exist throughout.
func TestOriginDownIsAWarning(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	reg := prometheus.NewPedanticRegistry()
	b := NewBalancer(parse(t, "-origin", "rtsp://u:s3cr@a", "-source", "/cam=rtsp://b"), reg, zap.New(core))
	b.table.setProbing(true)
	f := func(err error, up float64) {
		t.Helper()
		for range 3 {
			b.recorder.recordProbe(b.table.all()[0], err, true, time.Millisecond)
		}
		if got := gaugesBySource(t, reg, "weir_passthrough_origin_up"); len(got) != 2 || got[""] != up ||
			got["/cam"] != 1 {
			t.Errorf("up is %v, want %v for the origin", got, up)
		}
	}
	f(context.DeadlineExceeded, 0)
	f(nil, 1)
	b.table.drain("a:554", true, time.Now()) // a planned drain must not trigger an alert
	f(nil, 1)
	var got []string
	for _, e := range logs.All() {
		got = append(got, e.Level.String()+" "+e.Message)
	}
	if want := "warn origin down; info origin up"; strings.Join(got, "; ") != want {
		t.Errorf("logged %q, want %q", got, want)
	}
}
