package passthrough

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

const backChannelOption = "www.onvif.org/ver20/backchannel"

func TestBackChannelIsAWrite(t *testing.T) {
	withSpeaker := liveSDP(1) + proxytest.SDPBackchannel
	// The origin gets the option with as many DESCRIBEs as there are statuses for it, and then without it.
	f := func(login, options, body string, statuses []int, isOffered bool) {
		t.Helper()
		o := newScriptedOrigin(t)
		p := newEdge(t, testOptions, strings.Replace(o.url(), "//", "//"+login, 1)+options).dial("/cam")
		expect := func(l *scriptedConn, method string, hasOption bool) *wire.Request {
			t.Helper()
			req := l.request(method)
			if requiresBackChannel(req) != hasOption || req.Header.Get("Require") != "other" {
				t.Errorf("%s%s, %v: %s has Require: %q", login, options, statuses, method, req.Header.Values("Require"))
			}
			return req
		}
		p.Send("DESCRIBE", "", "Require", "other", "Require", backChannelOption)
		l := o.accept()
		for _, status := range statuses {
			l.reply(expect(l, "DESCRIBE", true), status, body, "Content-Type", "application/sdp")
		}
		if !isOffered {
			l = o.accept()
			l.reply(expect(l, "DESCRIBE", false), 200, liveSDP(1), "Content-Type", "application/sdp")
		}
		p.WantStatus(200)
		p.Send("SETUP", "/trackID=0", "Transport", overTCP, "Require", "other", "Require", backChannelOption)
		expect(l, "SETUP", isOffered)
	}
	f("u:p@", "", withSpeaker, nil, false)
	f("u:p@", "#writes", withSpeaker, []int{200}, true)
	f("u:p@", "#writes", liveSDP(1), []int{200}, false)
	f("", "", withSpeaker, []int{200}, true)
	f("", "", liveSDP(0)+proxytest.SDPBackchannel, []int{200}, true)
	f("", "", "", []int{551}, false)
}

// The response to a challenge is valid only on its origin connection, and perhaps only once.
func TestLoginWithoutBackChannelIsNotRepeated(t *testing.T) {
	o := newScriptedOrigin(t)
	p := newEdge(t, testOptions, o.url()).dial("/cam")
	p.Send("DESCRIBE", "", "Require", backChannelOption)
	l := o.accept()
	l.reply(l.request("DESCRIBE"), 401, "", "WWW-Authenticate", `Basic realm="cam"`)
	p.WantStatus(401)
	p.Send("DESCRIBE", "", "Require", backChannelOption, "Authorization", "Basic dTpw")
	l.reply(l.request("DESCRIBE"), 200, liveSDP(1), "Content-Type", "application/sdp")
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", overTCP, "Require", backChannelOption)
	if requiresBackChannel(l.request("SETUP")) {
		t.Error("the origin has got the option with SETUP")
	}
}

// A track may be a back channel although the viewer has sent no Require.
func TestViewerMediaIsAWrite(t *testing.T) {
	speech, report := rtpPacket(1, 1, 1, 1), senderReport(1, time.Now(), 1)
	for options, want := range map[string][]byte{"": report, "#writes": speech} {
		o := newScriptedOrigin(t)
		e := newEdge(t, testOptions, strings.Replace(o.url(), "//", "//u:p@", 1)+options)
		p, l := playOneTrack(e, o, "/cam", overTCP)
		for channel, packet := range [][]byte{speech, report} {
			_, err := p.Conn.Write(append([]byte{'$', byte(channel), 0, byte(len(packet))}, packet...))
			proxytest.Must(t, err)
		}
		if got := l.frame()[1:]; !bytes.Equal(got, want) {
			t.Errorf("%q: the origin first received %x, want %x", options, got, want)
		}
	}
}
