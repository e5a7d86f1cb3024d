package splitter_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// PLAY of a live stream starts at the live edge at normal speed, whatever Range, Scale and Speed it has.
func TestPlayIgnoresRangeScaleAndSpeed(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	waitPackets(t, 0, 30, edgetest.Watch(t, e.url+clockPath, "tcp"))
	f := func(want string, headers ...string) {
		t.Helper()
		c := dialRaw(t, e)
		id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
		res := c.roundTrip("PLAY", e.url+clockPath+"/", append(headers, id)...)
		got := fmt.Sprintf("%d %s %s %s", res.Code, res.Header.Get("Range"), res.Header.Get("Scale"),
			res.Header.Get("Speed"))
		if strings.TrimSpace(got) != want {
			t.Errorf("PLAY with %q: %q, want %q", headers, got, want)
		}
		if info := res.Header.Get("RTP-Info"); !strings.Contains(info, ";seq=") ||
			!strings.Contains(info, ";rtptime=") {
			t.Errorf("PLAY with %q: RTP-Info %q", headers, info)
		}
		if frames, _ := countFrames(c.In, 10); frames[0] < 7 { // the rest are RTCP
			t.Errorf("PLAY with %q: frames by channel %v", headers, frames)
		}
	}
	f("200 npt=now-")
	for _, r := range []string{"npt=0-", "npt=now-", "npt=0.000-", "npt=0.000-0.000", "npt=0.0-7.5", "npt=-5",
		"npt=12:05:35.3-", "clock=19000101T000000Z-", "smpte=10:07:33-",
		"smpte-30-drop=0:10:20-;time=19970123T153600Z", "nonsense", "npt=", "="} {
		f("200 npt=now-", "Range: "+r)
	}
	f("200 npt=now- 1.0", "Scale: 2.0")
	f("200 npt=now- 1.0 1.0", "scale: 1", "Speed: 0.5", "Range: npt=0-")
	f("200 npt=now-  1.0", "Speed: 1.000")
}

// A live stream refuses a request for its past, but plays for a client that sends the present time.
func TestPastOfUnrecordedStreamIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startPipeEdge(t, edgeOptions(), newPipeCamera(t))
		clock := func(d time.Duration) string { return time.Now().Add(d).UTC().Format("20060102T150405Z") }
		f := func(want int, span string) {
			t.Helper()
			p := proxytest.NewPlayer(t, e.dialRTSP(t, "/cam"), "rtsp://edge/cam")
			defer p.Conn.Close()
			p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;interleaved=0-1"))
			p.Request(want, "PLAY", "", "Range", "clock="+span)
			p.Request(200, "PLAY", "")
			p.Request(want, "PLAY", "", "Range", "clock="+span)
			p.Frame()
		}
		f(457, "19961108T143720.25Z-")
		f(457, clock(-30*time.Second)+"-")
		f(457, clock(-10*time.Second)+"-"+clock(-5*time.Second))
		f(200, clock(0)+"-")
		f(200, clock(-10*time.Second)+"-"+clock(time.Hour))
		f(200, clock(time.Hour)+"-")
	})
}

// Tokens and passwords in request URLs never appear in responses.
func TestCredentialsAreNotEchoed(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	host := strings.TrimPrefix(e.url, "rtsp://")
	f := func(describe, setup, base, info string) {
		t.Helper()
		c := dialRaw(t, e)
		d := c.roundTrip("DESCRIBE", "rtsp://"+describe)
		if got := d.Header.Get("Content-Base"); got != e.url+base {
			t.Errorf("%s: Content-Base %q, want %q", describe, got, e.url+base)
		}
		s := c.roundTrip("SETUP", "rtsp://"+setup, overTCP)
		p := c.roundTrip("PLAY", "rtsp://"+describe, sessionHeader(s))
		if got := p.Header.Get("RTP-Info"); !strings.HasPrefix(got+";", "url="+e.url+info+";") {
			t.Errorf("%s: RTP-Info %q, want %q", setup, got, e.url+info)
		}
		for _, res := range []*wire.Response{d, s, p} {
			if strings.Contains(string(res.Raw), "secret") {
				t.Errorf("the response leaks a credential: %q", res.Raw)
			}
		}
	}
	const path = "/live/clock"
	f(host+path, host+path+"/trackID=1", path+"/", path+"/trackID=1")
	f(host+path+"?token=secret", host+path+"/trackID=1?token=secret", path+"/", path+"/trackID=1")
	f(host+path+"?token=secret", host+path+"?token=secret/trackID=1", path+"/", path+"/trackID=1")
	f(host+path+"/?token=secret/", host+path+"/?token=secret/trackID=1", path+"/", path+"/trackID=1")
	f("u:secret@"+host+path, "u:secret@"+host+path+"/trackID=0", path+"/", path+"/trackID=0")
	f("u@secret@"+host+path, "u@secret@"+host+path+"/trackID=0", path+"/", path+"/trackID=0")
	f(host+"//live//clock//", host+"//live//clock/./trackID=0", "//live//clock/", "//live//clock/./trackID=0")
	f(host+"/live/%63lock", host+"/live/%63lock/trackID=0", "/live/%63lock/", "/live/%63lock/trackID=0")
}

// A stream with one track can be set up without a track ID, as ffmpeg does for MPEG-TS.
func TestSingleTrackNeedsNoControlURL(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for _, end := range []string{"", "/", "?x", "?x/", "/trackID=0"} {
		c := dialRaw(t, e)
		id := sessionHeader(c.roundTrip("SETUP", e.url+"/live/video"+end, "Transport: RTP/AVP/TCP;unicast"))
		if res := c.roundTrip("PLAY", e.url+"/live/video"+end, id); res.Code != 200 {
			t.Errorf("%q: PLAY: status %d", end, res.Code)
		}
		if frames, _ := countFrames(c.In, 10); frames[0] < 7 || frames[0]+frames[1] != 10 {
			t.Errorf("%q: frames by channel %v, want RTP on 0 and RTCP on 1", end, frames)
		}
	}
}

// A second PLAY gets the same RTP-Info as the first, and causes neither a second start burst nor a gap.
func TestRepeatedPlayChangesNothing(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP))
	first := c.roundTrip("PLAY", e.url+clockPath, id)
	next := uint16(0)
	for n := range 60 {
		if n%10 == 9 {
			c.send("PLAY", e.url+clockPath, id, "Range: npt=now-")
		}
		switch m, err := c.In.Next(); m := m.(type) {
		case *wire.Frame:
			if m.Channel != 0 {
				continue
			}
			seq := rtp.Seq(m.Payload)
			if next != 0 && seq != next {
				t.Fatalf("sequence number %d after %d", seq, next-1)
			}
			next = seq + 1
		case *wire.Response:
			if m.Code != 200 || m.Header.Get("RTP-Info") != first.Header.Get("RTP-Info") {
				t.Errorf("the second PLAY response is %q, but the first was %q", m.Raw, first.Raw)
			}
		default:
			t.Fatal(err)
		}
	}
}

// Each refusal by admission control maps to its RFC 2326 status code with Retry-After, and leaves the connection
// usable.
func TestAdmissionStatusCodes(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	f := func(reason proxy.Reason, want int) {
		t.Helper()
		e := startEdgeWithGate(t, edgeOptions(), newBalancer(t, origin.URL()),
			&proxytest.FakeAdmitter{RefuseAdmit: &proxy.Refusal{Reason: reason, RetryAfter: 3 * time.Second}})
		c := dialRaw(t, e)
		res := c.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP)
		if res.Code != want || res.Header.Get("Retry-After") != "3" || res.Header.Get("Session") != "" {
			t.Errorf("%s: %q, want %d", reason, res.Raw, want)
		}
		if res := c.roundTrip("OPTIONS", e.url+clockPath); res.Code != 200 {
			t.Errorf("%s: the connection is unusable afterward: status %d", reason, res.Code)
		}
	}
	f(proxy.Full, 453)
	f(proxy.NoBandwidth, 453)
	f(proxy.TooMany, 453)
	f(proxy.Overloaded, 503)
	f(proxy.Draining, 503)
	f(proxy.Forbidden, 403)
}
