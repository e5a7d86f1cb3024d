//go:build e2e

package agent

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

const haproxyConfig = `
global
    stats socket %[1]s mode 600 level admin
    maxconn 20
defaults
    mode tcp
    timeout connect 1s
    timeout client 1s
    timeout server 1s
    timeout check 10s
listen pool
    bind unix@%[2]s
    server one %[3]s weight 200 check addr 127.0.0.1 port %[6]d ` +
	`agent-check agent-addr %[4]s agent-port %[5]s agent-inter 100ms
`

// A real HAProxy interprets the agent's responses as intended. HAProxy needs a regular health check to have a state at
// all, so that check targets another, healthy server.
func TestAgentCheckOfHAProxy(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "haproxy", "haproxy")
	server, o := httpOrigin(t), fastOptions()
	o.RTSP, o.AgentCheck, o.Capacity = hostOf(server.URL()), "127.0.0.1:0", 4
	a := runAgent(t, o, newFakePeers())

	dir := t.TempDir()
	stats, file := filepath.Join(dir, "s"), filepath.Join(dir, "haproxy.cfg")
	host, port, _ := net.SplitHostPort(a.CheckAddr().String())
	text := fmt.Sprintf(haproxyConfig, stats, filepath.Join(dir, "l"), o.RTSP, host, port,
		newSilentServer(t).Addr().(*net.TCPAddr).Port)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	proxytest.Start(t, exec.Command("haproxy", "-db", "-f", file))

	await := func(status string) {
		t.Helper()
		proxytest.WaitFor(t, "the server is "+status, func() bool {
			got, _ := haproxyServer(stats)
			return strings.HasPrefix(got, status)
		})
	}
	for range 2 { // 2 of 4 allowed connections give a load of at least 50%
		c, err := net.Dial("tcp", o.RTSP)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	proxytest.WaitFor(t, "half of its weight at most, and not none", func() bool {
		status, weight := haproxyServer(stats)
		n, err := strconv.Atoi(weight)
		return err == nil && n > 0 && n <= 100 && strings.HasPrefix(status, "UP")
	})
	a.Drain()
	await("DRAIN")
	a.Resume()
	await("UP")
	server.Die()
	await("DOWN (agent)")
	if err := server.Revive(); err != nil {
		t.Fatal(err)
	}
	await("UP")
}

// haproxyServer returns the server's status and weight from HAProxy's stats socket, or empty strings before HAProxy has
// started.
func haproxyServer(stats string) (status, weight string) {
	c, err := net.Dial("unix", stats)
	if err != nil {
		return "", ""
	}
	defer c.Close()
	io.WriteString(c, "show stat\n") //nolint:errcheck // a failure shows as an empty response
	b, _ := io.ReadAll(c)
	for line := range strings.Lines(string(b)) {
		if f := strings.Split(line, ","); len(f) > 18 && f[0] == "pool" && f[1] == "one" {
			return f[17], f[18]
		}
	}
	return "", ""
}
