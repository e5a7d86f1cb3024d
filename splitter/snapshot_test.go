package splitter_test

import (
	"bytes"
	"image/jpeg"
	"net/http"
	"strings"
	"sync"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Snapshots come from a running feed's last keyframe. They start no pull, and keep no viewer slot.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	o := edgeOptions()
	o.Decoder = "ffmpeg"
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

// Without a decoder, snapshot.jpg is a 404 that points to snapshot.mp4.
func TestSnapshotWithoutDecoder(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	get(t, url+clockPath+"/live.mp4")
	res := get(t, url+clockPath+"/snapshot.jpg")
	if got := readBody(t, res); res.StatusCode != http.StatusNotFound || !strings.Contains(got, "snapshot.mp4") {
		t.Errorf("%s: %s", res.Status, got)
	}
}
