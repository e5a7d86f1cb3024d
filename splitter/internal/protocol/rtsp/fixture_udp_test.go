package rtsp

import (
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// A udpFixture is a feed with one UDP session, assembled without RTSP requests.
type udpFixture struct {
	s          *Server
	cam        *proxytest.Camera
	feed       *liveStream
	session    *liveSession
	conn       *connWriter
	sent       atomic.Int64     // bytes counted on the RTSP connection
	startPoint *flow.StartPoint // of the last PLAY

	rtp, rtcp [2]*net.UDPConn // the client's sockets, by track
}

func newUDPFixture(t *testing.T, addr string) *udpFixture {
	t.Helper()
	r := &udpFixture{s: startTestServer(t, testOptions{UDP: addr})}
	r.feed, r.cam = openCameraFeed(t, r.s, time.Now())
	_, server := smallBufferPair(t)
	v := &proxy.Viewer{Path: "/cam"}
	r.conn = newConnWriter(r.s, proxy.NewRTSPConn(server, &wire.Request{}, v, server, func(n int) {
		r.sent.Add(int64(n))
	}))
	ticket, _ := r.s.cfg.Gate.Admit(t.Context(), v)
	r.session = newLiveSession(r.feed, r.conn, nil, ticket)
	r.session.udp = newUDPTarget(2)
	for i := range 2 {
		r.session.setUp(i, 2*i)
		r.rtp[i], r.session.udp.to.Tracks[i].RTP = listenLoopback(t)
		r.rtcp[i], r.session.udp.to.Tracks[i].RTCP = listenLoopback(t)
	}
	t.Cleanup(func() { r.session.stop(stateEnded); r.waitPacer(t) })
	return r
}

func listenLoopback(t *testing.T) (*net.UDPConn, *net.UDPAddr) {
	t.Helper()
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	c.SetReadBuffer(4 << 20) //nolint:errcheck // a smaller buffer usually suffices
	t.Cleanup(func() { c.Close() })
	return c, c.LocalAddr().(*net.UDPAddr)
}

// play starts the session, as PLAY does.
func (r *udpFixture) play() {
	r.startPoint = r.feed.Flow.FindStart(r.s.cfg.Start, time.Now())
	r.session.start(r.startPoint)
}

// waitPacer waits until the goroutines that pace the session's start bursts have ended.
func (r *udpFixture) waitPacer(t *testing.T) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); r.conn.work.Wait() }()
	select {
	case <-done:
	case <-time.After(proxytest.Timeout):
		t.Fatal("the pacing goroutine does not end")
	}
}

// sendSmallFrame sends a video frame of tiny packets, hundreds of which fit in a socket buffer.
func (r *udpFixture) sendSmallFrame(key bool, packets int) {
	r.cam.TS[0] += 3600
	kind := byte(0x41)
	if key {
		kind = 0x65
	}
	for n := range packets {
		r.cam.Send(0, time.Now(), n == packets-1, kind, 1, 2, 3)
	}
}

// readDatagram returns the next datagram, or nil after a timeout.
func readDatagram(c *net.UDPConn) []byte { return readDatagramWithin(c, proxytest.Timeout) }

// readDatagramWithin returns the next datagram, or nil if none arrives within d.
func readDatagramWithin(c *net.UDPConn, d time.Duration) []byte {
	c.SetReadDeadline(time.Now().Add(d)) //nolint:errcheck // the read reports it
	b := make([]byte, 2048)
	n, err := c.Read(b)
	if err != nil {
		return nil
	}
	return b[:n]
}

// drain returns the datagrams that are already queued.
func drain(t *testing.T, c *net.UDPConn) (pkts [][]byte) {
	t.Helper()
	c.SetReadDeadline(time.Time{}) //nolint:errcheck // the reads do not block
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	for {
		b, n := make([]byte, 2048), 0
		var none error
		if err := raw.Read(func(fd uintptr) bool {
			n, _, none = syscall.Recvfrom(int(fd), b, syscall.MSG_DONTWAIT)
			return true
		}); err != nil {
			t.Fatal(err)
		}
		if none != nil {
			return pkts
		}
		pkts = append(pkts, b[:n])
	}
}

// expectBye reads a track's RTCP port until a compound packet ends with a BYE for that track.
func expectBye(t *testing.T, r *udpFixture, track int) {
	t.Helper()
	for b := readDatagram(r.rtcp[track]); b != nil; b = readDatagram(r.rtcp[track]) {
		packets, err := rtcp.Unmarshal(b)
		if err != nil {
			t.Fatal(err)
		}
		bye, ok := packets[len(packets)-1].(*rtcp.Goodbye)
		if !ok {
			continue
		}
		if len(packets) != 3 || len(bye.Sources) != 1 || bye.Sources[0] != r.feed.Flow.SSRC(track) {
			t.Errorf("track %d: got %v, want SR, SDES and a BYE of %08x", track, packets, r.feed.Flow.SSRC(track))
		}
		return
	}
	t.Errorf("track %d: no BYE", track)
}
