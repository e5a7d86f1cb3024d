//go:build e2e

package browser

import (
	_ "embed" // for ladderScript
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// switchDuration is two minutes in make test-abr.
var switchDuration = flag.Duration("abr", 0, "TestLadder: `duration` of the forced switches; 0 skips the test")

//go:embed testdata/ladder.js
var ladderScript string

// A ladderPlayer is a page with one video element.
type ladderPlayer struct {
	name     string
	page     string // its URL; %s is the path of the ladder
	choose   string // a script that forces the rendition with the height %d
	replaces bool   // a forced switch may replace buffered media
}

const hlsPage, dashPage = "/test/ladder.html?src=%s/index.m3u8", "/test/ladder.html?src=%s/manifest.mpd"

var ladderPlayers = []ladderPlayer{
	{name: "hls.js", page: hlsPage, choose: "select(%d, false)"},
	{name: "hls.js-replace", page: hlsPage, choose: "select(%d, true)", replaces: true},
	{name: "dash.js", page: dashPage, choose: "select(%d, false)"},
	{name: "dash.js-replace", page: dashPage, choose: "select(%d, true)", replaces: true},
	{name: "page", page: "%s/", choose: `Object.assign(quality, {value: "%dp"}).dispatchEvent(new Event("change"))`},
}

// A ladderSource delivers the renditions of a ladder.
type ladderSource struct {
	name       string
	start      func(r *ladderRun, clips string) (killBest func())
	renditions []ladderEncoding // the best first
}

type ladderEncoding struct{ height, kbps, gop int } // gop is in frames

var ladderSources = []ladderSource{
	{"encoder", (*ladderRun).startEncoder, []ladderEncoding{{180, 3000, 50}, {144, 1500, 50}, {72, 400, 50}}},
	{"camera", (*ladderRun).startCamera, []ladderEncoding{{180, 3000, 50}, {72, 400, 40}}},
}

const ladderPath = "/live/a"

// Each player plays each source through forced switches, a narrow line and the loss of a rendition. A run has a browser
// and two edges of its own, and takes a quarter of a core.
func TestLadder(t *testing.T) {
	if *switchDuration == 0 {
		t.Skip("needs -abr 2m and an idle machine")
	}
	needBrowser(t)
	scenarios := []struct {
		name     string
		run      func(*ladderRun)
		isForced bool
	}{
		{"switch", (*ladderRun).forceSwitches, true},
		{"edges", func(r *ladderRun) { r.line.alternates.Store(true); r.forceSwitches() }, true},
		{"narrow", (*ladderRun).narrowLine, false},
		{"kill", (*ladderRun).killRendition, false},
	}
	for _, source := range ladderSources {
		clips := source.encode(t)
		for _, player := range ladderPlayers {
			for _, s := range scenarios {
				if player.replaces && !s.isForced {
					continue // it would repeat another run
				}
				t.Run(s.name+"/"+source.name+"/"+player.name, func(t *testing.T) {
					t.Parallel()
					r := &ladderRun{T: t, renditions: source.renditions, player: player}
					r.killBest = source.start(r, clips)
					r.play()
					s.run(r)
				})
			}
		}
	}
}

// encode returns a folder with 8 s of each rendition in HEIGHT.ts, and of all in all.mp4. The frames are numbered for
// ladderScript. They are small and padded to their bit rate, so that decoding them costs little.
func (s *ladderSource) encode(t *testing.T) (dir string) {
	dir = t.TempDir()
	var inputs, maps string
	for i, e := range s.renditions {
		harness.RunFFmpeg(t, dir, strings.Fields(fmt.Sprintf(
			`-f lavfi -i color=s=8x2:d=8,format=gray,geq=255*mod(floor(N/2^X)\,2) -i %s -map 0 -map 1:a -c:a copy `+
				"-s %dx%d -sws_flags neighbor -c:v libx264 -preset ultrafast -pix_fmt yuv420p -g %d "+
				"-x264-params nal-hrd=cbr -b:v %dk -maxrate %[5]dk -bufsize %[5]d00 %[3]d.ts",
			harness.ClipPath(), e.height*16/9, e.height, e.gop, e.kbps))...)
		inputs, maps = inputs+fmt.Sprintf("-i %d.ts ", e.height), maps+fmt.Sprintf("-map %d:v ", i)
	}
	harness.RunFFmpeg(t, dir, strings.Fields(inputs+maps+"-map 0:a -c copy all.mp4")...)
	return dir
}

// A ladderRun is one scenario with one source and one player.
type ladderRun struct {
	*testing.T
	renditions []ladderEncoding
	player     ladderPlayer
	killBest   func()
	line       line
	tab        *tab
}

func (r *ladderRun) best() int  { return r.renditions[0].height }
func (r *ladderRun) worst() int { return r.renditions[len(r.renditions)-1].height }

func (r *ladderRun) isAligned() bool { return r.renditions[0].gop == r.renditions[1].gop }

// startEdges starts a cluster of two edges, whose ladder has the members ladderPath_HEIGHT.
func (r *ladderRun) startEdges(flags ...string) {
	var members []string
	for _, e := range r.renditions {
		members = append(members, fmt.Sprint(ladderPath, "_", e.height))
	}
	flags = append(flags, "-abr", ladderPath+"="+strings.Join(members, ","), "-splitter.udp", "", "-drain.delay", "0s",
		"-cluster.key-file", proxytest.File(r, "key", []byte(strings.Repeat("5a", 32))))
	log := proxytest.Logger(r).WithOptions(zap.IncreaseLevel(zap.WarnLevel))
	hosts := []string{proxytest.Host(), proxytest.Host()}
	for i, host := range hosts {
		r.line.edges = append(r.line.edges, harness.RunNode(r, log, append([]string{
			"-http", host + ":0", "-rtsp", host + ":0", "-rtmp", host + ":0", "-admin", host + harness.AdminPort,
			"-cluster.name", fmt.Sprint("edge", i), "-cluster.listen", host + harness.GossipPort,
			"-cluster.join", hosts[1-i] + harness.GossipPort,
		}, flags...)...))
	}
	for _, host := range hosts { // "alive" appears once for the edge's own state and once per node
		proxytest.WaitFor(r, "the cluster", func() bool {
			return strings.Count(fetchText(host, "/status.json"), `"alive"`) == 3
		})
	}
}

// startEncoder starts one ffmpeg that publishes each rendition over an RTMP connection of its own.
func (r *ladderRun) startEncoder(clips string) (killBest func()) {
	r.startEdges("-publish", "/live/")
	addr := r.line.edges[0].Front.Addr("rtmp").(*net.TCPAddr)
	var outputs []string
	for i, e := range r.renditions {
		outputs = append(outputs,
			fmt.Sprintf(`[f=flv:onfail=ignore:select=\'v:%d,a\']rtmp://%s%s_%d`, i, addr, ladderPath, e.height))
	}
	proxytest.Start(r, exec.Command("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1",
		"-i", filepath.Join(clips, "all.mp4"), "-map", "0", "-c", "copy", "-tag:v", "7", "-tag:a", "10",
		"-f", "tee", strings.Join(outputs, "|")))
	admin := harness.AdminClient{T: r, Host: addr.IP.String()}
	proxytest.WaitFor(r, "the publishers", func() bool { return len(admin.List("/publishers")) == len(outputs) })
	return func() {
		for _, line := range admin.List("/publishers", "path", "id") {
			if id, ok := strings.CutPrefix(line, fmt.Sprint(ladderPath, "_", r.best(), " ")); ok {
				admin.Do(http.MethodDelete, "/publishers/"+id, "")
			}
		}
	}
}

// startCamera starts one RTSP source for each rendition. They share a start, so that their sender reports agree.
func (r *ladderRun) startCamera(clips string) (killBest func()) {
	var origins []*origintest.Origin
	var flags []string
	start := time.Now()
	for _, e := range r.renditions {
		clip, err := os.ReadFile(filepath.Join(clips, fmt.Sprint(e.height, ".ts")))
		proxytest.Must(r, err)
		o, err := origintest.New(origintest.Options{Addr: "127.0.0.1:0", Clip: clip, Start: start})
		proxytest.Must(r, err)
		origins = append(origins, o)
		flags = append(flags, "-source", fmt.Sprint(ladderPath, "_", e.height, "=", o.URL(), harness.LivePath))
	}
	for _, o := range origins {
		proxytest.Background(r, o.Run)
	}
	r.startEdges(flags...)
	return origins[0].Die
}

// A ladderReport is what ladderScript has seen since its last reset.
type ladderReport struct {
	Frames, Switches, Height int
	Freeze                   float64 // the longest time between two frames, in ms
	Stalls, Holes, Repeats   []string
	Notes                    []string // of the player
}

// play starts the player, and returns once it has settled on the best rendition. The stream has run for a while by
// then, since a player that starts at its very beginning keeps a shorter buffer.
func (r *ladderRun) play() {
	base := r.line.serve(r)
	proxytest.WaitFor(r, "10 s of the ladder", func() bool {
		res, err := http.Get(base + ladderPath + "/weir_plain_video-1.m3u8")
		proxytest.Must(r, err)
		defer res.Body.Close()
		return strings.Count(proxytest.ReadAll(r, res.Body), "#EXTINF") >= 5
	})
	page := base + fmt.Sprintf(r.player.page, ladderPath)
	if r.player.page == dashPage && !r.isAligned() {
		page += "&unaligned"
	}
	r.tab = openTab(r, page)
	proxytest.WaitFor(r, "video", func() (isPlaying bool) {
		r.tab.eval(ladderScript, &isPlaying)
		return isPlaying
	})
	r.awaitSteady("the start", r.best())
}

func (r *ladderRun) look() (now ladderReport) {
	r.tab.eval("look()", &now)
	return now
}

// finish returns and logs the report of a phase, and starts the next one.
func (r *ladderRun) finish(phase string) ladderReport {
	r.Helper()
	report := r.look()
	r.tab.eval("window.notes = [], reset()", new(bool))
	r.Logf("%s: %+v; load %s", phase, report, loadAverage())
	return report
}

// awaitSteady waits until the rendition with the given height has played for 5 s without a stall.
func (r *ladderRun) awaitSteady(phase string, height int) ladderReport {
	r.Helper()
	return r.awaitSteadyFor(time.Minute, phase, height)
}

func (r *ladderRun) awaitSteadyFor(timeout time.Duration, phase string, height int) ladderReport {
	r.Helper()
	began, since := time.Now(), r.look()
	for now := since; now.Frames < since.Frames+5*25; now = r.look() {
		if now.Height != height || len(now.Stalls) > len(since.Stalls) {
			since = now
		}
		if deadline, ok := r.Deadline(); time.Since(began) > timeout || ok && time.Until(deadline) < 3*time.Second {
			r.Fatalf("%s: the height %d does not play steadily: %+v", phase, height, now)
		}
		<-time.After(250 * time.Millisecond)
	}
	return r.finish(fmt.Sprintf("%s, %.0f s", phase, time.Since(began).Seconds()))
}

func (r *ladderRun) forceSwitches() {
	const interval = 5 * time.Second
	switches := int(*switchDuration / interval)
	r.tab.eval(fmt.Sprint("window.dropsOldPlaylist = ", !r.isAligned()), new(bool))
	for i := range switches {
		next := r.renditions[(i+1)%len(r.renditions)]
		r.tab.eval(fmt.Sprintf(r.player.choose, next.height)+", true", new(bool))
		<-time.After(interval)
	}
	if r.player.replaces && r.player.page == dashPage && r.isAligned() {
		switches -= 4 // a step up can replace the previous step down before that is shown
	}
	for end := time.Now().Add(3 * interval); r.look().Switches < switches && time.Now().Before(end); {
		<-time.After(250 * time.Millisecond) // the last ones are still in the buffer
	}
	got := r.finish("switches")
	if got.Switches < switches {
		r.Errorf("%d of %d switches have been shown", got.Switches, switches)
	}
	if len(got.Stalls)+len(got.Holes)+len(got.Repeats) > 0 {
		r.Errorf("stalls %q, holes %q and repeated frames %q, want none", got.Stalls, got.Holes, got.Repeats)
	}
	r.checkFreeze(got, maxSwitchFreeze)
}

// The longest freezes at a switch, and at a narrowed line or a failure.
const maxSwitchFreeze, maxFailureFreeze = 500 * time.Millisecond, 3 * time.Second

// checkFreeze finds what the stalls do not show: while the audio goes on, there is no waiting event.
func (r *ladderRun) checkFreeze(got ladderReport, limit time.Duration) {
	r.Helper()
	if got.Freeze > float64(limit.Milliseconds()) {
		r.Errorf("the video froze for %.0f ms, want at most %v", got.Freeze, limit)
	}
}

func (r *ladderRun) narrowLine() {
	r.line.bitRate.Store(1e6)
	r.checkFreeze(r.awaitSteady("1 Mbit/s", r.worst()), maxFailureFreeze)
	r.line.bitRate.Store(8e6)
	timeout := time.Minute
	if r.player.page == hlsPage || r.player.page == dashPage {
		// Their estimates have a half-life of 8 or 9 s of download time. The smallest rendition takes 5% of the line, so
		// that is 3 minutes.
		timeout = 4 * time.Minute
	}
	r.checkFreeze(r.awaitSteadyFor(timeout, "8 Mbit/s", r.best()), maxSwitchFreeze)
}

func (r *ladderRun) killRendition() {
	r.killBest()
	<-time.After(8 * time.Second) // a DASH player gets there only then
	r.checkFreeze(r.awaitSteady("the kill", r.renditions[1].height), maxFailureFreeze)
}

// A line is the way from one player to the edges. It also serves the test's pages, below /test/.
type line struct {
	edges      []*edge.Node
	alternates atomic.Bool  // each request goes to the next edge, and not to the first
	bitRate    atomic.Int64 // shared by all responses
	requests   atomic.Int64

	mu     sync.Mutex
	freeAt time.Time // when the bytes so far have been sent
}

// serve runs the line at 8 Mbit/s until the test ends, and returns its URL.
func (l *line) serve(t testing.TB) string {
	l.bitRate.Store(8e6)
	mux := http.NewServeMux()
	mux.Handle("/test/", http.StripPrefix("/test", playerFiles()))
	mux.Handle("/", &httputil.ReverseProxy{
		FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) {
			n := l.edges[0]
			if l.alternates.Load() {
				n = l.edges[int(l.requests.Add(1))%len(l.edges)]
			}
			r.SetURL(&url.URL{Scheme: "http", Host: n.Front.HTTPAddr().String()})
			r.Out.Host = r.In.Host // for the origin check of a WebSocket
		},
		ModifyResponse: func(res *http.Response) error {
			res.Body = &throttledBody{res.Body, l}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// A throttledBody is a response that passes a line.
type throttledBody struct {
	io.ReadCloser
	*line
}

func (b *throttledBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p[:min(len(p), 16<<10)])
	b.mu.Lock()
	if start := time.Now().Add(-2 * time.Millisecond); b.freeAt.Before(start) { // a late timer must not lower the rate
		b.freeAt = start
	}
	b.freeAt = b.freeAt.Add(time.Duration(8*n) * time.Second / time.Duration(b.bitRate.Load()))
	sent := b.freeAt
	b.mu.Unlock()
	<-time.After(time.Until(sent))
	return n, err
}

// Write lets the proxy upgrade the connection to a WebSocket.
func (b *throttledBody) Write(p []byte) (int, error) { return b.ReadCloser.(io.Writer).Write(p) }
