//go:build e2e

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Chromium plays HLS with a token for a prefix. A page below that prefix passes the token on in a cookie; for a
// cross-origin page, the playlists carry it.
func TestSignedHLSPlays(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	dir := t.TempDir()
	makeVODStreams(t, dir)
	for _, name := range []string{"player.html", "player.js"} {
		text, err := os.ReadFile(filepath.Join("testdata", name))
		proxytest.Must(t, err)
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, "stored", name), text, 0o600))
	}
	here := &playerGrid{reports: make(chan namedReport, 1000), latest: map[string]*playerReport{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /stored/report", here.receive)
	for _, name := range []string{"hls.min.js", "dash.all.min.js"} {
		mux.HandleFunc("GET /stored/"+name, func(w http.ResponseWriter, r *http.Request) {
			http.ServeFile(w, r, filepath.Join(playerDir, name))
		})
	}
	var request harness.HeaderLoggingOrigin // requests that contain a token
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(fmt.Sprint(r.URL, r.Header), "token") {
			request.ServeHTTP(httptest.NewRecorder(), r)
		}
		http.FileServer(http.Dir(dir)).ServeHTTP(w, r)
	})
	origin := httptest.NewServer(mux)
	t.Cleanup(origin.Close)
	keys := filepath.Join(dir, "keys")
	secret := []byte("k1 " + strings.Repeat("0123456789abcdef", 3))
	proxytest.Must(t, os.WriteFile(keys, secret, 0o600))
	token, err := admission.Sign(secret, "", admission.Claim{Path: "/stored", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	cookie := harness.StartCacheEdge(t, origin.URL, "-admission.keys", keys)
	query := harness.StartCacheEdge(t, origin.URL, "-admission.keys", keys, "-admission.token-transport", "query")
	here.add("hls.js cookie", "hls", cookie+"/stored/index.m3u8", 0.7)
	below := cookie + "/stored/player.html?token=" + token + "&" + here.tasks[0].query
	other := &playerGrid{reports: here.reports, latest: here.latest}
	other.add("hls.js query", "hls", query+"/stored/index.m3u8?token="+token, 0.7)
	elsewhere := other.serve(t)
	here.tasks = append(here.tasks, other.tasks...)
	startChromium(t, below)
	startChromium(t, elsewhere)
	proxytest.Must(t, here.await(t))
	if request.Count.Load() > 0 {
		t.Errorf("requests at the origin: %s", &request)
	}
}
