//go:build e2e

package failover

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A viewerMix is the number of viewers of each kind.
type viewerMix struct {
	splitTCP, splitUDP, relayTCP, relayUDP int
	vod, downloads, hls                    int
	from                                   float64 // start position of the first VOD viewer, in seconds
	size                                   int64   // bytes per download
	strict                                 bool    // faults last for their whole maxGap, and wall-clock limits apply
	wholeFrames                            bool    // no origin fails within a frame, which a decoder would report
}

// A testbed is two origins, an edge with all modes, a passthrough-only edge, and viewers of every kind.
type testbed struct {
	*harness.LAN
	viewerMix
	origins []*harness.Host
	running []*proxytest.Process
	split   *harness.Host // the edge with all modes
	relay   *harness.Host // the passthrough-only edge
	viewers *harness.Host
	http    *http.Client
	clip    *clipIndex

	live    map[string][]*harness.Viewer // by kind
	playing map[string][]*hlsViewer
	rounds  int
}

// newTestbed starts a testbed, and returns once every live viewer receives media.
func newTestbed(t testing.TB, c viewerMix) *testbed {
	t.Helper()
	r := &testbed{LAN: harness.NewLAN(t, "origin1", "origin2", "split", "relay", "viewers"), viewerMix: c,
		live: map[string][]*harness.Viewer{}, playing: map[string][]*hlsViewer{}}
	if c.vod > 0 {
		r.clip = indexClip(t)
	}
	var flags []string
	if !c.strict {
		flags = append(flags, "-origin.health-interval", "1s") // detects recovered origins sooner
	}
	r.split, r.relay, r.viewers = r.Hosts["split"], r.Hosts["relay"], r.Hosts["viewers"]
	r.origins = []*harness.Host{r.Hosts["origin1"], r.Hosts["origin2"]}
	r.running = []*proxytest.Process{r.startOrigin(0), r.startOrigin(1)}
	r.http = r.viewers.NewHTTPClient()
	for _, o := range r.origins {
		flags = append(flags, "-origin", "rtsp://"+o.Addr, "-origin", "http://"+o.Addr)
	}
	r.split.StartEdge(nil,
		slices.Concat([]string{"-splitter.udp", r.split.Addr + ":8000", "-passthrough.udp", "20000-20999"}, flags)...)
	r.relay.StartEdge(nil, slices.Concat([]string{"-mode", "passthrough", "-passthrough.udp", "20000-20999"}, flags)...)
	for _, h := range []*harness.Host{r.split, r.relay} {
		proxytest.WaitFor(t, h.Name+" is ready", func() bool {
			code, _, err := h.Get("http://127.0.0.1:9090/readyz")
			return err == nil && code == 200
		})
	}
	r.startLiveViewers()
	r.liveImpacts() // discards the startup statistics
	return r
}

// startLiveViewers starts the RTSP and HLS viewers that stay for the whole test.
func (r *testbed) startLiveViewers() {
	var wg sync.WaitGroup
	var mu sync.Mutex
	watch := func(h *harness.Host, transport string, n int) {
		wg.Go(func() {
			all := r.viewers.WatchOver(transport, "rtsp://"+h.Addr+":8554/live/clock", n)
			mu.Lock()
			defer mu.Unlock()
			r.live[h.Name+" "+transport] = all
		})
	}
	watch(r.split, "tcp", r.splitTCP)
	watch(r.split, "udp", r.splitUDP)
	watch(r.relay, "tcp", r.relayTCP)
	watch(r.relay, "udp", r.relayUDP)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	r.T.Cleanup(func() { cancel(); running.Wait() })
	for i := range r.hls {
		h := r.edge(i)
		p := &hlsViewer{client: r.http, url: "http://" + h.Addr + ":8080/live/index.m3u8"}
		r.playing[h.Name+" hls"] = append(r.playing[h.Name+" hls"], p)
		running.Go(func() { p.run(ctx) })
	}
	wg.Wait()
}

// edge alternates between the two edges.
func (r *testbed) edge(i int) *harness.Host { return []*harness.Host{r.split, r.relay}[i%2] }

// startOrigin starts origin i. The second origin's live HLS lags the first by one second.
func (r *testbed) startOrigin(i int) *proxytest.Process {
	h := r.origins[i]
	window := harness.ReplicaWindow
	if r.strict {
		window = 6 // a player that waits too long misses a segment
	}
	p := h.Start("origin", "-addr", h.Addr+":554", "-replica", h.Addr+":80", "-lag",
		fmt.Sprint(time.Duration(i)*time.Second), "-window", fmt.Sprint(window),
		fmt.Sprint("-whole-frames=", r.wholeFrames))
	r.viewers.WaitForListeners(h.Addr+":554", h.Addr+":80")
	return p
}

// waitForRecovery waits until both edges report both origins as up. An origin may still be in backoff for errors that
// viewers met there.
func (r *testbed) waitForRecovery() {
	for _, h := range []*harness.Host{r.split, r.relay} {
		proxytest.WaitFor(r.T, h.Name+" to see both origins: "+h.OriginStates(), func() bool {
			s := h.OriginStates()
			return strings.Contains(s, " up") && !strings.Contains(s, " down")
		})
	}
}

// A fault is a failure that is injected into an origin and then reverted.
type fault struct {
	name   string
	maxGap time.Duration // the longest gap that viewers may see
	begin  func(r *testbed, i int)
	end    func(r *testbed, i int)
}

var (
	crash = fault{
		"kill -9", 500 * time.Millisecond, func(r *testbed, i int) { r.running[i].Kill() }, func(r *testbed, i int) {
			r.running[i] = r.startOrigin(i)
		},
	}
	freeze = fault{
		"SIGSTOP", 2 * time.Second, func(r *testbed, i int) { r.running[i].Freeze() }, func(r *testbed, i int) {
			r.running[i].Signal(syscall.SIGCONT)
		},
	}
	linkDown = fault{
		"link down", 2 * time.Second, func(r *testbed, i int) { r.link(i, "down") }, func(r *testbed, i int) {
			r.link(i, "up")
		},
	}
)

func (r *testbed) link(i int, state string) {
	r.IP("-n", r.origins[i].Namespace, "link", "set", "media", state)
}

// injectFault applies f to origin i while viewers play, reverts it, and returns the impact by kind of viewer.
func (r *testbed) injectFault(f fault, i int) map[string]*viewerImpact {
	r.T.Helper()
	r.rounds++
	ctx, cancel := context.WithTimeout(r.T.Context(), 2*proxytest.Timeout)
	defer cancel()
	after := make(chan struct{})
	vod, downloads, passing := r.startTransientViewers(ctx, after)
	for _, some := range vod {
		for _, s := range some {
			s.fault = time.Now()
		}
	}
	f.begin(r, i)
	if r.strict {
		<-time.After(f.maxGap + 500*time.Millisecond)
	}
	close(after)
	if r.strict {
		<-time.After(time.Second) // lets the effects show
	}
	r.waitForProgress("during " + f.name) // from the other origin
	passing.Wait()                        // or a viewer whose PAUSE is pending would get the backlog of the same origin
	f.end(r, i)
	r.waitForRecovery()
	impacts := r.liveImpacts()
	r.addTransientImpacts(impacts, vod, downloads)
	return impacts
}

// waitForProgress waits until every live viewer has received more media.
func (r *testbed) waitForProgress(when string) {
	r.T.Helper()
	before := map[*hlsViewer]int{}
	for _, all := range r.playing {
		for _, p := range all {
			before[p] = p.fetched()
		}
	}
	harness.WaitForVideo(r.T, when, slices.Concat(slices.Collect(maps.Values(r.live))...))
	for p, had := range before {
		proxytest.WaitFor(r.T, p.url+" to continue "+when, func() bool { return p.fetched() > had })
	}
}

// startTransientViewers starts the VOD viewers and downloads for one fault, and waits until the VOD viewers play
// steadily.
func (r *testbed) startTransientViewers(
	ctx context.Context, after <-chan struct{},
) (vod map[string][]*vodViewer, downloads map[string][]*download, all *sync.WaitGroup) {
	vod, downloads, all = map[string][]*vodViewer{}, map[string][]*download{}, new(sync.WaitGroup)
	for i := range r.vod {
		transport := []string{"tcp", "udp"}[i%2]
		s := &vodViewer{index: r.clip, from: r.from + (4.5-r.from)*float64(i)/float64(r.vod)}
		if i < r.vod/3 {
			s.pauses = after
		}
		vod["stored "+transport] = append(vod["stored "+transport], s)
		all.Go(func() { s.watch(ctx, r.viewers, transport, "rtsp://"+r.edge(i/2).Addr+":8554/vod/clip") })
	}
	for i := range r.downloads {
		h := r.edge(i)
		d := &download{client: r.http, url: "http://" + h.Addr + ":8080", size: r.size,
			path: fmt.Sprintf("/files/%d/%d-%d", r.size, r.rounds, i)}
		downloads[h.Name+" file"] = append(downloads[h.Name+" file"], d)
		all.Go(func() { d.run(ctx) })
	}
	for _, some := range vod {
		for _, s := range some {
			proxytest.WaitFor(r.T, "a stored stream plays", s.isSteady)
		}
	}
	return vod, downloads, all
}
