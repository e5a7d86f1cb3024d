package origin

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// dropPackets makes the kernel drop all that arrives for c.
func dropPackets(t *testing.T, c net.Conn) {
	socket, err := c.(*net.TCPConn).SyscallConn()
	proxytest.Must(t, err)
	drop := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	proxytest.Must(t, socket.Control(func(fd uintptr) {
		proxytest.Must(t, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, drop))
	}))
}

// The origin takes one connection, and then refuses all others.
func TestEstablishedConnectionAnswersOwnCheck(t *testing.T) {
	type connections struct{ edge, origin net.Conn }
	f := func(name, options string, limit checkLimit, want bool, event func(*testing.T, connections)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			proxytest.Must(t, err)
			b := balancer(t, "-origin", "rtsp://"+l.Addr().String()+options)
			link, err := b.DialRTSP(t.Context(), proxy.DialRequest{Path: "/a"})
			proxytest.Must(t, err)
			defer link.Close()
			accepted, err := l.Accept()
			proxytest.Must(t, err)
			defer accepted.Close()
			l.Close()
			event(t, connections{link.Conn, accepted})
			pool := poolOrigins{link.Conn.(*originConn).o}
			if got := b.reach.checkOwn(t.Context(), pool, limit); got != want {
				t.Errorf("the origin answers: %v", got)
			}
			if b.reach.checkAsWitness(t.Context(), pool) {
				t.Error("an edge that cannot connect would stand in")
			}
		})
	}
	patient, brief := checkLimit{time.Second, proxytest.Timeout}, checkLimit{time.Second, 1500 * time.Millisecond}
	nothing := func(*testing.T, connections) {}
	cut := func(t *testing.T, c connections) { dropPackets(t, c.origin) }
	f("established", "", patient, true, nothing)
	f("established at max", "#max=1", patient, true, nothing)
	f("route lost", "", brief, false, cut)
	f("route lost at max", "#max=1", brief, false, cut)
	f("closed", "", brief, false, func(_ *testing.T, c connections) { c.edge.Close() })
}
