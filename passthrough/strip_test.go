package passthrough

import (
	"strings"
	"testing"
)

// With strip, the viewer's URLs have the edge's prefix, and those of the origin have its base path, also after a
// redirect.
func TestStrippedPrefix(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, "rtsp://"+f.addr+"/inner#path=/tv,strip")
	p := e.dial("/tv/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	req := l.request("DESCRIBE")
	if want := "rtsp://" + f.addr + "/inner/cam"; req.URL != want {
		t.Errorf("the origin got a request for %s, want %s", req.URL, want)
	}
	base := "rtsp://" + f.addr + "/inner/moved/"
	l.reply(req, 302, "", "Location", strings.TrimSuffix(base, "/"))
	l = f.accept()
	l.reply(l.request("DESCRIBE"), 200, strings.ReplaceAll(liveSDP(1), "trackID", base+"trackID"),
		"Content-Type", "application/sdp", "Content-Base", base)
	res := p.WantStatus(200)
	if got := res.Header.Get("Content-Base"); !strings.HasSuffix(got, "/tv/cam/") {
		t.Errorf("Content-Base is %s", got)
	}
	if !strings.Contains(string(res.Body), "/tv/cam/trackID=0") {
		t.Errorf("the SDP is\n%s", res.Body)
	}
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	if got, want := l.request("SETUP").URL, base+"trackID=0"; got != want {
		t.Errorf("the origin got a request for %s, want %s", got, want)
	}
}
