package rtsp

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
)

// panickingBackend panics at the SETUP of track 1.
type panickingBackend struct{ *fakeBackend }

func (b panickingBackend) SetUp(ctx context.Context, s *Session, t Track) error {
	if t.Number == 1 {
		panic("bad track")
	}
	return b.fakeBackend.SetUp(ctx, s, t)
}

// panickingPlayer panics in End, and on every RTCP packet that begins with 0.
type panickingPlayer struct {
	fakePlayer
	received atomic.Int64
}

func (p *panickingPlayer) End(string) { panic("bad state") }

func (p *panickingPlayer) Heard(pkt []byte) bool {
	if pkt[0] == 0 {
		panic("bad packet")
	}
	p.received.Add(1)
	return true
}

func TestPanicEndsConnectionAndSessions(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeRTSP)
	d := newTestClient(t, panics.Log, numberedRequest(1, "OPTIONS", cam))
	d.readResponse()
	d.server.User = panickingBackend{d.backend}
	id, _, _ := strings.Cut(d.roundTrip(numberedRequest(2, "SETUP", cam+"/trackID=0", overTCP)).Header.Get("Session"),
		";")
	d.server.mu.Lock()
	player := d.server.sessions[id].Player.(*fakePlayer)
	d.server.mu.Unlock()
	if res := d.roundTrip(numberedRequest(3, "SETUP", cam+"/trackID=1", "Transport: RTP/AVP/TCP")); res.Code != 0 {
		t.Errorf("got %q, want a closed connection", res.Raw)
	}
	panics.Expect("panickingBackend")
	if !strings.Contains(player.endReason(), "bad track") {
		t.Errorf("the session ended with reason %q, want the panic", player.endReason())
	}
}

func TestPanicInPlayerSparesServer(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeRTSP)
	server := New()
	pair, err := udp.Listen(net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	defer pair.Close()
	server.Log, server.UDP = panics.Log, pair
	client, err := net.DialUDP("udp", nil, pair.RTCP.LocalAddr().(*net.UDPAddr))
	proxytest.Must(t, err)
	defer client.Close()
	s, _ := playingSession(fakeConn(server, "/cam", "", "127.0.0.1:1"))
	player := &panickingPlayer{}
	s.Player = player
	server.claimPorts(s, addrPort(client.LocalAddr().(*net.UDPAddr)))

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { server.Run(ctx) })
	for b := range byte(2) {
		_, err := client.Write([]byte{b})
		proxytest.Must(t, err)
	}
	panics.Expect("Heard")
	proxytest.WaitFor(t, "the datagram after the panic", func() bool { return player.received.Load() == 1 })
	s.Close("test")
	panics.Expect("End")
	if n := len(s.conn.Sessions()); n != 0 {
		t.Errorf("%d sessions left after a panic in End", n)
	}
}
