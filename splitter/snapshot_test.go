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

// The last key frame of a feed is there for all who ask, and costs the origin nothing. A feed that does not run is not woken.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	o := edgeOptions()
	o.Decoder = "ffmpeg"
	gate := &proxytest.Gate{}
	e, url, origin := startHTTPEdge(t, o, &fileMode{content: map[string]string{"/shop/snapshot.jpg": "the shop's"}}, gate)
	e.SetDecoderTimeout(proxytest.Timeout)
	before := origin.Counts().Connections
	for _, name := range []string{"/snapshot.jpg", "/snapshot.mp4"} {
		if res := get(t, url+clockPath+name); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s of an idle stream: %s", name, res.Status)
		}
	}
	if n := origin.Counts().Connections; n != before {
		t.Errorf("pictures of an idle stream made %d connections to the origin", n-before)
	}
	if got := readBody(t, get(t, url+"/shop/snapshot.jpg")); got != "the shop's" {
		t.Errorf("got %q, want what the HTTP origin has", got)
	}
	get(t, url+clockPath+"/live.mp4") // it runs
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			res, err := http.Get(url + clockPath + "/snapshot.jpg")
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			if image, err := jpeg.Decode(res.Body); err != nil || image.Bounds().Dx() != 640 || res.Header.Get("Content-Type") != "image/jpeg" {
				t.Errorf("%s: %v", res.Status, err)
			}
		})
	}
	all.Wait()
	if got := readBody(t, get(t, url+clockPath+"/snapshot.mp4")); !strings.HasPrefix(got[4:], "ftyp") || bytes.Count([]byte(got), []byte("mdat")) != 1 {
		t.Errorf("%.20q is no MP4", got)
	}
	if n := e.feedStatus(clockPath).Watching; n != 1 {
		t.Errorf("%d viewers, want the one who watches", n)
	}
	proxytest.WaitFor(t, "all places but one are given back", func() bool { c := gate.Count(); return c.Admits == c.Closes+1 })
}

// Without a decoder there is the picture as MP4, and a word about it.
func TestSnapshotWithoutDecoder(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	get(t, url+clockPath+"/live.mp4")
	res := get(t, url+clockPath+"/snapshot.jpg")
	if got := readBody(t, res); res.StatusCode != http.StatusNotFound || !strings.Contains(got, "snapshot.mp4") {
		t.Errorf("%s: %s", res.Status, got)
	}
}
