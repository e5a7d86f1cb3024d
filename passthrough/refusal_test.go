package passthrough

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A message with ambiguous framing closes the connection and never reaches the origin.
func TestRelayMalformed(t *testing.T) {
	fake := newScriptedOrigin(t)
	e := newEdge(t, testOptions, fake.url())
	offences := 0
	f := func(what, header string, want int) {
		t.Helper()
		p, l := playOneTrack(e, fake, "/cam", overTCP)
		p.Write("SET_PARAMETER " + p.URL + " RTSP/1.0\r\nCSeq: 9\r\nSession: " + p.Session + "\r\nX-Evil: 1\r\n" +
			header + "\r\n")
		if res := p.ReadResponse(); res.Code != want {
			t.Errorf("%s: status %d, want %d", what, res.Code, want)
		}
		p.WantEnd()
		req := l.request("TEARDOWN")
		if req.Header.Get("X-Evil") != "" {
			t.Errorf("%s: the origin gets %s", what, headerText(req.Header))
		}
		l.reply(req, 200, "")
		l.wantEnd()
		if offences++; e.gate.Count().Offences != offences {
			t.Errorf("%s: %d offences, want %d", what, e.gate.Count().Offences, offences)
		}
	}
	f("two lengths", "Content-Length: 2\r\nContent-Length: 3\r\n", 400)
	f("two equal lengths", "Content-Length: 2\r\nContent-Length: 2\r\n", 400)
	f("chunks", "Transfer-Encoding: chunked\r\n", 400)
	f("length with sign", "Content-Length: +2\r\n", 400)
	f("large body", "Content-Length: 9999999\r\n", 400)
	f("long line", "X: "+strings.Repeat("x", wire.MaxLine-1)+"\r\n", 400)
	f("no header line", "hello\r\n", 400)
}

// A request without CSeq gets a 400 and closes the connection.
func TestMissingCSeq(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, _ := playOneTrack(e, f, "/cam", overTCP)
	p.Write("GET_PARAMETER " + p.URL + " RTSP/1.0\r\nSession: " + p.Session + "\r\n\r\n")
	if res := p.ReadResponse(); res.Code != 400 {
		t.Errorf("status %d", res.Code)
	}
	p.WantEnd()
	if n := e.gate.Count().Offences; n != 1 {
		t.Errorf("%d offences, want 1", n)
	}
}

// An edge that is its own origin detects the loop before dialing a second time.
func TestRelayLoop(t *testing.T) {
	addr := proxytest.ClosedAddr(t)
	b := balancer(t, "-origin", "rtsp://"+addr)
	e := edgeWithUpstream(t, testOptions, addr, b)
	e.dial("/cam").Request(502, "DESCRIBE", "")
	if n := status(b)[0].Dials; n != 1 {
		t.Errorf("%d dials, want 1", n)
	}
}

// The relay responds to unsupported and invalid requests itself.
func TestRelayRefusals(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	if res := p.Request(551, "GET_PARAMETER", "", "Proxy-Require", "a, b"); res.Header.Get("Unsupported") != "a, b" {
		t.Errorf("551 says %s", headerText(res.Header))
	}
	p.Request(405, "ANNOUNCE", "")
	p.Request(405, "RECORD", "")
	p.Session = "nobody"
	p.Request(454, "PAUSE", "")
	p.Session = ""
	if res := p.Request(200, "OPTIONS", "*"); res.Header.Get("Public") != proxy.RTSPMethods {
		t.Errorf("OPTIONS * got status\n%s", headerText(res.Header))
	}
	p.Send("GET_PARAMETER", "") // the first request to reach the origin
	l.reply(l.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200)
}

// A SETUP that the edge refuses does not reach the origin.
func TestRelayRefusedSetup(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	e.gate.RefuseAdmit = &proxy.Refusal{Reason: proxy.Full}
	p := e.dial("/cam")
	p.Request(453, "SETUP", "/trackID=0", "Transport", overTCP)
	p.Request(461, "SETUP", "/trackID=0", "Transport", "RTP/AVP;multicast")
	p.Request(461, "SETUP", "/trackID=0", "Transport", "RTP/AVP;unicast;client_port=5000-5001;destination=127.0.0.9")
	p.Request(461, "SETUP", "/trackID=0")
	p.Send("OPTIONS", "")
	l := f.accept()
	l.reply(l.request("OPTIONS"), 200, "")
	p.WantStatus(200)
}

// The bit rate in the SDP is declared to admission control, which can refuse the SETUP.
func TestRelayBandwidth(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	e.gate.RefuseDeclare = &proxy.Refusal{Reason: proxy.NoBandwidth}
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	f.accept().describe(2)
	p.WantStatus(200)
	p.Request(453, "SETUP", "/trackID=0", "Transport", overTCP)
	if got := e.gate.Tickets()[0].Declared(); !slices.Equal(got, []proxy.BitRate{200_000}) {
		t.Errorf("declared %v", got)
	}
}

// Requesting a second stream on the same connection closes it.
func TestRelayAnotherStream(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	f.accept().describe(1)
	p.WantStatus(200)
	p.URL = strings.Replace(p.URL, "/cam", "/door", 1)
	p.Send("DESCRIBE", "")
	p.WantEnd()
}

// No response reveals the origin's address, base path, credentials or session ID.
func TestOriginAddressIsHidden(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, "rtsp://u:s3cret@"+f.addr+"/inner")
	hidden := regexp.MustCompile(`198\.51\.100|` + strings.TrimPrefix(f.addr, "127.0.0.1:") + `|inner|s3cret|SECRETID`)
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	base := "rtsp://" + f.addr + "/inner/cam/"
	l.reply(l.request("DESCRIBE"), 200, strings.ReplaceAll(liveSDP(1), "trackID", base+"trackID"),
		"Content-Type", "application/sdp", "Content-Base", base, "Content-Location", "http://198.51.100.7/x", "Via",
		"RTSP/1.0 198.51.100.7",
		"Session", "SECRETID;timeout=60", "WWW-Authenticate", `Basic realm="198.51.100.7"`)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	req := l.request("SETUP")
	if got, want := req.URL, base+"trackID=0"; got != want {
		t.Errorf("the origin got a request for %s, want %s", got, want)
	}
	l.reply(req, 200, "", "Session", "SECRETID", "Transport",
		"RTP/AVP/TCP;unicast;source=198.51.100.7;destination=198.51.100.8;interleaved=0-1")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.reply(l.request("PLAY"), 200, "", "Session", "SECRETID", "RTP-Info", "url="+base+"trackID=0;seq=1")
	p.WantStatus(200)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 302, "", "Location", "rtsp://198.51.100.7/cam")
	p.WantStatus(502)
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 404, "", "Session", "SECRETID", "Location", "rtsp://198.51.100.7:99/inner/cam")
	p.WantStatus(404)
	if found := hidden.FindAllString(p.Texts.String(), -1); len(found) > 0 {
		t.Errorf("the viewer received %q in\n%s", found, p.Texts.String())
	}
}

// A session cannot add tracks from a subpath, which admission control has not authorized.
func TestSetupOfOtherStreamIsRefused(t *testing.T) {
	p, l := setUpFirstTrack(t)
	for _, other := range []string{"/below/trackID=0", "/below"} {
		p.Request(404, "SETUP", other, "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	}
	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	if req := l.setup("77"); !strings.HasSuffix(req.URL, "/cam/trackID=1") {
		t.Errorf("the origin got a request for %s", req.URL)
	}
	p.WantStatus(200)
}
