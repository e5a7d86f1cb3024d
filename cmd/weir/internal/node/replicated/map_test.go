package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// A network is a simulated cluster whose control requests can be cut.
type network struct {
	mu       sync.Mutex
	edges    map[string]*testEdge
	isCut    bool
	requests int

	isSeedless bool // no edge has -cluster.join
}

type testEdge struct {
	*Map
	net     *network
	name    string
	mux     http.ServeMux
	digest  []byte
	applied map[string]string
	stop    context.CancelFunc

	saved, outdated []byte
}

func (n *network) start(t *testing.T, name string, initial ...Entry) *testEdge {
	return n.restart(t, name, savedCopy{initial, time.Now()})
}

type savedCopy struct {
	entries []Entry
	at      time.Time
}

func (n *network) restart(t *testing.T, name string, saved savedCopy) *testEdge {
	e := &testEdge{net: n, name: name, applied: map[string]string{}}
	apply := func(changed []Entry) {
		for _, c := range changed {
			e.applied[c.Key] = c.Value
		}
	}
	e.Map = New(Config{
		Cluster: edgeView{e}, Log: zap.NewNop(), Apply: apply, IsSeedless: n.isSeedless,
		Save:         func(b []byte) error { e.saved = b; return nil },
		SaveOutdated: func(b []byte) error { e.outdated = b; return nil },
	})
	proxytest.Must(t, e.Restore(saved.entries, saved.at))
	n.locked(func() { n.edges[name] = e })
	ctx, stop := context.WithCancel(t.Context())
	e.stop = stop
	go e.Run(ctx) //nolint:errcheck // returns nil when the context is done
	return e
}

func (n *network) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// An edgeView implements Cluster.
type edgeView struct{ *testEdge }

func (edgeView) Ready() error                                   { return nil }
func (v edgeView) Retain(_ string, b []byte)                    { v.net.locked(func() { v.digest = b }) }
func (v edgeView) HandleControl(pattern string, h http.Handler) { v.mux.Handle(pattern, h) }
func (v edgeView) OtherEdges() []string                         { return slices.Sorted(maps.Keys(v.digests())) }
func (v edgeView) Retained(string) iter.Seq2[string, []byte]    { return maps.All(v.digests()) }

func (v edgeView) digests() map[string][]byte {
	all := map[string][]byte{}
	v.net.locked(func() {
		for name, e := range v.net.edges {
			all[name] = e.digest
		}
	})
	delete(all, v.name)
	return all
}

func (v edgeView) Control(_ context.Context, reqs map[string]cluster.ControlRequest) (all []cluster.ControlResponse) {
	for name, req := range reqs {
		var to *testEdge
		v.net.locked(func() {
			if v.net.requests++; !v.net.isCut {
				to = v.net.edges[name]
			}
		})
		res := cluster.ControlResponse{Edge: name, Err: errors.New("unreachable")}
		if to != nil {
			rec := httptest.NewRecorder()
			to.mux.ServeHTTP(rec, httptest.NewRequest(req.Method, req.Target, bytes.NewReader(req.Body)))
			res = cluster.ControlResponse{Edge: name, Code: rec.Code, Body: rec.Body.Bytes()}
		}
		all = append(all, res)
	}
	return all
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// Edges that write and delete the same keys during a partition agree on the last writes afterward, and are then silent.
func TestPartitionedWritesConverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, rng, want := &network{edges: map[string]*testEdge{}}, rand.New(rand.NewPCG(1, 2)), map[string]string{}
		all := []*testEdge{n.start(t, "a"), n.start(t, "b"), n.start(t, "c")}
		for i := range 300 {
			n.locked(func() { n.isCut = i >= 100 })
			key, value := fmt.Sprint(rng.IntN(80)), strings.Repeat("v", rng.IntN(3)*i)
			proxytest.Must(t, all[rng.IntN(3)].Set(key, value, time.Time{}))
			want[key] = value
			advance(time.Millisecond)
		}
		for _, e := range all { // in the same microsecond
			proxytest.Must(t, e.Set("tie", e.name, time.Time{}))
		}
		want["tie"] = "a"
		late := n.start(t, "late")
		if advance(startTimeout / 2); late.Ready() == nil {
			t.Error("an edge is ready without any copy")
		}
		n.locked(func() { n.isCut = false })
		advance(10 * time.Second)
		for _, e := range append(all, late) {
			if !maps.Equal(e.applied, want) || e.Ready() != nil {
				t.Errorf("%s differs from the last writes, or is not ready: %v", e.name, e.Ready())
			}
			saved, err := Decode(e.saved)
			slices.SortFunc(saved, compareEntries)
			if !slices.Equal(saved, e.Entries()) {
				t.Errorf("%s has saved other entries: %v", e.name, err)
			}
		}
		before := n.requests
		if advance(time.Minute); n.requests != before {
			t.Errorf("%d requests at rest", n.requests-before)
		}
	})
}

// A cluster that does not use the map gets its new edges ready while another edge is down.
func TestEmptyCopyIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{edges: map[string]*testEdge{}, isCut: true}
		n.start(t, "down")
		late := n.start(t, "late")
		synctest.Wait()
		proxytest.Must(t, late.Ready())
	})
}

func TestOldCopyDoesNotUndoDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{edges: map[string]*testEdge{}}
		ahead := Entry{Key: "k", Value: "v", Version: time.Now().Add(time.Hour).UnixMicro()} // by a wrong clock
		a := n.start(t, "a", ahead)
		proxytest.Must(t, a.Set("k", "", time.Time{}))
		b := n.start(t, "b", ahead)
		if advance(5 * time.Second); a.Has("k") || b.Has("k") {
			t.Error("the key is back")
		}
	})
}

// A copy that is older than any tombstone fills a cluster that has lost its own, but not one that has gone on.
func TestStaleCopy(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n, off := &network{edges: map[string]*testEdge{}}, time.Now().Add(-2*tombstoneTTL)
			v := off.UnixMicro()
			var deletions []Entry
			if isDeleted {
				deletions = []Entry{{Key: "k", Version: v + 1}, {Key: "other", Version: v + 2}}
			}
			a := n.start(t, "a", deletions...)
			synctest.Wait()
			b := n.restart(t, "b", savedCopy{[]Entry{{Key: "k", Value: "v", Version: v}}, off})
			advance(5 * time.Second)
			if a.Has("k") == isDeleted || b.Has("k") == isDeleted || (b.outdated != nil) != isDeleted {
				t.Errorf("deleted: %v; a has %v, b %v and %s", isDeleted, a.Entries(), b.Entries(), b.outdated)
			}
			proxytest.Must(t, b.Set("new", "v", time.Time{}))
		})
	}
}

func TestMapIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, value := (&network{edges: map[string]*testEdge{}}).start(t, "a"), strings.Repeat("v", maxLiveBytes/2)
		proxytest.Must(t, a.Set("1", value, time.Now().Add(time.Second)))
		if err := a.Set("2", value, time.Time{}); !errors.Is(err, ErrFull) || a.Has("2") {
			t.Errorf("a write beyond the limit: %v", err)
		}
		advance(time.Second)
		proxytest.Must(t, a.Set("2", value, time.Time{}))
		proxytest.Must(t, a.Set("3", "", time.Time{}))
		if n := len(a.Entries()); n != 2 {
			t.Errorf("%d entries, want the large expired one to be dropped", n)
		}
		advance(time.Second)
		proxytest.Must(t, a.Set("2", value, time.Time{})) // the latest write is always kept
		if later, _ := a.table.Load().merge(nil, time.Now().Add(2*tombstoneTTL)); later.count != 1 {
			t.Error("an old tombstone is kept")
		}
	})
}

func TestTotalsFollowSingleWrites(t *testing.T) {
	now, got := time.Now(), new(table)
	for i := range 100 {
		e := Entry{Key: strings.Repeat("k", 1+i%7), Value: strings.Repeat("v", i%3)}
		e.Version = now.UnixMicro() + int64(i)
		got, _ = got.merge([]Entry{e}, now)
	}
	want := got.sweep(now)
	if got.sum != want.sum || got.count != 7 || got.liveBytes != want.liveBytes || got.deadBytes != want.deadBytes {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`[{"key":"a","value":"b&c","version":1,"expires":2},{"key":"a","version":3}]`))
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, _ := Decode(b)
		if again, err := Decode(Encode(entries)); err != nil || !slices.Equal(again, entries) {
			t.Errorf("%v becomes %v, %v", entries, again, err)
		}
		new(table).merge(entries, time.Now())
	})
}

// An edge without seeds that restarts is not ready before the cluster has had the time to contact it.
func TestSeedlessEdgeWaitsForContact(t *testing.T) {
	for _, isContacted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{edges: map[string]*testEdge{}, isSeedless: true}
			seed := n.start(t, "seed")
			if advance(contactTimeout / 2); seed.Ready() == nil {
				t.Error("the edge is ready at once")
			}
			if isContacted {
				n.start(t, "other", Entry{Key: "k", Value: "v", Version: 1})
				advance(startInterval)
			} else {
				advance(contactTimeout)
			}
			if seed.Ready() != nil || seed.Has("k") != isContacted {
				t.Errorf("contacted: %v, ready: %v, entries: %v", isContacted, seed.Ready(), seed.Entries())
			}
		})
	}
}

func TestStoppingEdgeHandsOverItsCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{edges: map[string]*testEdge{}}
		empty := n.start(t, "empty")
		synctest.Wait()
		last := n.start(t, "last", Entry{Key: "k", Value: "v", Version: 1})
		last.stop()
		synctest.Wait()
		if err := last.Set("late", "v", time.Time{}); !empty.Has("k") || !errors.Is(err, ErrStopped) {
			t.Errorf("the other edge has %v, and a late write gets %v", empty.Entries(), err)
		}
	})
}

func TestMissedChangeIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{edges: map[string]*testEdge{}}
		a, b := n.start(t, "a"), n.start(t, "b")
		advance(syncInterval)
		n.locked(func() { n.isCut = true })
		proxytest.Must(t, a.Set("ban", "1", time.Time{}))
		advance(time.Minute)
		reason, _ := errors.AsType[proxy.DegradedError](b.Ready())
		if !strings.Contains(string(reason), "edge a: unreachable") {
			t.Errorf("without the change: %v", b.Ready())
		}
		n.locked(func() { n.isCut = false })
		if advance(3 * syncInterval); b.Ready() != nil {
			t.Errorf("with the change: %v", b.Ready())
		}
	})
}
