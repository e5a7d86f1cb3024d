package splitter_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/wire"
)

// What gortsplib v4.16.2 does wrong, as others do, and the test that holds that viewers of Weir do not meet
// it. Weir's server and client were gortsplib's once.
//
//	PAUSE of a multicast session kills the process (server_session.go:1597)   TestNoMulticast
//	reports with the fraction of NTP in nanoseconds (rtcpsender.go:14)        TestReportsOfTheOrigin; rtp's TestNTP
//	an origin's new SSRC is dropped for ever (client_media.go:265)            TestChangedSSRC, TestUndecodable
//	401 to a keep-alive is not noticed (client.go:854)                        TestKeepAliveRefused
//	a session that waits holds up all connections (server.go:403)             TestWaitingHoldsUpNobody
//	connections have no time limit (server_conn_reader.go:72)                 TestLiveness; front's TestSlowLoris
//	garbage is skipped for ever (pkg/conn/conn.go:60)                         TestBrokenConnections, TestLyingOrigins
//	Session.Stats races with SETUP (server_session.go:560)                    TestStatusDuringSetup
//	a second's sleep in SETUP of GStreamer (server_session.go:1225)           TestGStreamerIsNotHeldUp
//	the first report after 10 s (rtcpsender.go)                               TestFirstSenderReports
//	a digest with a relative URI is refused (pkg/auth)                        TestDigestHabits
//	panic when a second SETUP returns another stream (server_session.go:1288) TestHostileRequests, "another stream"
//	packets of unknown payload types: nil dereference (server_stream.go:287)  TestOddPackets
//	RTP-Info by the origin's clock (server_session.go:351)                    TestStartsAtKeyFrame, TestOpens
//	the client writes into a shared tls.Config (client.go:1147)               TestSharedTLSConfig
//	an error of Accept ends the server (server.go:372)                        front's TestAcceptSurvivesEMFILE: it is never told of one
//	a lookup of host names in Transport (pkg/headers/transport.go:203)        FuzzTransportHeader
//	URLs and fields over 2048 bytes, 256 fields: it hangs up (pkg/base)       TestLongRequests
//	one 4xx of its own and it hangs up (server_session.go)                    TestHostileRequests
//	a line of log per packet that is none (server_session_media.go:438)       TestReceptionInStatus
//	one datagram and allocation per viewer; packets over 1472 bytes           it sends no media: TestLargePackets

// Multicast is not offered, so that nobody can pause it.
func TestMulticastIsOffByDefault(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	for _, transport := range []string{overMulticast, "Transport: RTP/AVP/UDP;multicast;destination=239.1.1.1;port=5000-5001;ttl=127", "Transport: RTP/AVP;unicast;multicast;client_port=5000-5001"} {
		res := c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", transport)
		if res.Code != 461 {
			t.Errorf("%s: SETUP answered %d, want 461", transport, res.Code)
		}
		for _, method := range []string{"PLAY", "PAUSE"} {
			if res := c.roundTrip(method, e.url+clockPath); res.Code != 454 {
				t.Errorf("%s: %s answered %d, want 454", transport, method, res.Code)
			}
		}
	}
	waitPackets(t, 0, 1, edgetest.Watch(t, e.url+clockPath+"?vlcmulticast", "tcp"))
}

// An origin that refuses a keep-alive has forgotten the session: it is asked anew
// before it falls silent.
func TestKeepAliveRefused(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	for _, code := range []string{"401 Unauthorized", "454 Session Not Found"} {
		var mu sync.Mutex
		playing := false
		l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, key) }), override: func(req *wire.Request) []byte {
			mu.Lock()
			defer mu.Unlock()
			cseq := req.Header.Get("CSeq")
			switch req.Method {
			case "SETUP":
				return fmt.Appendf(nil, "RTSP/1.0 200 OK\r\nCSeq: %s\r\nSession: 1;timeout=1\r\nTransport: RTP/AVP/TCP;unicast;interleaved=%s\r\n\r\n", cseq, requestedChannels(req))
			case "PLAY":
				playing = true
			case "OPTIONS", "GET_PARAMETER":
				if req.Header.Get("Session") != "" && playing {
					playing = false
					return fmt.Appendf(nil, "RTSP/1.0 %s\r\nCSeq: %s\r\n\r\n", code, cseq)
				}
			}
			return nil
		}}).start(t)
		e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
		w := edgetest.Watch(t, e.url+"/cam", "tcp")
		proxytest.WaitFor(t, code+": another pull", func() bool { return e.feedStatus("/cam").Pulls >= 2 })
		waitPackets(t, 0, 5, w)
		if err := w.Err(); err != nil {
			t.Errorf("%s: the viewer ended: %v", code, err)
		}
	}
}

// Who waits for an origin holds up nobody, whatever session others name meanwhile.
func TestSlowOriginBlocksNoOtherSession(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, key) }), override: func(req *wire.Request) []byte {
		if strings.HasSuffix(req.URL, "/slow") && req.Method == "DESCRIBE" {
			return []byte("\r\n")
		}
		return nil
	}}).start(t)
	e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
	a := dialRaw(t, e)
	id := sessionHeader(a.roundTrip("SETUP", e.url+"/cam/trackID=0", overTCP))
	a.send("SETUP", e.url+"/slow/trackID=0", id, "Transport: RTP/AVP/TCP;unicast") // nothing is to come
	proxytest.WaitFor(t, "the origin is waited for", func() bool { return e.feedStatus("/slow") != nil })
	if res := dialRaw(t, e).roundTrip("OPTIONS", e.url+"/cam", id); res.Code != 200 { // by the front: first on its connection
		t.Errorf("OPTIONS answered %d", res.Code)
	}
	b := dialRaw(t, e)
	b.roundTrip("DESCRIBE", e.url+"/cam")
	if res := b.roundTrip("OPTIONS", e.url+"/cam", id); res.Code != 454 {
		t.Errorf("OPTIONS with another's session answered %d", res.Code)
	}
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+"/cam", "tcp"))
	if f := e.feedStatus("/slow"); f == nil || f.State != "opening" {
		t.Error("it is not waited for any more: this tests nothing")
	}
}

// The status may be asked for at any time.
func TestStatusDuringSetup(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	waitPackets(t, 0, 1, edgetest.Watch(t, e.url+clockPath, "tcp"))
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			e.Status()
		}
	})
	for range 10 {
		c := dialRaw(t, e)
		id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
		codes := []int{c.roundTrip("SETUP", e.url+clockPath+"/trackID=1", "Transport: RTP/AVP/TCP;unicast", id).Code}
		for _, method := range []string{"PLAY", "PAUSE", "TEARDOWN"} {
			codes = append(codes, c.roundTrip(method, e.url+clockPath, id).Code)
		}
		if !slices.Equal(codes, []int{200, 200, 200, 200}) {
			t.Errorf("SETUP, PLAY, PAUSE and TEARDOWN: status %v", codes)
		}
	}
	stop()
	wg.Wait()
}

// Feeds share what they know of an origin's TLS: none writes into it.
func TestSharedTLSConfig(t *testing.T) {
	t.Parallel()
	server, client := selfSignedTLS(t)
	origin := edgetest.Origin(t, origintest.Options{Addr: "127.0.0.1:0", TLS: server})
	u, _ := url.Parse(origin.URL())
	shared := client.Clone()
	shared.ServerName = "camera.example" // differs from the host, so that a write shows
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		var d net.Dialer
		c, err := d.DialContext(ctx, "tcp", u.Host)
		if err != nil {
			return nil, err
		}
		return &proxy.Link{Conn: c, URL: &url.URL{Scheme: "rtsps", Host: u.Host, Path: clockPath}, TLS: shared, Origin: u.Host, Fail: func(error) {}}, nil
	}}
	e := startEdge(t, edgeOptions(), up)
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() {
			if res := dialRaw(t, e).roundTrip("DESCRIBE", fmt.Sprint(e.url, "/", i)); res.Code != 200 {
				t.Errorf("DESCRIBE answered %d", res.Code)
			}
		})
	}
	wg.Wait()
	if shared.ServerName != "camera.example" {
		t.Errorf("ServerName is %q", shared.ServerName)
	}
}

// Within the bounds that we set, it is no matter how long a request is.
func TestLongRequests(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	f := func(query string, headers ...string) {
		t.Helper()
		c := dialRaw(t, e)
		if res := c.roundTrip("DESCRIBE", e.url+clockPath+query, headers...); res.Code != 200 {
			t.Errorf("DESCRIBE answered %d", res.Code)
		}
		id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0"+query, append(headers, overTCP)...))
		if res := c.roundTrip("PLAY", e.url+clockPath+query, append(headers, id)...); res.Code != 200 {
			t.Errorf("PLAY answered %d", res.Code)
		}
	}
	f("?token=" + strings.Repeat("q", 4000))
	f("", "X-Long: "+strings.Repeat("x", 4000))
	f("", strings.Repeat("N", 1000)+": x")
	many := make([]string, 400)
	for i := range many {
		many[i] = fmt.Sprintf("X-%d: y", i)
	}
	f("", many...)
	f("", "User-Agent: GStreamer/1.24", "User-Agent: GStreamer/1.24")
}
