//go:build e2e

package soak

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.yaml.in/yaml/v3"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/moment"
)

const (
	srtPort    = ":18890"
	webrtcPort = ":18189"

	window       = 3 * time.Minute // of time-shift
	failback     = 5 * time.Second
	pollInterval = 100 * time.Millisecond
)

// A process belongs to an edge. After an upgrade, it is not a child of the test.
type process struct {
	pid    int
	config string      // tells it from a later process with the same ID
	isOld  atomic.Bool // an upgrade has replaced it
	seenAt moment.Time // when it last ran, once it is old
}

func (p *process) String() string {
	if p.isOld.Load() {
		return fmt.Sprint(p.pid, "-old")
	}
	return strconv.Itoa(p.pid)
}

func (p *process) hasExited() bool {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid))
	return !strings.Contains(string(args), p.config)
}

// watchExit updates seenAt until the process has exited, which an old one does whenever its last viewer leaves.
func (p *process) watchExit(ctx context.Context) {
	for ; !p.hasExited() && ctx.Err() == nil; proxy.Sleep(ctx, pollInterval) {
		p.seenAt.Store(time.Now())
	}
}

func signalAll(all []*process, s syscall.Signal) {
	for _, p := range all {
		if !p.hasExited() {
			syscall.Kill(p.pid, s) //nolint:errcheck // it may just have exited
		}
	}
}

// An edge is a node with its current and old processes. Only the test's goroutine may call its methods.
type edge struct {
	bed     *testbed
	index   int
	host    string
	isUp    atomic.Bool
	current atomic.Pointer[process]

	processes []*process
	binary    string
	reloads   int
}

func (e *edge) String() string          { return fmt.Sprint("edge", e.index) }
func (e *edge) file(kind string) string { return filepath.Join(e.bed.dir, e.String()+"."+kind) }

func (e *edge) alive() []*process {
	return slices.DeleteFunc(slices.Clone(e.processes), (*process).hasExited)
}

func (e *edge) note(what symptom, detail string) {
	e.bed.record(finding{viewer: viewer{stream: &stream{}, kind: operator, edge: e}, what: what, detail: detail})
}

// configure writes the configuration, which differs for each reload.
func (e *edge) configure() {
	b := e.bed
	c := map[string]any{
		"rtsp": e.host + harness.RTSPPort, "http": e.host + harness.HTTPPort, "admin": e.host + harness.AdminPort,
		"rtmp": e.host + harness.RTMPPort, "srt": e.host + srtPort, "webrtc": e.host + webrtcPort,
		"webrtc.address": e.host, "splitter.udp": "", "passthrough.udp": "", "log.format": "json",
		"drain.delay": "1s", "drain.timeout": "3s", "splitter.failback": failback.String(),
		"admission.shed-cpu": 0, "admission.shed-memory": 0, "admission.max-viewers": 5000 + e.reloads,
		"ffmpeg":         "", // the frames cannot be decoded
		"admission.keys": filepath.Join(b.dir, "url.keys"), "source-file": e.file("sources"),
	}
	if len(b.edges) > 1 {
		var seeds []string
		for _, o := range b.edges {
			seeds = append(seeds, o.host+harness.GossipPort)
		}
		c["cluster.listen"], c["cluster.join"] = seeds[e.index], seeds
		c["cluster.name"], c["cluster.key-file"] = e.String(), filepath.Join(b.dir, "cluster.keys")
	}
	b.servers.configureOrigins(c)
	e.configureStreams(c)
	text, err := yaml.Marshal(c)
	proxytest.Must(b.t, err)
	b.writeFile(e.String()+".yaml", string(text))
}

func (s *serverURLs) configureOrigins(c map[string]any) {
	origins, publish := []string{s.rtspOrigin + "#path=/relayed/", s.hlsOrigin + "#path=/cached/"}, []string{"/live/"}
	for _, kind := range slices.Sorted(maps.Keys(s.origins)) {
		for _, url := range s.origins[kind] {
			origins = append(origins, url+"#path="+folders[kind])
		}
	}
	if s.origins[forwarded] != nil {
		publish = append(publish, folders[forwarded]+"/#origin")
	}
	c["origin"], c["publish"] = origins, publish
}

func (e *edge) configureStreams(c map[string]any) {
	servers := &e.bed.servers
	sources := map[string][]string{fmt.Sprint("/idle/r", e.reloads): {servers.idleCamera + "/none"}}
	ladders, targets := map[string][]string{}, map[string]string{}
	timeshift := map[string]string{"dir": e.file("timeshift")}
	for _, s := range e.bed.streams {
		for _, m := range s.members {
			ladders[s.path] = append(ladders[s.path], m.path)
		}
		for _, x := range s.encoders {
			if x.isSource() && s.members == nil {
				sources[s.path] = append(sources[s.path], servers.sources[x])
			}
		}
		if s.isRecorded {
			timeshift[s.path] = window.String()
		}
		if s.isPushed {
			targets[s.path] = fmt.Sprint(servers.platform, "/app/key", s.id)
		}
	}
	c["source"], c["abr"], c["push"], c["timeshift"] = sources, ladders, targets, timeshift
}

// install replaces the file that the edge runs, as a package manager would.
func (e *edge) install(binary string) {
	e.binary = binary
	os.Remove(e.file("bin")) // missing at first
	if os.Link(binary, e.file("bin")) != nil {
		proxytest.Must(e.bed.t, exec.Command("cp", binary, e.file("bin")).Run())
	}
}

// start starts a process. All edges but the last batch their reads, which they would not with so few inputs.
func (e *edge) start() {
	log, err := os.OpenFile(e.file("log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	proxytest.Must(e.bed.t, err)
	defer log.Close()
	cmd := exec.Command(e.file("bin"), "-config", e.file("yaml"))
	cmd.Stdout, cmd.Stderr = log, log
	if e.index < len(e.bed.edges)-1 {
		cmd.Env = append(os.Environ(), "WEIR_SPLITTER_BATCH_FROM=1")
	}
	proxytest.Must(e.bed.t, cmd.Start())
	e.adopt(cmd.Process.Pid)
	go cmd.Wait() //nolint:errcheck // hasExited notices
}

func (e *edge) adopt(pid int) {
	p := &process{pid: pid, config: e.file("yaml")}
	e.processes = append(e.alive(), p)
	e.current.Store(p)
	e.bed.log("process", e, e.host, p)
}

// poll reports whether cond holds within proxytest.Timeout.
func poll(cond func() bool) bool {
	for deadline := time.Now().Add(proxytest.Timeout); time.Now().Before(deadline); {
		<-time.After(pollInterval)
		if cond() {
			return true
		}
	}
	return false
}

func (e *edge) awaitReady() {
	var err error
	poll(func() bool {
		_, err = e.try(http.MethodGet, "/readyz?verbose", "")
		return err == nil || e.current.Load().hasExited()
	})
	if err != nil {
		e.bed.t.Fatalf("%v is not ready: %v\n%s", e, err, harness.Tail(e.readLog()))
	}
	e.isUp.Store(true)
}

// end sends a signal to processes, and waits until they have exited.
func (e *edge) end(all []*process, s syscall.Signal) {
	signalAll(all, s)
	for _, p := range all {
		if !poll(p.hasExited) {
			e.note(noExit, "the log has the stacks of "+p.String())
			signalAll(all, syscall.SIGQUIT)
		}
	}
}

var oneShotClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: proxytest.Timeout}

// try sends a request to the admin listener.
func (e *edge) try(method, target, body string) (string, error) {
	req, err := http.NewRequest(method, "http://"+e.host+harness.AdminPort+target, strings.NewReader(body))
	proxytest.Must(e.bed.t, err)
	res, err := oneShotClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if res.StatusCode/100 != 2 {
		return "", fmt.Errorf("%s %s: %s %s", method, target, res.Status, text)
	}
	return string(text), err
}

// do is try for a request whose failure is a finding.
func (e *edge) do(method, target, body string) string {
	text, err := e.try(method, target, body)
	if err != nil {
		e.note(apiError, err.Error())
	}
	return text
}

// numberAfter returns the first number in text that follows a prefix, or 0.
func numberAfter(text, prefix string) int {
	var v float64
	_, rest, _ := strings.Cut(text, prefix)
	fmt.Sscan(rest, &v) //nolint:errcheck // leaves 0
	return int(v)
}

type usage struct{ processes, viewers, goroutines, files, heapMiB, cpuSeconds int }

func (e *edge) usage() usage {
	metrics := e.do(http.MethodGet, "/metrics", "")
	metric := func(name string) int { return numberAfter(metrics, "\n"+name+" ") }
	page := e.do(http.MethodGet, "/api/v1/viewers?scope=node&publishers=false&limit=1", "")
	return usage{
		processes: len(e.alive()), viewers: numberAfter(page, `"total":`), goroutines: metric("go_goroutines"),
		files: metric("process_open_fds"), heapMiB: metric("go_memstats_heap_alloc_bytes") >> 20,
		cpuSeconds: metric("process_cpu_seconds_total"),
	}
}

// profile returns the usage after a garbage collection, and keeps the heap profile and the stacks under a name.
func (e *edge) profile(name string) usage {
	e.bed.writeFile(e.String()+"."+name+".heap", e.do(http.MethodGet, "/debug/pprof/heap?gc=1", ""))
	e.bed.writeFile(e.String()+"."+name+".stacks", e.do(http.MethodGet, "/debug/pprof/goroutine?debug=1", ""))
	return e.usage()
}

// checkLeaks waits for the edge to return to its usage before the test. The margins are for the streams that are
// recorded or pushed without viewers, and for the cache of recorded segments.
func (e *edge) checkLeaks(before usage, deadline time.Duration) {
	for {
		after := e.profile("after")
		detail := fmt.Sprintf("%+v after %+v", after, before)
		excess := max(after.processes-1, after.viewers, after.goroutines-before.goroutines-40,
			after.files-before.files-25, after.heapMiB-before.heapMiB-98)
		switch {
		case excess <= 0:
			e.bed.log("settled", e, detail)
			return
		case e.bed.now() > deadline:
			e.note(leak, detail)
			return
		}
		e.bed.sleepUntil(e.bed.now() + 2*time.Second)
	}
}

func (e *edge) readLog() string {
	text, err := os.ReadFile(e.file("log"))
	proxytest.Must(e.bed.t, err)
	return string(text)
}

var crashLine = regexp.MustCompile(`("panic":|panic: |DATA RACE|fatal error).*`)

func (e *edge) checkLog() {
	if line := crashLine.FindString(e.readLog()); line != "" {
		e.note(crash, line)
	}
}
