package check

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"weir/proxy/policy/verdict"
)

func heapInUse() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestVerdictsHold200000ViewersWithinTheirBound(t *testing.T) {
	const viewers, scopesEach = 200_000, 10
	v, now := NewVerdicts(), time.Now()
	v.viewers = newTable[acceptance](MaxVerdicts) // also on a small host
	before := heapInUse()
	each := func(seed uint64, visit func(Claim)) {
		random := rand.New(rand.NewPCG(seed, 0))
		for range viewers {
			viewer := Viewer(random.Uint64())
			for scope := range Scope(scopesEach) {
				visit(Claim{viewer, scope + 1})
			}
		}
	}
	accept := func(c Claim) { v.Accept(c, Term{Viewer: now.Add(ViewerTTL), Anyone: now.Add(verdict.TTL)}) }
	each(1, accept)
	each(1, func(c Claim) {
		if v.Of(c, now).Standing != Accepted {
			t.Fatalf("%v has been evicted", c)
		}
	})
	each(2, accept)
	if used := heapInUse() - before; v.Len() > MaxVerdicts || used > MaxVerdictBytes {
		t.Errorf("%d verdicts in %d bytes", v.Len(), used)
	}
	for range shardCount / shardsPerSweep {
		v.Sweep(now.Add(ViewerTTL + verdict.Grace))
	}
	if used := heapInUse() - before; v.Len() > 0 || used > 1<<20 {
		t.Errorf("%d verdicts in %d bytes after all have expired", v.Len(), used)
	}
	runtime.KeepAlive(v)
}
