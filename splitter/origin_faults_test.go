package splitter_test

import (
	"strings"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// An origin's protocol errors reach viewers as 502, 503 or 504, and leave no feed behind. Only a silent origin makes
// the viewer wait for the timeout.
func TestMisbehavingOrigins(t *testing.T) {
	t.Parallel()
	f := func(what string, l *scriptedOrigin, want int) {
		t.Helper()
		l.start(t)
		o := edgeOptions()
		if want == 504 {
			o.Timeout = 300 * time.Millisecond
		}
		e := startEdge(t, o, untimedDials{newBalancer(t, l.url)})
		c := dialRaw(t, e)
		res := c.roundTrip("DESCRIBE", e.url+"/cam")
		if res.Code != want {
			t.Errorf("%s: DESCRIBE: status %d, want %d", what, res.Code, want)
		}
		if want >= 503 && res.Header.Get("Retry-After") == "" {
			t.Errorf("%s: no Retry-After", what)
		}
		if res := c.roundTrip("OPTIONS", e.url+"/cam"); res.Code != 200 {
			t.Errorf("%s: the connection is unusable afterward", what)
		}
		proxytest.WaitFor(t, what+": the feed is removed", func() bool { return e.feedStatus("/cam") == nil })
	}
	f("closes the connection", &scriptedOrigin{hangUp: true}, 503)
	f("speaks SMTP", &scriptedOrigin{
		greeting: "220 mail.example ESMTP\r\n", override: func(*wire.Request) []byte {
			return []byte("500 unknown command\r\n")
		},
	}, 502)
	f("responds with HTTP",
		&scriptedOrigin{override: respondTo("DESCRIBE", "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")}, 502)
	f("responds with garbage",
		&scriptedOrigin{override: respondTo("DESCRIBE", strings.Repeat("\x00\xff\x01 \r\n", 20000))}, 502)
	f("ignores DESCRIBE", &scriptedOrigin{override: respondTo("DESCRIBE", "\r\n")}, 504)
	f("truncates its response", &scriptedOrigin{override: respondTo("DESCRIBE",
		"RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Length: 500\r\n\r\nv=0")}, 504)
	f("sends garbage as SDP", &scriptedOrigin{sdp: strings.Repeat("\x00\xff=", 500)}, 502)
	f("sends SDP without tracks", &scriptedOrigin{sdp: "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n"}, 502)
	f("sends an empty SDP", &scriptedOrigin{override: respondTo("DESCRIBE",
		"RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Type: application/sdp\r\n\r\n")}, 502)
	f("sends a truncated m= line", &scriptedOrigin{sdp: "v=0\r\nm=audio\r\n"}, 502)
	f("lists too many tracks", &scriptedOrigin{sdp: videoSDP + strings.Repeat("m=audio 0 RTP/AVP 0\r\n", 100)}, 502)
	f("uses an invalid payload type", &scriptedOrigin{sdp: strings.ReplaceAll(videoSDP, "96", "960")}, 502)
	f("sends HTML as SDP", &scriptedOrigin{override: respondTo("DESCRIBE",
		"RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nContent-Type: text/html\r\nContent-Length: 4\r\n\r\n<p/>")}, 502)
	f("fails SETUP", &scriptedOrigin{override: respondTo("SETUP", "RTSP/1.0 500 Oops\r\nCSeq: CSEQ\r\n\r\n")}, 502)
	f("omits Transport",
		&scriptedOrigin{override: respondTo("SETUP", "RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nSession: 1\r\n\r\n")}, 502)
	f("chooses another transport", &scriptedOrigin{override: respondTo("SETUP",
		"RTSP/1.0 200 OK\r\nCSeq: CSEQ\r\nSession: 1\r\nTransport: RTP/AVP;unicast;server_port=1-2\r\n\r\n")}, 502)
	f("ignores PLAY", &scriptedOrigin{override: respondTo("PLAY", "\r\n")}, 504)
	f("refuses PLAY", &scriptedOrigin{override: respondTo("PLAY", "RTSP/1.0 455 Not Now\r\nCSeq: CSEQ\r\n\r\n")}, 502)
}

// Malformed RTP and RTCP packets are dropped, and the valid packets between them still reach viewers.
func TestMalformedPacketsAreDropped(t *testing.T) {
	t.Parallel()
	key := append([]byte{0x65}, make([]byte, 100)...)
	l := (&scriptedOrigin{play: writeAt25Hz(func(n uint16) []byte {
		b := interleavedRTP(0, 96, n, key)
		b = append(b, '$', 0, 0, 0)                                     // empty RTP
		b = append(b, '$', 1, 0, 0)                                     // empty RTCP
		b = append(b, '$', 0, 0, 3, 0x80, 96, 0)                        // shorter than an RTP header
		b = append(b, interleavedRTP(0, 99, n, key)...)                 // payload type not in the SDP
		b = append(b, interleavedRTP(7, 96, n, key)...)                 // channel not set up
		b = append(b, '$', 1, 0, 8, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0) // wrong RTCP version
		return append(b, '$', 1, 0, 5, 0x80, 200, 0, 9, 0)              // truncated sender report
	})}).start(t)
	e := startEdge(t, edgeOptions(), newBalancer(t, l.url))
	w := edgetest.Watch(t, e.url+"/cam", "tcp")
	waitPackets(t, 0, 50, w)
	ps := w.Received(0)
	for i, p := range ps[1:] {
		if p.Seq != ps[i].Seq+1 || p.Head[0] != 0x65 {
			t.Fatalf("packet %d: sequence number %d after %d, payload % x", i+1, p.Seq, ps[i].Seq, p.Head[:4])
		}
	}
	if f := e.feedStatus("/cam"); f.State != "up" || f.Pulls != 1 {
		t.Errorf("feed status %+v, want up with one pull", f)
	}
}

// RTP packets of the maximum size pass over TCP. They exceed the Ethernet MTU, so a SETUP for UDP is refused unless it
// also offers TCP.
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
		t.Errorf("SETUP over UDP with large packets: status %d, want 461", res.Code)
	}
	id := sessionHeader(c.roundTrip("SETUP", e.url+"/cam/trackID=0", overUDP(21040)+",RTP/AVP/TCP;unicast"))
	c.roundTrip("PLAY", e.url+"/cam", id)
	for {
		ch, pkt := c.Frame()
		if ch != 0 {
			continue
		}
		if len(pkt) != 65535 {
			t.Errorf("a packet of %d bytes, want 65535", len(pkt))
		}
		break
	}
	// 1472 bytes is the largest size that UDP allows.
	l = (&scriptedOrigin{play: writeAt25Hz(
		func(n uint16) []byte { return interleavedRTP(0, 96, n, large[:1472-12]) })}).start(t)
	e = startEdge(t, edgeOptions(), newBalancer(t, l.url))
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+"/cam", "udp"))
}
