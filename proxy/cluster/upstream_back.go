package cluster

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
)

// recall greets the peers that are passed over once a second until ctx is done: one that was
// started again gets its part of the work at once, and for one that still hangs no viewer waits.
func (u *Upstream) probeLoop(ctx context.Context) {
	tick := time.NewTicker(u.c.tuning.tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			u.probeExcluded()
			u.prune(time.Now())
		}
	}
}

func (u *Upstream) probeExcluded() {
	u.mu.Lock()
	out := slices.Collect(maps.Keys(u.excluded))
	u.mu.Unlock()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, n := range u.c.currentView().edges {
		if !n.Self && slices.Contains(out, n.ID) {
			wg.Go(func() { u.updateExclusion(&n, u.probe(&n)) })
		}
	}
}

// judge goes by what a peer that is passed over says: only 200 is that it takes viewers.
func (u *Upstream) updateExclusion(n *Node, code int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if code == http.StatusOK {
		delete(u.excluded, n.ID)
	} else {
		u.excluded[n.ID] = time.Now().Add(exclusionTTL)
	}
}

// prune drops expired entries, which would otherwise pile up as peers come and go.
func (u *Upstream) prune(now time.Time) {
	for id, last := range u.lastProbes.Range {
		if now.Sub(last.(probeResult).at) >= probeResultTTL {
			u.lastProbes.Delete(id)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.excluded, func(_ ID, until time.Time) bool { return now.After(until) })
}
