// Package replicated keeps a map of strings on all edges of a cluster. It holds the sources and bans of the admin API.
//
// The last write of a key wins, and a deletion is a write. There is no leader and no quorum: both sides of a partition
// accept writes, and merge afterward. The map survives as long as one edge runs, or has saved it.
//
// A write is sent to all edges before it returns. Each edge also gossips a digest of its copy, and fetches the copy of
// an edge whose digest differs, which repairs missed writes and fills a new edge. Values may be secret, so they travel
// only in control requests, which are encrypted.
package replicated

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/server/cluster"
)

const (
	digestTopic = "shared"
	controlPath = "/shared"
	// syncInterval is how often the digests are compared. Until the first copy is complete, startInterval applies.
	syncInterval  = time.Second
	startInterval = 100 * time.Millisecond
	// startTimeout is how long a new edge stays unready while it cannot get any copy.
	startTimeout = 30 * time.Second
	// maxSyncFailures is how many fetches in a row may fail before that is reported. Gossip drops a dead edge sooner.
	maxSyncFailures = 30
	// contactTimeout is how long an edge without seeds waits to be contacted. The others try that every second.
	contactTimeout = 2500 * time.Millisecond
)

// ErrFull rejects a write that would make the map too large.
var ErrFull = errors.New("the cluster's sources and bans would exceed their limit of 4 MiB; delete others first")

// ErrStopped rejects a write that no other edge could copy any more, or that would hide the age of a stale copy.
var ErrStopped = errors.New("this edge is joining or leaving the cluster; repeat the request at another")

// A Cluster connects a Map to the other edges. *[cluster.Cluster] implements it.
type Cluster interface {
	Ready() error
	Retain(topic string, b []byte)
	Retained(topic string) iter.Seq2[string, []byte]
	HandleControl(pattern string, h http.Handler)
	OtherEdges() []string
	Control(ctx context.Context, requests map[string]cluster.ControlRequest) []cluster.ControlResponse
}

// Config holds a Map's dependencies.
type Config struct {
	Cluster Cluster
	Initial []Entry                    // the current copy of the old process of an upgrade
	Apply   func(changed []Entry)      // called for the initial entries and after each change, never concurrently
	Save    func(encoded []byte) error // stores all entries before a change is applied; may be nil
	Log     *zap.Logger

	// SaveOutdated stores a stale copy that is dropped. It is nil if Save is.
	SaveOutdated func(encoded []byte) error
	// IsInherited says that Initial is the current copy of a running process, so that the map is ready at once.
	IsInherited bool
	// IsSeedless says that the edge has no -cluster.join. It cannot tell a new cluster from one that it has left for a
	// restart, until another edge contacts it.
	IsSeedless bool
}

// A Map is one edge's copy of the map. It is a [proxy.Part], which is ready once it has the other edges' entries.
type Map struct {
	cfg       Config
	table     atomic.Pointer[table]
	isStarted atomic.Bool           // the first copy is complete
	merged    map[string]string     // by edge, the digest at which its copy was last merged; used only by Run
	syncErr   atomic.Pointer[error] // why this copy stays behind that of another edge, or nil

	mu        sync.Mutex // serializes changes, including Save and Apply; readers never wait for it
	isStopped bool
	stale     []Entry   // a saved copy that waits for those of the other edges; see Restore
	savedAt   time.Time // of the last attempt
}

// New applies the initial entries, and registers the map with the cluster, which must not run yet.
func New(cfg Config) *Map {
	m := &Map{cfg: cfg, merged: map[string]string{}, savedAt: time.Now()}
	m.isStarted.Store(cfg.IsInherited)
	m.install(new(table).merge(cfg.Initial, time.Now()))
	cfg.Cluster.HandleControl("GET "+controlPath, http.HandlerFunc(m.serveCopy))
	cfg.Cluster.HandleControl("POST "+controlPath, http.HandlerFunc(m.serveWrite))
	return m
}

// Entries returns all entries, including the deleted ones, in the order of their writes.
func (m *Map) Entries() []Entry { return m.table.Load().sorted() }

// DeletedSince returns the deletions that are later than t.
func (m *Map) DeletedSince(t time.Time) []Entry {
	return slices.DeleteFunc(m.Entries(), func(e Entry) bool { return e.Value != "" || e.Version <= t.UnixMicro() })
}

// Has reports whether key has a value.
func (m *Map) Has(key string) bool { return m.table.Load().get(key).IsLive(time.Now()) }

// Set writes a key on this edge and on all others that can be reached. An empty value deletes it. A zero expires means
// never.
func (m *Map) Set(key, value string, expires time.Time) error {
	e := Entry{Key: key, Value: value}
	if !expires.IsZero() {
		e.Expires = expires.UnixMilli()
	}
	if err := m.write(&e); err != nil {
		return err
	}
	m.send(m.cfg.Cluster.OtherEdges(), []Entry{e})
	return nil // an edge that has failed fetches the entry later
}

func (m *Map) send(edges []string, entries []Entry) {
	requests, body := map[string]cluster.ControlRequest{}, Encode(entries)
	for _, edge := range edges {
		requests[edge] = cluster.ControlRequest{Method: http.MethodPost, Target: controlPath, Body: body}
	}
	m.cfg.Cluster.Control(context.Background(), requests)
}

// write gives e its version, and stores it on this edge.
func (m *Map) write(e *Entry) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isStopped || m.stale != nil {
		return ErrStopped
	}
	now, old := time.Now(), m.table.Load()
	e.Version = max(now.UnixMicro(), old.get(e.Key).Version+1)
	next, changed := old.merge([]Entry{*e}, now)
	if next.liveBytes > max(maxLiveBytes, old.liveBytes) {
		return ErrFull
	}
	if err := m.save(next); err != nil {
		m.save(old) // withdraws the write, in case Save repeats it
		return err
	}
	m.install(next, changed)
	return nil
}

func (m *Map) mergeEncoded(encoded []byte) error {
	entries, err := Decode(encoded)
	if err != nil {
		return err
	}
	return m.Merge(entries)
}

// Merge takes the later ones of the entries of another edge or process.
func (m *Map) Merge(entries []Entry) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.merge(entries)
}

func (m *Map) merge(entries []Entry) error {
	old := m.table.Load()
	next, changed := old.merge(entries, time.Now())
	switch {
	case next.digest() == old.digest():
		return nil
	case next.liveBytes > max(maxMergedBytes, old.liveBytes):
		return ErrFull
	}
	if err := m.save(next); err != nil {
		m.cfg.Log.Warn("a change from another edge is kept only in memory", zap.Error(err))
	}
	m.install(next, changed)
	return nil
}

func (m *Map) save(t *table) error {
	if m.cfg.Save == nil {
		return nil
	}
	m.savedAt = time.Now()
	if err := m.cfg.Save(t.encode()); err != nil {
		return fmt.Errorf("save the cluster's sources and bans: %w", err)
	}
	return nil
}

// install makes t the current table. The changes are applied first, so that a digest implies that they are in effect.
func (m *Map) install(t *table, changed []Entry) {
	if len(changed) > 0 {
		m.cfg.Apply(changed)
	}
	m.table.Store(t)
	m.cfg.Cluster.Retain(digestTopic, []byte(t.digest()))
}

// serveCopy responds with all entries, or with none if the requester's digest shows that it has them.
func (m *Map) serveCopy(w http.ResponseWriter, r *http.Request) {
	var entries []Entry
	if t := m.table.Load(); r.URL.Query().Get("digest") != t.digest() {
		entries = t.sorted()
	}
	w.Write(Encode(entries)) //nolint:errcheck // the other edge tries again
}

func (m *Map) serveWrite(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = m.mergeEncoded(body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
}

// Run keeps this copy up to date until ctx is done, and then hands it to the edges that may lack some of it.
func (m *Map) Run(ctx context.Context) error {
	defer m.handOver()
	m.fetchFirstCopy(ctx)
	for failures := 0; proxy.Sleep(ctx, syncInterval); {
		m.refreshSaved()
		err := m.fetchDiffering(ctx)
		if err == nil {
			failures = 0
			m.syncErr.Store(nil)
			continue
		}
		if failures++; failures >= maxSyncFailures && m.syncErr.Swap(&err) == nil {
			m.cfg.Log.Warn(syncFailure, zap.Error(err))
		}
	}
	return nil
}

const syncFailure = "cannot copy changes of the cluster's sources and bans"

// fetchDiffering merges the copy of one edge that differs, if any. Digests also differ while gossip is under way, so
// one edge at a time is enough. Map order spreads the choice.
func (m *Map) fetchDiffering(ctx context.Context) error {
	for edge, digest := range m.differingEdges() {
		return m.fetch(ctx, edge, digest)
	}
	return nil
}

// handOver ends all writes, and sends this copy to each edge that has announced another digest, or none yet.
func (m *Map) handOver() {
	m.mu.Lock()
	m.isStopped = true
	m.mu.Unlock()
	if entries := m.Entries(); len(entries) > 0 {
		m.send(slices.DeleteFunc(m.cfg.Cluster.OtherEdges(), m.isEqualAt), entries)
	}
}

// fetchFirstCopy waits for the node to join, and merges the copy of every edge. An edge that does not respond is waited
// for only while the map is empty, since those that have responded may be new as well, and not if its digest shows that
// it has nothing either.
func (m *Map) fetchFirstCopy(ctx context.Context) {
	for began := time.Now(); !m.hasJoined(began); {
		if !proxy.Sleep(ctx, startInterval) {
			return
		}
	}
	for deadline := time.Now().Add(startTimeout); ; {
		var errs []error
		for _, edge := range m.cfg.Cluster.OtherEdges() {
			if err := m.fetch(ctx, edge, ""); err != nil && !m.isEqualAt(edge) {
				errs = append(errs, err)
			}
		}
		err := errors.Join(errs...)
		if err == nil || m.table.Load().count > 0 {
			break
		}
		if time.Now().After(deadline) {
			m.cfg.Log.Warn("starting without the cluster's sources and bans", zap.Error(err))
			break
		}
		if !proxy.Sleep(ctx, syncInterval) {
			return
		}
	}
	m.finishStart()
}

// isEqualAt reports whether an edge has announced the same digest as this one.
func (m *Map) isEqualAt(edge string) bool {
	return string(maps.Collect(m.cfg.Cluster.Retained(digestTopic))[edge]) == m.table.Load().digest()
}

// hasJoined reports whether the node has found the cluster, or has given up waiting for it.
func (m *Map) hasJoined(began time.Time) bool {
	if m.cfg.IsSeedless && len(m.cfg.Cluster.OtherEdges()) == 0 {
		return time.Since(began) >= contactTimeout
	}
	err := m.cfg.Cluster.Ready()
	_, isDegraded := errors.AsType[proxy.DegradedError](err)
	return err == nil || isDegraded
}

// differingEdges returns the digests of the edges that may have entries that this one lacks.
func (m *Map) differingEdges() map[string]string {
	own, differing, merged := m.table.Load().digest(), map[string]string{}, map[string]string{}
	for edge, b := range m.cfg.Cluster.Retained(digestTopic) {
		if digest := string(b); digest == own || digest == m.merged[edge] {
			merged[edge] = digest
		} else {
			differing[edge] = digest
		}
	}
	m.merged = merged
	return differing
}

// fetch merges the copy of an edge, which has announced the given digest.
func (m *Map) fetch(ctx context.Context, edge, digest string) (err error) {
	defer proxy.Recover(m.cfg.Log, proxy.ScopeCluster, func(cause error) { err = cause })
	req := cluster.ControlRequest{Method: http.MethodGet, Target: controlPath + "?digest=" + m.table.Load().digest()}
	for _, res := range m.cfg.Cluster.Control(ctx, map[string]cluster.ControlRequest{edge: req}) {
		if err = res.Err; err == nil {
			err = m.mergeEncoded(res.Body)
		}
		if err != nil && !errors.Is(err, errors.ErrUnsupported) { // a cluster without keys shares nothing
			return fmt.Errorf("edge %s: %w", edge, err)
		}
		m.merged[edge] = digest
	}
	return nil
}

// Ready implements [proxy.Part]. A rolling update thus waits until the new edge has its copy.
func (m *Map) Ready() error {
	if !m.isStarted.Load() {
		return errors.New("the cluster's sources and bans have not been copied yet")
	}
	if err := m.syncErr.Load(); err != nil {
		return proxy.DegradedError(fmt.Sprintf("%s: %v", syncFailure, *err))
	}
	return nil
}

// Status implements [proxy.Part]. Edges with the same digest have the same entries.
func (m *Map) Status() any {
	t := m.table.Load()
	return struct {
		Entries int         `json:"entries"` // including deleted ones
		Bytes   proxy.Bytes `json:"live_bytes"`
		Digest  string      `json:"digest"`
	}{t.count, proxy.Bytes(t.liveBytes), t.digest()}
}
