//go:build e2e && unix

package node

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A sessionGate forwards RTSP connections to a camera, and applies a policy to a SETUP beside another session.
type sessionGate struct {
	camera, policy string // the policy is "refuses", "drops", or anything else to allow both

	mu       sync.Mutex
	session  net.Conn // the last one, until its TEARDOWN
	overlaps int
}

func (g *sessionGate) serve(edge net.Conn) {
	defer edge.Close()
	camera, err := net.Dial("tcp", g.camera)
	if err != nil {
		return
	}
	defer camera.Close()
	go io.Copy(edge, camera)
	defer g.admit(edge, "TEARDOWN ")
	for b := make([]byte, 4096); ; {
		n, err := edge.Read(b)
		if err != nil || !g.admit(edge, string(b[:n])) {
			return
		}
		camera.Write(b[:n]) // after a failure, the edge gets no response
	}
}

func (g *sessionGate) admit(edge net.Conn, request string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.session == edge && strings.Contains(request, "TEARDOWN ") {
		g.session = nil
	}
	if g.session == edge || !strings.HasPrefix(request, "SETUP ") {
		return true
	}
	if g.session != nil {
		g.overlaps++
		if g.policy == "refuses" {
			return false
		}
		if g.policy == "drops" {
			g.session.Close()
		}
	}
	g.session = edge
	return true
}

func (g *sessionGate) takeOverlaps() (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n, g.overlaps = g.overlaps, 0
	return n
}

// The sessions of two processes overlap unless the source is known to be exclusive. What the first upgrade shows about
// that reaches all later processes.
func TestUpgradeOverlapsSessionsUnlessExclusive(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		options     string
		overlapping int // how many upgrades open a second session
	}{
		"allows": {"", 3}, "refuses": {"", 1}, "drops": {"", 1}, "max": {",max=1", 0}, "unprobed": {",probe=off", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			camera := edgetest.Origin(t, origintest.Options{})
			gate := &sessionGate{camera: strings.TrimPrefix(camera.URL(), "rtsp://"), policy: name}
			l, err := net.Listen("tcp", "127.0.0.1:0")
			proxytest.Must(t, err)
			t.Cleanup(func() { l.Close() })
			go func() {
				for c, err := l.Accept(); err == nil; c, err = l.Accept() {
					go gate.serve(c)
				}
			}()
			source := fmt.Sprintf("/cam=rtsp://%s/live/clock#transport=tcp%s", l.Addr(), test.options)
			r := newUpgradeTestbed(t, "-source", source)
			url := "rtsp://" + r.host + harness.RTSPPort + "/cam"
			early := edgetest.Watch(t, url, "tcp")
			r.waitForPackets(early)
			pid := r.edge.Cmd.Process.Pid
			for i := range 3 {
				old := pid
				out, err := r.upgrade()
				if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
					t.Fatalf("upgrade: %v, %s", err, out)
				}
				r.stopAtCleanup(pid)
				proxytest.WaitFor(t, "the old process has closed its listeners", func() bool {
					return r.countInLog("configuration reloaded") >= 2*(i+1) // before and after
				})
				late := edgetest.Watch(t, url, "tcp")
				r.waitForPackets(late)
				r.leave(early)
				if i == 0 {
					proxytest.Must(t, r.edge.Wait())
				}
				proxytest.WaitFor(t, "the old process to exit", func() bool { return syscall.Kill(old, 0) != nil })
				r.waitForPackets(late)
				if n := gate.takeOverlaps(); (n > 0) != (i < test.overlapping) {
					t.Errorf("upgrade %d: %d sessions beside another", i, n)
				}
				early = late
			}
			if losses := r.countInLog("source disconnected"); name == "allows" && losses > 0 {
				t.Errorf("the source was lost %d times", losses)
			}
			r.leave(early)
		})
	}
}
