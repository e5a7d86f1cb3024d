package health

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// target returns the Target for a URL.
func target(t testing.TB, raw string) Target {
	t.Helper()
	u, err := url.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	return Target{URL: u, Addr: u.Host}
}

// runProbe parses and runs one probe.
func runProbe(t testing.TB, probe string, target Target) error {
	t.Helper()
	p, err := ParseProbe(probe)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	return p.Do(ctx, target)
}

// wantProbe checks that err contains want, or is nil if want is empty, and that it leaks no password.
func wantProbe(t testing.TB, what string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
	if err != nil && strings.Contains(err.Error(), "s3cr") {
		t.Errorf("%s: %v has a secret in it", what, err)
	}
}

func TestParseProbe(t *testing.T) {
	f := func(s string, want Probe) {
		t.Helper()
		if got, err := ParseProbe(s); err != nil || got != want {
			t.Errorf("ParseProbe(%q) = %+v, %v, want %+v", s, got, err, want)
		}
	}
	f("tcp", Probe{Kind: "tcp", Low: 200, High: 399})
	f("rtsp", Probe{Kind: "rtsp", Low: 200, High: 399})
	f("describe", Probe{Kind: "describe", Low: 200, High: 399})
	f("describe:/a b", Probe{Kind: "describe", Path: "/a b", Low: 200, High: 399})
	f("http:/x", Probe{Kind: "http", Path: "/x", Low: 200, High: 399})
	f("http:/x=204", Probe{Kind: "http", Path: "/x", Low: 204, High: 204})
	f("http:/x?a=b", Probe{Kind: "http", Path: "/x", Query: "a=b", Low: 200, High: 399})
	f("http:/x?a=b=401-404", Probe{Kind: "http", Path: "/x", Query: "a=b", Low: 401, High: 404})
	f("hls:/x.m3u8?t=1", Probe{Kind: "hls", Path: "/x.m3u8", Query: "t=1", Low: 200, High: 399})
}

func TestProbeRTSP(t *testing.T) {
	o := edgetest.Origin(t, origintest.Options{User: "u", Password: "s3cr"})
	addr := strings.TrimPrefix(o.URL(), "rtsp://")
	closed := "rtsp://" + proxytest.ClosedAddr(t)
	f := func(probe, server, want string) {
		t.Helper()
		wantProbe(t, probe+" of "+server, runProbe(t, probe, target(t, server)), want)
	}
	f("tcp", o.URL(), "")
	f("tcp", closed, "connection refused")
	f("rtsp", o.URL(), "")
	f("rtsp", o.URL()+"/nothing", "")
	f("rtsp", closed, "rtsp probe: dial tcp")
	f("describe:/live/clock", "rtsp://u:s3cr@"+addr, "")
	f("describe", "rtsp://u:s3cr@"+addr+"/live/clock", "")
	f("describe:/clock", "rtsp://u:s3cr@"+addr+"/live/", "")
	f("describe:/nothing", "rtsp://u:s3cr@"+addr, "describe probe: status 404")
	f("describe:/live/clock", "rtsp://u:wrong@"+addr, "describe probe: status 401")
	f("describe:/live/clock", o.URL(), "describe probe: status 401")
	wantProbe(t, "the zero Probe", new(Probe).Do(t.Context(), target(t, o.URL())), "unknown probe kind")
}

// fixedServer starts a server that sends text after the first line of each request, and returns its address.
func fixedServer(t testing.TB, text string) string {
	t.Helper()
	addr, conns := proxytest.Listen(t, "127.0.0.1")
	go func() {
		for c := range conns {
			if _, err := bufio.NewReader(c).ReadString('\n'); err == nil {
				io.WriteString(c, text) //nolint:errcheck // the probe reports what it received
			}
			c.Close()
		}
	}()
	return addr
}

func TestProbeUnusualResponses(t *testing.T) {
	f := func(probe, scheme, text, want string) {
		t.Helper()
		addr := fixedServer(t, text)
		wantProbe(t, fmt.Sprintf("%s answered %q", probe, text), runProbe(t, probe, target(t, scheme+"://"+addr)), want)
	}
	f("rtsp", "rtsp", "RTSP/1.0 401 Unauthorized\r\nCSeq: 1\r\n\r\n", "")
	f("rtsp", "rtsp", "RTSP/1.0 503 \r\nCSeq: 1\r\n\r\n", "")
	f("rtsp", "rtsp", "$\x00\x00\x01xRTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n", "")
	f("rtsp", "rtsp", "HTTP/1.1 400 Bad Request\r\n\r\n", "malformed RTSP")
	f("rtsp", "rtsp", "", "EOF")
	f("describe:/x", "rtsp", "RTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n", "sdp")
	f("http:/", "http", "RTSP/1.0 200 OK\r\nCSeq: 1\r\n\r\n", "malformed HTTP")
	f("http:/", "http", "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n", "")
}

// A probe of a server that accepts the connection but never responds ends at the context's deadline.
func TestProbeTimeout(t *testing.T) {
	addr, _ := proxytest.Listen(t, "127.0.0.1")
	for _, probe := range []string{"rtsp", "describe:/x", "http:/x", "hls:/x"} {
		p, err := ParseProbe(probe)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if err := p.Do(ctx, target(t, "http://"+addr)); !proxytest.TimedOut(err) {
			t.Errorf("%s of a unresponsive server: %v, want a timeout", probe, err)
		}
		cancel()
	}
}

func TestProbeHTTP(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		switch {
		case r.URL.Path != "/base/up" || r.URL.RawQuery != "key=s3cr":
			w.WriteHeader(http.StatusNotFound)
		case user != "u" || password != "s3cr" || r.Header.Get("X-Key") != "k" || r.Host != "cdn.example":
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer s.Close()
	server := target(t, strings.Replace(s.URL, "://", "://u:s3cr@", 1)+"/base")
	server.Header = http.Header{"X-Key": {"k"}, "Host": {"cdn.example"}}
	f := func(probe, want string) {
		t.Helper()
		wantProbe(t, probe, runProbe(t, probe, server), want)
	}
	f("http:/up?key=s3cr", "")
	f("http:/up?key=s3cr=200", "")
	f("http:/up?key=s3cr=204-299", "http probe: status 200 OK")
	f("http:/up", "http probe: status 404 Not Found")
	f("http:/up=404", "")
	f("hls:/up?key=s3cr", "hls probe: not an HLS playlist")
	f("hls:/up", "hls probe: status 404")
	delete(server.Header, "X-Key")
	f("http:/up?key=s3cr", "status 403")
}

func TestPlaylistMustAdvance(t *testing.T) {
	live := func(sequence int, target, last string) string {
		return fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:%s\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:4,\n%s\n",
			target, sequence, last)
	}
	var m playlistProgress
	f := func(after time.Duration, text, want string) {
		t.Helper()
		pl, err := parsePlaylist([]byte(text))
		if err == nil {
			err = m.advance(pl, at(after))
		}
		wantProbe(t, fmt.Sprintf("after %v, %q", after, text), err, want)
	}
	f(0, live(7, "4", "a.ts"), "")
	f(30*time.Second, live(7, "4", "a.ts"), "")
	f(31*time.Second, live(7, "4", "a.ts"), "has not advanced for 31s")
	f(32*time.Second, live(8, "4", "a.ts"), "")
	f(62*time.Second, live(8, "4", "b.ts"), "") // a growing EVENT playlist
	f(93*time.Second, live(8, "20", "b.ts"), "")
	f(123*time.Second, live(8, "20", "b.ts"), "has not advanced for 1m1s")
	f(200*time.Second, live(1, "4", "a.ts"), "") // the packager was restarted
	f(time.Hour, live(1, "4", "a.ts")+"#EXT-X-ENDLIST\n", "")
	f(0, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n", "probe one of its media playlists")
	f(0, "<html>", "not an HLS playlist")
	f(0, "", "not an HLS playlist")
}

func TestProbeHLS(t *testing.T) {
	file := t.TempDir() + "/live.m3u8"
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, file)
	}))
	defer s.Close()
	p, err := ParseProbe("hls:/live.m3u8")
	if err != nil {
		t.Fatal(err)
	}
	f := func(want string) {
		t.Helper()
		wantProbe(t, "playlist", p.Do(t.Context(), target(t, s.URL)), want)
	}
	write("#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:1\n#EXTINF:4,\na.ts\n")
	f("")
	f("")
	p.seen.since = p.seen.since.Add(-time.Minute)
	f("hls probe: the playlist has not advanced for 1m")
	write("#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:2\n#EXTINF:4,\nb.ts\n")
	f("")
	p.seen.since = p.seen.since.Add(-time.Minute)
	write("#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:2\n#EXTINF:4,\nb.ts\n#EXT-X-ENDLIST\n")
	f("")
}

func FuzzParseProbe(f *testing.F) {
	f.Add("http:/x?y=200-399", "#EXTM3U\n#EXT-X-TARGETDURATION:9\nx")
	f.Add("describe:", "#EXTM3U\n:")
	f.Fuzz(func(t *testing.T, text, list string) {
		if p, err := ParseProbe(text); err == nil {
			u := p.URL(Target{URL: &url.URL{Scheme: "rtsp", Host: "cam", Path: "/base"}})
			if s := u.String(); strings.ContainsAny(s, " \r\n\x00") || u.Host != "cam" {
				t.Errorf("ParseProbe(%q) requests %q", text, s)
			}
		}
		if pl, err := parsePlaylist([]byte(list)); err == nil && pl.target < 0 {
			t.Errorf("target duration %v", pl.target)
		}
	})
}

func TestProbeLimitsResponseHeaders(t *testing.T) {
	for _, text := range []string{
		"HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", maxHeaderBytes),
		strings.Repeat("HTTP/1.1 103 Early Hints\r\n\r\n", maxHeaderBytes/20),
	} {
		near, far := net.Pipe()
		go io.Copy(io.Discard, far)  //nolint:errcheck // ends when the probe closes the pipe
		go io.WriteString(far, text) //nolint:errcheck // ends when the probe closes the pipe
		server := target(t, "http://origin")
		server.Dial = func(context.Context, string, string) (net.Conn, error) { return near, nil }
		wantProbe(t, "endless headers", runProbe(t, "http:/", server), "headers exceed")
	}
}
