//go:build e2e

package node

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/admin"
	"weir/proxy/server/origintest"
)

// isSuccessful sends a request after a PROXY header, and reports whether it gets 200 instead of 503.
func isSuccessful(t *testing.T, addr net.Addr, request string) bool {
	t.Helper()
	c, err := net.Dial("tcp", addr.String())
	proxytest.Must(t, err)
	defer c.Close()
	fmt.Fprintf(c, "PROXY UNKNOWN\r\n%s\r\nHost: edge\r\nCSeq: 1\r\n\r\n", request)
	line, _ := bufio.NewReader(c).ReadString('\n')
	if !strings.Contains(line, " 200 ") && !strings.Contains(line, " 503 ") {
		t.Fatalf("%s: %q", request, line)
	}
	return strings.Contains(line, " 200 ")
}

// awaitHealth waits until every kind of health check has the given result.
func awaitHealth(t *testing.T, n *edge.Node, isReady bool) {
	t.Helper()
	proxytest.WaitFor(t, fmt.Sprint("all checks are ", isReady), func() bool {
		return !slices.Contains([]bool{
			admin.Check(t.Context(), n.Admin.Addr().String(), "") == nil,
			isSuccessful(t, n.Admin.Addr(), "GET /readyz HTTP/1.1"),
			isSuccessful(t, n.Front.RTSPAddr(), "OPTIONS * RTSP/1.0"),
			isSuccessful(t, n.Front.HTTPAddr(), "OPTIONS * HTTP/1.1"),
			isSuccessful(t, n.Front.HTTPAddr(), "GET /.well-known/weir/readyz HTTP/1.1"),
		}, !isReady)
	})
}

func startBalancedEdge(t *testing.T, flags ...string) *edge.Node {
	t.Helper()
	users := filepath.Join(t.TempDir(), "users")
	proxytest.Must(t, os.WriteFile(users, []byte("ann:Weir:"+strings.Repeat("0", 32)+"\n"), 0o600))
	return harness.StartNode(t, append(flags, "-http=127.0.0.1:0", "-proxy-protocol=127.0.0.0/8",
		"-admission.users", users, "-origin.health-interval=50ms")...)
}

func TestHealthChecksAgree(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{}).URL()
	for _, mode := range []string{"splitter", "cache", "passthrough"} {
		n := startBalancedEdge(t, "-mode", mode, "-origin", origin)
		awaitHealth(t, n, true)
		n.Admin.Drain()
		awaitHealth(t, n, false)
		awaitHealth(t, startBalancedEdge(t, "-mode", mode, "-cluster.listen", proxytest.Host()+":0"), false)
	}
	awaitHealth(t, startBalancedEdge(t, "-origin", "rtsp://"+proxytest.ClosedAddr(t)), false)
}

func TestHealthChecksExcludeParts(t *testing.T) {
	t.Parallel()
	n := startBalancedEdge(t, "-origin", "rtsp://"+proxytest.ClosedAddr(t))
	awaitHealth(t, n, false)
	f := func(part string, want bool) {
		t.Helper()
		get := "GET /.well-known/weir/readyz?exclude=" + part + " HTTP/1.1"
		proxytest.WaitFor(t, fmt.Sprint("all checks without ", part, " are ", want), func() bool {
			return !slices.Contains([]bool{
				isSuccessful(t, n.Front.HTTPAddr(), get), isSuccessful(t, n.Front.RTSPAddr(), get),
				isSuccessful(t, n.Front.RTSPAddr(), "OPTIONS rtsp://edge/?exclude="+part+" RTSP/1.0"),
			}, !want)
		})
	}
	f("passthrough", true)
	f("unknown", false)
	n.Admin.Drain()
	f("passthrough", false)
}
