package passthrough

import (
	"flag"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Each invalid option is reported with its flag name.
func TestRelayOptions(t *testing.T) {
	f := func(args string, want ...string) {
		t.Helper()
		fs := flag.NewFlagSet("", flag.ContinueOnError)
		build := Flags(fs)
		if err := fs.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		_, err := build(builtinEnv(proxytest.Env(t)))
		if (err == nil) != (len(want) == 0) {
			t.Errorf("%s: %v", args, err)
			return
		}
		for _, flag := range want {
			if !strings.Contains(err.Error(), flag) {
				t.Errorf("%s: %v, which does not name %s", args, err, flag)
			}
		}
	}
	f("")
	f("-passthrough.udp= -passthrough.flush-interval=0 -passthrough.timeout=100ms -passthrough.write-timeout=100ms")
	f("-passthrough.udp=20000", "-passthrough.udp")
	f("-passthrough.udp=5-5", "-passthrough.udp")
	f("-passthrough.udp=20000-70000", "-passthrough.udp")
	f("-passthrough.udp=0-10 -passthrough.flush-interval=2s", "-passthrough.udp", "-passthrough.flush-interval")
	f("-passthrough.flush-interval=-1ms -passthrough.write-timeout=1ms -passthrough.timeout=0",
		"-passthrough.flush-interval",
		"-passthrough.write-timeout", "-passthrough.timeout")
}

// The relay's readiness is that of its upstream.
func TestRelayReady(t *testing.T) {
	f := newScriptedOrigin(t)
	if err := newEdge(t, testOptions, f.url()).relay.Ready(); err != nil {
		t.Error(err)
	}
	env := proxytest.Env(t)
	env.Upstream = readyUpstream{err: proxy.DegradedError("one is down")}
	r, err := New(testOptions, builtinEnv(env))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Ready(); err != proxy.DegradedError("one is down") {
		t.Errorf("ready: %v", err)
	}
}

type readyUpstream struct {
	proxy.Upstream
	proxy.NoOrigins
	err error
}

func (u readyUpstream) Usable() error { return u.err }
