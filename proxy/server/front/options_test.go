package front

import (
	"flag"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestFlags(t *testing.T) {
	f := func(args string, want Options) {
		t.Helper()
		fs := flag.NewFlagSet("weir", flag.ContinueOnError)
		o := Flags(fs)
		if err := fs.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(*o, want) || o.Validate() != nil {
			t.Errorf("%q: %+v, %v, want %+v", args, *o, o.Validate(), want)
		}
	}
	def := Options{HTTP: ":8080", RTSP: ":8554", ClientAuth: "require", HTTP2Server: "weir",
		RequestTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, DrainDelay: 5 * time.Second,
		DrainTimeout: 5 * time.Minute}
	f("", def)
	f("-https.http2", def)
	http1 := def
	http1.DisableHTTP2 = true
	f("-https.http2=false", http1)
	other := def
	other.HTTP2Server = "go"
	f("-https.http2-server go", other)
	other.HTTP2Server = "nginx"
	if err := other.Validate(); err == nil || err.Error() != `-https.http2-server "nginx": must be go or weir` {
		t.Errorf("an unknown HTTP/2 server: %v", err)
	}
	def.HTTP, def.DrainDelay = "", 0
	f("-http= -drain.delay 0s", def)
	f("-http= -rtsp :1 -request-timeout 2s -idle-timeout 3s -drain.delay 4s -drain.timeout 0s",
		Options{
			ClientAuth: "require", RTSP: ":1", RequestTimeout: 2 * time.Second, IdleTimeout: 3 * time.Second,
			DrainDelay: 4 * time.Second, HTTP2Server: "weir",
		})
	f("-http= -rtsp= -https :1 -rtsps :2 -tls.cert a.pem -tls.key b.pem -drain.delay 0s",
		Options{ClientAuth: "require", HTTPS: ":1", RTSPS: ":2", Cert: "a.pem", Key: "b.pem", HTTP2Server: "weir",
			RequestTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, DrainTimeout: 5 * time.Minute})
}

func TestFlagHelpIsShort(t *testing.T) {
	fs := flag.NewFlagSet("weir", flag.ContinueOnError)
	Flags(fs)
	fs.VisitAll(func(f *flag.Flag) {
		if f.Usage == "" || strings.Count(f.Usage, ". ") > 1 {
			t.Errorf("the help of -%s is not one or two sentences: %q", f.Name, f.Usage)
		}
	})
}

// Validate reports all errors at once, in a stable order.
func TestValidate(t *testing.T) {
	f := func(o Options, want string) {
		t.Helper()
		for range 20 {
			got := "<nil>"
			if err := o.Validate(); err != nil {
				got = err.Error()
			}
			if got != want {
				t.Fatalf("%+v: %q, want %q", o, got, want)
			}
		}
	}
	f(Options{ClientAuth: "require", RTSP: ":1", RequestTimeout: 1, IdleTimeout: 1}, "<nil>")
	f(Options{HTTP: ":1", RequestTimeout: 1, IdleTimeout: 1}, "<nil>")
	f(Options{ClientAuth: "require", HTTPS: ":1", Cert: "a", Key: "b", RequestTimeout: 1, IdleTimeout: 1}, "<nil>")
	f(Options{RTSPS: ":1", Cert: "a", Key: "b", RequestTimeout: 1, IdleTimeout: 1}, "<nil>")
	f(Options{RTSPS: ":1", Cert: "a", RequestTimeout: 1, IdleTimeout: 1}, "-tls.key is empty: -https and -rtsps need it")
	f(Options{ClientAuth: "require", HTTPS: ":1"}, strings.Join([]string{
		"-tls.cert is empty: -https and -rtsps need it",
		"-tls.key is empty: -https and -rtsps need it",
		"-request-timeout 0s: must be more than 0",
		"-idle-timeout 0s: must be more than 0",
	}, "\n"))
	f(Options{RequestTimeout: 1, IdleTimeout: 1}, "-http, -rtsp, -https and -rtsps are all empty: set at least one")
	f(Options{RequestTimeout: -1, DrainDelay: -2, DrainTimeout: -3 * time.Second}, strings.Join([]string{
		"-http, -rtsp, -https and -rtsps are all empty: set at least one",
		"-request-timeout -1ns: must be more than 0",
		"-idle-timeout 0s: must be more than 0",
		"-drain.delay -2ns: must not be negative",
		"-drain.timeout -3s: must not be negative",
	}, "\n"))
}

// The error for a port in use names the flag, and the other listeners are closed.
func TestBusyPort(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	f := func(o Options, want string) {
		t.Helper()
		_, err := New(Config{
			Options: o, Handler: proxy.Refuse, Gate: proxy.Open, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
		})
		if err == nil || err.Error() != want {
			t.Errorf("New: %v, want %s", err, want)
		}
	}
	addr := busy.Addr().String()
	f(Options{RTSP: addr}, "listen for rtsp on "+addr+": bind: address already in use (choose another with -rtsp)")
	f(Options{HTTP: addr}, "listen for http on "+addr+": bind: address already in use (choose another with -http)")
	f(Options{HTTP: "nonsense"},
		"listen for http on nonsense: address nonsense: missing port in address (choose another with -http)")

	free := proxytest.ClosedAddr(t)
	f(Options{RTSP: free, HTTP: addr},
		"listen for http on "+addr+": bind: address already in use (choose another with -http)")
	l, err := net.Listen("tcp", free)
	if err != nil {
		t.Fatalf("the other port is still bound: %v", err)
	}
	l.Close()
}

// The front works with only HTTP or only RTSP enabled.
func TestOneProtocol(t *testing.T) {
	t.Parallel()
	d := startFront(t, fakeHandler{}, func(c *Config) { c.HTTP = "" })
	if d.HTTPAddr() != nil {
		t.Errorf("HTTP on %v", d.HTTPAddr())
	}
	if res := d.sendRTSP(t, options).readRTSP(); res.Code != 200 {
		t.Errorf("OPTIONS = %d", res.Code)
	}
	d = startFront(t, fakeHandler{http: serveOK}, func(c *Config) { c.RTSP = "" })
	if d.RTSPAddr() != nil {
		t.Errorf("RTSP on %v", d.RTSPAddr())
	}
	if res, _ := d.sendHTTP(t, get).readHTTP(); res.StatusCode != 200 {
		t.Errorf("GET = %d", res.StatusCode)
	}
}
