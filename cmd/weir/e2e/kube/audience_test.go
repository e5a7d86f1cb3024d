//go:build e2e

package kube

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"testing"

	"weir/cmd/weir/internal/command/load"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// A balancer sends each request of the HLS players to the Service on a new connection, and so to any pod. It records
// the failures, which a player would hide by retrying.
type balancer struct {
	url string

	mu       sync.Mutex
	requests int
	failures map[string][]string // URLs, by status or kind of error
}

func startBalancer(t *testing.T, serviceIP string) *balancer {
	b := &balancer{failures: map[string][]string{}}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: serviceIP + ":8080"})
	proxy.Transport = client.Transport
	proxy.ModifyResponse = func(res *http.Response) error {
		b.mu.Lock()
		b.requests++
		b.mu.Unlock()
		if res.StatusCode >= 400 {
			b.recordFailure(res.Status, res.Request.URL.RequestURI())
		}
		return nil
	}
	proxy.ErrorHandler = func(w http.ResponseWriter, r *http.Request, err error) {
		if r.Context().Err() == nil {
			b.recordFailure("no response", fmt.Sprintf("%s (%v)", r.URL.RequestURI(), err))
		}
		w.WriteHeader(http.StatusBadGateway)
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	b.url = server.URL
	return b
}

func (b *balancer) recordFailure(kind, url string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failures[kind] = append(b.failures[kind], url)
}

// wantNoFailures checks the requests since the last call.
func (b *balancer) wantNoFailures(t *testing.T) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	t.Logf("HLS players made %d requests", b.requests)
	if b.requests == 0 {
		t.Error("no HLS player is left")
	}
	for _, kind := range slices.Sorted(maps.Keys(b.failures)) {
		urls := b.failures[kind]
		t.Errorf("HLS players got %s %d times, first for %s, last for %s", kind, len(urls), urls[0], urls[len(urls)-1])
	}
	b.requests = 0
	clear(b.failures)
}

// playHLS runs n of the players of weir load until the test ends, and then checks their report.
func playHLS(t *testing.T, url string, n int) {
	flags := flag.NewFlagSet("load", flag.ContinueOnError)
	options := load.Flags(flags)
	proxytest.Must(t, flags.Parse([]string{"-url", url, "-viewers", strconv.Itoa(n), "-for", "1h"}))
	proxytest.Must(t, options.Validate())
	proxytest.Go(t, func(ctx context.Context) {
		r := load.New(options).Run(ctx, load.NewBar(nil, options.Length))
		t.Logf("%s: %d stalls of %.1f s in all", url, r.Stalls, r.StalledS)
		if r.Failed > 0 || r.Errors > 0 || r.Missed > 0 {
			t.Errorf("%s: %d of %d players gave up, %d segments were missed, and %d requests failed: %v",
				url, r.Failed, n, r.Missed, r.Errors, r.ErrorReasons)
		}
	})
}

// rtspViewers holds a viewer of each stream for each pod, by the pod's name.
type rtspViewers map[string][]*edgetest.Watcher

// join starts the viewers of each ready pod that has none.
func (v rtspViewers) join(t *testing.T, pods []pod, streams []string) {
	t.Helper()
	for _, p := range pods {
		if _, ok := v[p.name]; ok || !p.isReady || p.isTerminating {
			continue
		}
		v[p.name] = nil
		for _, stream := range streams {
			viewer, err := edgetest.Open(rtspclient.Options{URL: "rtsp://" + p.ip + ":8554" + stream})
			if err != nil {
				t.Errorf("the ready pod %s refused an RTSP viewer of %s: %v", p.name, stream, err)
				continue
			}
			v[p.name] = append(v[p.name], viewer)
		}
	}
}

// wantPlaying checks that the viewers of pods are connected and receive video. It forgets those that were cut.
func (v rtspViewers) wantPlaying(t *testing.T, pods []pod) {
	t.Helper()
	var problems []string
	var playing []*edgetest.Watcher
	for _, p := range pods {
		v[p.name] = slices.DeleteFunc(v[p.name], func(viewer *edgetest.Watcher) bool {
			err := viewer.Err()
			if err != nil {
				problems = append(problems, fmt.Sprintf("%s survived, but cut an RTSP viewer: %v", p.name, err))
			}
			return err != nil
		})
		playing = append(playing, v[p.name]...)
	}
	harness.ReportErrors(t, problems)
	edgetest.WaitForPackets(t, playing, 0, 10)
}

func (v rtspViewers) leave() {
	for _, viewers := range v {
		for _, viewer := range viewers {
			viewer.Leave()
		}
	}
}
