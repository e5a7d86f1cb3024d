package agent

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/sys/tcp"
)

const (
	// maxChecks limits concurrent agent checks. Each load balancer needs only one, briefly.
	maxChecks = 128
	// checkTimeout limits the duration of one agent check.
	checkTimeout = time.Second
	// maxCheckRequestBytes limits what is read from an agent-check client, and maxReasonLen limits the reason in the
	// response.
	maxCheckRequestBytes, maxReasonLen = 1 << 10, 100
)

// serveChecks implements HAProxy's agent-check protocol: each client receives one line and is disconnected. It waits
// until all services have been probed, because HAProxy removes a server that is reported as down.
func (a *Agent) serveChecks(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { a.checkListener.Close() }) //nolint:errcheck // unblocks Accept
	defer stop()
	if !proxy.Wait(ctx, a.allProbed) {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	open := tcp.Limiter{Max: maxChecks}
	for ctx.Err() == nil {
		c, err := a.checkListener.Accept()
		if err != nil {
			health.Sleep(ctx, checkTimeout/10) // out of file descriptors, or shutting down
			continue
		}
		open.Add(c)
		wg.Go(func() {
			defer open.Remove(c)
			a.serveCheck(c)
		})
	}
}

// serveCheck responds to one agent check. It drains anything that the client sent (agent-send), because closing with
// unread data would reset the connection and discard the response.
func (a *Agent) serveCheck(c net.Conn) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(checkTimeout)) //nolint:errcheck // the write reports the error
	if _, err := io.WriteString(c, a.checkLine()); err != nil {
		return
	}
	if socket, ok := c.(*net.TCPConn); ok {
		socket.CloseWrite() //nolint:errcheck // the connection is closed anyway
	}
	io.CopyN(io.Discard, c, maxCheckRequestBytes) //nolint:errcheck // the client may have disconnected
}

// checkLine returns the response to an agent check. HAProxy tracks the administrative state (ready, drain) separately
// from the operational state (up, down), so a healthy response must reset both.
func (a *Agent) checkLine() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.draining {
		return "drain\n"
	}
	reason := ""
	for _, s := range a.services {
		if s.isHealthy() {
			return fmt.Sprintf("ready up %d%%\n", checkWeight(a.load()))
		}
		reason = s.Proto + " " + s.problem()
	}
	return "down #" + sanitizeReason(reason) + "\n"
}

// checkWeight converts load to a percentage of the server's configured weight. It is at least 1, because a weight of 0
// would drain the server.
func checkWeight(load float64) int {
	return int(max(1, math.Round(100*(1-load))))
}

// sanitizeReason reduces s to one short line of printable ASCII. It removes commas and '#', which are delimiters in the
// agent-check protocol.
func sanitizeReason(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' || r == ',' || r == '#' {
			return ' '
		}
		return r
	}, s)
	return s[:min(len(s), maxReasonLen)]
}
