//go:build e2e

package cache

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// A meteredFile counts the bytes that are read from it, and can fail one read.
type meteredFile struct {
	io.ReadSeeker
	read     *atomic.Int64
	failNext *atomic.Bool
}

func (f meteredFile) Read(b []byte) (int, error) {
	if f.failNext.Swap(false) {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := f.ReadSeeker.Read(b)
	f.read.Add(int64(n))
	return n, err
}

// playRTSP plays both tracks from a second on. It returns the first packets, each as its channel, marker, time since
// the track's first packet, and payload.
func playRTSP(t *testing.T, url string, second int) (packets []string) {
	p := proxytest.Dial(t, url)
	defer p.Conn.Close()
	p.Request(200, "DESCRIBE", "")
	for i := range 2 {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport",
			fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	p.Request(200, "PLAY", "", "Range", fmt.Sprintf("npt=%d-", second))
	first := map[byte]uint32{}
	for len(packets) < 100 || len(first) < 2 {
		channel, pkt := p.Frame()
		if channel%2 == 1 { // RTCP
			continue
		}
		if _, ok := first[channel]; !ok {
			first[channel] = rtp.Timestamp(pkt)
		}
		ticks := rtp.Timestamp(pkt) - first[channel]
		packets = append(packets, fmt.Sprint(channel, rtp.Marker(pkt), ticks, rtp.Payload(pkt)))
	}
	return packets
}

// Large HLS segments are cached in place of the file. In any order of outputs, HLS, DASH and RTSP viewers get the same
// bytes, and the origin sends the file about once.
func TestLargeVODSegmentsAreStoredOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", "testsrc2=s=160x90:r=25,noise=alls=99:allf=t", "-f", "lavfi",
		"-i", "sine", "-t", "2", "-c:v", "libx264", "-preset", "ultrafast", "-qp", "1", "-bf", "2", "clip.mp4")
	harness.RunFFmpeg(t, dir, "-stream_loop", "15", "-i", "clip.mp4", "-c", "copy", "movie.mp4")
	movie, err := os.ReadFile(filepath.Join(dir, "movie.mp4"))
	proxytest.Must(t, err)
	bodies := map[string]string{} // by name, from the first edge that was asked
	var wantPackets []string
	for _, c := range []struct {
		name             string
		tracks           []string // in the order of their requests
		truncates        bool
		fails            bool // the file is stale at once, and the origin fails before the HLS requests
		wantSourceStored bool
	}{
		{"DASH first", []string{"0", "1", "all"}, false, false, true},
		{"HLS first", []string{"all", "0", "1"}, false, false, false},
		{"truncated response", []string{"all", "0", "1"}, true, false, false},
		{"origin failure", []string{"0", "all"}, false, true, true},
	} {
		var sent atomic.Int64
		var failNext, isDown atomic.Bool
		origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isDown.Load() {
				panic(http.ErrAbortHandler)
			}
			if r.Header["X-Forwarded-For"] != nil {
				t.Errorf("%s: the origin is asked about a viewer: %v", c.name, r.Header)
			}
			w.Header().Set("Etag", `"1"`)
			if w.Header().Set("Cache-Control", "max-age=3600"); c.fails {
				w.Header().Set("Cache-Control", "max-age=0")
			}
			http.ServeContent(w, r, "movie.mp4", time.Time{}, meteredFile{bytes.NewReader(movie), &sent, &failNext})
		}))
		t.Cleanup(origin.Close)
		n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", "/movie="+origin.URL+"/movie.mp4")
		get := func(name string, header http.Header) (int, string) {
			req, err := http.NewRequest("GET", "http://"+n.Front.HTTPAddr().String()+"/movie/"+name, nil)
			proxytest.Must(t, err)
			req.Header = header
			res, err := http.DefaultClient.Do(req)
			proxytest.Must(t, err)
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			proxytest.Must(t, err)
			return res.StatusCode, string(body)
		}
		_, playlist := get("film_0.m3u8", nil)
		segments := regexp.MustCompile(`film_0_\w+\.m4s`).FindAllString(playlist, -1)
		if len(segments) < 5 || len(movie)/len(segments) < 1<<20 {
			t.Fatalf("%d segments for %d bytes, want several large ones", len(segments), len(movie))
		}
		failNext.Store(c.truncates)
		for _, track := range c.tracks {
			isDown.Store(c.fails && track == "all")
			for _, name := range segments {
				name = strings.Replace(name, "_all_", "_"+track+"_", 1)
				code, body := get(name, nil)
				if want, ok := bodies[name]; code != http.StatusOK || ok && body != want {
					t.Fatalf("%s: %s: %d with %d bytes, want the %d of the first edge", c.name, name, code, len(body),
						len(want))
				}
				bodies[name] = body
			}
		}
		for _, name := range segments {
			if _, body := get(name+"?other=1", nil); body != bodies[name] {
				t.Errorf("%s: %s differs with a query", c.name, name)
			}
		}
		const second, seconds = 15, 32
		packets := playRTSP(t, "rtsp://"+n.Front.RTSPAddr().String()+"/movie", second)
		if wantPackets == nil {
			wantPackets = packets
		} else if !slices.Equal(packets, wantPackets) {
			t.Errorf("%s: the RTP packets differ from those of the first edge", c.name)
		}
		if most := int64(len(movie) + 3<<20); sent.Load() > most { // the open reads whole slices at both ends
			t.Errorf("%s: the origin sent %d bytes, want at most %d", c.name, sent.Load(), most)
		}
		at := len(movie) / seconds * second // in the segment that RTSP has played
		played := http.Header{"Cache-Control": {"only-if-cached, max-stale"}}
		played.Set("Range", fmt.Sprintf("bytes=%d-%d", at, at))
		if code, _ := get("film_0.m4s", played); (code == http.StatusPartialContent) != c.wantSourceStored {
			t.Errorf("%s: a cached range of the file: %d; want it stored: %t", c.name, code, c.wantSourceStored)
		}
	}
}
