package main

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestViewersWithoutBackChannelShareThePull(t *testing.T) {
	t.Parallel()
	for _, rest := range []string{"", "#writes", "#max=1", " -mode splitter"} {
		camera := edgetest.Origin(t, origintest.Options{})
		p := startProgram(t, "-source /door=%s", camera.URL()+harness.LivePath+rest)
		var first int
		for viewer := range 3 {
			conn := dialRaw(t, p.rtsp).conn
			in := wire.NewReader(bufio.NewReader(conn))
			want := func(status int, method, track, header string) {
				fmt.Fprintf(conn, "%s %s/door%s RTSP/1.0\r\nCSeq: 1\r\n%s\r\n\r\n", method, p.rtsp, track, header)
				m, err := in.Next()
				if res, ok := m.(*wire.Response); !ok || res.Code != status {
					t.Fatalf("%q: %s: %+v, %v; want %d", rest, method, m, err, status)
				}
			}
			const option = "Require: www.onvif.org/ver20/backchannel"
			want(200, "DESCRIBE", "", option)
			want(200, "SETUP", "/trackID=0", "Transport: RTP/AVP/TCP;unicast;interleaved=0-1\r\n"+option)
			if n := camera.Counts().Requests["SETUP"]; viewer == 0 {
				first = n
			} else if n != first {
				t.Errorf("%q: viewer %d has a session at the camera", rest, viewer)
			}
		}
	}
}

func TestDeniedLadderCoversMembersAfterReload(t *testing.T) {
	t.Parallel()
	config := proxytest.File(t, "weir.yaml", []byte("rule: {/tv: {status: 403}}"))
	p := startProgram(t, "-publish /in/ -abr /tv=/in/hi,/in/lo -config %s", config)
	dialRaw(t, p.http).want("GET /in/hi.flv", "403 Forbidden")
	proxytest.Must(t, exec.Command("weir", "reload", "-admin", p.admin).Run())
	dialRaw(t, p.http).want("GET /in/lo/", "403 Forbidden")
	dialRaw(t, p.http).want("GET /in/other.flv", "404 Not Found")
}

func TestExplainNamesUncheckedCredentials(t *testing.T) {
	t.Parallel()
	p := startProgram(t, "-origin http://%s -origin rtmp://%[1]s#path=/live -source /cam=rtsp://%[1]s "+
		"-admission.hook http://%[1]s -origin file://%s#path=/www -rule /#credential=key -rule /own#credential=token",
		proxytest.ClosedAddr(t), t.TempDir())
	const checked, unchecked = "checks it for each viewer", "no effect"
	for url, want := range map[string]string{
		"/a.mp4": checked, "rtmp://edge/live/a": checked,
		"/cam/live.mp4": unchecked, "/www/a.mp4": unchecked, "/own/a.mp4": unchecked,
	} {
		out, err := exec.Command("weir", "explain", "-admin", p.admin, url).Output()
		if !strings.Contains(string(out), want) {
			t.Errorf("%s: %s, %v; want %q", url, out, err, want)
		}
	}
}

func TestAccessWarnings(t *testing.T) {
	t.Parallel()
	key := "k " + strings.Repeat("0123456789abcdef", 4)
	dir := writeFiles(t, t.TempDir(), map[string]string{"keys": key})
	const rule = "rule: {/a: {credential: [token]}}\n"
	f := func(text, want string) {
		t.Helper()
		config := proxytest.File(t, "weir.yaml", []byte(strings.ReplaceAll(text, "DIR", dir)))
		out, err := exec.Command("weir", "config", "-test", config).CombinedOutput()
		_, got, _ := strings.Cut(string(out), "warning: ")
		isRight := strings.Contains(got, want) && (got == "") == (want == "")
		if err != nil || !isRight {
			t.Errorf("%s: %s, %v; want %q", text, out, err, want)
		}
	}
	f(rule+"admission.keys: DIR/keys", "never gets the credential token")
	f(rule+"admission.keys: DIR/keys\nadmission.tokens: edge", "")
}
