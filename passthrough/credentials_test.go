package passthrough

import (
	"io"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// The edge uses the credentials in the origin's URL, and hides them and the challenge from the viewer.
func TestRelayEdgeCredentials(t *testing.T) {
	o := testOrigin(t, "u", "s3cret")
	e := newEdge(t, testOptions, strings.Replace(o.URL(), "//", "//u:s3cret@", 1))
	p := e.dial("/live/clock").Watch()
	p.Frame()
	p.Request(200, "TEARDOWN", "")
	if s := p.Texts.String(); strings.Contains(s, "s3cret") || strings.Contains(s, "Authenticate") ||
		strings.Contains(s, "u:") {
		t.Errorf("the viewer received\n%s", s)
	}
	wrong := newEdge(t, testOptions, strings.Replace(o.URL(), "//", "//u:wrong@", 1))
	if res := wrong.dial("/live/clock").Request(502, "DESCRIBE", ""); res.Header.Get("WWW-Authenticate") != "" {
		t.Errorf("the viewer received\n%s", headerText(res.Header))
	}
}

// The edge responds to Basic challenges, and to a new challenge in the middle of a session.
func TestRelayBasicAuth(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, strings.Replace(f.url(), "//", "//u:s3cret@", 1))
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", overTCP, "Authorization", "Basic mine")
	l := f.accept()
	req := l.request("SETUP")
	if got := req.Header.Get("Authorization"); got != "" {
		t.Errorf("the origin gets the viewer's %q", got)
	}
	l.reply(req, 401, "", "WWW-Authenticate", `Digest realm="x", nonce="a", algorithm=SHA-1`, "WWW-Authenticate",
		`Basic realm="x"`)
	if got := l.setup("77").Header.Get("Authorization"); got != "Basic dTpzM2NyZXQ=" {
		t.Errorf("the origin gets Authorization %q", got)
	}
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	if got := l.play().Header.Get("Authorization"); got != "Basic dTpzM2NyZXQ=" {
		t.Errorf("the origin gets Authorization %q", got)
	}
	p.WantStatus(200)
	if n := len(e.gate.Tickets()); n != 1 {
		t.Errorf("%d slots were requested, want 1", n)
	}
	p.Send("PAUSE", "")
	l.reply(l.request("PAUSE"), 401, "", "WWW-Authenticate", `Digest realm="x", nonce="b"`)
	l.reply(l.request("PAUSE"), 500, "")
	if p.WantStatus(500); !e.onlySession().playing.Load() {
		t.Error("a session is paused that the origin does not pause")
	}
}

// A request that may change the origin gets the edge's credentials only if the origin has the option writes.
func TestRelayCredentialsAreForPlayback(t *testing.T) {
	const edges, viewers = "Basic dTpzM2NyZXQ=", "Basic mine"
	for options, want := range map[string]string{"": viewers, "#writes": edges} {
		f := newScriptedOrigin(t)
		p := newEdge(t, testOptions, strings.Replace(f.url(), "//", "//u:s3cret@", 1)+options).dial("/cam")
		p.Send("SETUP", "/trackID=0", "Transport", overTCP)
		l := f.accept()
		l.reply(l.request("SETUP"), 401, "", "WWW-Authenticate", `Basic realm="x"`)
		l.setup("77")
		p.SaveSession(p.WantStatus(200))
		check := func(method, body, want string) {
			t.Helper()
			p.Send(method, "", "Authorization", viewers, "Content-Length", strconv.Itoa(len(body)))
			if _, err := io.WriteString(p.Conn, body); err != nil {
				t.Fatal(err)
			}
			req, status := l.request(method), 200
			if got := req.Header.Get("Authorization"); got != want {
				t.Fatalf("%q: %s %q has Authorization %q, want %q", options, method, body, got, want)
			}
			if want == viewers {
				status = 401
			}
			l.reply(req, status, "", "WWW-Authenticate", `Basic realm="y"`)
			p.WantStatus(status)
		}
		check("SET_PARAMETER", "pan: 90\r\n", want)
		check("REBOOT", "", want)
		check("SET_PARAMETER", "", edges)
	}
}

// If the edge has no credentials, the viewer authenticates to the origin end to end.
func TestRelayViewerCredentials(t *testing.T) {
	o := testOrigin(t, "u", "s3cret")
	e := newEdge(t, testOptions, o.URL())
	if res := e.dial("/live/clock").Request(401, "DESCRIBE", ""); res.Header.Count("WWW-Authenticate") == 0 {
		t.Errorf("401 says\n%s", headerText(res.Header))
	}
	open := func(user string) error {
		v, err := rtspclient.Open(t.Context(), rtspclient.Options{
			URL: "rtsp://" + user + "@" + e.addr + "/live/clock", Timeout: proxytest.Timeout,
		})
		if err == nil {
			v.Close()
		}
		return err
	}
	if err := open("u:s3cret"); err != nil {
		t.Error(err)
	}
	if err := open("u:wrong"); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("with a wrong password: %v", err)
	}
}

// After a rejected login, neither the same viewer nor another one causes a second attempt.
func TestRejectedLoginIsNotRepeated(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, strings.Replace(f.url(), "//", "//u:wrong@", 1))
	p := e.dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	for range 2 { // without credentials, then with them
		l.reply(l.request("DESCRIBE"), 401, "", "WWW-Authenticate", `Basic realm="x"`)
	}
	p.WantStatus(502)
	p.Request(502, "DESCRIBE", "")
	e.dial("/cam").Request(502, "DESCRIBE", "")
	l.wantEnd()
	f.wantNoDial()
}
