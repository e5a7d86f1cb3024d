package passthrough

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/sys/udp"
)

// receiverReport returns an RTCP receiver report without report blocks (RFC 3550 §6.4.2).
func receiverReport(ssrc uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{0x80, 201, 0, 1}, ssrc)
}

// sendReport sends a receiver report to the session's first track, and waits until the relay has counted it as
// activity.
func sendReport(t testing.TB, from *net.UDPConn, e *edge, s *session) {
	t.Helper()
	before := s.keepalive.lastSeen.Load()
	send(t, from, receiverReport(9), e.host(), s.tracks[0].pair.Port()+1)
	proxytest.WaitFor(t, "the report is received", func() bool { return s.keepalive.lastSeen.Load().After(before) })
}

// host returns the IP address on which the edge listens.
func (e *edge) host() string {
	host, _, _ := net.SplitHostPort(e.addr)
	return host
}

func send(t testing.TB, from *net.UDPConn, pkt []byte, host string, port int) {
	t.Helper()
	if _, err := from.WriteToUDPAddrPort(pkt, netip.AddrPortFrom(netip.MustParseAddr(host), uint16(port))); err != nil {
		t.Fatal(err)
	}
}

// wantDatagram checks the payload and the source address of the next datagram.
func wantDatagram(t testing.TB, c *net.UDPConn, want []byte, ip string, port int) {
	t.Helper()
	b := make([]byte, 64<<10)
	n, from, err := c.ReadFromUDPAddrPort(b)
	if err != nil || !bytes.Equal(b[:n], want) {
		t.Fatalf("datagram %.20x of %d bytes, %v, want %.20x of %d", b[:n], n, err, want, len(want))
	}
	if from != netip.AddrPortFrom(netip.MustParseAddr(ip), uint16(port)) {
		t.Errorf("datagram is from %s, want %s:%d", from, ip, port)
	}
}

// serverPort returns the RTP port in the server_port parameter of a Transport header.
func serverPort(t testing.TB, transport string) int {
	t.Helper()
	_, rest, _ := strings.Cut(transport, "server_port=")
	first, second, _ := strings.Cut(strings.SplitN(rest, ";", 2)[0], "-")
	a, err1 := strconv.Atoi(first)
	b, err2 := strconv.Atoi(second)
	if err1 != nil || err2 != nil || a%2 != 0 || b != a+1 || a < 22000 || b > 22999 {
		t.Fatalf("Transport %s", transport)
	}
	return a
}

// Media reaches the viewer from the announced UDP ports. The viewer's RTCP reaches the origin interleaved, but only
// while the session is playing.
func TestUDPBothWays(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	pair, offer := udpPair(t, "127.0.0.1")
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", offer+";mode=play")
	l := f.accept()
	req := l.request("SETUP")
	if got := req.Header.Get("Transport"); got != "RTP/AVP/TCP;unicast;interleaved=0-1;mode=play" {
		t.Errorf("the origin is offered %s", got)
	}
	l.reply(req, 200, "", "Session", "77", "Transport", "RTP/AVP/TCP;unicast;interleaved=6-7;ssrc=ABCD")
	res := p.SaveSession(p.WantStatus(200))
	port := serverPort(t, res.Header.Get("Transport"))
	if got := res.Header.Get("Transport"); !strings.HasPrefix(got, offer+";") || !strings.HasSuffix(got, ";ssrc=ABCD") {
		t.Errorf("Transport %s", got)
	}
	s := e.onlySession()
	sendReport(t, pair.RTCP, e, s) // before PLAY it only punches the NAT
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	big := bytes.Repeat([]byte{7}, 2000)
	l.write(bytes.Join([][]byte{
		interleavedFrame(6, []byte("one")), interleavedFrame(9, []byte("nobody's")),
		interleavedFrame(7, []byte("report")), interleavedFrame(6, big),
	}, nil))
	wantDatagram(t, pair.RTP, []byte("one"), e.host(), port)
	wantDatagram(t, pair.RTP, big, e.host(), port)
	wantDatagram(t, pair.RTCP, []byte("report"), e.host(), port+1)
	send(t, pair.RTCP, []byte("no report at all"), e.host(), port+1)
	send(t, pair.RTP, make([]byte, 100), e.host(), port)
	sendReport(t, pair.RTCP, e, s)
	if got := l.frame(); !bytes.Equal(got, append([]byte{7}, receiverReport(9)...)) {
		t.Errorf("the origin received %x, want a report on channel 7", got)
	}
	p.Send("PAUSE", "")
	l.reply(l.request("PAUSE"), 200, "")
	p.WantStatus(200)
	sendReport(t, pair.RTCP, e, s)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200)
	if len(l.frames) > 0 {
		t.Errorf("the origin received %x", l.frames)
	}
	if got := e.gate.Tickets()[0].Bytes(); got != len("one")+len("report")+len(big) {
		t.Errorf("the ticket counted %d bytes", got)
	}
	if got := e.relay.metrics.tooLong.Load(); got != 1 {
		t.Errorf("%d packets too long, want 1", got)
	}
}

// Datagrams come from the address that the viewer dialed, even if the edge listens on all addresses.
func TestUDPSource(t *testing.T) {
	f := newScriptedOrigin(t)
	e := edgeWithUpstream(t, testOptions, "0.0.0.0:0", balancer(t, "-origin", f.url()))
	_, port, _ := net.SplitHostPort(e.addr)
	pair, offer := udpPair(t, "127.0.0.1")
	p := proxytest.Dial(t, "rtsp://127.0.0.2:"+port+"/cam", "127.0.0.1")
	p.Send("SETUP", "/trackID=0", "Transport", offer)
	l := f.accept()
	l.setup("77")
	from := serverPort(t, p.SaveSession(p.WantStatus(200)).Header.Get("Transport"))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	l.write(interleavedFrame(0, []byte("one")))
	wantDatagram(t, pair.RTP, []byte("one"), "127.0.0.2", from)
}

// Media follows the viewer to a port assigned by a NAT, but never to another IP address.
func TestUDPLatch(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	announced, offer := udpPair(t, "127.0.0.1")
	routed, _ := udpPair(t, "127.0.0.1")
	thief, _ := udpPair(t, "127.0.0.2")
	p, l := playOneTrack(e, f, "/cam", offer)
	s := e.onlySession()
	port := s.tracks[0].pair.Port()
	l.write(interleavedFrame(0, []byte("as said")))
	wantDatagram(t, announced.RTP, []byte("as said"), e.host(), port)
	send(t, thief.RTP, []byte("mine"), e.host(), port)
	before := s.keepalive.lastSeen.Load()
	send(t, routed.RTP, make([]byte, 12), e.host(), port)
	proxytest.WaitFor(t, "the packet is received", func() bool { return s.keepalive.lastSeen.Load().After(before) })
	send(t, thief.RTP, []byte("mine"), e.host(), port)
	send(t, announced.RTP, []byte("late"), e.host(), port)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200)
	l.write(interleavedFrame(0, []byte("where it is")))
	wantDatagram(t, routed.RTP, []byte("where it is"), e.host(), port)
}

// After the first packet, only RTCP from the same SSRC changes the latched port, at most once per relatchInterval.
func TestLatch(t *testing.T) {
	now := time.Unix(1000, 0)
	l := newSymmetricRTPLatch(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 40000}, 5000)
	f := func(from string, pkt []byte, after time.Duration, ok bool, to string) {
		t.Helper()
		now = now.Add(after)
		if got := l.accept(netip.MustParseAddrPort(from), pkt, now); got != ok {
			t.Errorf("packet from %s: %v", from, got)
		}
		if got := l.addr.Load().String(); got != to {
			t.Errorf("after a packet from %s media goes to %s, want %s", from, got, to)
		}
	}
	f("10.0.0.2:5000", nil, 0, false, "10.0.0.1:5000")
	f("[::ffff:10.0.0.2]:5000", nil, 0, false, "10.0.0.1:5000")
	f("[::ffff:10.0.0.1]:6000", receiverReport(9), 0, true, "10.0.0.1:6000")
	f("10.0.0.1:7000", receiverReport(9), relatchInterval-1, false, "10.0.0.1:6000")
	f("10.0.0.1:7000", receiverReport(8), time.Minute, false, "10.0.0.1:6000")
	f("10.0.0.1:7000", make([]byte, 12), 0, false, "10.0.0.1:6000")
	f("10.0.0.1:7000", nil, 0, false, "10.0.0.1:6000")
	f("10.0.0.2:7000", receiverReport(9), 0, false, "10.0.0.1:6000")
	f("10.0.0.1:7000", receiverReport(9), 0, true, "10.0.0.1:7000")
	f("10.0.0.1:6000", receiverReport(9), 0, false, "10.0.0.1:7000")
	f("10.0.0.1:7000", nil, 0, true, "10.0.0.1:7000")
}

// If the SDP has a back channel, the viewer's RTP reaches the origin.
func TestUDPBackChannel(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	pair, offer := udpPair(t, "127.0.0.1")
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.reply(l.request("DESCRIBE"), 200, liveSDP(1)+"m=audio 0 RTP/AVP 0\r\na=sendonly\r\na=control:trackID=1\r\n",
		"Content-Type", "application/sdp")
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=1", "Transport", offer)
	l.setup("77")
	port := serverPort(t, p.SaveSession(p.WantStatus(200)).Header.Get("Transport"))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	speech := append(make([]byte, 12), "hello"...)
	send(t, pair.RTP, speech, e.host(), port)
	if got := l.frame(); !bytes.Equal(got, append([]byte{0}, speech...)) {
		t.Errorf("the origin received %q", got)
	}
}

// freePair returns a port range that consists of one unused pair on host.
func freePair(t testing.TB, host string) string {
	t.Helper()
	pair, err := udp.Listen(net.UDPAddr{IP: net.ParseIP(host)})
	if err != nil {
		t.Fatal(err)
	}
	defer pair.Close()
	return strconv.Itoa(pair.Port()) + "-" + strconv.Itoa(pair.Port()+1)
}

// Without a free port pair, SETUP fails with 461 so that the player tries TCP. A released pair is not reused
// immediately.
func TestUDPExhausted(t *testing.T) {
	o, host := testOptions, proxytest.Host()
	o.UDP = freePair(t, host)
	f := newScriptedOrigin(t)
	e := edgeWithUpstream(t, o, host+":0", balancer(t, "-origin", f.url()))
	_, offer := udpPair(t, "127.0.0.1")
	p, l := playOneTrack(e, f, "/cam", offer)
	q := e.dial("/cam")
	q.Request(461, "SETUP", "/trackID=0", "Transport", offer)
	p.Send("TEARDOWN", "")
	l.reply(l.request("TEARDOWN"), 200, "")
	p.WantStatus(200)
	q.Request(461, "SETUP", "/trackID=0", "Transport", offer)
	q.Send("SETUP", "/trackID=0", "Transport", offer+","+overTCP)
	q.WantStatus(461)
	q.Send("SETUP", "/trackID=0", "Transport", overTCP)
	f.accept().setup("77")
	q.WantStatus(200)
}

// With UDP disabled, the relay selects TCP even if it is not the viewer's first offer.
func TestUDPOff(t *testing.T) {
	o := testOptions
	o.UDP = ""
	f := newScriptedOrigin(t)
	e := newEdge(t, o, f.url())
	p := e.dial("/cam")
	p.Request(461, "SETUP", "/trackID=0", "Transport", "RTP/AVP;unicast;client_port=5000-5001")
	p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP;unicast;client_port=5000-5001,"+overTCP)
	f.accept().setup("77")
	if got := p.WantStatus(200).Header.Get("Transport"); got != overTCP+";ssrc=00000001" {
		t.Errorf("Transport %s", got)
	}
}

// A session cannot mix TCP and UDP tracks.
func TestUDPMixed(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, _ := playOneTrack(e, f, "/cam", overTCP)
	_, offer := udpPair(t, "127.0.0.1")
	p.Request(461, "SETUP", "/trackID=1", "Transport", offer)
	if n := e.relay.ports.inUse(); n != 0 {
		t.Errorf("%d pairs in use", n)
	}
}
