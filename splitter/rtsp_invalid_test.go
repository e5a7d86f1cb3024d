package splitter_test

import (
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/splitter"
)

// Invalid requests get the status codes of RFC 2326 §11, and the edge keeps serving.
func TestInvalidRequests(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	url := e.url + clockPath
	track := url + "/trackID=0"
	tcp := func(channels string) string { return "Transport: RTP/AVP/TCP;unicast;interleaved=" + channels }
	ports := func(ports string) string { return "Transport: RTP/AVP;unicast;client_port=" + ports }
	f := func(what string, c rawClient, want int, method, url string, header ...string) *wire.Response {
		t.Helper()
		res := c.roundTrip(method, url, header...)
		if res.Code != want {
			t.Errorf("%s: status %d, want %d", what, res.Code, want)
		}
		if res.Code >= 400 && res.Header.Get("Session") != "" {
			t.Errorf("%s: the error response has a Session header", what)
		}
		return res
	}
	c := dialRaw(t, e) // errors must leave the connection usable
	f("DESCRIBE", c, 200, "DESCRIBE", url)
	f("unknown method that contains DESCRIBE", c, 501, "XDESCRIBE", url)
	f("unknown method that contains SETUP", c, 501, "XSETUP", track, overTCP)
	f("unknown method", c, 501, "HELLO", url, "Content-Length: 0")
	f("ANNOUNCE", c, 405, "ANNOUNCE", url)
	f("RECORD", c, 405, "RECORD", url, "Session: 1")
	for _, method := range []string{"PLAY", "PAUSE", "TEARDOWN"} {
		f(method+" without a session", c, 454, method, url)
	}
	for _, method := range []string{
		"OPTIONS", "DESCRIBE", "SETUP", "PLAY", "PAUSE", "TEARDOWN", "GET_PARAMETER", "SET_PARAMETER",
	} {
		f(method+" of an unknown session", c, 454, method, track, "Session: 1234", overTCP)
	}
	f("keepalive", c, 200, "GET_PARAMETER", url)
	f("two Session headers", c, 400, "PLAY", url, "Session: 1", "Session: 2")
	f("unsupported Require", c, 551, "SETUP", track, overTCP, "Require: play.scale")
	f("no Transport", c, 400, "SETUP", track)
	f("empty Transport", c, 400, "SETUP", track, "Transport:")
	c = dialRaw(t, e)
	f("relative URL", c, 400, "DESCRIBE", clockPath)
	f("HTTP URL", c, 400, "DESCRIBE", strings.Replace(url, "rtsp", "http", 1))
	f("URL with a fragment", c, 400, "DESCRIBE", url+"#x")
	c = dialRaw(t, e)
	f("unknown track", c, 404, "SETUP", url+"/trackID=9", overTCP)
	f("non-numeric track", c, 404, "SETUP", url+"/trackID=x", overTCP)
	f("non-numeric track after the query", c, 404, "SETUP", url+"?y/trackID=x", overTCP)
	f("aggregate SETUP", c, 459, "SETUP", url, overTCP)
	f("aggregate SETUP with a slash", c, 459, "SETUP", url+"/", overTCP)
	f("multicast only", c, 461, "SETUP", track, overMulticast)
	f("SRTP", c, 461, "SETUP", track, "Transport: RTP/SAVP/TCP;unicast;interleaved=0-1")
	f("unknown transport", c, 461, "SETUP", track, "Transport: nonsense")
	f("mode=record", c, 461, "SETUP", track, overTCP+";mode=record")

	for _, channels := range []string{
		"3-9", "0-0", "1-0", "255-256", "255", "256-257", "-1-0", "0-", "a-b", "0-1-2", "", "99999999999999999999-1",
	} {
		f("channels "+channels, dialRaw(t, e), 400, "SETUP", track, tcp(channels))
	}
	f("odd first channel", dialRaw(t, e), 200, "SETUP", track, tcp("253-254"))
	f("highest channels", dialRaw(t, e), 200, "SETUP", track, tcp("254-255"))
	f("one channel", dialRaw(t, e), 200, "SETUP", track, tcp("4"))
	for _, p := range []string{
		"0-1", "80-81", "1023-1024", "65535-65536", "65535", "70000-70001", "5000-5000", "5000-80", "x",
		"", "2147483647",
	} {
		f("ports "+p, dialRaw(t, e), 400, "SETUP", track, ports(p))
	}
	f("no ports", dialRaw(t, e), 400, "SETUP", track, "Transport: RTP/AVP;unicast")
	f("odd first port", dialRaw(t, e), 200, "SETUP", track, ports("21005-21006"))
	f("one port", dialRaw(t, e), 200, "SETUP", track, ports("21008"))
	f("multicast first", dialRaw(t, e), 200, "SETUP", track, overMulticast+",RTP/AVP;unicast;client_port=21000-21001")
	f("unknown transports first", dialRaw(t, e), 200, "SETUP", track,
		"Transport: RTP/AVPF;unicast;client_port=x, RAW/RAW/UDP ,RTP/AVP/TCP;interleaved=2-3")

	// Another connection cannot use a TCP session.
	a, b := dialRaw(t, e), dialRaw(t, e)
	id := sessionHeader(f("SETUP", a, 200, "SETUP", track, overTCP))
	for _, method := range []string{"SETUP", "PLAY", "PAUSE", "TEARDOWN", "OPTIONS", "GET_PARAMETER"} {
		f(method+" of another connection's session", b, 454, method, track, tcp("2-3"), id)
	}
	// A session cannot mix transports, or set up a track or a channel twice.
	second := url + "/trackID=1"
	f("mixed transports", a, 461, "SETUP", second, overUDP(21030), id)
	f("one track twice", a, 455, "SETUP", track, tcp("2-3"), id)
	f("channels in use", a, 400, "SETUP", second, tcp("1-2"), id)
	f("another stream", a, 404, "SETUP", e.url+"/live/radio/trackID=0", tcp("2-3"), id)
	f("PLAY of another path", a, 404, "PLAY", e.url+"/live/radio", id)
	f("PLAY of a track that is not set up", a, 404, "PLAY", second, id)
	f("PLAY with path traversal", a, 400, "PLAY", url+"/../x", id)
	f("SETUP of the second track with alternatives", a, 200, "SETUP", second, overUDP(21030)+",RTP/AVP/TCP;unicast", id)
	f("PLAY of one track of two", a, 460, "PLAY", track, id)
	f("PLAY", a, 200, "PLAY", url, id)
	f("SETUP while playing", a, 455, "SETUP", second, tcp("4-5"), id)
	f("SETUP while playing, without Session", a, 455, "SETUP", second, tcp("4-5"))
	f("PAUSE", a, 200, "PAUSE", url+"/", id)
	f("TEARDOWN", a, 200, "TEARDOWN", url, id)
	f("PLAY after TEARDOWN", a, 454, "PLAY", url, id)
	id = sessionHeader(f("SETUP after TEARDOWN", a, 200, "SETUP", second, overTCP))
	f("PLAY of the only track", a, 200, "PLAY", second, id)

	waitPackets(t, 0, 5, edgetest.Watch(t, url, "tcp"))
}

// A query after the track ID does not affect which track is set up.
func TestTrackBeforeToken(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	waitPackets(t, 0, 30, edgetest.Watch(t, e.url+clockPath, "tcp"))
	a := dialRaw(t, e)
	id := sessionHeader(a.roundTrip("SETUP", e.url+clockPath+"/trackID=1?token=x",
		"Transport: RTP/AVP/TCP;unicast;interleaved=6-7"))
	if res := a.roundTrip("PLAY", e.url+clockPath, id); res.Code != 200 {
		t.Fatalf("PLAY: status %d, want 200", res.Code)
	}
	if frames, others := countFrames(a.In, 20); frames[6] < 10 || len(others) > 0 {
		t.Errorf("frames by channel %v with strays %v, want only audio on channel 6", frames, others)
	}
}

// Clients that send random requests with each other's session IDs do not disturb a healthy viewer.
func TestRandomRequests(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	good := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 5, good)
	var mu sync.Mutex
	ids := []string{"Session: 1"}
	var wg sync.WaitGroup
	for seed := range uint64(8) {
		wg.Go(func() { sendRandomRequests(t, e, rand.New(rand.NewPCG(seed, 1)), &mu, &ids) })
	}
	wg.Wait()
	waitPackets(t, 0, 5, good)
	if err := good.Err(); err != nil {
		t.Errorf("a healthy viewer ended: %v", err)
	}
}

func sendRandomRequests(t testing.TB, e *edge, rng *rand.Rand, mu *sync.Mutex, ids *[]string) {
	pick := func(s ...string) string { return s[rng.IntN(len(s))] }
	for range 12 {
		c := dialRaw(t, e)
		for range 12 {
			mu.Lock()
			id := (*ids)[rng.IntN(len(*ids))]
			mu.Unlock()
			url := e.url + pick(clockPath, clockPath, "/live/radio", "/vod/clip", "/nothing")
			method := pick("DESCRIBE", "SETUP", "SETUP", "PLAY", "PLAY", "PAUSE", "TEARDOWN", "OPTIONS",
				"GET_PARAMETER", "ANNOUNCE", "XPLAY")
			if method == "SETUP" {
				url += pick("/trackID=0", "/trackID=1", "/trackID=7", "", "?a/trackID=0", "/trackID=1/")
			}
			header := []string{pick(overTCP, overTCP, overUDP(22000+2*rng.IntN(50)), overMulticast,
				"Transport: nonsense")}
			if rng.IntN(2) == 0 {
				header = append(header, id)
			}
			res := c.roundTrip(method, url, header...)
			if res.Code == 0 {
				break
			}
			if res.Header.Get("Session") != "" {
				mu.Lock()
				*ids = append(*ids, sessionHeader(res))
				mu.Unlock()
			}
		}
		c.Conn.Close()
	}
}

// Truncated, oversized and garbled requests each close only their own connection, and end its session.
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
			c.Conn.Write([]byte(send)) //nolint:errcheck // the edge may close before the end
			if code == 0 {
				c.Conn.(*net.TCPConn).CloseWrite() //nolint:errcheck // the reads report it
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
				t.Errorf("%s, playing %v: status %d, want %d", what, plays, got, code)
			}
		}
	}
	f("garbage", "\x00\x01\x02\xff\r\n\r\n", 400)
	f("TLS", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n", 400)
	f("HTTP", "GET / HTTP/1.1\r\nHost: edge\r\n\r\n", 400)
	f("RTSP 2.0", "PLAY rtsp://edge/cam RTSP/2.0\r\nCSeq: 1\r\n\r\n", 505)
	f("too many headers", "OPTIONS * RTSP/1.0\r\n"+strings.Repeat("X: y\r\n", 20000), 400)
	f("oversized header", "OPTIONS * RTSP/1.0\r\nX: "+strings.Repeat("y", 100<<10), 400)
	f("oversized request line", strings.Repeat("y", 100<<10), 400)
	f("too many blank lines", strings.Repeat("\r\n", 100<<10), 400)
	f("two Content-Length headers", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 0\r\nContent-Length: 4\r\n\r\n",
		400)
	f("negative Content-Length", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: -4\r\n\r\n", 400)
	f("oversized body", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 999999999\r\n\r\n", 400)
	f("truncated request", "OPTIONS * RTSP/1.0\r\nCSe", 0)
	f("truncated body", "OPTIONS * RTSP/1.0\r\nCSeq: 1\r\nContent-Length: 4\r\n\r\nab", 0)
	f("truncated frame", "$\x00\xff\xff", 0)
	proxytest.WaitFor(t, "one viewer is left", func() bool { return e.Status().(splitter.Status).Viewers == 1 })
	waitPackets(t, 0, 5, good)
	checkNoLoss(t, e, good)
}

// Interleaved frames that a client sends before PLAY are ignored, on any channel.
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
		t.Fatalf("PLAY: status %d, want 200", res.Code)
	}
	c.Write(frames)
	if frames, _ := countFrames(c.In, 10); frames[0] < 7 { // the rest are RTCP
		t.Errorf("frames by channel %v, want mostly RTP on 0", frames)
	}
}

// A path with dot-dot segments, or one that two servers could parse differently, gets 400 with any method and never
// reaches the origin.
func TestPathTraversalIsRefused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	waitPackets(t, 0, 1, edgetest.Watch(t, e.url+clockPath, "tcp"))
	before := origin.Counts().Requests["DESCRIBE"]
	for _, path := range []string{"/live/../vod/clip", "/..", "/live/%2e%2e/clock", "/live/.%2E/clock",
		"/live%2fclock", "/live%2Fclock", `/live\clock`, "/live%5cclock",
		"/live/clock%00", "/live/clock%0a", "/%zz", "/live/clock/trackID=0/.."} {
		for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
			first, c := dialRaw(t, e), dialRaw(t, e)
			id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
			if method == "SETUP" {
				id = "X: y"
			} else if res := first.roundTrip(method, e.url+path, overTCP); res.Code != 400 {
				t.Errorf("%s of %s as the first request: status %d, want 400", method, path, res.Code)
			}
			if res := c.roundTrip(method, e.url+path, overTCP, id); res.Code != 400 {
				t.Errorf("%s of %s: status %d, want 400", method, path, res.Code)
			}
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != before {
		t.Errorf("%d requests reached the origin", n-before)
	}
	for _, path := range []string{"//live//clock", "/live/./clock", "/live/clock///", "/%6cive/clock"} {
		if res := dialRaw(t, e).roundTrip("DESCRIBE", e.url+path); res.Code != 200 {
			t.Errorf("%s: status %d, want 200", path, res.Code)
		}
	}
}
