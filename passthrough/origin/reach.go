package origin

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// An edge that gets nothing from the origins of a pool, while another edge does, is cut off from that pool. The edges
// establish this through announcements:
//
//  1. The edge has had no answer for silenceDelay, and its own check gets none. It announces the silence.
//  2. Each other edge checks the pool once. One that gets an answer is a witness, and announces that.
//  3. The edge checks again. If that fails too, it announces that it is cut off.
//  4. The witnesses check again, and acknowledge that if they get an answer. If none does, the edge starts over.
//
// Each check begins after the previous step, so origins that fail, return or flap for all edges cut off none. Those
// edges that have acknowledged are the stand-ins. They no longer send the edge requests, so none can loop. Any answer
// from the pool ends all of this.

const (
	// silenceDelay is how long a request or a health check waits before the edge suspects its route.
	silenceDelay      = time.Second
	reachPollInterval = 100 * time.Millisecond
)

// A silenceRank is the rank with which an edge announces a silence, and with which a witness acknowledges it. It has
// the start time in milliseconds, which identifies the silence, above cutOffBit.
type silenceRank uint64

const cutOffBit silenceRank = 1

func (r silenceRank) since() time.Time { return time.UnixMilli(int64(r >> 1)) }

func silenceKey(pool string) string       { return "silent " + pool }
func witnessKey(pool, edge string) string { return "witness " + pool + " for " + edge }

// A reachJudge decides which edges are cut off from the pools.
type reachJudge struct {
	*monitor // its directory is nil without a cluster

	mu  sync.Mutex
	own map[string]ownAnnouncement // by key
}

type ownAnnouncement struct {
	rank     silenceRank
	withdraw func()
}

// announce replaces this edge's announcement of key. Rank 0 withdraws it.
func (j *reachJudge) announce(key string, rank silenceRank) {
	j.mu.Lock()
	defer j.mu.Unlock()
	old := j.own[key]
	if old.rank == rank {
		return
	}
	delete(j.own, key)
	if rank != 0 {
		j.own[key] = ownAnnouncement{rank, j.directory.Announce(key, uint64(rank))}
	}
	if old.rank != 0 {
		old.withdraw()
	}
}

func (j *reachJudge) ownRank(key string) silenceRank {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.own[key].rank
}

// holders is Directory.Holders with this edge.
func (j *reachJudge) holders(key string) []proxy.Holder {
	all := j.directory.Holders(key)
	if rank := j.ownRank(key); rank != 0 {
		all = append(all, proxy.Holder{Edge: j.directory.Self(), Rank: uint64(rank)})
	}
	return all
}

// witnesses returns the edges that have acknowledged the given announcement of an edge.
func (j *reachJudge) witnesses(pool, edge string, rank silenceRank) (edges []string) {
	for _, h := range j.holders(witnessKey(pool, edge)) {
		if silenceRank(h.Rank) == rank {
			edges = append(edges, h.Edge)
		}
	}
	return edges
}

// run judges a pool for this edge, and is a witness for the others, until ctx is done.
func (j *reachJudge) run(ctx context.Context, pool poolKey) {
	var witness sync.WaitGroup
	defer witness.Wait()
	witness.Go(func() { j.bearWitness(ctx, pool) })
	for proxy.Sleep(ctx, reachPollInterval) {
		origins := j.table.judgedOrigins(pool)
		since := origins.silentSince()
		isSilent := !since.IsZero() && time.Since(since) >= silenceDelay && !origins.hasMedia()
		if isSilent && !j.checkOwn(ctx, origins, quickCheck) {
			j.judge(ctx, pool, since)
		}
	}
}

// judge takes a silence through steps 1 and 3, and returns when it has ended.
func (j *reachJudge) judge(ctx context.Context, pool poolKey, since time.Time) {
	key, rank := silenceKey(pool.id), silenceRank(since.UnixMilli()<<1)
	defer j.announce(key, 0)
	for ; ctx.Err() == nil; proxy.Sleep(ctx, reachPollInterval) {
		origins := j.table.judgedOrigins(pool)
		if len(origins) == 0 || origins.lastAnswer().After(since) {
			return
		}
		j.announce(key, rank)
		isWitnessed := j.isAcknowledged(pool.id, rank&^cutOffBit)
		if !isWitnessed && !j.isAcknowledged(pool.id, rank) {
			rank &^= cutOffBit
		}
		awaitsVerdict := isWitnessed && rank&cutOffBit == 0
		if awaitsVerdict && !j.isStarved() && !j.checkOwn(ctx, origins, finalCheck) && !j.isStarved() {
			rank |= cutOffBit
		}
	}
}

// isAcknowledged reports whether an announcement of this edge has a witness.
func (j *reachJudge) isAcknowledged(pool string, rank silenceRank) bool {
	return len(j.witnesses(pool, j.directory.Self(), rank)) > 0
}

func (j *reachJudge) isStarved() bool { return j.opts.IsStarved != nil && j.opts.IsStarved() }

// A testimony is what a witness has found out since one announcement of another edge.
type testimony struct {
	rank      silenceRank // of the announcement
	checkedAt time.Time   // the end of the last check; zero before the first
	hasAnswer bool
}

// bearWitness performs steps 2 and 4 for the other edges. After a check without an answer, it repeats that only when a
// request or a health check has had one.
func (j *reachJudge) bearWitness(ctx context.Context, pool poolKey) {
	var previous map[string]testimony // by edge
	for {
		var silent []proxy.Holder
		if proxy.Sleep(ctx, reachPollInterval) && j.ownRank(silenceKey(pool.id))&cutOffBit == 0 {
			silent = j.directory.Holders(silenceKey(pool.id))
		}
		current := j.testify(ctx, pool, silent, previous)
		for edge := range previous {
			if !current[edge].hasAnswer {
				j.announce(witnessKey(pool.id, edge), 0)
			}
		}
		previous = current
		if ctx.Err() != nil && len(previous) == 0 {
			return
		}
	}
}

// testify returns the testimonies for the silent edges, and announces those with an answer. They share one check.
func (j *reachJudge) testify(
	ctx context.Context, pool poolKey, silent []proxy.Holder, previous map[string]testimony,
) map[string]testimony {
	if len(silent) == 0 {
		return nil
	}
	origins, current := j.table.judgedOrigins(pool), map[string]testimony{}
	check := sync.OnceValue(func() bool { return j.checkAsWitness(ctx, origins) })
	for _, h := range silent {
		rank, t := silenceRank(h.Rank), previous[h.Edge]
		if t.rank != rank {
			t = testimony{rank: rank}
		}
		isFirst := t.checkedAt.IsZero()
		// A later answer would not confirm a verdict: the origins may have been down for all edges at its time.
		isConfirmed := rank&cutOffBit == 0 || len(j.witnesses(pool.id, h.Edge, rank)) > 0
		canRepeat := isConfirmed && origins.lastAnswer().After(t.checkedAt)
		if !t.hasAnswer && (isFirst || canRepeat) {
			t.hasAnswer = check()
			t.checkedAt = time.Now()
		}
		if t.hasAnswer {
			j.announce(witnessKey(pool.id, h.Edge), rank)
		}
		current[h.Edge] = t
	}
	return current
}

// StandIns implements [proxy.ReachJudge].
func (b *Balancer) StandIns(r proxy.OriginRoute) []string {
	j := b.reach
	if j.directory == nil {
		return nil
	}
	pool := b.table.poolOfRoute(r)
	if pool == "" {
		return nil
	}
	silent := j.holders(silenceKey(pool))
	i := slices.IndexFunc(silent, func(h proxy.Holder) bool { return h.Edge == r.Edge })
	if i < 0 || silenceRank(silent[i].Rank)&cutOffBit == 0 {
		return nil
	}
	return j.witnesses(pool, r.Edge, silenceRank(silent[i].Rank))
}

// UntilCutOff implements [proxy.ReachJudge].
func (b *Balancer) UntilCutOff(ctx context.Context, r proxy.OriginRoute) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	var mu sync.Mutex
	var timer *time.Timer
	var isStopped, isCutOff bool
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(2*reachPollInterval, func() {
		mu.Lock()
		defer mu.Unlock()
		if isStopped {
			return
		}
		isCutOff = len(b.StandIns(r)) > 0
		if isCutOff {
			cancel()
			return
		}
		timer.Reset(2 * reachPollInterval)
	})
	return ctx, func() bool {
		mu.Lock()
		defer mu.Unlock()
		isStopped = true
		timer.Stop()
		return isCutOff
	}
}

// Alerts reports origins that number a stream differently, and the pools from which this edge is cut off.
func (b *Balancer) Alerts() []alert.Alert {
	all := b.router.streams.Alerts()
	for _, pool := range b.table.judgedPools() {
		rank := b.reach.ownRank(silenceKey(pool.id))
		if rank&cutOffBit != 0 && b.reach.isAcknowledged(pool.id, rank) {
			all = append(all, alert.Alert{
				Kind: alert.EdgeCutOff, Subject: pool.id, Since: rank.since(), NeedsLog: true,
				Message: fmt.Sprintf("the %s origins for %s answer other edges, but not this one, which now fetches "+
					"through them; check its routes and firewall", pool.kind(), pool.path),
			})
		}
	}
	return all
}
