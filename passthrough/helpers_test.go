package passthrough

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
	"weir/proxy/sys/udp"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
)

// testOptions has timeouts that a slow machine cannot exceed.
var testOptions = Options{
	UDP: "22000-22999", Timeout: proxytest.Timeout, FlushInterval: 5 * time.Millisecond, WriteTimeout: proxytest.Timeout,
}

// An edge is a relay behind a real listener. At the end of the test it is drained and checked for leaked sessions,
// ports and admission slots.
type edge struct {
	t     testing.TB
	relay *Relay
	gate  *proxytest.FakeAdmitter
	addr  string // RTSP listen address
	drain func() // drains the listener as SIGTERM does, and waits
	stop  func() // stops the relay, and waits
}

// newEdge starts an edge that uses the given origins in round-robin order.
func newEdge(t testing.TB, o Options, origins ...string) *edge {
	t.Helper()
	args := []string{roundRobin}
	for _, origin := range origins {
		args = append(args, "-origin", origin)
	}
	return edgeWithUpstream(t, o, "", balancer(t, args...))
}

// edgeAwaitingTeardown starts an edge that waits for the response to each final TEARDOWN, even on a slow machine.
func edgeAwaitingTeardown(t testing.TB, o *origintest.Origin) *edge {
	t.Helper()
	e := newEdge(t, testOptions, o.URL())
	e.relay.timeouts.teardown = proxytest.Timeout
	return e
}

// edgeWithUpstream starts an edge with the given upstream. If listen is empty, it uses a loopback address of its own,
// which receives no datagrams from other tests.
func edgeWithUpstream(t testing.TB, o Options, listen string, up proxy.Upstream) *edge {
	t.Helper()
	e := &edge{t: t, gate: &proxytest.FakeAdmitter{}}
	env := proxytest.Env(t)
	env.Gate, env.Upstream = e.gate, up
	var err error
	if e.relay, err = New(o, builtinEnv(env)); err != nil {
		t.Fatal(err)
	}
	const long = proxytest.Timeout // the default limits are tested with a fake clock
	e.relay.timeouts = timeouts{
		stallCheck: time.Hour, teardown: teardownTimeout, queue: long, migration: long, step: long, firstResponse: long,
	}
	f, drain := edgetest.Front(t, front.Options{RTSP: cmp.Or(listen, proxytest.Host()+":0")}, e.relay, e.gate)
	e.addr = f.RTSPAddr().String()
	e.drain, e.stop = drain, proxytest.Background(t, e.relay.Run)
	t.Cleanup(func() {
		e.drain()
		e.stop()
		e.wantNoLeaks()
	})
	return e
}

func (e *edge) wantNoLeaks() {
	e.t.Helper()
	if n := len(e.relay.listSessions()); n > 0 {
		e.t.Errorf("%d sessions are left", n)
	}
	if n := e.relay.ports.inUse(); n > 0 {
		e.t.Errorf("%d pairs of ports are left", n)
	}
	for i, ticket := range e.gate.Tickets() {
		if n := ticket.Closes(); n != 1 {
			e.t.Errorf("slot %d was released %d times", i, n)
		}
	}
}

// slotsInUse returns the number of admission tickets that have not been closed.
func (e *edge) slotsInUse() (n int) {
	for _, ticket := range e.gate.Tickets() {
		if ticket.Closes() == 0 {
			n++
		}
	}
	return n
}

// A player is a scripted RTSP client.
type player = proxytest.Player

// dial returns a player on a new connection. from optionally sets its source address.
func (e *edge) dial(path string, from ...string) *player {
	e.t.Helper()
	return proxytest.Dial(e.t, "rtsp://"+e.addr+path, from...)
}

const overTCP = proxytest.OverTCP

// interleavedFrame wraps payload in an RTSP interleaved frame.
func interleavedFrame(channel byte, payload []byte) []byte {
	return append([]byte{'$', channel, byte(len(payload) >> 8), byte(len(payload))}, payload...)
}

// udpPair binds a player's RTP and RTCP ports, and returns them with the matching Transport offer.
func udpPair(t testing.TB, ip string) (*udp.Pair, string) {
	t.Helper()
	pair, err := udp.Listen(net.UDPAddr{IP: net.ParseIP(ip)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pair.Close)
	for _, c := range []*net.UDPConn{pair.RTP, pair.RTCP} {
		c.SetDeadline(time.Now().Add(proxytest.Timeout))
		c.SetReadBuffer(4 << 20) //nolint:errcheck // best effort; a busy machine sends in bursts
	}
	return pair, fmt.Sprintf("RTP/AVP;unicast;client_port=%d-%d", pair.Port(), pair.Port()+1)
}

// roundRobin makes the balancer use origins in configuration order.
const roundRobin = "-origin.balance=roundrobin"

// balancer returns a real balancer configured by command-line arguments.
func balancer(t testing.TB, args ...string) *origin.Balancer {
	t.Helper()
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	o := origin.Flags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	if o.Timeout == 3*time.Second { // extend the default
		o.Timeout = proxytest.Timeout
	}
	return origin.NewBalancer(*o, prometheus.NewPedanticRegistry(), zap.NewNop())
}

func status(b *origin.Balancer) []origin.OriginStatus { return b.Status().(origin.Status).Origins }

// builtinEnv completes env. Like the balancer, a fake upstream may be the origins too.
func builtinEnv(env proxy.Env) builtin.Env {
	if b, ok := env.Upstream.(*origin.Balancer); ok {
		return builtin.Env{Env: env, Origins: b, Uplink: b.Uplink()}
	}
	origins, _ := env.Upstream.(proxy.Origins)
	return builtin.Env{Env: env, Origins: cmp.Or[proxy.Origins](origins, proxy.NoOrigins{}), Uplink: uplink.New()}
}
