//go:build e2e

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// callAPI sends a request that must succeed to a node's admin API, and returns the response body.
func callAPI(t *testing.T, n *edge.Node, method, target, body string) string {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+n.Admin.Addr().String()+"/api/v1/"+target, strings.NewReader(body))
	proxytest.Must(t, err)
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	text := proxytest.ReadAll(t, res.Body)
	if res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s: %s %s", method, target, res.Status, text)
	}
	return text
}

func signLink(t *testing.T, n *edge.Node, path string) (link api.IssuedToken) {
	t.Helper()
	body := callAPI(t, n, "POST", "tokens", fmt.Sprintf(`{"path":%q,"for":"1h"}`, path))
	proxytest.Must(t, json.Unmarshal([]byte(body), &link))
	return link
}

func linkKeys(t *testing.T) string {
	return proxytest.File(t, "url.keys", []byte("k1 "+strings.Repeat("7b", 32)))
}

// statusOf returns the status of a whole response to a GET request.
func statusOf(t *testing.T, target string) int {
	t.Helper()
	res, err := http.Get(target)
	proxytest.Must(t, err)
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	proxytest.Must(t, err)
	return res.StatusCode
}

func escaped(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// awkwardName draws a name from half of the texts that URL encoders disagree on, or that have a meaning in a URL.
func awkwardName(r *rand.Rand) string {
	parts := []string{
		"(1979)", "100% ", "%20", "%2F", "[a]", "!", "&", ",", "+", ";", "'", "=", "@", ":", "$", "#", "?",
		"ä", "日本", "|", "~",
	}
	r.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return "a" + strings.Join(parts[:len(parts)/2], "") + "z"
}

// playFirstFrames reads some video with ffmpeg, which keeps cookies.
func playFirstFrames(t *testing.T, target string) {
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	args := []string{"-nostdin", "-v", "error", "-fpsprobesize", "0"}
	if strings.HasPrefix(target, "rtsp:") {
		args = append(args, "-rtsp_transport", "tcp")
	}
	args = append(args, "-i", target, "-map", "0:v:0", "-c", "copy", "-frames:v", "2", "-f", "framecrc", "-")
	out, err := exec.CommandContext(ctx, "ffmpeg", args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "\n0, ") {
		t.Errorf("%s: %v\n%s", target, err, harness.Tail(string(out)))
	}
}

// escapeAsSite escapes the path of a URL as encodeURIComponent does, but with lower-case digits.
func escapeAsSite(t *testing.T, target string) string {
	u, err := url.Parse(target)
	proxytest.Must(t, err)
	var path strings.Builder
	for _, c := range []byte(u.Path) {
		if s := string(rune(c)); url.QueryEscape(s) == s || strings.Contains("/=!'()*", s) {
			path.WriteByte(c)
		} else {
			fmt.Fprintf(&path, "%%%02x", c)
		}
	}
	u.RawPath = path.String()
	return u.String()
}

func TestEveryOfferedLinkPlays(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	packaged := t.TempDir()
	harness.RunFFmpeg(t, packaged, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "film.mp4")
	harness.RunFFmpeg(t, packaged, "-i", "film.mp4", "-c", "copy", "-hls_playlist_type", "vod", "main.m3u8")
	harness.RunFFmpeg(t, packaged, "-i", "film.mp4", "-c", "copy", "-an", "main.mpd")
	for seed, transport := range []string{"cookie", "query", "path"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			playLinks(t, transport, packaged, rand.New(rand.NewPCG(uint64(seed), 0)))
		})
	}
}

// playLinks signs a link for each kind of stream, and plays its URLs. packaged has film.mp4, main.m3u8 and main.mpd.
func playLinks(t *testing.T, transport, packaged string, r *rand.Rand) {
	draw := func(folder string) string { return folder + awkwardName(r) }
	film, camera, ladder, show := draw("/vod/")+".mp4", draw("/cam/"), draw("/abr/"), draw("/live/")
	folder, file := draw("/site/"), draw("/site/")+".mp4"
	const alien, channel = "/vod/Alien (1979).mp4", "/tv (1)"

	root := t.TempDir()
	proxytest.Must(t, os.CopyFS(filepath.Join(root, folder), os.DirFS(packaged)))
	proxytest.Must(t, os.Mkdir(filepath.Join(root, "vod"), 0o700))
	for _, name := range []string{film, alien, file} {
		proxytest.Must(t, os.Link(filepath.Join(packaged, "film.mp4"), filepath.Join(root, name)))
	}
	harness.Backdate(t, root)
	site := httptest.NewServer(http.FileServer(http.Dir(root)))
	t.Cleanup(site.Close)
	rtsp := edgetest.Origin(t, origintest.Options{}).URL()
	signed := []string{
		"-http", "127.0.0.1:0", "-admission.keys", linkKeys(t), "-admission.token-transport", transport,
		"-origin", site.URL, "-admission.shed-cpu=0",
	}
	n := harness.StartNode(t, append(signed, "-rtmp", "127.0.0.1:0", "-srt", "127.0.0.1:0", "-publish", "/live/",
		"-splitter.write-timeout", "1m", "-source-file", filepath.Join(t.TempDir(), "sources"),
		"-vod", "/vod=file://"+filepath.Join(root, "vod"),
		"-channel", channel+"="+proxytest.File(t, "list.yaml", []byte("- "+alien+"\n")))...)
	relay := harness.StartNode(t, append(signed, "-mode", "passthrough", "-origin", rtsp)...)

	for _, path := range []string{camera, "/cam/high", "/cam/low"} {
		callAPI(t, n, "PUT", "sources"+escaped(path), `{"always":true,"url":"`+rtsp+harness.LivePath+`"}`)
	}
	callAPI(t, n, "PUT", "ladders"+escaped(ladder), `{"members":["/cam/high","/cam/low"]}`)
	var key api.IssuedToken
	body := callAPI(t, n, "POST", "tokens", fmt.Sprintf(`{"path":%q,"for":"1h","publish":true}`, show))
	proxytest.Must(t, json.Unmarshal([]byte(body), &key))
	proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-re", "-stream_loop", "-1",
		"-i", filepath.Join(packaged, "film.mp4"), "-c", "copy", "-f", "mpegts", key.URLs["srt"]))
	proxytest.WaitFor(t, "the encoder publishes", func() bool {
		status := callAPI(t, n, "GET", "streams"+escaped(show)+"?allow_missing=true", "")
		return strings.Contains(status, `"state":"live"`)
	})
	for _, at := range []*edge.Node{n, relay} { // an edge learns an origin's manifests from its viewers
		link := signLink(t, at, folder)
		if len(link.URLs) > 0 && at == n {
			t.Errorf("a folder whose manifests are unknown has the URLs %v", link.URLs)
		}
		base := "http://" + at.Front.HTTPAddr().String()
		for _, name := range []string{"/main.m3u8", "/main.mpd"} {
			statusOf(t, base+escaped(folder+name)+"?token="+link.Token)
		}
		if status := statusOf(t, base+escaped(file)+"?token="+link.Token); status != http.StatusForbidden {
			t.Errorf("the link for a folder gets %d for a file beside it", status)
		}
	}

	if urls := signLink(t, n, "/vod").URLs; len(urls) != 1 || statusOf(t, urls["player"]) != http.StatusOK {
		t.Errorf("a folder of films has the URLs %v", urls)
	}

	const vod, live = "dash hls hls_ts player rtsp", "dash flv hls hls_ts mp4 player rtmp rtsp srt ts"
	browser := openTab(t, "about:blank")
	for _, stream := range []struct {
		at         *edge.Node
		path, keys string
	}{
		{n, film, vod}, {n, alien, vod}, {n, camera, live}, {n, ladder, live}, {n, show, live}, {n, channel, live},
		{n, folder, "dash hls"}, {n, file, "file"},
		{relay, folder, "dash hls"}, {relay, file, "file"}, {relay, harness.LivePath, "rtsp"},
	} {
		urls := signLink(t, stream.at, stream.path).URLs
		if keys := strings.Join(slices.Sorted(maps.Keys(urls)), " "); keys != stream.keys {
			t.Errorf("%s has the URLs %s, want %s", stream.path, keys, stream.keys)
			continue
		}
		page := urls["player"]
		delete(urls, "player")
		if urls["hls"] != "" {
			urls["site"] = escapeAsSite(t, urls["hls"])
		}
		var wg sync.WaitGroup
		for _, target := range urls {
			wg.Go(func() { playFirstFrames(t, target) })
		}
		wg.Wait()
		if page != "" {
			browser.eval(`window.isOld = true`, new(bool))
			browser.call("Page.navigate", map[string]string{"url": page}, new(any))
			browser.waitUntil(`!window.isOld &&
				document.querySelector('video').getVideoPlaybackQuality().totalVideoFrames > 1`)
		}
	}
}
