//go:build e2e

package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A showEvent is something that happens to the packager of a live show, or to its encoder.
type showEvent struct {
	name          string
	happen        func(*showSite)
	hasOneEncoder bool
}

var showEvents = []showEvent{
	{name: "calm", happen: func(*showSite) {}},
	{name: "drain", happen: func(s *showSite) { s.drain(0) }},
	{name: "upgrade", happen: (*showSite).upgrade},
	{name: "rolling", happen: (*showSite).restartAll},
	{name: "kill", happen: func(s *showSite) { s.processes[0].Kill() }},
	{name: "freeze", happen: (*showSite).freezeAndThaw},
	{name: "encoder", happen: (*showSite).interruptEncoder, hasOneEncoder: true},
}

// showEventsOf returns all events for "show", and one for "show/NAME".
func showEventsOf(name string) []showEvent {
	return slices.DeleteFunc(slices.Clone(showEvents), func(e showEvent) bool {
		return name != "show" && name != "show/"+e.name
	})
}

// showStreams are the paths below /live/.
var showStreams = []string{"stream", "ladder", "timeshift"}

var showPlayers = []struct{ name, prefix, file string }{
	{"hls.js", "", "index.m3u8"}, {"dash.js", dashPrefix, "manifest.mpd"}, {"Shaka", shakaPrefix, "manifest.mpd"},
}

const (
	// Players are measured for showLength, and for at least showAftermath after the last step of an event.
	showLength, showAftermath = 26 * time.Second, 12 * time.Second
	// showHeadStart is how long after the first segment the players start, so that they get their usual buffer.
	showHeadStart = 6 * time.Second
	// showCalm is how long all players must have played without a stall before an event.
	showCalm = 5 * time.Second
	// showReportDelay covers the time that the browser takes to report.
	showReportDelay = time.Second
)

type showCell struct{ event, player, stream string }

// A showBench runs the events of a show, and has the figures of all runs.
type showBench struct {
	dir   string
	film  string // empty until the first run
	cells map[showCell][]stallFigure
}

func (t *showBench) run(b *testing.B, events []showEvent) {
	if t.film == "" {
		// Two sizes, with B-frames and a keyframe every 2 s. It outlasts every event, since a loop is a discontinuity.
		harness.RunFFmpeg(b, t.dir, strings.Fields(`-f lavfi -i testsrc=size=160x90:rate=15 -f lavfi
			-i anoisesrc=r=48000:a=0.05 -t 180 -map 0 -map 0 -map 1 -s:v:0 320x180 -c:v libx264 -preset superfast
			-pix_fmt yuv420p -g 30 -sc_threshold 0 -c:a aac -aac_coder fast -b:a 32k film.mp4`)...)
		t.film = t.dir + "/film.mp4"
	}
	for _, event := range events {
		b.Run("show/"+event.name, func(b *testing.B) { t.runShow(b, event) })
	}
}

// runShow measures three players on each of three streams during one event. They play through HAProxy, which sends
// them to the second edge while that is healthy.
func (t *showBench) runShow(b *testing.B, event showEvent) {
	s := startShowSite(b, t.film, event)
	meters := s.startAudience()
	s.checkPackager()
	began := time.Now()
	event.happen(s)
	s.sleep(max(showAftermath, showLength-time.Since(began)))
	ended := time.Now()
	s.sleep(showReportDelay)
	for _, m := range meters {
		cell := showCell{event.name, m.measure, m.stream}
		t.cells[cell] = append(t.cells[cell], m.between(began, ended))
	}
}

func (t *showBench) print() {
	if len(t.cells) == 0 {
		return
	}
	fmt.Printf("\nSeconds stalled in a show; > marks a stall that had not ended, and F a fatal error. Worst of %d.\n",
		*outageRuns)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintf(w, "EVENT\tPLAYER\t%s\tFATAL ERROR\n", strings.ToUpper(strings.Join(showStreams, "\t")))
	for _, event := range showEvents {
		for _, player := range showPlayers {
			t.printRow(w, event.name, player.name)
		}
	}
}

func (t *showBench) printRow(w io.Writer, event, player string) {
	row, firstFatal := event+"\t"+player, ""
	for _, stream := range showStreams {
		runs := t.cells[showCell{event, player, stream}]
		if len(runs) == 0 {
			return
		}
		text := fmt.Sprintf("%.1f", slices.Max(totalsOf(runs)))
		if slices.ContainsFunc(runs, func(f stallFigure) bool { return f.isOpen }) {
			text = ">" + text
		}
		if i := slices.IndexFunc(runs, func(f stallFigure) bool { return f.fatal != "" }); i >= 0 {
			text += " F"
			firstFatal = cmp.Or(firstFatal, runs[i].fatal)
		}
		row += "\t" + text
	}
	fmt.Fprintf(w, "%s\t%s\n", row, firstFatal)
}

// A showSite is three edges behind HAProxy. The first edge packages all streams, and has the primary encoder. The third
// has the backup encoder.
type showSite struct {
	*outageSite
	film        string
	studio      *harness.Host        // runs the encoders, and the viewers that are not measured
	processes   []*proxytest.Process // of the edges
	running     sync.WaitGroup
	stopPrimary context.CancelFunc
}

func startShowSite(b *testing.B, film string, event showEvent) *showSite {
	lan := harness.NewLAN(b, "edge1", "edge2", "edge3", "weir", "studio", "viewer")
	s := &showSite{outageSite: &outageSite{b: b, lan: lan, dir: b.TempDir()}, film: film, studio: lan.Hosts["studio"]}
	b.Cleanup(s.running.Wait)
	s.edges = []*harness.Host{lan.Hosts["edge1"], lan.Hosts["edge2"], lan.Hosts["edge3"]}
	s.weir, s.viewers = lan.Hosts["weir"], []*harness.Host{lan.Hosts["viewer"]}
	s.processes = make([]*proxytest.Process, len(s.edges))
	s.write("cluster.keys", strings.Repeat("5a", 32))

	// The first edge is the packager because it is alone at first.
	s.startShowEdge(0, nil)
	s.stopPrimary = s.startEncoder(s.edges[0], "")
	s.startViewers(s.edges[0])
	s.waitForSegments(s.edges[0])
	filled := time.Now().Add(showHeadStart)
	for i := 1; i < len(s.edges); i++ {
		s.startShowEdge(i, s.edges[0])
		s.startViewers(s.edges[i])
	}
	if !event.hasOneEncoder {
		s.startEncoder(s.edges[2], "?backup=1")
	}
	s.startBalancer(s.weir, strings.NewReplacer())
	for n := 100; s.edgeOf(s.viewers[0], s.weir) != s.edges[1].Name; n++ {
		s.setSource(s.viewers[0], n)
	}
	s.waitForSegments(s.edges[1])
	s.sleep(time.Until(filled))
	return s
}

func (s *showSite) sleep(d time.Duration) { proxy.Sleep(s.b.Context(), d) }

// startShowEdge starts an edge, which joins seed unless that is nil, and waits until it is ready.
func (s *showSite) startShowEdge(i int, seed *harness.Host) {
	h := s.edges[i]
	binaries := strings.Split(*outageBinaries, ",")
	binaries[0] = outageBinary(s.b)
	args := []string{
		binaries[min(i, len(binaries)-1)], "-admin", ":9090", "-admin.token", outageToken, "-rtmp", ":1935",
		"-trusted-proxies", s.weir.Addr, "-admission.shed-cpu", "0", "-admission.shed-memory", "0",
		"-drain.delay", "5s", "-drain.timeout", "3s", "-publish", "/live/",
		"-abr", "/live/ladder=/live/ladder_180,/live/ladder_90",
		"-timeshift", "/live/timeshift=10m", "-timeshift.dir", s.dir + "/" + h.Name,
		"-cluster.listen", h.Addr + ":7946", "-cluster.name", h.Name, "-cluster.key-file", s.dir + "/cluster.keys",
	}
	if seed != nil {
		args = append(args, "-cluster.join", seed.Addr+":7946")
	}
	s.processes[i] = h.Start(args...)
	proxytest.WaitFor(s.b, h.Name+" is ready", func() bool {
		code, _, _ := h.Get("http://127.0.0.1:9090/readyz")
		return code == http.StatusOK
	})
}

// startEncoder publishes all streams to an edge with one ffmpeg, which reconnects until stop is called.
func (s *showSite) startEncoder(edge *harness.Host, query string) (stop context.CancelFunc) {
	args := []string{"netns", "exec", s.studio.Namespace, "ffmpeg", "-nostdin", "-v", "quiet", "-re", "-i", s.film}
	for _, out := range [][2]string{{"stream", "1"}, {"timeshift", "1"}, {"ladder_180", "0"}, {"ladder_90", "1"}} {
		args = append(args, "-map", "0:"+out[1], "-map", "0:2", "-c", "copy", "-f", "flv",
			"rtmp://"+edge.Addr+":1935/live/"+out[0]+query)
	}
	ctx, stop := context.WithCancel(s.b.Context())
	s.running.Go(func() {
		for ok := true; ok; ok = proxy.Sleep(ctx, time.Second) {
			exec.CommandContext(ctx, "ip", args...).Run() // it is started again, whatever has ended it
		}
	})
	return stop
}

func showManifestURL(edge *harness.Host, stream string) string {
	return "http://" + edge.Addr + ":8080/live/" + stream + "/manifest.mpd"
}

// startViewers stands for the rest of the audience: it reloads each stream's manifest at an edge every second.
func (s *showSite) startViewers(edge *harness.Host) {
	ctx, viewers := s.b.Context(), &outagePlayers{client: s.studio.NewHTTPClient()}
	for _, stream := range showStreams {
		s.running.Go(func() {
			for ok := true; ok; ok = proxy.Sleep(ctx, time.Second) {
				viewers.read(ctx, showManifestURL(edge, stream), io.Discard)
			}
		})
	}
}

// waitForSegments waits until an edge serves the manifests of all streams.
func (s *showSite) waitForSegments(edge *harness.Host) {
	for _, stream := range showStreams {
		proxytest.WaitFor(s.b, edge.Name+" lists segments of "+stream, func() bool {
			_, manifest, _ := s.studio.Get(showManifestURL(edge, stream))
			return strings.Contains(string(manifest), "<S ")
		})
	}
}

// startAudience returns the meters of the players once they all play steadily.
func (s *showSite) startAudience() []*stallMeter {
	players, inBrowser := &outagePlayers{host: s.viewers[0]}, browserMeters{}
	for _, stream := range showStreams {
		for _, p := range showPlayers {
			// Each player has its own address of the load balancer, because Chromium opens six connections per host.
			addr := fmt.Sprint("10.77.0.", 50+len(inBrowser))
			s.lan.Batch(s.weir.Namespace, "addr add "+addr+"/32 dev media\n")
			inBrowser[p.prefix+"http://"+addr+":8080/live/"+stream+"/"+p.file] = players.newMeter(stream, p.name)
		}
	}
	players.startBrowser(inBrowser)
	for _, m := range players.meters {
		proxytest.WaitFor(s.b, m.measure+" plays "+m.stream, m.hasStarted)
	}
	s.sleep(showCalm)
	proxytest.WaitFor(s.b, "all players play without stalls", func() bool {
		reported := time.Now().Add(-showReportDelay)
		return !slices.ContainsFunc(players.meters, func(m *stallMeter) bool {
			return m.between(reported.Add(-showCalm), reported).total > 0
		})
	})
	return players.meters
}

// checkPackager fails if an event at the first edge would miss a packager.
func (s *showSite) checkPackager() {
	for i, p := range s.processes[1:] {
		if strings.Contains(p.Output(), "took over the HLS and DASH segments") {
			s.b.Fatalf("%s has become a packager before the event", s.edges[i+1].Name)
		}
	}
}

// drain stops an edge gracefully, and waits for it to exit.
func (s *showSite) drain(i int) {
	s.processes[i].Signal(syscall.SIGTERM)
	proxytest.Must(s.b, s.processes[i].Wait())
}

func (s *showSite) restartAll() {
	const checkInterval = 4 * time.Second // HAProxy takes an edge back within this time
	for i := range s.edges {
		s.drain(i)
		s.startShowEdge(i, s.edges[(i+1)%len(s.edges)])
		s.sleep(checkInterval)
	}
}

func (s *showSite) upgrade() {
	res, err := s.edges[0].HTTP.Post("http://:"+outageToken+"@127.0.0.1:9090/upgrade", "", nil)
	proxytest.Must(s.b, err)
	defer res.Body.Close()
	var successor struct{ PID int }
	if err := json.NewDecoder(res.Body).Decode(&successor); err != nil || successor.PID == 0 {
		s.b.Fatalf("upgrade: %s, %v", res.Status, err)
	}
	s.b.Cleanup(func() { syscall.Kill(successor.PID, syscall.SIGKILL) })
}

func (s *showSite) freezeAndThaw() {
	s.processes[0].Freeze()
	s.sleep(7 * time.Second)
	s.processes[0].Signal(syscall.SIGCONT)
}

func (s *showSite) interruptEncoder() {
	s.stopPrimary()
	s.sleep(3 * time.Second)
	s.stopPrimary = s.startEncoder(s.edges[0], "")
}
