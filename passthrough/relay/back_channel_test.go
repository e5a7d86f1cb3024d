package relay

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func TestBackChannelIsAWrite(t *testing.T) {
	withSpeaker := liveSDP(1) + proxytest.SDPBackchannel
	f := func(login, options string, status int, body string, want int) {
		t.Helper()
		o := newScriptedOrigin(t)
		p := newEdge(t, testOptions, strings.Replace(o.url(), "//", "//"+login, 1)+options).dial("/cam")
		p.Send("DESCRIBE", "", "Require", "other", "Require", backChannelOption)
		if status != 0 {
			l := o.accept()
			l.reply(l.request("DESCRIBE"), status, body, "Content-Type", "application/sdp")
		}
		if got := p.WantStatus(want).Header.Get("Unsupported"); want == 551 && got != backChannelOption {
			t.Errorf("Unsupported: %q", got)
		}
	}
	f("u:p@", "", 0, "", 551)
	f("u:p@", "#writes", 200, withSpeaker, 200)
	f("u:p@", "#writes", 200, liveSDP(1), 551)
	f("", "", 200, withSpeaker, 200)
	f("", "", 200, liveSDP(0)+proxytest.SDPBackchannel, 200)
	f("", "", 401, "", 401)
	f("", "", 453, "", 551)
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
