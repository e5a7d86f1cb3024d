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

// A crowding says how many viewers of each kind there are.
type crowding struct {
	splitTCP, splitUDP, relayTCP, relayUDP int
	stored, downloads, players             int
	from                                   float64 // s, where the first stored stream begins
	size                                   int64   // of a download, bytes
	strict                                 bool    // faults take as long as the promise of silence says
}

// A rig is two origins, an edge that has the whole ladder, an edge that only passes
// through, and viewers of all kinds.
type rig struct {
	*harness.Lan
	crowding
	origins []*harness.Host
	running []*proxytest.Process
	split   *harness.Host // the whole ladder
	relay   *harness.Host // passes through
	viewers *harness.Host
	web     *http.Client
	clip    *clipIndex

	live    map[string][]*harness.Watcher // by kind
	playing map[string][]*hlsWatcher
	rounds  int
}

// newRig returns when all that watch live see something.
func newRig(t testing.TB, c crowding, flags ...string) *rig {
	t.Helper()
	r := &rig{Lan: harness.NewLAN(t, "origin1", "origin2", "split", "relay", "viewers"), crowding: c,
		live: map[string][]*harness.Watcher{}, playing: map[string][]*hlsWatcher{}}
	if c.stored > 0 {
		r.clip = learnClip(t)
	}
	if !c.strict {
		flags = append(flags, "-origin.check", "1s") // origins that are back are seen sooner
	}
	r.split, r.relay, r.viewers = r.Hosts["split"], r.Hosts["relay"], r.Hosts["viewers"]
	r.origins = []*harness.Host{r.Hosts["origin1"], r.Hosts["origin2"]}
	r.running = []*proxytest.Process{r.serve(0), r.serve(1)}
	r.web = r.viewers.Browse()
	for _, o := range r.origins {
		flags = append(flags, "-origin", "rtsp://"+o.Addr, "-origin", "http://"+o.Addr)
	}
	r.split.Edge(nil, slices.Concat([]string{"-splitter.udp", r.split.Addr + ":8000", "-passthrough.udp", "20000-20999"}, flags)...)
	r.relay.Edge(nil, slices.Concat([]string{"-mode", "passthrough", "-passthrough.udp", "20000-20999"}, flags)...)
	for _, h := range []*harness.Host{r.split, r.relay} {
		proxytest.WaitFor(t, h.Name+" is ready", func() bool {
			code, _, err := h.Ask("http://127.0.0.1:9090/readyz")
			return err == nil && code == 200
		})
	}
	r.fill()
	r.watched() // what came before does not count
	return r
}

// fill lets the viewers come who watch live.
func (r *rig) fill() {
	var wg sync.WaitGroup
	var mu sync.Mutex
	watch := func(h *harness.Host, transport string, n int) {
		wg.Go(func() {
			all := r.viewers.WatchBy(transport, "rtsp://"+h.Addr+":8554/live/clock", n)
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
	for i := range r.players {
		h := r.door(i)
		p := &hlsWatcher{client: r.web, url: "http://" + h.Addr + ":8080/live/index.m3u8"}
		r.playing[h.Name+" hls"] = append(r.playing[h.Name+" hls"], p)
		running.Go(func() { p.run(ctx) })
	}
	wg.Wait()
}

// door is one of the edges.
func (r *rig) door(i int) *harness.Host { return []*harness.Host{r.split, r.relay}[i%2] }

// serve starts an origin; the second one is behind the first with its live stream.
func (r *rig) serve(i int) *proxytest.Process {
	h := r.origins[i]
	window := harness.ReplicaWindow
	if r.strict {
		window = 6 // who waits too long has missed something
	}
	p := h.Start("origin", "-addr", h.Addr+":554", "-replica", h.Addr+":80", "-lag", fmt.Sprint(time.Duration(i)*time.Second), "-window", fmt.Sprint(window))
	r.viewers.Awaits(h.Addr+":554", h.Addr+":80")
	return p
}

// healed waits until both edges know that both origins are there again. For what
// viewers met there one may still be left alone.
func (r *rig) healed() {
	for _, h := range []*harness.Host{r.split, r.relay} {
		proxytest.WaitFor(r.T, h.Name+" sees both origins: "+h.Origins(), func() bool {
			s := h.Origins()
			return strings.Contains(s, " up") && !strings.Contains(s, " down")
		})
	}
}

// A fault is what happens to an origin, and is then undone.
type fault struct {
	name    string
	silence time.Duration // that viewers may see
	begin   func(r *rig, i int)
	end     func(r *rig, i int)
}

var (
	killed  = fault{"kill -9", 500 * time.Millisecond, func(r *rig, i int) { r.running[i].Kill() }, func(r *rig, i int) { r.running[i] = r.serve(i) }}
	stopped = fault{"SIGSTOP", 2 * time.Second, func(r *rig, i int) { r.running[i].Freeze() }, func(r *rig, i int) { r.running[i].Signal(syscall.SIGCONT) }}
	parted  = fault{"link down", 2 * time.Second, func(r *rig, i int) { r.link(i, "down") }, func(r *rig, i int) { r.link(i, "up") }}
)

func (r *rig) link(i int, state string) {
	r.Ip("-n", r.origins[i].Space, "link", "set", "media", state)
}

// suffer has an origin fail while viewers of all kinds watch, and come back, and tells
// what they noticed of it, by kind.
func (r *rig) suffer(f fault, i int) map[string]*figure {
	r.T.Helper()
	r.rounds++
	ctx, cancel := context.WithTimeout(r.T.Context(), 2*proxytest.Timeout)
	defer cancel()
	after := make(chan struct{})
	stored, downloads, passing := r.pass(ctx, after)
	for _, some := range stored {
		for _, s := range some {
			s.fault = time.Now()
		}
	}
	f.begin(r, i)
	if r.strict {
		<-time.After(f.silence + 500*time.Millisecond)
	}
	close(after)
	if r.strict {
		<-time.After(time.Second) // until it shows
	}
	r.goOn("while there is " + f.name) // from the other
	f.end(r, i)
	passing.Wait()
	r.healed()
	figures := r.watched()
	r.passed(figures, stored, downloads)
	return figures
}

// goOn waits until all that watch live have got more.
func (r *rig) goOn(when string) {
	r.T.Helper()
	before := map[*hlsWatcher]int{}
	for _, all := range r.playing {
		for _, p := range all {
			before[p] = p.fetched()
		}
	}
	harness.GoOn(r.T, when, slices.Concat(slices.Collect(maps.Values(r.live))...))
	for p, had := range before {
		proxytest.WaitFor(r.T, p.url+" goes on "+when, func() bool { return p.fetched() > had })
	}
}

// pass lets those come who do not stay, and waits until they are served.
func (r *rig) pass(ctx context.Context, after <-chan struct{}) (stored map[string][]*storedViewer, downloads map[string][]*download, all *sync.WaitGroup) {
	stored, downloads, all = map[string][]*storedViewer{}, map[string][]*download{}, new(sync.WaitGroup)
	for i := range r.stored {
		transport := []string{"tcp", "udp"}[i%2]
		s := &storedViewer{index: r.clip, from: r.from + (4.5-r.from)*float64(i)/float64(r.stored)}
		if i < r.stored/3 {
			s.pauses = after
		}
		stored["stored "+transport] = append(stored["stored "+transport], s)
		all.Go(func() { s.watch(ctx, r.viewers, transport, "rtsp://"+r.door(i/2).Addr+":8554/vod/clip") })
	}
	for i := range r.downloads {
		h := r.door(i)
		d := &download{client: r.web, url: "http://" + h.Addr + ":8080", size: r.size,
			path: fmt.Sprintf("/files/%d/%d-%d", r.size, r.rounds, i)}
		downloads[h.Name+" file"] = append(downloads[h.Name+" file"], d)
		all.Go(func() { d.run(ctx) })
	}
	for _, some := range stored {
		for _, s := range some {
			proxytest.WaitFor(r.T, "a stored stream plays", s.steady)
		}
	}
	return stored, downloads, all
}
