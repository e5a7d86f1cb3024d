package agent

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestCheckLine(t *testing.T) {
	o := fastOptions()
	o.RTSP, o.HTTP = "127.0.0.1:1", "127.0.0.1:2"
	f := func(rtsp, web error, draining bool, cpu float64, want string) {
		t.Helper()
		a := newTestAgent(t, o, newFakePeers())
		a.recordProbe(a.services[0], rtsp, 0, time.Now())
		a.recordProbe(a.services[1], web, 0, time.Now())
		a.draining, a.host.cpu = draining, cpu
		if got := a.checkLine(); got != want {
			t.Errorf("rtsp %v, http %v, draining %v, CPU %v: %q, want %q", rtsp, web, draining, cpu, got, want)
		}
	}
	dead := errors.New("no\nanswer, #1")
	f(nil, nil, false, 0.25, "ready up 75%\n")
	f(nil, nil, false, 0, "ready up 100%\n")
	f(nil, nil, false, 1, "ready up 1%\n")
	f(nil, dead, false, 0.5, "ready up 50%\n")
	f(dead, dead, false, 0.5, "down #http is unhealthy: no answer   1\n")
	f(dead, dead, true, 0.5, "drain\n")
	f(nil, nil, true, 0.5, "drain\n")
	f(dead, errors.New(strings.Repeat("x", 1000)), false, 0,
		"down #http is unhealthy: "+strings.Repeat("x", 100-len("http is unhealthy: "))+"\n")
}

// Each agent-check client gets one line, even if it sends data first. Idle clients block others for at most a second.
func TestAgentCheck(t *testing.T) {
	t.Parallel()
	server, o := newSilentServer(t), fastOptions()
	o.HTTP, o.AgentCheck = server.Addr().String(), "127.0.0.1:0"
	a := runAgent(t, o, newFakePeers())
	ask := func(say string) (string, error) {
		c, err := net.Dial("tcp", a.CheckAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports the error
		io.WriteString(c, say)                           //nolint:errcheck // the read reports the error
		b, err := io.ReadAll(c)
		return string(b), err
	}
	for _, say := range []string{"", "weir\n"} {
		if got, err := ask(say); err != nil || !strings.HasPrefix(got, "ready up ") || !strings.HasSuffix(got, "%\n") {
			t.Errorf("after %q: %q, %v", say, got, err)
		}
	}
	for range maxChecks + 1 { // clients that keep their connections open
		c, err := net.Dial("tcp", a.CheckAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if got, err := ask(""); err != nil || !strings.HasPrefix(got, "ready up ") {
		t.Errorf("beside idle clients: %q, %v", got, err)
	}
}
