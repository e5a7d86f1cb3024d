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
func (u *Upstream) recall(ctx context.Context) {
	tick := time.NewTicker(u.c.tuning.tick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			u.greetOut()
			u.prune(time.Now())
		}
	}
}

func (u *Upstream) greetOut() {
	u.mu.Lock()
	out := slices.Collect(maps.Keys(u.out))
	u.mu.Unlock()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, n := range u.c.look().edges {
		if !n.Self && slices.Contains(out, n.ID) {
			wg.Go(func() { u.judge(&n, u.greet(&n)) })
		}
	}
}

// judge goes by what a peer that is passed over says: only 200 is that it takes viewers.
func (u *Upstream) judge(n *Node, code int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if code == http.StatusOK {
		delete(u.out, n.ID)
	} else {
		u.out[n.ID] = time.Now().Add(peerOut)
	}
}

// prune drops expired entries, which would otherwise pile up as peers come and go.
func (u *Upstream) prune(now time.Time) {
	for id, last := range u.greeted.Range {
		if now.Sub(last.(greeted).at) >= fresh {
			u.greeted.Delete(id)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.out, func(_ ID, until time.Time) bool { return now.After(until) })
}
