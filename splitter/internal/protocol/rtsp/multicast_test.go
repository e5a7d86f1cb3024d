package rtsp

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
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/election"
	"weir/splitter/internal/transport/multicast"
)

// newMulticastFeed returns a feed whose group address is loopback, so that no packet leaves the host.
func newMulticastFeed(t *testing.T, gate *proxytest.FakeAdmitter) *liveStream {
	s := startTestServer(t, testOptions{Gate: gate, Multicast: &MulticastConfig{
		Socket: multicast.SocketConfig{TTL: 1}, Elector: election.NewSenderElector(proxy.Alone),
	}})
	f, cam := openCameraFeed(t, s, time.Now())
	cam.SendFrame(true, 1, time.Now())
	f.group.addr = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	return f
}

// A multicastClient is an RTSP connection that requests multicast.
type multicastClient struct {
	t    *testing.T
	conn net.Conn
	in   *wire.Reader
}

func newMulticastClient(t *testing.T, f *liveStream) *multicastClient {
	t.Helper()
	first, err := wire.NewReader(bufio.NewReader(strings.NewReader(multicastSetup))).Next()
	proxytest.Must(t, err)
	client, server := smallBufferPair(t)
	served := make(chan struct{})
	go func() {
		defer close(served)
		f.s.ServeRTSP(t.Context(),
			proxy.NewRTSPConn(server, first.(*wire.Request), &proxy.Viewer{Path: "/cam"}, server, nil))
	}()
	t.Cleanup(func() { client.Close(); <-served })
	return &multicastClient{t, client, wire.NewReader(bufio.NewReader(client))}
}

const (
	multicastSetup = "SETUP rtsp://edge/cam/trackID=0 RTSP/1.0\r\nCSeq: 1\r\nTransport: RTP/AVP;multicast\r\n\r\n"
	multicastPlay  = "PLAY rtsp://edge/cam RTSP/1.0\r\nCSeq: 2\r\nSession: %s\r\n\r\n"
)

func (c *multicastClient) roundTrip(text string) *wire.Response {
	c.t.Helper()
	_, err := io.WriteString(c.conn, text)
	proxytest.Must(c.t, err)
	m, err := c.in.Next()
	proxytest.Must(c.t, err)
	return m.(*wire.Response)
}

func TestGroupClosesAfterRefusedSetup(t *testing.T) {
	f := newMulticastFeed(t, &proxytest.FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: proxy.Full}})
	if code := newMulticastClient(t, f).roundTrip(multicastSetup).Code; code != 453 {
		t.Errorf("SETUP: %d", code)
	}
	if st := f.group.status(); st != nil {
		t.Errorf("the group stays open: %+v", st)
	}
}

// RTCP from the host of a session that is still being set up is counted for the group, but not passed to that session.
func TestGroupRTCPDuringSetup(t *testing.T) {
	f := newMulticastFeed(t, &proxytest.FakeAdmitter{})
	_, server := smallBufferPair(t)
	c := newConnWriter(f.s, proxy.NewRTSPConn(server, &wire.Request{}, &proxy.Viewer{Path: "/cam"}, server, nil))
	ticket, err := f.s.cfg.Gate.Admit(t.Context(), c.Viewer)
	proxytest.Must(t, err)
	s := newLiveSession(f, c, &rtsp.Session{}, ticket)
	proxytest.Must(t, f.group.join(s))
	f.group.handleRTCP(netip.MustParseAddrPort("127.0.0.1:5000"), []byte{0x80, 201, 0, 1, 0, 0, 0, 1})
	if st := f.group.status(); st == nil || st.Reported != 1 || st.Viewers != 1 {
		t.Errorf("%+v, want one viewer and one reporting host", st)
	}
	f.group.leave(s)
}

// A session without a connection times out even though another player on the same host keeps sending RTCP.
func TestGroupRTCPDoesNotKeepOrphanAlive(t *testing.T) {
	f := newMulticastFeed(t, &proxytest.FakeAdmitter{})
	f.s.Sessions.SetOrphanTimeout(time.Millisecond)
	stays, leaves := newMulticastClient(t, f), newMulticastClient(t, f)
	for _, c := range []*multicastClient{stays, leaves} {
		id, _, _ := strings.Cut(c.roundTrip(multicastSetup).Header.Get("Session"), ";")
		if res := c.roundTrip(fmt.Sprintf(multicastPlay, id)); res.Code != 200 {
			t.Fatalf("PLAY: %d", res.Code)
		}
	}
	leaves.conn.Close()
	proxytest.WaitFor(t, "one viewer is left", func() bool {
		f.group.handleRTCP(netip.MustParseAddrPort("127.0.0.1:5000"), []byte{0x80, 201, 0, 1, 0, 0, 0, 1})
		return len(f.s.sessions()) == 1
	})
	if res := stays.roundTrip("OPTIONS * RTSP/1.0\r\nCSeq: 3\r\n\r\n"); res.Code != 200 {
		t.Errorf("OPTIONS: %d", res.Code)
	}
}

// Sending a BYE is safe after the last viewer has left and closed the group.
func TestByeAfterGroupHasClosed(t *testing.T) {
	f := newMulticastFeed(t, &proxytest.FakeAdmitter{})
	if code := newMulticastClient(t, f).roundTrip(multicastSetup).Code; code != 200 {
		t.Fatalf("SETUP: %d", code)
	}
	s := f.s.sessions()[0]
	s.setState(statePlaying)
	f.group.leave(s)
	s.sendBye(time.Now())
	if st := f.group.status(); st != nil || s.isPlaying() {
		t.Errorf("after BYE: group %+v, playing %v; want neither", st, s.isPlaying())
	}
}

// If another stream has the same group on another edge, the viewers are disconnected and the address is released.
func TestGroupConflictDisconnectsViewers(t *testing.T) {
	f := newMulticastFeed(t, &proxytest.FakeAdmitter{})
	f.s.groups.allocated = map[netip.Addr]live.StreamKey{f.group.addr: f.StreamKey}
	cluster := &livetest.FakeGossipCluster{NoExpiry: true}
	f.s.groups.Elector = election.NewSenderElector(cluster.Peer("a", "a"))
	if code := newMulticastClient(t, f).roundTrip(multicastSetup).Code; code != 200 {
		t.Fatalf("SETUP: %d", code)
	}
	election.NewSenderElector(cluster.Peer("b", "a")).Enter(&election.LocalCandidateState{Key: 1, Group: f.group.addr,
		Source: f.group.addr})
	for _, s := range f.s.sessions() {
		f.group.play(s, f.Flow.FindStart(flow.StartEdge, time.Now()))
	}
	proxytest.WaitFor(t, "the viewer is disconnected", func() bool { return len(f.s.sessions()) == 0 })
	f.group.mu.Lock()
	defer f.group.mu.Unlock()
	if f.group.addr.IsValid() || len(f.s.groups.allocated) > 0 {
		t.Errorf("the group is still allocated: %v", f.s.groups.allocated)
	}
}

// A stream gets the group that it has on other edges, but never one that another stream or a push uses.
func TestGroupAllocation(t *testing.T) {
	group := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{239, 20, 7, last}) }
	groups, err := multicast.ParseGroups("239.20.7.0/30")
	proxytest.Must(t, err)
	s := startTestServer(t, testOptions{Multicast: &MulticastConfig{Groups: groups, Reserved: []netip.Addr{group(1)}}})
	cam := live.StreamKey{Path: "/cam"}
	candidates := []election.CandidateAnnouncement{
		{Key: 1, Group: group(0)}, {Key: election.ClaimKey(cam.ID()), Group: group(0)},
		{Key: election.ClaimKey(cam.ID()), Group: group(1)}, {Key: election.ClaimKey(cam.ID()), Group: group(2)},
	}
	if a, ok := s.groups.allocate(cam, candidates); !ok || a != group(2) {
		t.Errorf("%v, %v", a, ok)
	}
	if a, ok := s.groups.allocate(live.StreamKey{Path: "/door"}, candidates); !ok || a != group(3) {
		t.Errorf("%v, %v", a, ok)
	}
	if a, ok := s.groups.allocate(live.StreamKey{Path: "/yard"}, candidates); ok {
		t.Errorf("%v was allocated twice", a)
	}
}
