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

// kills is 20 where the bar is measured.
var kills = flag.Int("kills", 2, "TestCacheKill: how `often` the edge is killed")

// strictKills reports whether the bar is measured: what was finished a second before the kill has outlived it. Else the
// edge says that it has written all, however long the machine takes for that.
func isFullRun() bool { return *kills >= 20 }

// TestCacheKill: an edge with a folder on the disk is killed under load at any moment and
// started again, over and over. Whatever it serves then is whole, of one version, that
// of its ETag, and not older than it may be; and what was finished a second before it was killed
// is still there. Every fourth life ends while it has hardly begun.
func TestDiskCacheSurvivesCrashes(t *testing.T) {
	proxytest.Slow(t)
	t.Parallel()
	origin := newChangingOrigin(t)
	dir := t.TempDir()
	start := func() *cacheEdge {
		return startCache(t, origin.URL, "-cache.dir", dir, "-cache.disk", "20GiB", "-cache.memory", "64MiB", "-cache.slice", "256KiB", "-cache.timeout", "5m")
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
	t.Logf("%d kills: %d answers were right, %d objects had to be there again and were", *kills, responses, expected)
	if expected == 0 || responses == 0 {
		t.Error("nothing was tried")
	}
}

// A killCrowd are the viewers, over all lives of the edge.
type crashClients struct {
	t       testing.TB
	origin  *changingOrigin
	killed  time.Time // last
	written time.Time // what was finished before must outlive that kill

	mu       sync.Mutex
	finished map[*changingItem]completedItem
}

// A finishedItem is what a viewer has got whole.
type completedItem struct {
	version   int
	at, fresh time.Time // when, and until when it is a hit without the origin
}

// visit has the edge under load until it is killed, and returns how many answers
// were right.
func (c *crashClients) loadUntilKill(e *cacheEdge, duration time.Duration) (right int) {
	viewers := 32
	if !isFullRun() {
		viewers = 8
		right = c.load(e, viewers, duration, func() {})
		proxytest.WaitFor(c.t, "an edge that has written all", func() bool {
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
	maps.DeleteFunc(c.finished, func(_ *changingItem, was completedItem) bool { return !was.at.Before(c.written) }) // some may have died with it
	return right
}

// load has viewers ask for a while, and then does what ends it.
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

// watch asks for something and looks at what comes. Answers that break off are to be
// expected of an edge that is dying, and of an object of which the rest cannot be had
// any more, as the origin has another one by now.
func (c *crashClients) request(e *cacheEdge, dying *atomic.Bool) bool {
	it := &c.origin.items[rand.IntN(len(c.origin.items))]
	var headers []string
	if from := rand.Int64N(4 * it.size); from < it.size { // a quarter are ranges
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

// finish notes that there is all of a version. What is noted already counts for as
// long as it is fresh: it was there before.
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

// remembered asks for what must be there, and only if it is there: the origin shall not
// help. It returns how many those are.
func (c *crashClients) checkPersisted(e *cacheEdge) (n int) {
	c.t.Helper()
	deadline := time.Now().Add(proxytest.Timeout)
	for it, was := range c.finished {
		for time.Until(was.fresh) > time.Second { // what is stale need not be there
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
				c.t.Errorf("%s, finished %v before the kill, is no hit: %d %s %v %q", it.path, c.killed.Sub(was.at), a.status, problem, a.err, a.header)
				break
			}
			<-time.After(20 * time.Millisecond)
		}
	}
	return n
}
