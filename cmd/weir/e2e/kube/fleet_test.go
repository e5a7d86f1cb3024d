//go:build e2e

package kube

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const (
	playersPerStream = 4
	// After a step, the origin must be back to one session per stream within convergenceTimeout, and stay there for
	// stablePeriod. The period also lets the players make requests.
	convergenceTimeout = 10 * time.Second
	stablePeriod       = 3 * time.Second
)

var streams = []string{"/live/a", "/live/b", "/live/c", "/live/d", "/live/e", "/live/f"}

// A fleet is a release with 24 HLS players, and an RTSP viewer of each stream at each pod.
type fleet struct {
	*release
	origin   *origintest.Origin
	balancer *balancer
	viewers  rtspViewers
	current  []pod // at the end of the last step
}

// TestFleet changes a release while it has viewers. Each step also works alone, as with -run Fleet/roll.
func TestFleet(t *testing.T) {
	needCluster(t)
	f := startFleet(t)
	t.Run("configure", f.configure)
	t.Run("scale-up", func(t *testing.T) { f.scale(t, 6) })
	t.Run("roll", f.roll)
	t.Run("scale-down", func(t *testing.T) { f.scale(t, len(f.current)/2) })
}

func startFleet(t *testing.T) *fleet {
	f := &fleet{
		origin:  edgetest.Origin(t, origintest.Options{Addr: nodeIP + ":0", Live: streams}),
		viewers: rtspViewers{},
	}
	createNamespace(t, "fleet", "restricted")
	f.release = install(t, "fleet", fmt.Sprintf("config: {origin: [%q]}", f.origin.URL()))
	f.current = f.awaitPods(t, 3)
	service := f.serviceIP(t, "weir")
	await(t, proxytest.Timeout, func() error { return harness.Connect(service + ":8080") })

	t.Cleanup(f.viewers.leave)
	f.viewers.join(t, f.current, streams)
	f.balancer = startBalancer(t, service)
	for _, stream := range streams {
		playHLS(t, f.balancer.url+stream+"/index.m3u8", playersPerStream)
	}
	for _, stream := range streams { // a playlist is held until its stream has segments
		_, err := request("GET", f.balancer.url+stream+"/index.m3u8", "", "")
		proxytest.Must(t, err)
	}
	f.check(t)
	return f
}

// configure adds a source to the ConfigMap, which the running pods must load.
func (f *fleet) configure(t *testing.T) {
	f.upgrade(t, fmt.Sprintf("config: {source: {/cam/configured: %s/live/video}}", f.origin.URL()))
	await(t, proxytest.Timeout, func() error { return f.checkAPI(f.current, "/sources", "/cam/configured") })
	if pods := f.pods(t); !slices.Equal(pods, f.current) {
		t.Errorf("the pods changed from %+v to %+v", f.current, pods)
	}
	f.check(t)
}

func (f *fleet) scale(t *testing.T, replicas int) {
	f.upgrade(t, fmt.Sprintf("replicas: %d", replicas))
	f.follow(t, func(pods []pod) error { return checkReady(t, pods, replicas) })
	f.check(t)
}

// roll replaces every pod, by changing a flag that cannot be reloaded. A source and a ban from the API must survive.
func (f *fleet) roll(t *testing.T) {
	admin := f.serviceIP(t, "weir-admin")
	_, err := f.api("PUT", admin, "/sources/cam/added", fmt.Sprintf(`{"url":"%s/live/video"}`, f.origin.URL()))
	proxytest.Must(t, err)
	_, err = f.api("PUT", admin, "/bans/203.0.113.7?for=1h", "")
	proxytest.Must(t, err)

	old := f.current
	f.upgrade(t, "config: {splitter.reconnect-timeout: 40s}")
	f.follow(t, func(pods []pod) error {
		for _, p := range pods {
			if slices.ContainsFunc(old, func(o pod) bool { return o.name == p.name }) {
				return fmt.Errorf("%s has not been replaced: %+v", p.name, pods)
			}
		}
		return checkReady(t, pods, len(old))
	})
	f.check(t)
	if err := f.checkAPI(f.current, "/sources", "/cam/added"); err != nil {
		t.Errorf("a source from the API did not survive: %v", err)
	}
	if err := f.checkAPI(f.current, "/bans", "203.0.113.7"); err != nil {
		t.Errorf("a ban from the API did not survive: %v", err)
	}
}

// follow waits until check accepts the pods. Meanwhile each new pod gets RTSP viewers as soon as it is ready.
func (f *fleet) follow(t *testing.T, check func([]pod) error) {
	t.Helper()
	await(t, 2*proxytest.Timeout, func() error {
		f.current = f.pods(t)
		f.viewers.join(t, f.current, streams)
		return check(f.current)
	})
}

// check verifies what the origin and the viewers have seen since the last call, and that no pod has panicked.
func (f *fleet) check(t *testing.T) {
	t.Helper()
	f.wantOneSessionPerStream(t)
	f.viewers.wantPlaying(t, f.current)
	f.balancer.wantNoFailures(t)
	for _, p := range f.current {
		if line := panicPattern.FindString(f.kubectl(t, "logs", p.name)); line != "" {
			t.Errorf("%s logged %s", p.name, line)
		}
	}
}

var panicPattern = regexp.MustCompile(`.*recovered from a panic.*`)

// wantOneSessionPerStream compares totals. That suffices, because check also shows that every stream plays.
func (f *fleet) wantOneSessionPerStream(t *testing.T) {
	t.Helper()
	start := time.Now()
	lastWrong, wrong := start, 0
	for tick := time.Tick(100 * time.Millisecond); time.Since(lastWrong) < stablePeriod; <-tick {
		if sessions := f.origin.Counts().Playing; sessions != len(streams) {
			lastWrong, wrong = time.Now(), sessions
		}
		if lastWrong.Sub(start) > convergenceTimeout {
			t.Errorf("after %v, the origin has %d sessions for %d streams; its PLAY requests so far: %v",
				convergenceTimeout, wrong, len(streams), f.origin.Counts().PullsOf)
			return
		}
	}
	t.Logf("the origin had one session per stream after %.1f s, and %d PLAY requests so far",
		lastWrong.Sub(start).Seconds(), f.origin.Counts().Pulls)
}
