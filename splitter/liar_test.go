package splitter_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/wire"
	"weir/splitter"
)

// A liar is an origin over TCP that answers as it is told.
type scriptedOrigin struct {
	url      string
	sdp      string
	override func(req *wire.Request) []byte // instead of what is right, if not nil and not returning nil
	play     func(c net.Conn)               // after PLAY's answer, until the connection ends
	greeting string                         // written before anything is asked
	hangUp   bool                           // and close

	mu    sync.Mutex
	conns []net.Conn
	wg    sync.WaitGroup
}

const videoSDP = "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n" +
	"m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 packetization-mode=1\r\na=control:0\r\n"

// run serves until the test ends.
func (l *scriptedOrigin) start(t testing.TB) *scriptedOrigin {
	t.Helper()
	if l.sdp == "" {
		l.sdp = videoSDP
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.url = "rtsp://" + ln.Addr().String()
	l.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			l.mu.Lock()
			l.conns = append(l.conns, c)
			l.mu.Unlock()
			l.wg.Go(func() { l.serve(c) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		l.mu.Lock()
		for _, c := range l.conns {
			c.Close()
		}
		l.mu.Unlock()
		l.wg.Wait()
	})
	return l
}

func (l *scriptedOrigin) serve(c net.Conn) {
	defer c.Close()
	c.Write([]byte(l.greeting)) //nolint:errcheck // the edge may have gone
	if l.hangUp {
		return
	}
	r := wire.NewReader(bufio.NewReader(c))
	for {
		m, err := r.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		var b []byte
		if l.override != nil {
			b = l.override(req)
		}
		if b == nil {
			b = l.defaultResponse(req)
		}
		if _, err := c.Write(b); err != nil {
			return
		}
		if req.Method == "PLAY" && l.play != nil {
			l.wg.Go(func() { l.play(c) })
		}
	}
}

// right is the answer that the liar gives where it does not lie.
func (l *scriptedOrigin) defaultResponse(req *wire.Request) []byte {
	head := "RTSP/1.0 200 OK\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n"
	switch req.Method {
	case "OPTIONS":
		head += "Public: DESCRIBE, SETUP, PLAY, TEARDOWN\r\n"
	case "DESCRIBE":
		return fmt.Appendf(nil, "%sContent-Base: %s/\r\nContent-Type: application/sdp\r\nContent-Length: %d\r\n\r\n%s", head, req.URL, len(l.sdp), l.sdp)
	case "SETUP":
		head += "Session: 1\r\nTransport: RTP/AVP/TCP;unicast;interleaved=" + requestedChannels(req) + "\r\n"
	default:
		head += "Session: 1\r\n"
	}
	return []byte(head + "\r\n")
}

func requestedChannels(req *wire.Request) string {
	_, ch, _ := strings.Cut(req.Header.Get("Transport"), "interleaved=")
	ch, _, _ = strings.Cut(ch, ";")
	return ch
}

// lie answers one method with something else.
func respondTo(method, what string) func(*wire.Request) []byte {
	return func(req *wire.Request) []byte {
		if req.Method != method {
			return nil
		}
		return []byte(strings.ReplaceAll(what, "CSEQ", req.Header.Get("CSeq")))
	}
}

// frameOf is an interleaved frame of RTP.
func interleavedRTP(channel, payloadType byte, seq uint16, payload []byte) []byte {
	b := []byte{'$', channel}
	b = binary.BigEndian.AppendUint16(b, uint16(12+len(payload)))
	b = append(b, 0x80, 0x80|payloadType)
	b = binary.BigEndian.AppendUint16(b, seq)
	b = binary.BigEndian.AppendUint32(b, uint32(seq)*3600)
	b = binary.BigEndian.AppendUint32(b, 42)
	return append(b, payload...)
}

// every writes what next returns, 25 times a second, until the connection ends.
func writeAt25Hz(next func(n uint16) []byte) func(net.Conn) {
	return func(c net.Conn) {
		tick := time.NewTicker(40 * time.Millisecond)
		defer tick.Stop()
		for n := uint16(0); ; n++ {
			if _, err := c.Write(next(n)); err != nil {
				return
			}
			<-tick.C
		}
	}
}

// What an origin does wrong reaches its viewers as 502, 503 or 504, and nothing is left of
// it. Only who says nothing is waited for: the others are answered long before the time-out.
func TestMisbehavingOrigins(t *testing.T) {
	t.Parallel()
	f := func(what string, l *scriptedOrigin, want int) {
		t.Helper()
		l.start(t)
		var e *edge
		var c rawClient
		var res *wire.Response
		proxytest.RetryWithLongerLimit(t, 300*time.Millisecond, func(limit time.Duration) error {
			o := edgeOptions()
			if want == 504 { // what it does say must come within the limit
				o.Timeout = limit
			}
			e = startEdge(t, o, newBalancer(t, l.url))
			c = dialRaw(t, e)
			if res = c.roundTrip("DESCRIBE", e.url+"/cam"); res.Code != want {
				return fmt.Errorf("%s: DESCRIBE answered %d, want %d", what, res.Code, want)
			}
			return nil
		})
		if want >= 503 && res.Header.Get("Retry-After") == "" {
			t.Errorf("%s: no Retry-After", what)
		}
		if res := c.roundTrip("OPTIONS", e.url+"/cam"); res.Code != 200 {
			t.Errorf("%s: the connection does not go on", what)
		}
		proxytest.WaitFor(t, what+": no feed is left", func() bool { return e.feedStatus("/cam") == nil })
	}
	f("hangs up", &scriptedOrigin{hangUp: true}, 503)
	f("is another server", &scriptedOrigin{greeting: "220 mail.example ESMTP\r\n", override: func(*wire.Request) []byte { return []byte("500 unknown command\r\n") }}, 502)
	f("answers as HTTP", &scriptedOrigin{override: respondTo("DESCRIBE", "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")}, 502)
	f("answers noise", &scriptedOrigin{override: respondTo("DESCRIBE", strings.Repeat("\x00\xff\x01 \r\n", 20000))}, 502)
	f("says nothing to DESCRIBE", &scriptedOrigin{override: respondTo("DESCRIBE", "\r\n")}, 504)
	f("says half an answer", &scriptedOrigin{override: respondTo("DESCRIBE", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Length: 500\r\n\r\nv=0")}, 504)
	f("says noise instead of a description", &scriptedOrigin{sdp: strings.Repeat("\x00\xff=", 500)}, 502)
	f("describes nothing", &scriptedOrigin{sdp: "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n"}, 502)
	f("sends an empty description", &scriptedOrigin{override: respondTo("DESCRIBE", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Type: application/sdp\r\n\r\n")}, 502)
	f("describes a track in half a line", &scriptedOrigin{sdp: "v=0\r\nm=audio\r\n"}, 502)
	f("describes too many tracks", &scriptedOrigin{sdp: videoSDP + strings.Repeat("m=audio 0 RTP/AVP 0\r\n", 100)}, 502)
	f("describes an impossible payload type", &scriptedOrigin{sdp: strings.ReplaceAll(videoSDP, "96", "960")}, 502)
	f("describes a page", &scriptedOrigin{override: respondTo("DESCRIBE", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Type: text/html\r\nContent-Length: 4\r\n\r\n<p/>")}, 502)
	f("fails at SETUP", &scriptedOrigin{override: respondTo("SETUP", "RTSP/1.0 500 Oops\r\nCSeq: CSEQ\r\n\r\n")}, 502)
	f("sets up without a transport", &scriptedOrigin{override: respondTo("SETUP", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nSession: 1\r\n\r\n")}, 502)
	f("sets up something else", &scriptedOrigin{override: respondTo("SETUP", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nSession: 1\r\nTransport: RTP/AVP;unicast;server_port=1-2\r\n\r\n")}, 502)
	f("says nothing to PLAY", &scriptedOrigin{override: respondTo("PLAY", "\r\n")}, 504)
	f("refuses PLAY", &scriptedOrigin{override: respondTo("PLAY", "RTSP/1.0 455 Not Now\r\nCSeq: CSEQ\r\n\r\n")}, 502)
}

// Odd packets among good ones do not keep the good ones from viewers: empty ones, those
// of other payload types, versions and lengths, RTCP that is none.
func TestMalformedPacketsAreDropped(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte {
		b := interleavedRTP(0, 96, n, key)
		b = append(b, '$', 0, 0, 0)                                     // of 0 bytes
		b = append(b, '$', 1, 0, 0)                                     // likewise, of RTCP
		b = append(b, '$', 0, 0, 3, 0x80, 96, 0)                        // shorter than a header
		b = append(b, interleavedRTP(0, 99, n, key)...)                 // a payload type that is not described
		b = append(b, interleavedRTP(7, 96, n, key)...)                 // a channel that was not agreed on
		b = append(b, '$', 1, 0, 8, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0) // RTCP of another version
		return append(b, '$', 1, 0, 5, 0x80, 200, 0, 9, 0)              // a report that is cut
	})}).start(t)
	e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
	w := edgetest.Watch(t, e.url+"/cam", "tcp")
	waitPackets(t, 0, 50, w)
	ps := w.Received(0)
	for i, p := range ps[1:] {
		if p.Seq != ps[i].Seq+1 || p.Head[0] != 0x65 {
			t.Fatalf("packet %d: number %d after %d, % x", i+1, p.Seq, ps[i].Seq, p.Head[:4])
		}
	}
	if f := e.feedStatus("/cam"); f.State != "up" || f.Pulls != 1 {
		t.Errorf("the feed: %+v", f)
	}
}

// The largest packets there can be pass over TCP. Over UDP they do not pass an Ethernet
// in one piece: who wants that is told so, unless he offers TCP as well.
func TestLargePackets(t *testing.T) {
	t.Parallel()
	large := make([]byte, 65535-12)
	large[0] = 0x65
	l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, large) })}).start(t)
	e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
	w := edgetest.Watch(t, e.url+"/cam", "tcp")
	waitPackets(t, 0, 5, w)
	c := dialRaw(t, e)
	if res := c.roundTrip("SETUP", e.url+"/cam/trackID=0", overUDP(21040)); res.Code != 461 {
		t.Errorf("SETUP over UDP of large packets answered %d, want 461", res.Code)
	}
	id := sessionHeader(c.roundTrip("SETUP", e.url+"/cam/trackID=0", overUDP(21040)+",RTP/AVP/TCP;unicast"))
	c.roundTrip("PLAY", e.url+"/cam", id)
	for {
		ch, pkt := c.Frame()
		if ch != 0 {
			continue
		}
		if len(pkt) != 65535 {
			t.Errorf("a packet of %d bytes", len(pkt))
		}
		break
	}
	// At 1472 bytes it just passes.
	l = (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte { return interleavedRTP(0, 96, n, large[:1472-12]) })}).start(t)
	e = startEdge(t, edgeOptions(), newBalancer(t, l.url))
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+"/cam", "udp"))
}

// Half requests, endless ones and noise end one connection each, and leave nothing.
func TestMalformedInputClosesOneConnection(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	good := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 30, good)
	f := func(what, send string, code int) {
		t.Helper()
		for _, plays := range []bool{false, true} {
			c := dialRaw(t, e)
			id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
			if plays {
				c.roundTrip("PLAY", e.url+clockPath, id)
			}
			c.Conn.Write([]byte(send)) //nolint:errcheck // the edge may have closed before the end
			if code == 0 {
				c.Conn.(*net.TCPConn).CloseWrite() //nolint:errcheck // the reads say it
			}
			got := 0
			for {
				m, err := c.In.Next()
				if err != nil {
					break
				}
				if res, ok := m.(*wire.Response); ok {
					got = res.Code
				}
			}
			if got != code {
				t.Errorf("%s, playing %v: answered %d, want %d", what, plays, got, code)
			}
		}
	}
	f("noise", "\x00\x01\x02\xff\r\n\r\n", 400)
	f("TLS", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n", 400)
	f("HTTP", "GET / HTTP/1.1\r\nHost: edge\r\n\r\n", 400)
	f("RTSP 2.0", "PLAY rtsp://edge/cam RTSP/2.0\r\nCSeq: 1\r\n\r\n", 505)
	f("an endless header", "OPTIONS * RTSP/1.0\r\n"+strings.Repeat("X: y\r\n", 20000), 400)
	f("an endless line", "OPTIONS * RTSP/1.0\r\nX: "+strings.Repeat("y", 100<<10), 400)
	f("an endless first line", strings.Repeat("y", 100<<10), 400)
	f("endless blank lines", strings.Repeat("\r\n", 100<<10), 400)
	f("two lengths", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 0\r\nContent-Length: 4\r\n\r\n", 400)
	f("a length that is none", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: -4\r\n\r\n", 400)
	f("a huge body", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 999999999\r\n\r\n", 400)
	f("half a request", "OPTIONS * RTSP/1.0\r\nCSe", 0)
	f("half a body", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 4\r\n\r\nab", 0)
	f("half a frame", "$\x00\xff\xff", 0)
	proxytest.WaitFor(t, "one viewer is left", func() bool { return e.Status().(splitter.Status).Viewers == 1 })
	waitPackets(t, 0, 5, good)
	checkNoLoss(t, e, good)
}

// Frames that a viewer sends before PLAY, on channels of his own or others', change
// nothing.
func TestFramesBeforePlay(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	frames := "$\x00\x00\x04abcd$\xff\x00\x00$\x01\xff\xff" + strings.Repeat("$", 65535)
	c.roundTrip("DESCRIBE", e.url+clockPath)
	c.Write(frames)
	id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
	c.Write(frames)
	if res := c.roundTrip("PLAY", e.url+clockPath, id); res.Code != 200 {
		t.Fatalf("PLAY answered %d", res.Code)
	}
	c.Write(frames)
	if frames, _ := countFrames(c.In, 10); frames[0] < 7 { // the others are reports
		t.Errorf("plays %v", frames)
	}
}

// A path that climbs, or that two servers could read differently, is refused in every
// request that has one, and the origin never hears of it.
func TestPathTraversalIsRefused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	waitPackets(t, 0, 1, edgetest.Watch(t, e.url+clockPath, "tcp"))
	asked := origin.Counts().Requests["DESCRIBE"]
	for _, path := range []string{"/live/../vod/clip", "/..", "/live/%2e%2e/clock", "/live/.%2E/clock", "/live%2fclock", "/live%2Fclock", `/live\clock`, "/live%5cclock",
		"/live/clock%00", "/live/clock%0a", "/%zz", "/live/clock/trackID=0/.."} {
		for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
			first, c := dialRaw(t, e), dialRaw(t, e)
			id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
			if method == "SETUP" {
				id = "X: y"
			} else if res := first.roundTrip(method, e.url+path, overTCP); res.Code != 400 {
				t.Errorf("%s of %s as the first request: %d, want 400", method, path, res.Code)
			}
			if res := c.roundTrip(method, e.url+path, overTCP, id); res.Code != 400 {
				t.Errorf("%s of %s: %d, want 400", method, path, res.Code)
			}
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != asked {
		t.Errorf("the origin was asked %d times", n-asked)
	}
	for _, path := range []string{"//live//clock", "/live/./clock", "/live/clock///", "/%6cive/clock"} {
		if res := dialRaw(t, e).roundTrip("DESCRIBE", e.url+path); res.Code != 200 {
			t.Errorf("%s: %d, want 200", path, res.Code)
		}
	}
}
