//go:build e2e

package cache

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// kills is 20 in tier 3.
var kills = flag.Int("kills", 2, "TestDiskCacheSurvivesCrashes: `number` of kills")

// isFullRun reports whether the test requires every object completed one second before a kill to survive it. Shorter
// runs wait until the edge reports that all is written, however long that takes.
func isFullRun() bool { return *kills >= 20 }

// An edge with a disk cache is repeatedly killed under load and restarted. Every response must be complete, match its
// ETag's version, and be fresh, and objects completed before a kill must still be hits. Every fourth kill comes right
// after the start.
func TestDiskCacheSurvivesCrashes(t *testing.T) {
	t.Parallel()
	origin := newChangingOrigin(t)
	dir := t.TempDir()
	start := func() *cacheEdge {
		return startCache(t, origin.URL, "-cache.dir", dir, "-cache.disk", "20GiB", "-cache.memory", "64MiB",
			"-cache.slice", "256KiB", "-cache.timeout", "5m")
	}
	clients := &crashClients{t: t, origin: origin, finished: map[*changingItem]completedItem{}}
	var expected, responses int
	for round := range *kills {
		e := start()
		duration := time.Duration(1500+rand.IntN(2500)) * time.Millisecond
		if early := round%4 == 3; early {
			duration = time.Duration(rand.IntN(300)) * time.Millisecond
		} else {
			expected += clients.checkPersisted(e)
		}
		responses += clients.loadUntilKill(e, duration)
		if t.Failed() {
			return
		}
	}
	e := start()
	expected += clients.checkPersisted(e)
	t.Logf("%d kills: %d correct responses, %d objects survived as required", *kills, responses, expected)
	if expected == 0 || responses == 0 {
		t.Error("the test verified no response or no surviving object")
	}
}

// crashClients generates load across all restarts of the edge, and remembers which objects it completed.
type crashClients struct {
	t       testing.TB
	origin  *changingOrigin
	killed  time.Time // time of the latest kill
	written time.Time // objects completed before this must survive that kill

	mu       sync.Mutex
	finished map[*changingItem]completedItem
}

// A completedItem is an object that a client has received in full.
type completedItem struct {
	version   int
	at, fresh time.Time // when it was completed, and until when it is fresh
}

// loadUntilKill loads the edge, kills it, and returns the number of correct responses.
func (c *crashClients) loadUntilKill(e *cacheEdge, duration time.Duration) (right int) {
	viewers := 32
	if !isFullRun() {
		viewers = 8
		right = c.load(e, viewers, duration, func() {})
		proxytest.WaitFor(c.t, "the edge to finish its disk writes", func() bool {
			left, err := harness.Metric(e.admin, "weir_cache_disk_unwritten")
			return err == nil && left == 0
		})
		c.written = time.Now()
	}
	right += c.load(e, viewers, duration, func() {
		if c.killed = time.Now(); isFullRun() {
			c.written = c.killed.Add(-time.Second)
		}
		e.Kill()
	})
	// these may have been lost
	maps.DeleteFunc(c.finished, func(_ *changingItem, was completedItem) bool { return !was.at.Before(c.written) })
	return right
}

// load sends requests for the given time, calls end, and returns the number of correct responses.
func (c *crashClients) load(e *cacheEdge, viewers int, lasts time.Duration, end func()) int {
	var dying atomic.Bool
	var right atomic.Int64
	var all sync.WaitGroup
	for range viewers {
		all.Go(func() {
			for !dying.Load() && !c.t.Failed() {
				if c.request(e, &dying) {
					right.Add(1)
				}
				<-time.After(time.Duration(rand.IntN(10)) * time.Millisecond)
			}
		})
	}
	<-time.After(lasts)
	dying.Store(true)
	end()
	all.Wait()
	return int(right.Load())
}

// request fetches a random object and reports whether the response was correct. Truncation is tolerated while the edge
// is being killed, and when the origin has replaced the version in mid-response.
func (c *crashClients) request(e *cacheEdge, dying *atomic.Bool) bool {
	it := &c.origin.items[rand.IntN(len(c.origin.items))]
	var headers []string
	if from := rand.Int64N(4 * it.size); from < it.size { // a quarter are range requests
		headers = []string{"Range", fmt.Sprintf("bytes=%d-%d", from, from+rand.Int64N(1<<20))}
	}
	a := e.get(c.t.Context(), it.path, headers...)
	if a.err != nil {
		if !dying.Load() && !c.origin.isOutdated(it, a) {
			c.t.Errorf("%s %v: %d, %d bytes, %v", it.path, headers, a.status, len(a.body), a.err)
		}
		return false
	}
	version, problem := c.origin.verify(it, a)
	if problem != "" {
		c.t.Errorf("%s %v: %s (%q)", it.path, headers, problem, a.header)
		return false
	}
	if a.status == http.StatusOK {
		c.finish(it, version, a)
	}
	return true
}

// finish records a complete version. An earlier record stays as long as it is fresh.
func (c *crashClients) finish(it *changingItem, version int, a response) {
	age, err := strconv.Atoi(a.header.Get("Age"))
	if err != nil && *serverUnderTest == "weir" {
		c.t.Errorf("%s: Age %q", it.path, a.header.Get("Age"))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if was, ok := c.finished[it]; !ok || time.Now().After(was.fresh) {
		c.finished[it] = completedItem{version, time.Now(), a.start.Add(it.maxAge - time.Duration(age+1)*time.Second)}
	}
}

// checkPersisted requests every object that must have survived, with only-if-cached, and returns their number.
func (c *crashClients) checkPersisted(e *cacheEdge) (n int) {
	c.t.Helper()
	deadline := time.Now().Add(proxytest.Timeout)
	for it, was := range c.finished {
		for time.Until(was.fresh) > time.Second { // a stale object need not be a hit
			a := e.get(c.t.Context(), it.path, "Cache-Control", "only-if-cached")
			version, problem := c.origin.verify(it, a)
			if a.err == nil && problem == "" && a.isHit() {
				if version < was.version {
					c.t.Errorf("%s: version %d is back, and %d was there", it.path, version, was.version)
				}
				n++
				break
			}
			if a.status != http.StatusGatewayTimeout || time.Now().After(deadline) {
				c.t.Errorf("%s, finished %v before the kill, is no hit: %d %s %v %q", it.path, c.killed.Sub(was.at),
					a.status, problem, a.err, a.header)
				break
			}
			<-time.After(20 * time.Millisecond)
		}
	}
	return n
}
