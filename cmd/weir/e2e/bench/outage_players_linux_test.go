//go:build e2e

package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

const (
	// minStall is the shortest pause between arrivals of media that counts.
	minStall = 500 * time.Millisecond
	// minBrowserStall is the shortest stall that counts in a browser, whose playheads are sampled every 100 ms.
	minBrowserStall = 250 * time.Millisecond
	// outageRetryDelay is how long a model player waits to reload a playlist, and any player to reconnect.
	outageRetryDelay = 200 * time.Millisecond
	clipFrame        = time.Second / 25
)

// A stallMeter records when one player has nothing to play.
type stallMeter struct {
	stream, measure string
	isWait          bool          // its pauses are normal: they have no sum, and count in full across phases
	shortest        time.Duration // replaces minStall unless 0

	mu     sync.Mutex
	ends   time.Time // of the player's buffer; zero until it starts
	stalls [][2]time.Time
	fatal  string // the first fatal error of a player in a browser
}

// add notes that media of the given duration has arrived. With 0, the meter measures the pauses between calls.
func (m *stallMeter) add(media time.Duration) { m.addAt(time.Now(), media) }

func (m *stallMeter) addAt(now time.Time, media time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ends.IsZero() && now.Sub(m.ends) >= cmp.Or(m.shortest, minStall) {
		m.stalls = append(m.stalls, [2]time.Time{m.ends, now})
	}
	if now.After(m.ends) {
		m.ends = now
	}
	m.ends = m.ends.Add(media)
}

func (m *stallMeter) fail(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fatal = cmp.Or(m.fatal, text)
}

func (m *stallMeter) end() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ends
}

func (m *stallMeter) hasStarted() bool { return !m.end().IsZero() }

// between sums up the stalls from began until now.
func (m *stallMeter) between(began, now time.Time) (f stallFigure) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f.fatal = m.fatal
	for i, stall := range append(slices.Clone(m.stalls), [2]time.Time{m.ends, now}) {
		length := min(stall[1].Sub(stall[0]), stall[1].Sub(began))
		if m.isWait && length > 0 {
			length = stall[1].Sub(stall[0])
		}
		isOpen, shortest := i == len(m.stalls), cmp.Or(m.shortest, minStall)
		if isOpen {
			shortest = minStall // a browser's last report may be on its way
		}
		if length < shortest {
			continue
		}
		if !m.isWait {
			f.total += length.Seconds()
		}
		if length.Seconds() > f.longest {
			f.longest, f.isOpen = length.Seconds(), isOpen
		}
	}
	return f
}

// outagePlayers are the players on one host. All reconnect after an error.
type outagePlayers struct {
	host    *harness.Host
	client  *http.Client
	running *sync.WaitGroup
	meters  []*stallMeter
}

// startPlayers starts the same players for each edge, and returns their meters once all of them play.
func (s *outageSite) startPlayers() (meters [][]*stallMeter) {
	running := new(sync.WaitGroup)
	s.b.Cleanup(running.Wait)
	ctx, weir := s.b.Context(), "http://"+s.weir.Addr+":8080"
	// The players join a running stream, whose playlist is long enough for their usual buffer.
	first := &outagePlayers{host: s.viewers[1], client: s.viewers[1].NewHTTPClient(), running: running}
	s.segments = first.startHLSModel(ctx, "", weir+s.live+"/index.m3u8")
	proxytest.WaitFor(s.b, "the playlist has three segments", s.segments.hasStarted)
	for _, h := range s.viewers {
		p := &outagePlayers{host: h, client: h.NewHTTPClient(), running: running}
		inBrowser := map[string]*stallMeter{}
		for _, hls := range [][2]string{
			{"Weir's HLS", weir + s.live + "/index.m3u8"},
			{"proxied HLS", weir + s.proxied},
			{"nginx's cache", "http://" + s.nginx.Addr + ":8080" + s.proxied},
		} {
			stream, address := hls[0], hls[1]
			inBrowser[address] = p.newMeter(stream, "hls.js")
			p.startFFmpeg(ctx, p.newMeter(stream, "ffmpeg"), clipFrame, "-i", address)
			p.startHLSModel(ctx, stream, address)
		}
		p.startFFmpeg(ctx, p.newMeter("RTSP", "ffmpeg"), 0, "-rtsp_transport", "tcp", "-analyzeduration", "100000",
			"-fpsprobesize", "0", "-i", "rtsp://"+s.weir.Addr+":8554"+s.live)
		p.startFLVModel(ctx, weir+s.live+".flv")
		p.startBrowser(inBrowser)
		meters = append(meters, p.meters)
	}
	for _, m := range slices.Concat(meters...) {
		proxytest.WaitFor(s.b, m.measure+" plays "+m.stream, m.hasStarted)
	}
	return meters
}

func (p *outagePlayers) newMeter(stream, measure string) *stallMeter {
	m := &stallMeter{stream: stream, measure: measure}
	p.meters = append(p.meters, m)
	return m
}

// repeat calls play until ctx is done.
func (p *outagePlayers) repeat(ctx context.Context, play func()) {
	p.running.Go(func() {
		for ok := true; ok; ok = proxy.Sleep(ctx, outageRetryDelay) {
			play()
		}
	})
}

// startFFmpeg reads a stream with ffmpeg, and adds the given duration to a model buffer for each video frame.
func (p *outagePlayers) startFFmpeg(ctx context.Context, m *stallMeter, frame time.Duration, input ...string) {
	args := slices.Concat([]string{"netns", "exec", p.host.Namespace, "ffmpeg", "-nostdin", "-v", "quiet"}, input,
		strings.Fields("-map 0:v:0 -c copy -flush_packets 1 -f framecrc -"))
	p.repeat(ctx, func() {
		cmd := exec.CommandContext(ctx, "ip", args...)
		out, err := cmd.StdoutPipe()
		if err != nil || cmd.Start() != nil {
			return
		}
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "0,") {
				m.add(frame)
			}
		}
		cmd.Wait() // it is started again, whatever has ended it
	})
}

// read copies the body of a successful response to w.
func (p *outagePlayers) read(ctx context.Context, address string, w io.Writer) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return false
	}
	res, err := p.client.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return false
	}
	_, err = io.Copy(w, res.Body)
	return err == nil
}

// progressWriter counts each write as progress of its meters.
type progressWriter []*stallMeter

func (w progressWriter) Write(b []byte) (int, error) {
	for _, m := range w {
		m.add(0)
	}
	return len(b), nil
}

// startFLVModel reads HTTP-FLV without a timeout, so it hangs until the load balancer disconnects it.
func (p *outagePlayers) startFLVModel(ctx context.Context, address string) {
	stalls, hangs := p.newMeter("HTTP-FLV", "model"), p.newMeter("HTTP-FLV", "model: silent until disconnected")
	p.repeat(ctx, func() {
		p.read(ctx, address, progressWriter{stalls, hangs})
		hangs.add(0)
	})
}

var (
	variantPattern  = regexp.MustCompile(`#EXT-X-STREAM-INF.*\n(.+)`)
	sequencePattern = regexp.MustCompile(`#EXT-X-MEDIA-SEQUENCE:(\d+)`)
	segmentPattern  = regexp.MustCompile(`#EXTINF:([\d.]+).*\n(?:#.*\n)*([^#\n]+)`)
)

// startHLSModel follows a live playlist from its third last segment on, with a timeout of 10 s for each request. It
// returns the meter of the waits for a segment.
func (p *outagePlayers) startHLSModel(ctx context.Context, stream, address string) *stallMeter {
	stalls, waits := p.newMeter(stream, "model"), p.newMeter(stream, "model: wait for a segment")
	waits.isWait = true
	playlist, err := url.Parse(address)
	proxytest.Must(p.host.LAN.T, err)
	fetch := func(uri string, w io.Writer) bool {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		u, err := playlist.Parse(uri)
		return err == nil && p.read(ctx, u.String(), w)
	}
	next := -1
	p.repeat(ctx, func() {
		var text strings.Builder
		if !fetch("", &text) {
			return
		}
		if m := variantPattern.FindStringSubmatch(text.String()); m != nil {
			variant, _ := playlist.Parse(m[1])
			playlist = cmp.Or(variant, playlist)
			return
		}
		first, segments := 0, segmentPattern.FindAllStringSubmatch(text.String(), -1)
		if m := sequencePattern.FindStringSubmatch(text.String()); m != nil {
			first, _ = strconv.Atoi(m[1])
		}
		if next < 0 && len(segments) < 3 {
			return
		}
		if next < 0 {
			next = first + len(segments) - 3
		}
		for next = max(next, first); next < first+len(segments) && fetch(segments[next-first][2], io.Discard); next++ {
			length, _ := time.ParseDuration(segments[next-first][1] + "s")
			stalls.add(length)
			waits.add(0)
		}
	})
	return waits
}

// These prefixes before a URL select another player than hls.js in startBrowser.
const (
	shakaPrefix = "shaka:"
	dashPrefix  = "dash:"
)

// browserMeters are the meters of the players in a browser, by URL.
type browserMeters map[string]*stallMeter

// ServeHTTP receives the reports of testdata/outage.html. They have the page's timestamps, so that a late report is
// no stall.
func (meters browserMeters) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var reports []struct {
		Src, Fatal   string
		From, Millis int64
	}
	if err := json.NewDecoder(r.Body).Decode(&reports); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	for _, report := range reports {
		if report.Fatal != "" {
			meters[report.Src].fail(report.Fatal)
		} else {
			meters[report.Src].addAt(time.UnixMilli(report.From), time.Duration(report.Millis)*time.Millisecond)
		}
	}
}

// startBrowser plays each URL in Chromium.
func (p *outagePlayers) startBrowser(meters browserMeters) {
	t := p.host.LAN.T
	files := map[string]string{"/{$}": "testdata/outage.html"}
	for _, name := range []string{"hls.min.js", "dash.all.min.js", "shaka-player.compiled.js"} {
		files["/"+name] = harness.RepoPath("build/players/" + name)
		if _, err := os.Stat(files["/"+name]); err != nil {
			proxytest.Missing(t, "build/players/"+name+", which make deps fetches", "")
		}
	}
	mux, query := http.NewServeMux(), url.Values{}
	for route, file := range files {
		mux.HandleFunc(route, func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, file) })
	}
	mux.Handle("/progress", meters)
	for address, m := range meters {
		m.shortest = minBrowserStall
		query.Add("src", address)
	}
	var listener net.Listener
	var err error
	p.host.Run(func() { listener, err = net.Listen("tcp", "127.0.0.1:80") })
	proxytest.Must(t, err)
	server := &http.Server{Handler: mux}
	go server.Serve(listener) // returns after Close
	t.Cleanup(func() { server.Close() })

	profile, err := os.MkdirTemp("", "weir-browser-")
	proxytest.Must(t, err)
	t.Cleanup(func() { proxytest.WaitFor(t, "remove "+profile, func() bool { return os.RemoveAll(profile) == nil }) })
	const chromium = "chromium-headless-shell"
	browser := p.host.Start("setsid", harness.FindProgram(t, chromium, chromium), "--no-sandbox", "--disable-gpu",
		"--disable-dev-shm-usage", "--mute-audio", "--autoplay-policy=no-user-gesture-required", "--no-proxy-server",
		"--remote-debugging-port=0", "--user-data-dir="+profile, "http://127.0.0.1/?"+query.Encode())
	t.Cleanup(func() { syscall.Kill(-browser.Cmd.Process.Pid, syscall.SIGKILL) }) // with its child processes
}
