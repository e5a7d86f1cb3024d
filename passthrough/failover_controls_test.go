package passthrough

import (
	"strings"
	"testing"
)

// otherNames changes the control URLs and payload types in an SDP.
var otherNames = strings.NewReplacer("trackID=", "streamid=", "AVP 96", "AVP 100 101", ":96", ":100")

// A session fails over to an origin with different control URLs and payload types. The viewer keeps using the original
// ones, also for later SETUP requests and after a second failover.
func TestFailoverMapsControlURLs(t *testing.T) {
	one, two := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, one.url(), two.url())
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := one.accept()
	l.describe(2)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l.setup("77;timeout=60")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	l.write(interleavedFrame(0, rtpPacket(7, 100, 1000, nalIDR)))
	p.WantPacket(7, 100)
	l.reset()

	l2 := two.accept()
	l2.reply(l2.request("DESCRIBE"), 200, otherNames.Replace(liveSDP(2)), "Content-Type", "application/sdp",
		"Content-Base", "rtsp://198.51.100.7/there/")
	wantURL := func(got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("the origin got a request for %s, want %s", got, want)
		}
	}
	const first, second = "rtsp://198.51.100.7/there/streamid=0", "rtsp://198.51.100.7/there/streamid=1"
	wantURL(l2.setup("88;timeout=60").URL, first)
	l2.play()
	e.wantAt(two)
	from := func(pt byte, seq uint16) []byte {
		b := rtpPacket(9, seq, 5000, nalIDR)
		b[1] = b[1]&0x80 | pt
		return interleavedFrame(0, b)
	}
	l2.write(append(from(101, 1), from(100, 2)...)) // payload type 101 is not in the viewer's SDP
	if pkt := p.WantPacket(7, 101); pkt[1] != 0x80|96 {
		t.Errorf("payload type %d, and marker: %x", pkt[1]&0x7f, pkt[1])
	}

	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	wantURL(l2.setup("88;timeout=60").URL, second)
	p.WantStatus(200)
	p.Send("PLAY", "")
	req := l2.request("PLAY")
	l2.reply(req, 200, "", "Session", "88", "RTP-Info",
		"url="+first+";seq=3;rtptime=8000,url="+second+";seq=1;rtptime=5")
	if got := p.WantStatus(200).Header.Get("RTP-Info"); strings.Contains(got, "streamid") ||
		!strings.Contains(got, "/cam/trackID=0;seq=102") || !strings.Contains(got, "/cam/trackID=1") {
		t.Errorf("RTP-Info: %s", got)
	}
	b := rtpPacket(11, 1, 5, nalIDR)
	b[1] = 100
	l2.write(interleavedFrame(2, b))
	if _, pkt := p.Frame(); pkt[1] != 96 {
		t.Errorf("payload type %d of a track that was set up later", pkt[1])
	}

	l2.reset()
	l = one.accept()
	l.describe(2)
	wantURL(l.setup("99").URL, p.URL+"/trackID=0")
	wantURL(l.setup("99").URL, p.URL+"/trackID=1")
	l.play()
	e.wantAt(one)
	l.write(interleavedFrame(0, rtpPacket(13, 1000, 1, nalIDR)))
	if pkt := p.WantPacket(7, 102); pkt[1] != 0x80|96 {
		t.Errorf("back at the first: payload type %d", pkt[1]&0x7f)
	}
}
