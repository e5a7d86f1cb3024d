package main

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
)

var photos = flag.String("photos", "", "`folder` for pictures of the edge's own pages")

// A pageReport is what the page's player tells of itself.
type pageReport struct {
	Time, Behind  float64 // s
	Frames, Width int
	Message       string
}

const howItPlays = `(() => {
	const v = document.querySelector('video'), has = v && v.buffered;
	return !v || document.readyState !== 'complete' ? null : { Time: v.currentTime, Behind: has.length ? has.end(has.length - 1) - v.currentTime : 99,
		Frames: v.getVideoPlaybackQuality().totalVideoFrames, Width: v.videoWidth, Message: document.getElementById('message').textContent };
})()`

// feedOf is what a node's status says of the demo's stream.
func feedOf(n *node) (f splitter.FeedStatus) {
	for _, p := range n.parts {
		if st, ok := p.Part.Status().(splitter.Status); ok && len(st.Feeds) == 1 {
			f = st.Feeds[0]
		}
	}
	return f
}

// TestPagePlays: somebody who opens a stream of an edge in a browser sees moving pictures, within half a second of
// what has come, with nothing but the token in the address. The source is replaced, and they go on.
func TestPagePlays(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const keys = "k1 0123456789abcdef0123456789abcdef"
	file := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(file, []byte(keys), 0o600))
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/live", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	origins := []*origintest.Origin{edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})}
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origins[0].URL(), "-origin", origins[1].URL(),
		"-admission.keys", file, "-admission.carry", "off")
	page := openTab(t, "http://"+n.front.HTTPAddr().String()+demoPath+"/?latency&token="+token)
	var now pageReport
	plays := func(more int) {
		t.Helper()
		until := now.Frames + more
		proxytest.WaitFor(t, "pictures, live", func() bool {
			page.eval(howItPlays, &now)
			return now.Frames > until && now.Width == 640 && now.Behind < 0.5 && now.Message == ""
		})
	}
	plays(25)
	t.Logf("%.2f s behind the newest picture", now.Behind)
	page.photograph("player")
	for _, o := range origins {
		if strings.HasSuffix(o.URL(), "//"+feedOf(n).Origin) {
			o.Die()
		}
	}
	proxytest.WaitFor(t, "another pull", func() bool { f := feedOf(n); return f.Pulls == 2 && f.State == "up" })
	plays(25)
	if f := feedOf(n); f.Watching != 1 || f.Viewers[0].SinceS < now.Time-60 {
		t.Errorf("%d viewers after the source was replaced, want the one", f.Watching)
	}
	page.call("Page.enable", nil, &struct{}{})
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": "MediaSource.isTypeSupported = () => false"}, &struct{}{})
	page.call("Page.reload", nil, &struct{}{})
	proxytest.WaitFor(t, "a browser that cannot play it says so", func() bool {
		page.eval(howItPlays, &now)
		return strings.Contains(now.Message, "cannot play")
	})
}

// openWall shows a page of an edge that has an origin's stream so many times, in frames.
func openWall(t testing.TB, origin *origintest.Origin, frames int) (page *tab, edge string) {
	t.Helper()
	wall := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/wall.html" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, "<!DOCTYPE html><title>wall</title>", strings.Repeat(`<iframe width=190 height=120 src="`+demoPath+`/?embed"></iframe>`, frames))
	}))
	t.Cleanup(wall.Close)
	n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origin.URL(), "-origin", wall.URL)
	edge = "http://" + n.front.HTTPAddr().String()
	return openTab(t, edge+"/wall.html"), edge
}

// TestPageWall: eight streams play on one page, in frames, though a browser has six connections to a host. The list
// of streams has a picture of what runs.
func TestPageWall(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	const frames = 8
	origin := edgetest.Origin(t, origintest.Options{})
	page, edge := openWall(t, origin, frames)
	proxytest.WaitFor(t, "all show pictures", func() bool {
		var playing int
		page.eval(`[...document.querySelectorAll('iframe')].map(f => f.contentDocument.querySelector('video'))
			.filter(v => v && v.getVideoPlaybackQuality().totalVideoFrames > 10).length`, &playing)
		return playing == frames
	})
	page.photograph("wall")
	res, err := http.Get(edge + demoPath + "/live.mp4") // somebody watches on
	proxytest.Must(t, err)
	defer res.Body.Close()
	page.call("Page.navigate", map[string]any{"url": edge + "/"}, &struct{}{})
	proxytest.WaitFor(t, "the list has a picture", func() bool {
		var width int
		page.eval(`(document.querySelector('li video') || {}).videoWidth || 0`, &width)
		return width == 640
	})
	page.photograph("list")
}
