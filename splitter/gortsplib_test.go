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
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// The table lists faults of gortsplib v4.16.2, which other RTSP libraries share, and the tests that guard Weir against
// them.
//
//	PAUSE of a multicast session crashes (server_session.go:1597)       TestMulticastIsOffByDefault
//	NTP fraction in nanoseconds (rtcpsender.go:14)                      flow.TestOriginSyncReachesViewers, rtp.TestNTP
//	packets with a new SSRC are dropped (client_media.go:265)           TestChangedSSRC
//	401 to a keepalive is ignored (client.go:854)                       TestKeepAliveRefused
//	a waiting session blocks all connections (server.go:403)            TestSlowOriginBlocksNoOtherSession
//	connections have no timeout (server_conn_reader.go:72)              TestIdleTimeout, front.TestSlowLoris
//	garbage is skipped without limit (pkg/conn/conn.go:60)              TestMalformedInputClosesOneConnection,
//	                                                                    TestMisbehavingOrigins
//	Session.Stats races with SETUP (server_session.go:560)              TestStatusDuringSetup
//	GStreamer's SETUP sleeps for 1 s (server_session.go:1225)           rtsp.TestGStreamerSetupIsNotDelayed
//	the first sender report comes after 10 s (rtcpsender.go)            TestFirstSenderReports
//	a digest with a relative URI is refused (pkg/auth)                  TestDigestURIVariants
//	SETUP of a second stream panics (server_session.go:1288)            TestInvalidRequests, "another stream"
//	an unknown payload type panics (server_stream.go:287)               TestMalformedPacketsAreDropped
//	RTP-Info uses the origin's clock (server_session.go:351)            TestStartsAtKeyframe,
//	                                                                    flow.TestStartPointRTPInfo
//	the client modifies a shared tls.Config (client.go:1147)            TestSharedTLSConfig
//	an Accept error stops the server (server.go:372)                    front.TestAcceptSurvivesEMFILE
//	Transport causes DNS lookups (pkg/headers/transport.go:203)         FuzzTransportHeader in proxy/protocol/rtsp
//	a URL or header over 2048 bytes, or 256 headers, closes (pkg/base)  TestLongRequests
//	any 4xx response closes the connection (server_session.go)          TestInvalidRequests
//	each invalid packet is logged (server_session_media.go:438)         TestReceiverReportsInStatus
//	a datagram and allocation per viewer; no packets over 1472 bytes    TestLargePackets

// Without -splitter.multicast, a multicast SETUP is refused and creates no session.
func TestMulticastIsOffByDefault(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	for _, transport := range []string{
		overMulticast, "Transport: RTP/AVP/UDP;multicast;destination=239.1.1.1;port=5000-5001;ttl=127",
		"Transport: RTP/AVP;unicast;multicast;client_port=5000-5001",
	} {
		res := c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", transport)
		if res.Code != 461 {
			t.Errorf("%s: SETUP: status %d, want 461", transport, res.Code)
		}
		for _, method := range []string{"PLAY", "PAUSE"} {
			if res := c.roundTrip(method, e.url+clockPath); res.Code != 454 {
				t.Errorf("%s: %s: status %d, want 454", transport, method, res.Code)
			}
		}
	}
	waitPackets(t, 0, 1, edgetest.Watch(t, e.url+clockPath+"?vlcmulticast", "tcp"))
}

// An origin that refuses a keepalive has lost the session, so the edge reconnects without waiting for the media to
// stop.
func TestKeepAliveRefused(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	for _, code := range []string{"401 Unauthorized", "454 Session Not Found"} {
		var mu sync.Mutex
		playing := false
		l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, key) }),
			override: func(req *wire.Request) []byte {
				mu.Lock()
				defer mu.Unlock()
				cseq := req.Header.Get("CSeq")
				switch req.Method {
				case "SETUP":
					return fmt.Appendf(nil, "RTSP/1.0 200 OK\r\nCSeq: %s\r\nSession: 1;timeout=1\r\nTransport: "+
						"RTP/AVP/TCP;unicast;interleaved=%s\r\n\r\n", cseq, requestedChannels(req))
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
		proxytest.WaitFor(t, code+": a second pull", func() bool { return e.feedStatus("/cam").Pulls >= 2 })
		waitPackets(t, 0, 5, w)
		if err := w.Err(); err != nil {
			t.Errorf("%s: the viewer ended: %v", code, err)
		}
	}
}

// A request that waits for an origin blocks no other connection, even one that names the same session.
func TestSlowOriginBlocksNoOtherSession(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, key) }),
		override: func(req *wire.Request) []byte {
			if strings.HasSuffix(req.URL, "/slow") && req.Method == "DESCRIBE" {
				return []byte("\r\n")
			}
			return nil
		}}).start(t)
	e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
	a := dialRaw(t, e)
	id := sessionHeader(a.roundTrip("SETUP", e.url+"/cam/trackID=0", overTCP))
	a.send("SETUP", e.url+"/slow/trackID=0", id, "Transport: RTP/AVP/TCP;unicast") // never gets a response
	proxytest.WaitFor(t, "the slow feed is opening", func() bool { return e.feedStatus("/slow") != nil })
	// the front handles a first OPTIONS itself
	if res := dialRaw(t, e).roundTrip("OPTIONS", e.url+"/cam", id); res.Code != 200 {
		t.Errorf("OPTIONS: status %d, want 200", res.Code)
	}
	b := dialRaw(t, e)
	b.roundTrip("DESCRIBE", e.url+"/cam")
	if res := b.roundTrip("OPTIONS", e.url+"/cam", id); res.Code != 454 {
		t.Errorf("OPTIONS with another connection's session: status %d, want 454", res.Code)
	}
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+"/cam", "tcp"))
	if f := e.feedStatus("/slow"); f == nil || f.State != "opening" {
		t.Error("the slow feed stopped opening before the test was done")
	}
}

// Status is safe to call while sessions change state. The race detector checks that.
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

// Feeds share an origin's tls.Config, so none may modify it.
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
		return &proxy.Link{
			Conn: c, URL: &url.URL{Scheme: "rtsps", Host: u.Host, Path: clockPath}, TLS: shared, Origin: u.Host,
			Fail: func(error) {},
		}, nil
	}}
	e := startEdge(t, edgeOptions(), up)
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() {
			if res := dialRaw(t, e).roundTrip("DESCRIBE", fmt.Sprint(e.url, "/", i)); res.Code != 200 {
				t.Errorf("DESCRIBE: status %d, want 200", res.Code)
			}
		})
	}
	wg.Wait()
	if shared.ServerName != "camera.example" {
		t.Errorf("the shared ServerName was changed to %q", shared.ServerName)
	}
}

// Long URLs, long headers and many headers are accepted within the limit on a request's size.
func TestLongRequests(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	f := func(query string, headers ...string) {
		t.Helper()
		c := dialRaw(t, e)
		if res := c.roundTrip("DESCRIBE", e.url+clockPath+query, headers...); res.Code != 200 {
			t.Errorf("DESCRIBE: status %d, want 200", res.Code)
		}
		id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0"+query, append(headers, overTCP)...))
		if res := c.roundTrip("PLAY", e.url+clockPath+query, append(headers, id)...); res.Code != 200 {
			t.Errorf("PLAY: status %d, want 200", res.Code)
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
