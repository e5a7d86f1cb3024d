//go:build e2e

package media

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// MPEG-2 video exists only in the transport rendition.
func TestPastOfATransportStream(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	source := "udp://" + net.JoinHostPort(proxytest.Host(), "5004")
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-source", "/tv/one="+source, "-timeshift", "/tv/=1h",
		"-timeshift.dir", t.TempDir())
	proxytest.Start(t, exec.Command("ffmpeg", strings.Fields("-nostdin -v error -re -f lavfi -i testsrc=s=192x108 "+
		"-c:v mpeg2video -g 12 -f mpegts -pkt_size 1316 "+source)...))
	request := func(method, name string, header ...string) (*http.Response, string) {
		req, err := http.NewRequest(method, "http://"+n.Front.HTTPAddr().String()+"/tv/one"+name, nil)
		proxytest.Must(t, err)
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res, err := http.DefaultClient.Do(req)
		proxytest.Must(t, err)
		defer res.Body.Close()
		return res, proxytest.ReadAll(t, res.Body)
	}
	waitFor := func(name string) (res *http.Response) {
		proxytest.WaitFor(t, name, func() bool {
			res, _ = request(http.MethodHead, name)
			return res.StatusCode == http.StatusOK
		})
		return res
	}
	waitFor(".ts?utc=0")
	start := time.Now().Unix() - 599
	query := fmt.Sprintf("?utc=%d&duration=600", start)
	head := waitFor("/clip.ts" + query)

	_, clip := request(http.MethodGet, "/clip.ts"+query)
	isNamed := strings.Contains(head.Header.Get("Content-Disposition"), "=tv-one-2")
	if int64(len(clip)) != head.ContentLength || !isNamed {
		t.Errorf("%d bytes after the header %v", len(clip), head.Header)
	}
	res, tail := request(http.MethodGet, "/clip.ts"+query, "Range", "bytes=1000-", "If-Range", head.Header.Get("Etag"))
	if res.StatusCode != http.StatusPartialContent || tail != clip[1000:] {
		t.Errorf("a range gets %s and %d bytes", res.Status, len(tail))
	}
	for _, name := range []string{".ts" + query, fmt.Sprintf("/timeshift_abs-%d.ts?duration=600", start)} {
		if res, ts := request(http.MethodGet, name); ts != clip {
			t.Errorf("%s: %s and %d bytes, want the %d of the clip", name, res.Status, len(ts), len(clip))
		}
	}
	for name, want := range map[string]int{".ts?utc=soon": 400, "/clip.mp4": 400, "/clip.ts?utc=1&duration=1": 404} {
		if res, _ := request(http.MethodGet, name); res.StatusCode != want {
			t.Errorf("%s: %s, want %d", name, res.Status, want)
		}
	}
	file := proxytest.File(t, "clip.ts", []byte(clip))
	harness.RunFFmpeg(t, t.TempDir(), "-xerror", "-i", file, "-map", "v", "-f", "null", "-")
}
