//go:build e2e

package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// startSite starts an edge, and returns a function that gets a target from it as a browser does.
func startSite(t *testing.T, flags ...string) (get func(target string) (*http.Response, string), rtsp string) {
	n := harness.StartNode(t, append(flags, "-http", "127.0.0.1:0", "-splitter.udp", "")...)
	return func(target string) (*http.Response, string) {
		t.Helper()
		res := openURL(t, "http://"+n.Front.HTTPAddr().String()+target)
		return res, proxytest.ReadAll(t, res.Body)
	}, "rtsp://" + n.Front.RTSPAddr().String()
}

func tempFile(t *testing.T, name, text string) string {
	name = filepath.Join(t.TempDir(), name)
	proxytest.Must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

var cardPath = regexp.MustCompile(`data-path="([^"]*)"`)

func cardsOf(html string) string {
	var paths []string
	for _, match := range cardPath.FindAllStringSubmatch(html, -1) {
		paths = append(paths, match[1])
	}
	return strings.Join(paths, " ")
}

func TestWallPagesStayWithinLimits(t *testing.T) {
	t.Parallel()
	const keys, camera = "k1 0123456789abcdef0123456789abcdef", "rtsp://127.0.0.1:1/a"
	list := tempFile(t, "tv.m3u", fmt.Sprintf("#EXTINF:-1,a\n%s\n#EXTINF:-1,b\n%[1]s\n#EXTINF:-1,c\n%[1]s\n", camera))
	flags := []string{
		"-m3u", "/tv=" + list + "#max=2", "-m3u", "/unknown=" + list, "-admission.keys", tempFile(t, "keys", keys),
		"-admission.anonymous", "/",
	}
	for i := range 17 {
		flags = append(flags, "-source", fmt.Sprintf("/cam/%d=%s", i, camera))
	}
	get, _ := startSite(t, flags...)
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/", Max: 2, Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	for query, want := range map[string]string{
		"page=2": "/cam/16 /tv/a /tv/b", "page=3": "/tv/c", "page=9": "/tv/c", "group=tv": "/tv/a /tv/b",
		"q=unknown": "", "page=2&token=" + token: "/cam/2 /cam/3",
	} {
		if _, html := get("/?wall&" + query); cardsOf(html) != want {
			t.Errorf("%s: the wall has %q, want %q", query, cardsOf(html), want)
		}
	}
}

// A card keeps a thumbnail after a snapshot has started its camera, and after a viewer has left.
func TestIdleCamerasHaveSnapshots(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	camera := origin.URL() + harness.LivePath
	get, rtsp := startSite(t, "-source", "/a="+camera, "-source", "/b="+camera, "-splitter.linger", "4s")
	if res, _ := get("/a/last-snapshot.mp4"); res.StatusCode != http.StatusNotFound || origin.Counts().Playing > 0 {
		t.Errorf("the last snapshot of a camera that has never run: %s", res.Status)
	}
	res, snapshot := get("/a/snapshot.mp4")
	if !strings.Contains(snapshot, "mdat") {
		t.Fatalf("%s: %.100q", res.Status, snapshot)
	}
	proxytest.WaitFor(t, "an idle card with a thumbnail", func() bool {
		_, html := get("/?q=/a")
		return strings.Contains(html, "<time") && origin.Counts().Playing == 0
	})
	if _, last := get("/a/last-snapshot.mp4"); !strings.Contains(last, "mdat") || origin.Counts().Playing > 0 {
		t.Errorf("the last snapshot is %.100q", last)
	}
	viewer := edgetest.Watch(t, rtsp+"/b", "tcp")
	proxytest.WaitFor(t, "video", func() bool { return len(viewer.Received(0)) > 0 })
	viewer.Leave()
	proxytest.WaitFor(t, "a thumbnail of the camera that was watched", func() bool {
		_, html := get("/?q=/b")
		return strings.Contains(html, "<time")
	})
	viewer = edgetest.Watch(t, rtsp+"/b", "tcp")
	proxytest.WaitFor(t, "video", func() bool { return len(viewer.Received(0)) > 0 })
	origin.Die()
	proxytest.WaitFor(t, "the edge notices the outage", func() bool {
		_, hints := get("/b/player.json")
		return strings.Contains(hints, `"problem"`)
	})
	if res, _ := get("/b/last-snapshot.mp4"); res.Header.Get("Last-Modified") == "" {
		t.Errorf("a camera that is reconnecting has no thumbnail: %s", res.Status)
	}
}

func TestListsWithoutCredentials(t *testing.T) {
	t.Parallel()
	const guide = `x-tvg-url="http://guide.example/a.xml,http://guide.example/b.php?password=s3cret"`
	list := tempFile(t, "tv.m3u", "#EXTM3U "+guide+"\n"+
		`#EXTINF:-1 tvg-chno="7.1" tvg-logo="http://logos.example/a.png",a`+"\nrtsp://127.0.0.1:1/a\n")
	film := tempFile(t, "film.avi", "")
	get, _ := startSite(t, "-m3u", "/open/tv="+list, "-m3u", "/closed="+list,
		"-vod", "/open/vod=file://"+filepath.Dir(film),
		"-admission.keys", tempFile(t, "keys", "k1 0123456789abcdef0123456789abcdef"), "-admission.anonymous", "/open/")
	for target, want := range map[string]string{
		"/": `data-remote-logo="http://logos.example/a.png"`,
		"/playlist.m3u": `#EXTM3U x-tvg-url="http://guide.example/a.xml" url-tvg="http://guide.example/a.xml"` +
			"\n" + `#EXTINF:-1 tvg-chno="7.1"`,
		"/open/vod/":             "not MP4, Matroska or MPEG-TS: film.avi",
		"/open/vod/?format=json": "not MP4, Matroska or MPEG-TS: film.avi",
		"/?token=wrong":          "Unauthorized",
	} {
		if res, body := get(target); !strings.Contains(body, want) || strings.Contains(body, "/closed") {
			t.Errorf("%s: %s, without %q or with a closed stream", target, res.Status, want)
		}
	}
}

func TestPublishedStreamIsListedAtOtherEdges(t *testing.T) {
	t.Parallel()
	key, first := tempFile(t, "key", strings.Repeat("A", 43)+"="), proxytest.Host()+":7946"
	flags := []string{"-publish", "/live/", "-cluster.key-file", key, "-cluster.join", first}
	_, rtsp := startSite(t, append(flags, "-cluster.name", "a", "-cluster.listen", first)...)
	get, _ := startSite(t, append(flags, "-cluster.name", "b", "-cluster.listen", proxytest.Host()+":7947")...)
	lists := func() (n int) {
		for _, target := range []string{"/", "/?wall", "/playlist.m3u"} {
			if _, body := get(target); strings.Contains(body, "/live/show") {
				n++
			}
		}
		return n
	}
	encoder := edgetest.Publish(t, rtsp+"/live/show", 1)
	proxytest.WaitFor(t, "the stream in all lists", func() bool { return lists() == 3 })
	encoder.Conn.Close()
	proxytest.WaitFor(t, "the stream in no list", func() bool { return lists() == 0 })
}

func TestAssetsHaveSnapshots(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	proxytest.Must(t, os.CopyFS(dir, origintest.Files()))
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "broken.mp4"), []byte("not a film"), 0o600))
	get, _ := startSite(t, "-vod", "/vod=file://"+dir, "-admission.per-client", "1")
	if _, html := get("/vod/"); !strings.Contains(html, `data-path="/clip.ts" data-thumbnail="snapshot.mp4"`) {
		t.Error("the card has no thumbnail")
	}
	for _, name := range []string{"broken.mp4", "missing.mp4"} {
		if res, _ := get("/vod/" + name + "/snapshot.mp4"); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s", name, res.Status)
		}
	}
	res, frame := get("/vod/clip.ts/snapshot.mp4") // the others have kept no viewer slot
	seconds, _ := strconv.ParseFloat(res.Header.Get("X-Content-Duration"), 64)
	if !strings.Contains(frame, "mdat") || seconds < 1 {
		t.Errorf("%s, %v s: %.100q", res.Status, seconds, frame)
	}
}
