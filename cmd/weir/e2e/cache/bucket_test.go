//go:build e2e

package cache

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// decodedFrames returns a checksum of the video frames that ffmpeg plays from url.
func decodedFrames(t *testing.T, url string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "ffmpeg", "-nostdin", "-v", "fatal", "-i", url, "-f", "md5", "-").
		CombinedOutput()
	if err != nil {
		t.Errorf("%s: %v: %s", url, err, out)
	}
	return string(out)
}

// uploadFilm fills a bucket with a film as MP4, and as HLS and DASH whose manifests name the bucket. It returns the
// film's decodedFrames.
func uploadFilm(t *testing.T, bucket *harness.Bucket) string {
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", "testsrc2=s=96x64:r=25:d=2", "-c:v", "libx264",
		"-preset", "ultrafast", "-g", "25", "film.mp4")
	harness.RunFFmpeg(t, dir, "-i", "film.mp4", "-c", "copy", "-hls_time", "1", "-hls_base_url", bucket.URL+"/a/",
		"i.m3u8", "-c", "copy", "-seg_duration", "1", "i.mpd")
	mpd, err := os.ReadFile(filepath.Join(dir, "i.mpd"))
	proxytest.Must(t, err)
	withBase := strings.Replace(string(mpd), "<Period", "<BaseURL>"+bucket.URL+"/a/</BaseURL><Period", 1)
	bucket.Put("b/i.mpd", proxytest.File(t, "i.mpd", []byte(withBase)))
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		bucket.Put("a/"+filepath.Base(file), file)
	}
	bucket.Put("R%2BJ%20%281%29.mp4", filepath.Join(dir, "film.mp4"))
	bucket.Put("R%2BJ%20%281%29.en.srt", proxytest.File(t, "en.srt", []byte("1\n00:00:00,000 --> 00:00:01,000\nHi\n")))
	return decodedFrames(t, filepath.Join(dir, "film.mp4"))
}

func TestPrivateBucket(t *testing.T) {
	t.Parallel()
	bucket := harness.StartBucket(t, proxytest.ClosedAddr(t))
	film := uploadFilm(t, bucket)
	start := func(mode, url string) (edge, admin string) {
		flags := []string{"-mode", mode, "-http", "127.0.0.1:0", "-origin", url + "#s3=us-east-1,path=/tv,strip"}
		if mode != "passthrough" {
			flags = append(flags, "-vod", "/vod/*="+url+"/*.mp4#s3=us-east-1,subtitles=en+de", "-vod", "/pool/*=/tv/*")
		}
		n := harness.StartNode(t, flags...)
		return "http://" + n.Front.HTTPAddr().String(), "http://" + n.Admin.Addr().String()
	}
	want := func(method, url string, status int, text string) {
		t.Helper()
		req, _ := http.NewRequest(method, url, nil)
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		proxytest.Must(t, err)
		defer res.Body.Close()
		if body := proxytest.ReadAll(t, res.Body); res.StatusCode != status || !strings.Contains(body, text) {
			t.Errorf("%s %s: %d %.500q, want %d %q", method, url, res.StatusCode, body, status, text)
		}
	}
	want("GET", bucket.URL+"/a/film.mp4", 403, "")
	cache, _ := start("splitter,cache", bucket.URLWithKeys())
	relay, _ := start("passthrough", bucket.URLWithKeys())
	urls := []string{cache + "/vod/a/film/index.m3u8", cache + "/pool/a/i.m3u8/index.m3u8"}
	for _, edge := range []string{cache, relay} {
		want("DELETE", edge+"/tv/a/film.mp4", 405, "")
		want("GET", edge+"/tv/?list-type=2", 404, "")
		want("GET", edge+"/tv/a/film.mp4?acl", 200, "ftyp")
		want("HEAD", edge+"/tv/a/i0.ts", 200, "")
		want("GET", edge+"/tv/missing.ts", 404, "")
		urls = append(urls, edge+"/tv/R+J%20(1).mp4", edge+"/tv/a/i.m3u8", edge+"/tv/b/i.mpd")
	}
	for _, url := range urls {
		if got := decodedFrames(t, url); got != film {
			t.Errorf("%s plays as %s, want %s", url, got, film)
		}
	}
	want("GET", cache+"/vod/R+J%20(1)/index.m3u8", 200, `LANGUAGE="en"`)
	want("GET", cache+"/vod/missing/index.m3u8", 404, "")

	for _, path := range []string{"/tv/a/film.mp4", "/vod/a/film/index.m3u8"} {
		edge, admin := start("splitter,cache", strings.Replace(bucket.URLWithKeys(), harness.BucketSecret, "wrong", 1))
		want("GET", edge+path, 502, "")
		want("HEAD", edge+path, 502, "")
		want("GET", admin+"/api/v1/alerts", 200, "check the secret key")
	}
}
