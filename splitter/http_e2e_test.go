//go:build e2e

package splitter_test

import (
	"bytes"
	"image/jpeg"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A live stream's path with a trailing slash serves the player page, unless an HTTP origin has a page there.
func TestPlayerPage(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{
		"/live/video/": "the origin's page", "/live/radio/live.mp4": "the origin's MP4",
	}}
	_, url, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
	f := func(path, want string, status int) {
		t.Helper()
		res := get(t, url+path)
		if got := readBody(t, res); res.StatusCode != status || !strings.Contains(got, want) {
			t.Errorf("GET %s: %d, %.300s\nwant %d with %q", path, res.StatusCode, got, status, want)
		}
	}
	get(t, url+clockPath+"/live.mp4") // keeps the feed alive
	f(clockPath+"/", "<video", 200)
	f(clockPath+"/?embed", "<video", 200)
	f("/live/video/", "the origin's page", 200) // the HTTP origin takes precedence
	f("/live/radio/live.mp4", "the origin's MP4", 200)
	f("/none/", "the origin has no such file", 404)
	f("/none/live.mp4", "the origin has no such file", 404)
	f(clockPath, "<video", 200) // redirected to add the slash
	f("/", `<a href="./live/clock/">/live/clock</a>`, 200)
	for range 3 {
		f(clockPath+"/", "<video", 200)
	}
	res, err := http.Get(url + clockPath + "/") // without an Accept header
	proxytest.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != 200 {
		t.Errorf("GET %s/ without an Accept header: %s, want the page", clockPath, res.Status)
	}
	if n := next.count(clockPath + "/"); n != 1 {
		t.Errorf("%d requests to the HTTP origin for a missing page, want 1", n)
	}
}

// ffmpeg plays both playlists and the DASH manifest without errors.
func TestFFmpegPlaysHLSAndDASH(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	for _, name := range []string{"index.m3u8", "plain.m3u8", "manifest.mpd"} {
		out, err := exec.CommandContext(t.Context(), "ffmpeg", "-v", "error", "-i", url+clockPath+"/"+name, "-t", "5",
			"-f", "null", "-").CombinedOutput()
		if err != nil || len(out) > 0 {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// All MPEG-TS viewers of a camera get the same bytes from one pull, each starting with a PAT, a PMT and a keyframe. An
// HTTP origin's file of the same name takes precedence.
func TestTSOverHTTP(t *testing.T) {
	t.Parallel()
	gate := &proxytest.FakeAdmitter{}
	e, url, origin := startHTTPEdge(t, edgeOptions(),
		&fileMode{content: map[string]string{"/vod/segment1.ts": "a segment"}}, gate)
	first, all := readStream(t, url+clockPath+".ts", 200*188)
	for range 10 {
		res, b := readStream(t, url+clockPath+".ts", 20*188)
		if got := res.Header.Get("Content-Type"); got != "video/mp2t" || len(res.TransferEncoding) > 0 ||
			res.ContentLength >= 0 {
			t.Fatalf("%s, %v, %d bytes", got, res.TransferEncoding, res.ContentLength)
		}
		if !bytes.HasPrefix(b, []byte{0x47, 0x40, 0}) || b[188] != 0x47 || b[2*188+5]&0x40 == 0 {
			t.Fatalf("the stream starts with % x, want a PAT, a PMT and a keyframe", b[:8])
		}
		for !bytes.Contains(all, b) {
			more := make([]byte, 200*188)
			_, err := io.ReadFull(first.Body, more)
			proxytest.Must(t, err)
			if all = append(all, more...); len(all) > 100_000*188 {
				t.Fatal("a viewer's bytes differ from the first viewer's")
			}
		}
	}
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	// bytes are counted after they are written
	proxytest.WaitFor(t, "the status has 11 viewers and their bytes", func() bool {
		st := e.feedStatus(clockPath)
		return st.Watching == 11 && st.Viewers[0].SentBytes >= 20*188
	})
	head, err := http.Head(url + clockPath + ".ts")
	proxytest.Must(t, err)
	defer head.Body.Close()
	if got := head.Header.Get("Content-Type"); head.StatusCode != http.StatusOK || got != "video/mp2t" {
		t.Errorf("HEAD: %s, %s", head.Status, got)
	}
	if res, b := readStream(t, url+"/vod/segment1.ts", 9); string(b) != "a segment" {
		t.Errorf("the origin's file: %s, %q", res.Status, b)
	}
	if res, _ := readStream(t, url+"/vod/none.ts", 0); res.StatusCode != http.StatusNotFound {
		t.Errorf("unknown path: %s, want 404", res.Status)
	}
}

// Snapshots come from a running feed's last keyframe. They start no pull, and keep no viewer slot.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	o := edgeOptions()
	o.FFmpeg = "ffmpeg"
	gate := &proxytest.FakeAdmitter{}
	e, url, origin := startHTTPEdge(t, o, &fileMode{content: map[string]string{"/shop/snapshot.jpg": "the shop's"}},
		gate)
	e.SetDecoderTimeout(proxytest.Timeout)
	before := origin.Counts().Connections
	for _, name := range []string{"/snapshot.jpg", "/snapshot.mp4"} {
		if res := get(t, url+clockPath+name); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s of an idle stream: %s, want 404", name, res.Status)
		}
	}
	if n := origin.Counts().Connections; n != before {
		t.Errorf("snapshots of an idle stream caused %d connections to the origin", n-before)
	}
	if got := readBody(t, get(t, url+"/shop/snapshot.jpg")); got != "the shop's" {
		t.Errorf("got %q, want the HTTP origin's file", got)
	}
	get(t, url+clockPath+"/live.mp4") // starts the feed
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			res, err := http.Get(url + clockPath + "/snapshot.jpg")
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			if image, err := jpeg.Decode(res.Body); err != nil || image.Bounds().Dx() != 640 ||
				res.Header.Get("Content-Type") != "image/jpeg" {
				t.Errorf("%s: %v", res.Status, err)
			}
		})
	}
	all.Wait()
	if got := readBody(t, get(t, url+clockPath+"/snapshot.mp4")); !strings.HasPrefix(got[4:], "ftyp") ||
		bytes.Count([]byte(got), []byte("mdat")) != 1 {
		t.Errorf("%.20q is not an MP4 file with one mdat", got)
	}
	if n := e.feedStatus(clockPath).Watching; n != 1 {
		t.Errorf("%d viewers, want 1: snapshots do not count", n)
	}
	proxytest.WaitFor(t, "all slots but one are released", func() bool {
		c := gate.Count()
		return c.Admits == c.Closes+1
	})
}
