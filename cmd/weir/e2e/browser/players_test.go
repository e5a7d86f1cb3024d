//go:build e2e

package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// playerDir is where make deps puts hls.js, dash.js, Shaka and video.js.
var playerDir = harness.RepoPath("build/players")

// browserTimeout is how long a browser may take to start and play.
const browserTimeout = 2 * proxytest.Timeout

// hls.js and dash.js play live and VOD streams through the cache, all at once, from a cross-origin page.
//
//e2e:realtime
func TestBrowsers(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t)
	t.Parallel()
	dir := t.TempDir()
	makeVODStreams(t, dir)
	startLiveStreams(t, dir)
	origin := harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir})
	low := harness.StartCountingOrigin(t, harness.LowLatencyOrigin(t))
	edge := harness.StartCacheEdge(t, origin.URL)
	wall := &playerGrid{reports: make(chan namedReport, 1000), latest: map[string]*playerReport{}}
	f := func(name, kind, url string, seek float64) { wall.add(name, kind, url+"?token=page", seek) }
	f("hls.js stored", "hls", edge+"/stored/index.m3u8", 0.7)
	f("hls.js ranges", "hls", edge+"/ranges/index.m3u8", 0.7)
	f("hls.js live", "hls", edge+"/live/index.m3u8", 0)
	f("hls.js low latency", "hls", harness.StartCacheEdge(t, low.URL)+"/cam/index.m3u8", 0)
	f("dash.js stored", "dash", edge+"/stored/stream.mpd", 0.7)
	f("dash.js ranges", "dash", edge+"/ranges/stream.mpd", 0.7)
	f("dash.js live", "dash", edge+"/live/stream.mpd", 0)
	startChromium(t, wall.serve(t))
	proxytest.Must(t, wall.await(t))
	for _, o := range []*harness.CountingOrigin{origin, low} {
		o.WantNoViewerData(t)
		o.WantEachOnce(t, "segment or range", func(request string) bool {
			return strings.Contains(request, ".m4s") || strings.Contains(request, ".mp4")
		})
	}
}

// hls.js plays ffmpeg's live HLS through the cache, whose hits take the fast path.
//
//e2e:realtime
func TestBrowserTakesFastPath(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	needBrowser(t)
	t.Parallel()
	dir, admin := t.TempDir(), proxytest.ClosedAddr(t)
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	startLiveStreams(t, dir)
	origin := harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir})
	edge := harness.StartCacheEdge(t, origin.URL, "-admin", admin)
	wall := &playerGrid{reports: make(chan namedReport, 1000), latest: map[string]*playerReport{}}
	for _, name := range []string{"first", "second", "third"} { // the query keeps them from sharing a reload
		wall.add(name, "hls", edge+"/live/index.m3u8?token="+name, 0)
	}
	startChromium(t, wall.serve(t))
	proxytest.Must(t, wall.await(t))
	metric := func(name string) float64 {
		n, err := harness.Metric(admin, name)
		proxytest.Must(t, err)
		return n
	}
	hits := metric("weir_cache_hits_total") // first, since the players go on
	fast := metric(`weir_front_fast_path_responses_total{protocol="http"}`)
	firstRequests := metric(`weir_front_connections_total{protocol="http"}`) // net/http serves those
	t.Logf("%v of %v hits took the fast path, on %v connections", fast, hits, firstRequests)
	if fast == 0 || fast < 0.95*hits-firstRequests {
		t.Error("want 95% of the hits on kept connections")
	}
}

// A playerReport is what testdata/player.js posts.
type playerReport struct {
	Done             bool
	Errors, Warnings []string // the player's fatal and non-fatal errors
	Stalls           int      // excluding those caused by seeking
	At, Duration     float64  // in seconds
	First            float64  // start position in seconds
	Played, Took     float64  // media time and wall-clock time since then, in seconds
	Target           float64  // seek target in seconds
	Had              bool     // the target was already buffered
	Landed           float64  // position after the seek, in seconds
	Frames, Dropped  int
}

// A playerGrid is a page with several players.
type playerGrid struct {
	tasks []playerTask // complete before serve is called

	reports chan namedReport
	latest  map[string]*playerReport // by name
}

// A playerTask is what one player of a playerGrid is to play.
type playerTask struct {
	name, query string
	seek        bool
}

type namedReport struct {
	name string
	playerReport
}

// serve serves the page until the test ends, and returns its URL.
func (w *playerGrid) serve(t testing.TB) (url string) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", w.page)
	mux.HandleFunc("POST /report", w.receive)
	mux.Handle("GET /", http.FileServer(http.Dir("testdata")))
	for _, name := range []string{"hls.min.js", "dash.all.min.js"} {
		mux.HandleFunc("GET /"+name, func(rw http.ResponseWriter, r *http.Request) {
			http.ServeFile(rw, r, filepath.Join(playerDir, name))
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// add adds a player. seek is the fraction of the duration to seek to, or 0 for no seek.
func (w *playerGrid) add(name, kind, src string, seek float64) {
	q := url.Values{"name": {name}, "kind": {kind}, "src": {src}}
	if seek > 0 {
		q.Set("seek", fmt.Sprint(seek))
	}
	w.tasks = append(w.tasks, playerTask{name, q.Encode(), seek > 0})
}

func (w *playerGrid) page(rw http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(rw, `<!DOCTYPE html><meta charset="utf-8"><title>wall</title>`)
	for _, p := range w.tasks {
		fmt.Fprintf(rw, "<iframe width=480 height=300 allow=autoplay src=\"player.html?%s\"></iframe>\n",
			strings.ReplaceAll(p.query, "&", "&amp;"))
	}
}

func (w *playerGrid) receive(rw http.ResponseWriter, r *http.Request) {
	report := namedReport{name: r.URL.Query().Get("name")}
	if err := json.NewDecoder(r.Body).Decode(&report.playerReport); err != nil {
		http.Error(rw, err.Error(), http.StatusBadRequest)
		return
	}
	select {
	case w.reports <- report:
	default: // the test has stopped reading
	}
}

// await waits until every player has finished or failed, and returns the players' failures.
func (w *playerGrid) await(t testing.TB) error {
	t.Helper()
	ended := map[string]bool{}
	ctx, cancel := context.WithTimeout(t.Context(), browserTimeout)
	defer cancel()
	for len(ended) < len(w.tasks) && ctx.Err() == nil {
		select {
		case r := <-w.reports:
			w.latest[r.name] = &r.playerReport
			if r.Done || len(r.Errors) > 0 {
				ended[r.name] = true
			}
		case <-ctx.Done():
		}
	}
	var errs []error
	for _, p := range w.tasks {
		t.Logf("%s: %+v", p.name, w.latest[p.name])
		if err := p.check(w.latest[p.name]); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.name, err))
		}
	}
	return errors.Join(errs...)
}

// check returns an error unless the player played to the end, and continued at the target of its seek.
func (p *playerTask) check(r *playerReport) error {
	late := 3.0 // seconds; a busy machine delivers the seeked event late
	if *harness.Strict {
		late = 0.5
	}
	switch {
	case r == nil:
		return errors.New("the page sent no report")
	case !r.Done || len(r.Errors) > 0:
		return fmt.Errorf("did not play to the end: %v", r.Errors)
	case r.Played < 5 || *harness.Strict && r.Took > 3*r.Played:
		return fmt.Errorf("played %.1f s in %.1f s, want at least 5 s in about real time", r.Played, r.Took)
	case r.Frames == 0 || *harness.Strict && r.Frames < 100: // a busy machine renders few of the frames
		return fmt.Errorf("%d frames in all, want 25 per second", r.Frames)
	case p.seek && r.Had:
		return fmt.Errorf("the seek target %.1f s was already buffered", r.Target)
	case p.seek && (r.Landed < r.Target-0.5 || r.Landed > r.Target+late || r.At < r.Landed+3):
		return fmt.Errorf("seeked to %.1f s, played from %.1f s to %.1f s, want 3 s from the target",
			r.Target, r.Landed, r.At)
	}
	return nil
}

// makeVODStreams creates one minute of HLS and DASH, once with a file per segment and once with byte ranges.
func makeVODStreams(t testing.TB, dir string) {
	t.Helper()
	// both muxers accept this input
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
	f := func(name string, hls, dash []string) {
		mkdir(t, dir, name)
		harness.RunFFmpeg(t, filepath.Join(dir, name), slices.Concat([]string{"-stream_loop", "-1", "-i", "../clip.mp4",
			"-t", "60", "-c", "copy", "-f", "hls", "-hls_time", "2", "-hls_playlist_type", "vod", "-hls_segment_type",
			"fmp4"}, hls, []string{"index.m3u8",
			"-t", "60", "-c", "copy", "-f", "dash", "-seg_duration", "2"}, dash, []string{"stream.mpd"})...)
	}
	f("stored", []string{"-hls_segment_filename", "hls%d.m4s"},
		[]string{
			"-init_seg_name", "dashinit$RepresentationID$.m4s", "-media_seg_name",
			"dash$RepresentationID$-$Number$.m4s",
		})
	f("ranges", []string{"-hls_flags", "single_file", "-hls_segment_filename", "hls.m4s"},
		[]string{"-single_file", "1", "-single_file_name", "dash$RepresentationID$.mp4"})
}

// startLiveStreams packages HLS and DASH in real time until the test ends. It returns once they are playable.
func startLiveStreams(t testing.TB, dir string) {
	t.Helper()
	mkdir(t, dir, "live")
	length := fmt.Sprint((browserTimeout + 30*time.Second).Seconds())
	live := filepath.Join(dir, "live")
	spawnProgram(t, live, "ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1", "-i", "../clip.mp4",
		"-t", length, "-c", "copy", "-f", "hls", "-hls_time", "1", "-hls_list_size", "6", "-hls_flags", "temp_file",
		"-hls_segment_type", "fmp4", "-hls_segment_filename", "hls%d.m4s", "index.m3u8",
		"-t", length, "-c", "copy", "-f", "dash", "-seg_duration", "1",
		"-window_size", "60", // on a busy machine, dash.js falls out of a short window before it has started
		"-extra_window_size", "600",
		"-init_seg_name", "dashinit$RepresentationID$.m4s", "-media_seg_name",
		"dash$RepresentationID$-$Number$.m4s", "stream.mpd")
	proxytest.WaitFor(t, "four segments of a live stream", func() bool {
		_, hls := os.Stat(filepath.Join(live, "hls4.m4s"))
		_, dash := os.Stat(filepath.Join(live, "dash1-4.m4s"))
		return hls == nil && dash == nil
	})
}

func mkdir(t testing.TB, dir, name string) {
	t.Helper()
	if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
		t.Fatal(err)
	}
}
