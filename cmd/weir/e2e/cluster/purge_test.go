//go:build e2e

package cluster

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cache"
	"weir/cache/purge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A clusterCache is the cache of one edge in a cluster.
type clusterCache struct {
	proxy.Mode
	t              testing.TB
	originRequests atomic.Int64
}

// startCaches runs a cache on each peer until the test ends. Every origin response is fresh for an hour and tagged with
// its path.
func startCaches(t testing.TB, peers []*gossipPeer) (all []*clusterCache) {
	t.Helper()
	for _, p := range peers {
		c := &clusterCache{t: t}
		env := proxytest.Env(t)
		env.Peers = p
		env.Upstream = &proxytest.Upstream{RoundTripFunc: c.origin}
		c.Mode = harness.StartCacheMode(t, env, "-cache.memory=16MiB")
		all = append(all, c)
	}
	return all
}

func (c *clusterCache) origin(req *http.Request) (*http.Response, error) {
	c.originRequests.Add(1)
	body := "this is " + req.URL.Path
	return &http.Response{
		StatusCode: http.StatusOK, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		ContentLength: int64(len(body)), Request: req,
		Header: http.Header{
			"Cache-Control": {"max-age=3600"}, "Content-Type": {"text/plain"},
			"Surrogate-Key": {"tag" + strings.ReplaceAll(req.URL.Path, "/", "-")},
			"Date":          {time.Now().UTC().Format(http.TimeFormat)},
		},
		Body: io.NopCloser(strings.NewReader(body)),
	}, nil
}

// isMiss requests path, and reports whether that reached the origin.
func (c *clusterCache) isMiss(path string) bool {
	c.t.Helper()
	before := c.originRequests.Load()
	r, w := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
	v := &proxy.Viewer{Protocol: "http", Path: path}
	c.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
	if w.Code != http.StatusOK || w.Body.String() != "this is "+path {
		c.t.Errorf("GET %s: %d %q", path, w.Code, w.Body)
	}
	return c.originRequests.Load() != before
}

// warm requests path until it is a hit.
func (c *clusterCache) warm(path string) {
	c.t.Helper()
	proxytest.WaitFor(c.t, path+" is stored", func() bool { return !c.isMiss(path) })
}

// purge applies a request of the admin API, which must match one object.
func (c *clusterCache) purge(what, value string) {
	c.t.Helper()
	requests := map[string]purge.Request{"url": {URL: value}, "prefix": {Prefix: value}, "tag": {Tag: value}}
	orders, err := requests[what].Orders()
	proxytest.Must(c.t, err)
	if n, err := c.Mode.(*cache.Cache).Purge(c.t.Context(), orders); n != 1 || err != nil {
		c.t.Errorf("purge %s %s: %d objects, %v", what, value, n, err)
	}
}

// checkPurges warms all caches, and purges a URL, a prefix and a tag below folder on the first cache of among. Every
// cache in among must then miss.
func checkPurges(t testing.TB, folder string, all, among []*clusterCache) {
	t.Helper()
	for _, c := range all {
		for _, path := range purgedPaths(folder) {
			c.warm(path)
			c.warm("/kept" + path)
		}
	}
	start := time.Now()
	among[0].purge("url", folder+"/url")
	among[0].purge("prefix", folder+"/pre/")
	among[0].purge("tag", "tag"+strings.ReplaceAll(folder, "/", "-")+"-tag")
	waitForPurge(t, folder, among)
	t.Logf("purges are with all after %v", time.Since(start).Round(time.Millisecond))
}

// purgedPaths returns the paths that checkPurges purges. Their copies below /kept must stay cached.
func purgedPaths(folder string) []string {
	return []string{folder + "/url", folder + "/pre/fix", folder + "/tag"}
}

// waitForPurge waits until every cache misses the purged paths, and checks that it keeps the others.
func waitForPurge(t testing.TB, folder string, caches []*clusterCache) {
	t.Helper()
	for i, c := range caches {
		for _, path := range purgedPaths(folder) {
			proxytest.WaitFor(t, fmt.Sprintf("%s is purged at number %d", path, i), func() bool {
				return c.isMiss(path)
			})
			if kept := "/kept" + path; c.isMiss(kept) {
				t.Errorf("%s was also purged on edge %d", kept, i)
			}
		}
	}
}

// A purge by URL, prefix or tag reaches every edge, including one that rejoins later, and removes nothing else.
func TestPurgesOverGossip(t *testing.T) {
	t.Parallel()
	peers := startPeers(t, 3)
	caches := startCaches(t, peers)
	checkPurges(t, "/all", caches, caches)

	peers[2].leave()
	checkPurges(t, "/some", caches, caches[:2])
	for _, path := range purgedPaths("/some") {
		if caches[2].isMiss(path) {
			t.Errorf("%s was purged on a disconnected edge", path)
		}
	}
	start := time.Now()
	peers[2].join(peers[1])
	waitForPurge(t, "/some", caches[2:])
	t.Logf("the rejoined edge purged after %v", time.Since(start).Round(time.Millisecond))
}
