//go:build e2e

package deploy

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// startHAProxy starts two edges behind the shipped file, the first with the given drain notice.
func startHAProxy(t *testing.T, notice string) *balancedEdges {
	t.Helper()
	proxytest.Need(t, "haproxy", "haproxy")
	s := startEdges(t, "haproxy/haproxy.cfg", notice)
	replace(t, s.config, "bind :8554", "bind "+s.rtsp, "bind :8080", "bind "+s.http)
	s.balancer = proxytest.Start(t, exec.Command("haproxy", "-db", "-f", s.config))
	t.Cleanup(s.balancer.Kill) // HAProxy ignores SIGINT when a shell runs the tests in the background
	s.waitForBalancer(t)
	return s
}

// waitForLog waits until HAProxy has logged a server's state for RTSP and for HTTP.
func (s *balancedEdges) waitForLog(t *testing.T, state string) {
	t.Helper()
	for _, line := range []string{"Server rtsp/" + state, "Server http/" + state} {
		proxytest.WaitFor(t, line, func() bool { return strings.Contains(s.balancer.Output(), line) })
	}
}

func TestHAProxyDisconnectsViewersOfFrozenEdge(t *testing.T) {
	t.Parallel()
	s := startHAProxy(t, "0s")
	s.connectViewers(t)
	t.Cleanup(s.edges[0].Kill)
	s.edges[0].Freeze()
	s.waitForLog(t, "edge1 is DOWN")
	s.edges[0].Signal(syscall.SIGCONT)
	proxytest.WaitFor(t, "its viewers are gone", func() bool { return s.edges[0].counts(t).viewers == 0 })
	if n := s.edges[1].counts(t).viewers; n != 2 {
		t.Errorf("the healthy edge has %d viewers, want 2", n)
	}
}

// twoChecks is the time in which HAProxy finds a closed port twice.
const twoChecks = 4 * time.Second

func TestHAProxyKeepsViewersOfLiveEdge(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*testing.T, *balancedEdges){
		"drain with closed ports": func(t *testing.T, s *balancedEdges) {
			s.edges[0].Signal(syscall.SIGTERM)
			proxytest.WaitFor(t, "edge stops accepting", func() bool { return isRefusing(s.edges[0].rtsp) })
			s.waitForLog(t, "edge1 is stopping")
		},
		"503": func(t *testing.T, s *balancedEdges) {
			proxytest.Must(t, exec.Command(binary, "drain", "-admin", s.edges[0].admin).Run())
			s.waitForLog(t, "edge1 is stopping")
		},
		"late checks": func(t *testing.T, s *balancedEdges) {
			s.edges[0].Freeze()
			proxy.Sleep(t.Context(), twoChecks)
			s.edges[0].Signal(syscall.SIGCONT)
		},
		"upgrade": func(t *testing.T, s *balancedEdges) { s.edges[0].upgrade(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startHAProxy(t, "0s")
			viewers := s.connectViewers(t)
			event(t, s)
			proxy.Sleep(t.Context(), twoChecks)
			viewers.waitForPackets(t)
			if out := s.balancer.Output(); strings.Contains(out, "is DOWN") {
				t.Errorf("an edge is down:\n%s", out)
			}
		})
	}
}

// HAProxy ends a request whose header is incomplete after 10 s. A connection that has been idle for longer stays.
func TestHAProxyKeepsIdleConnections(t *testing.T) {
	t.Parallel()
	s := startHAProxy(t, "0s")
	dial := func() net.Conn {
		c, err := net.Dial("tcp", s.http)
		proxytest.Must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	idle := dial()
	responses := bufio.NewReader(idle)
	exchange := func() {
		fmt.Fprint(idle, "GET /missing HTTP/1.1\r\nHost: edge\r\n\r\n")
		res, err := http.ReadResponse(responses, nil)
		proxytest.Must(t, err)
		proxytest.ReadAll(t, res.Body)
	}
	exchange()
	unfinished := dial()
	fmt.Fprint(unfinished, "GET /missing HTTP/1.1\r\n")
	if text := proxytest.ReadAll(t, unfinished); !strings.Contains(text, " 408 ") {
		t.Errorf("an unfinished request gets %q", text)
	}
	exchange()
}

// upgrade replaces the edge's process.
func (e *edge) upgrade(t *testing.T) {
	t.Helper()
	res, err := http.Post("http://"+e.admin+"/upgrade", "", nil)
	proxytest.Must(t, err)
	defer res.Body.Close()
	var successor struct{ PID int }
	if err := json.NewDecoder(res.Body).Decode(&successor); err != nil || successor.PID == 0 {
		t.Fatalf("upgrade: %s, %v", res.Status, err)
	}
	t.Cleanup(func() { syscall.Kill(successor.PID, syscall.SIGKILL) })
}
