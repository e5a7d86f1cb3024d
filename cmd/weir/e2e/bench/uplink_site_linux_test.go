//go:build e2e

package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// The origins beyond the link, and the edge before it.
const (
	farHTTP  = "http://" + harness.FarAddr
	farHTTPS = "https://" + harness.FarAddr
	farRTSP  = "rtsp://" + harness.FarAddr + ":554"
	nearHTTP = "http://127.0.0.1:8080"
	nearRTSP = "rtsp://127.0.0.1:8554"
)

// seekPage plays a second at six places of a video, and logs the mean wait for the last five.
const seekPage = `<video id=v src=movie.mp4 autoplay muted></video><script type=module>
let waited = 0;
for (const to of [0, 41, 81, 121, 161, 201]) {
  const began = performance.now();
  if (to) v.currentTime = to;
  while (v.currentTime < to + 1) await new Promise(go => setTimeout(go, 50));
  if (to) waited += performance.now() - began - 1000;
}
console.log('seek=' + waited / 5 + 'ms');
</script>`

// writeSite returns a directory with media of 4 Mbit/s, large files and a certificate.
func writeSite(b *testing.B) string {
	dir := b.TempDir()
	for _, command := range []string{
		"-f lavfi -i testsrc=s=320x180:r=25,noise=alls=40:allf=t -f lavfi -i sine=r=48000 -t 8 -c:v libx264 " +
			"-preset ultrafast -pix_fmt yuv420p -g 50 -b:v 3.9M -maxrate 3.9M -bufsize 1M -c:a aac clip.mp4",
		"-i clip.mp4 -i " + harness.ClipPath() + " -map 0:v -map 1:a -c copy clip.ts",
		"-stream_loop 29 -i clip.mp4 -c copy movie.mp4",
		"-i movie.mp4 -an -c copy -hls_playlist_type vod -hls_segment_type fmp4 -hls_fmp4_init_filename v.mp4 v.m3u8",
		"-i movie.mp4 -vn -c copy -hls_playlist_type vod -hls_segment_type fmp4 -hls_fmp4_init_filename a.mp4 a.m3u8",
	} {
		harness.RunFFmpeg(b, dir, strings.Fields(command)...)
	}
	for name, text := range map[string]string{
		"seek.html": seekPage, "large.mp4": strings.Repeat("x", 60e6),
		"main.m3u8": "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",NAME=\"a\",URI=\"a.m3u8\"\n" +
			"#EXT-X-STREAM-INF:BANDWIDTH=4000000,AUDIO=\"a\"\nv.m3u8\n",
	} {
		proxytest.Must(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	proxytest.Must(b, harness.WriteKeyPair(dir, "origin", harness.FarAddr))
	return dir
}

// A branch is an emulated link with nginx at its far end.
type branch struct {
	*harness.WAN
	b       *testing.B
	site    string
	viewers sync.WaitGroup
}

func newBranch(b *testing.B, site string, shape harness.LinkShape) *branch {
	s := &branch{WAN: harness.NewWAN(b, shape), b: b, site: site}
	b.Cleanup(s.viewers.Wait)
	s.nginx(s.Far, fmt.Sprintf(`server { listen 80; listen 443 ssl; root %[1]s; expires 1h;
		ssl_protocols TLSv1.3; ssl_certificate %[1]s/cert.pem; ssl_certificate_key %[1]s/key.pem;
		location = /seek.html { keepalive_timeout 1s; } location ~ /live.*m3u8 { expires off; } }`, site))
	s.Far.WaitForListeners(harness.FarAddr + ":443")
	return s
}

func (s *branch) nginx(h *harness.Host, config string) {
	file := proxytest.File(s.b, "nginx.conf", []byte(
		"daemon off; master_process off; pid pid; error_log stderr; events {} http { access_log off; "+config+" }"))
	h.Start(harness.FindProgram(s.b, "nginx", "nginx"), "-p", filepath.Dir(file), "-c", file)
}

func (s *branch) startEdge(flags ...string) {
	s.Near.Start(append([]string{harness.ReleaseBinary(s.b)}, flags...)...)
	s.Near.WaitForListeners("127.0.0.1:8080")
	time.Sleep(5 * s.RTT) // its first health check
}

// startChannels starts the RTSP origin, with the live streams /0 to /8.
func (s *branch) startChannels() {
	clip, err := os.ReadFile(filepath.Join(s.site, "clip.ts"))
	proxytest.Must(s.b, err)
	var origin *origintest.Origin
	s.Far.Run(func() {
		origin, err = origintest.New(origintest.Options{
			Addr: harness.FarAddr + ":554", Clip: clip, Live: strings.Fields("/0 /1 /2 /3 /4 /5 /6 /7 /8"),
		})
	})
	proxytest.Must(s.b, err)
	proxytest.Background(s.b, origin.Run)
}

// get reads at most n bytes of a range, or of the file if span is "", and returns how long that took.
func (s *branch) get(url, span string, n int64) time.Duration {
	began := time.Now()
	req, _ := http.NewRequestWithContext(s.b.Context(), http.MethodGet, url, nil)
	if span != "" {
		req.Header.Set("Range", "bytes="+span)
	}
	res, err := s.Near.HTTP.Do(req)
	if err == nil {
		defer res.Body.Close()
		_, err = io.Copy(io.Discard, io.LimitReader(res.Body, n))
	}
	if s.b.Context().Err() == nil && (err != nil || res.StatusCode/100 != 2) {
		s.b.Errorf("%s: %v, %v", url, res, err)
	}
	return time.Since(began)
}

// watch plays a channel for a time, and returns the percentage of its frames that were over 2 s late, or missing.
func (s *branch) watch(channel int, d time.Duration) float64 {
	const buffer, frameRate = 2 * time.Second, 25
	ctx, cancel := context.WithTimeout(s.b.Context(), d)
	defer cancel()
	var began time.Time
	var first uint32
	var onTime []time.Duration
	onPacket := func(track int, pkt []byte) {
		if track != 0 || !rtp.Marker(pkt) {
			return
		}
		if began.IsZero() {
			began, first = time.Now(), rtp.Timestamp(pkt)
		}
		if pts := rtp.Duration(int64(rtp.Timestamp(pkt)-first), 90000); time.Since(began) < pts+buffer {
			onTime = append(onTime, pts)
		}
	}
	c, err := s.Near.OpenViewer(ctx, rtspclient.Options{URL: fmt.Sprint(nearRTSP, "/", channel), OnPacket: onPacket})
	if err != nil {
		return 100
	}
	c.Run(ctx) //nolint:errcheck // the missing frames show it
	<-ctx.Done()
	due := time.Since(began) - buffer
	frames, _ := slices.BinarySearch(onTime, due)
	return max(0, 100-100*float64(frames)/frameRate/due.Seconds())
}

var liveSegment = regexp.MustCompile(`live\d+\.ts`)

// follow plays live HLS from its third-last segment for a time, and returns how long it has stalled.
func (s *branch) follow(d time.Duration) (stalled time.Duration) {
	var last string
	var dry time.Time // when the buffer runs out
	for end := time.Now().Add(d); time.Now().Before(end); {
		reloadAt := time.Now().Add(time.Second)
		_, text, err := s.Near.Get(nearHTTP + "/live.m3u8")
		proxytest.Must(s.b, err)
		names := liveSegment.FindAllString(string(text), -1)
		next := slices.Index(names, last) + 1
		if next == 0 {
			next = max(len(names)-3, 0)
		}
		for _, last = range names[next:] {
			s.get(nearHTTP+"/"+last, "", 1<<30)
			if dry.IsZero() {
				dry = time.Now()
			}
			late := max(time.Since(dry), 0)
			stalled, dry = stalled+late, dry.Add(late+2*time.Second)
		}
		time.Sleep(time.Until(reloadAt))
	}
	return stalled + max(time.Since(dry), 0)
}
