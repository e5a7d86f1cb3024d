//go:build e2e && linux

package browser

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

const (
	// outageFilmSeconds outlasts the 30 s for which the origin's last acceptance of any viewer stands.
	outageFilmSeconds = 42
	// firstSegmentOfOutage is the first one that a player gets without the origin.
	firstSegmentOfOutage = 4
)

var segmentNumber = regexp.MustCompile(`(\d+)\.(ts|m4s)$`)

// nginx sends no caching headers, so it judges each viewer. Those that it has accepted finish a cached film without it.
func TestPlayersFinishFilmWithoutOrigin(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	addr, root := startNginx(t, "")
	packageFilm(t, filepath.Join(root, "live"))
	var isDown atomic.Bool
	origin := startRelay(t, "http://"+addr, func(*http.Request) {
		if isDown.Load() {
			panic(http.ErrAbortHandler)
		}
	})
	edge := harness.StartCacheEdge(t, origin)
	files, err := os.ReadDir(filepath.Join(root, "live"))
	proxytest.Must(t, err)
	for _, f := range files {
		wantStatus(t, edge+"/live/"+f.Name(), "Earlier viewer", http.StatusOK)
	}

	// Each player's link delivers the segments in real time, or it would have loaded them all before the outage.
	var starting sync.WaitGroup
	newScreen := func(name, manifest string) *screen {
		starting.Add(1)
		hasStarted, began := sync.OnceFunc(starting.Done), sync.OnceValue(time.Now)
		return &screen{route: name, url: startRelay(t, edge, func(r *http.Request) {
			if m := segmentNumber.FindStringSubmatch(r.URL.Path); m != nil {
				n, _ := strconv.Atoi(m[1])
				if n >= firstSegmentOfOutage {
					hasStarted()
					starting.Wait()
					isDown.Store(true)
					proxy.Sleep(r.Context(), time.Until(began().Add(time.Duration(n-firstSegmentOfOutage)*time.Second)))
				}
			}
		}) + manifest}
	}
	screens := []*screen{
		newScreen("hls.js", "/live/film.m3u8"), newScreen("dash.js", "/live/film.mpd"),
		newScreen("ffmpeg", "/live/film.m3u8"),
	}
	showInBrowser(t, screens[:2])
	showWithFFmpeg(t, screens[2:])
	for second := 1; second < outageFilmSeconds; second++ {
		waitForFrame(t, screens, newFrameID(1, second*frameRate))
	}
	wantStatus(t, edge+"/live/film9.ts", "Newcomer", http.StatusServiceUnavailable)
}

// packageFilm writes one film as HLS and as DASH, with segments of a second.
func packageFilm(t *testing.T, dir string) {
	source := filepath.Join(t.TempDir(), "film.mp4")
	harness.RunFFmpeg(t, dir, strings.Fields(fmt.Sprintf("%s -t %d %s", encoderArguments("", 1), outageFilmSeconds,
		source))...)
	harness.RunFFmpeg(t, dir, "-i", source, "-c", "copy", "-f", "hls", "-hls_time", "1", "-hls_playlist_type", "vod",
		"film.m3u8")
	harness.RunFFmpeg(t, dir, "-i", source, "-c", "copy", "-f", "dash", "-seg_duration", "1", "film.mpd")
	harness.Backdate(t, dir)
}

// startRelay returns the URL of a reverse proxy that calls before for each request.
func startRelay(t *testing.T, target string, before func(*http.Request)) string {
	u, err := url.Parse(target)
	proxytest.Must(t, err)
	relay := httputil.NewSingleHostReverseProxy(u)
	relay.ErrorLog = log.New(io.Discard, "", 0) // players are killed in mid-request
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		before(r)
		relay.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { server.Config.Close() })
	return server.URL
}

func wantStatus(t *testing.T, url, userAgent string, want int) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	proxytest.Must(t, err)
	req.Header.Set("User-Agent", userAgent)
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	if proxytest.ReadAll(t, res.Body); res.StatusCode != want {
		t.Fatalf("%s gets %d for %s, want %d", userAgent, res.StatusCode, url, want)
	}
}
