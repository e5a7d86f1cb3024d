package passthrough

import (
	"strings"
	"testing"
)

// The relay follows redirects to known origins and hides them from the viewer.
func TestRelayRedirect(t *testing.T) {
	entry, behind := newScriptedOrigin(t), newScriptedOrigin(t)
	e := newEdge(t, testOptions, entry.url(), behind.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l := entry.accept()
	l.reply(l.request("SETUP"), 302, "", "Location", behind.url()+"/inner/7")
	to := behind.accept()
	if got := to.setup("77").URL; got != behind.url()+"/inner/7/trackID=0" {
		t.Errorf("the origin got a request for %s", got)
	}
	p.WantStatus(200)
	if n := e.slotsInUse(); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
	if strings.Contains(p.Texts.String(), behind.addr) || strings.Contains(p.Texts.String(), "inner") {
		t.Errorf("the viewer received\n%s", p.Texts.String())
	}
}

// Redirects to unknown hosts, invalid URLs and redirect loops fail with 502.
func TestRelayBadRedirect(t *testing.T) {
	fake := newScriptedOrigin(t)
	stranger := newScriptedOrigin(t)
	f := func(what, location string, times int) {
		t.Helper()
		e := newEdge(t, testOptions, fake.url())
		p := e.dial("/cam")
		p.Send("SETUP", "/trackID=0", "Transport", overTCP)
		for range times {
			l := fake.accept()
			l.reply(l.request("SETUP"), 301, "", "Location", location)
		}
		p.WantStatus(502)
		if n := e.slotsInUse(); n != 0 {
			t.Errorf("%s: %d slots are taken", what, n)
		}
		if strings.Contains(p.Texts.String(), "Location") {
			t.Errorf("%s: the viewer received\n%s", what, p.Texts.String())
		}
	}
	f("stranger", stranger.url()+"/cam", 1)
	f("nowhere", "/cam", 1)
	f("no URL", "rtsp://%zz", 1)
	f("round", fake.url()+"/cam", 1+maxRedirects)
	select {
	case <-stranger.links:
		t.Error("the stranger was dialed")
	default:
	}
}
