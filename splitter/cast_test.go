package splitter

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
	"weir/splitter/flow"
)

// castOf is a feed whose group is this machine alone: nothing leaves it.
func castOf(t *testing.T, gate *proxytest.Gate) *feed {
	s := newTestSplitter(t, Options{})
	s.env.Gate, s.rtsp.Gate = gate, gate
	s.casting.on, s.casting.way.TTL = true, 1
	work(t, s)
	f, cam := feedOf(t, s, time.Now())
	cam.SendFrame(true, 1, time.Now())
	f.cast.addr = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	t.Cleanup(f.cast.end)
	return f
}

// A caster is a viewer who asks for the group of a feed.
type caster struct {
	t  *testing.T
	to net.Conn
	in *wire.Reader
}

func newCaster(t *testing.T, f *feed) *caster {
	t.Helper()
	first, err := wire.NewReader(bufio.NewReader(strings.NewReader(setUpCast))).Next()
	proxytest.Must(t, err)
	client, server := slowPair(t)
	served := make(chan struct{})
	go func() {
		defer close(served)
		f.s.ServeRTSP(t.Context(), proxy.NewRTSPConn(server, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, server, nil))
	}()
	t.Cleanup(func() { client.Close(); <-served })
	return &caster{t, client, wire.NewReader(bufio.NewReader(client))}
}

const (
	setUpCast = "SETUP rtsp://edge/cam/trackID=0 RTSP/1.0\r\nCSeq: 1\r\nTransport: RTP/AVP;multicast\r\n\r\n"
	playCast  = "PLAY rtsp://edge/cam RTSP/1.0\r\nCSeq: 2\r\nSession: %s\r\n\r\n"
)

func (c *caster) ask(text string) *wire.Response {
	c.t.Helper()
	_, err := io.WriteString(c.to, text)
	proxytest.Must(c.t, err)
	m, err := c.in.Next()
	proxytest.Must(c.t, err)
	return m.(*wire.Response)
}

// Nothing is left of the group of a viewer whom the gate has not let in.
func TestCastOfRefused(t *testing.T) {
	f := castOf(t, &proxytest.Gate{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}})
	if code := newCaster(t, f).ask(setUpCast).Code; code != 453 {
		t.Errorf("SETUP: %d", code)
	}
	if st := f.cast.status(); st != nil {
		t.Errorf("the group stays open: %+v", st)
	}
}

// What comes from the machine of a viewer who is being set up is another player's.
func TestCastHearsDuringSetup(t *testing.T) {
	f := castOf(t, &proxytest.Gate{})
	_, server := slowPair(t)
	c := newConn(f.s, proxy.NewRTSPConn(server, &wire.Request{}, &proxy.Viewer{Path: "/cam"}, server, nil))
	ticket, err := f.s.env.Gate.Admit(t.Context(), c.Viewer)
	proxytest.Must(t, err)
	s := newSession(f, c, &rtsp.Session{}, ticket)
	proxytest.Must(t, f.cast.join(s))
	f.cast.hear(netip.MustParseAddrPort("127.0.0.1:5000"), []byte{0x80, 201, 0, 1, 0, 0, 0, 1})
	if st := f.cast.status(); st == nil || st.Reported != 1 || st.Viewers != 1 {
		t.Errorf("%+v, want one viewer and one who reports", st)
	}
	f.cast.leave(s)
}

// A viewer who has gone ends though another player of the machine goes on reporting.
func TestCastOfGone(t *testing.T) {
	f := castOf(t, &proxytest.Gate{})
	f.s.SetOrphanGrace(time.Millisecond)
	stays, goes := newCaster(t, f), newCaster(t, f)
	for _, c := range []*caster{stays, goes} {
		id, _, _ := strings.Cut(c.ask(setUpCast).Header.Get("Session"), ";")
		if res := c.ask(fmt.Sprintf(playCast, id)); res.Code != 200 {
			t.Fatalf("PLAY: %d", res.Code)
		}
	}
	goes.to.Close()
	proxytest.WaitFor(t, "one viewer is left", func() bool {
		f.cast.hear(netip.MustParseAddrPort("127.0.0.1:5000"), []byte{0x80, 201, 0, 1, 0, 0, 0, 1})
		return len(f.s.views()) == 1
	})
	if res := stays.ask("OPTIONS * RTSP/1.0\r\nCSeq: 3\r\n\r\n"); res.Code != 200 {
		t.Errorf("OPTIONS: %d", res.Code)
	}
}

// A goodbye finds no group where the last viewer leaves just then.
func TestCastGoodbye(t *testing.T) {
	f := castOf(t, &proxytest.Gate{})
	if code := newCaster(t, f).ask(setUpCast).Code; code != 200 {
		t.Fatalf("SETUP: %d", code)
	}
	for _, s := range f.s.views() {
		s.setState("playing")
		f.cast.leave(s)
		s.goodbye(time.Now())
	}
}

// Viewers are let go whose group is another stream's on another edge, and whoever comes next gets another one.
func TestCastMoves(t *testing.T) {
	f := castOf(t, &proxytest.Gate{})
	f.s.casting.taken = map[netip.Addr]name{f.cast.addr: f.name}
	if code := newCaster(t, f).ask(setUpCast).Code; code != 200 {
		t.Fatalf("SETUP: %d", code)
	}
	f.s.turns.peers = GossipPeer{&Gossip{said: map[string]map[string]gossipMessage{turnTopic(0): {"b": {
		b: Candidate{Key: 1, Group: f.cast.addr, Source: f.cast.addr}.append(make([]byte, 8)), until: time.Now().Add(time.Hour),
	}}}}, "a", "a"}
	for _, s := range f.s.views() {
		f.cast.play(s, f.flow.FindStart(flow.StartEdge, time.Now()))
	}
	proxytest.WaitFor(t, "the viewer is let go", func() bool { return len(f.s.views()) == 0 })
	f.cast.mu.Lock()
	defer f.cast.mu.Unlock()
	if f.cast.addr.IsValid() || len(f.s.casting.taken) > 0 {
		t.Errorf("the group stays that of the stream: %v", f.s.casting.taken)
	}
}

// A player that has heard a group before its own packets trusts these when two have come in a row. They are none that it needs.
func TestHeralds(t *testing.T) {
	t.Parallel()
	u, err := ListenUDP(nil, "127.0.0.1:0")
	proxytest.Must(t, err)
	t.Cleanup(func() { u.Close() })
	player, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	t.Cleanup(func() { player.Close() })
	b, to := NewBatch(u), player.LocalAddr().(*net.UDPAddr)
	b.heralds = heralds{}
	for seq := range byte(3) {
		b.AddRTP(append([]byte{0x80, 0xe0, 0, seq, 0, 0, 0, 1, 0, 0, 0, 2}, "picture"...), to, netip.Addr{})
	}
	b.Send()
	for seq := uint16(0xfffe); seq != 3; seq++ {
		pkt := get(player)
		if !rtp.Valid(pkt) || rtp.Seq(pkt) != seq || rtp.SSRC(pkt) != 2 || (len(rtp.Payload(pkt)) > 0) != (seq < 3) {
			t.Errorf("packet %d is % x", seq, pkt)
		}
	}
}
