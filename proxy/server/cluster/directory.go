package cluster

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"weir/proxy"
)

const (
	directoryTopic = "streams"
	// maxAnnouncements limits the keys that one edge announces. Further ones are not found by other edges.
	maxAnnouncements = 1 << 16
	// maxPastRanks limits the announcements that are remembered after their end.
	maxPastRanks = 1 << 14
	// changeTTL is how long a change is repeated in later records, for edges that have missed the earlier ones.
	changeTTL = 2 * time.Second
	// snapshotTimeout is how long an edge waits for a snapshot before it requests it again.
	snapshotTimeout = time.Second
	// rejoinTimeout is how long after ExpectPeers new pulls wait for the cluster.
	rejoinTimeout     = 8 * time.Second
	awaitPollInterval = 10 * time.Millisecond
)

// A directory replicates every edge's announcements to all other edges.
//
// Each edge numbers the changes of its table, and gossips one record with the latest ones. An edge that finds a gap in
// the numbers requests the whole table over TCP. A table may thus be far larger than a record, and costs no gossip
// while it does not change.
type directory struct {
	c       *Cluster
	sending inFlightSyncs
	// requests holds the addresses of the edges that wait for this edge's table.
	requests chan netip.AddrPort
	// rejoinBy is set by ExpectPeers, before Run.
	rejoinBy time.Time

	mu        sync.RWMutex        // acquired before Upstream.mu; never held with Cluster.mu
	own       map[uint64][]uint64 // ranks by key hash
	version   uint64              // number of changes to own
	recent    []tableChange       // the latest changes, oldest first
	published uint64              // version of the last record
	replicas  map[ID]*replica
	holders   map[uint64][]*replica              // by key hash, which each feed looks up several times a second
	past      simplelru.LRUCache[uint64, uint64] // the ranks of announcements that have ended, by key hash
}

// A tableChange is a change of this edge's table, and its time.
type tableChange struct {
	tableEntry
	at time.Time
}

// A replica is the copy of another process's table.
type replica struct {
	id             ID
	edge           string // see edgeName
	epoch, version uint64
	ranks          map[uint64]uint64 // by key hash
	// While changes are missing: when that was noticed, and when the table was last requested.
	staleSince, requestedAt time.Time
}

func newDirectory(c *Cluster) *directory {
	past, _ := simplelru.NewLRU[uint64, uint64](maxPastRanks, nil) // fails only for a size below 1
	return &directory{
		c: c, requests: make(chan netip.AddrPort, maxNodes), own: map[uint64][]uint64{}, replicas: map[ID]*replica{},
		holders: map[uint64][]*replica{}, past: past,
	}
}

var _ proxy.Directory = (*Upstream)(nil)

// Announce implements [proxy.Directory].
func (u *Upstream) Announce(key string, rank uint64) (withdraw func()) {
	hash, rank := xxhash.Sum64String(key), min(rank, withdrawn-1)
	if !u.directory.update(hash, func(ranks []uint64) []uint64 { return append(ranks, rank) }) {
		u.c.reject(rejectFull)
		return func() {}
	}
	return sync.OnceFunc(func() {
		u.directory.update(hash, func(ranks []uint64) []uint64 {
			i := slices.Index(ranks, rank)
			return slices.Delete(ranks, i, i+1)
		})
	})
}

// Holders implements [proxy.Directory].
func (u *Upstream) Holders(key string) []proxy.Holder {
	return u.directory.lookup(key, func(id ID) bool { return !u.isExcluded(id, time.Now()) })
}

// AllHolders is like Holders, but includes the edges that are excluded and have not left the cluster.
func (u *Upstream) AllHolders(key string) []proxy.Holder {
	return u.directory.lookup(key, func(ID) bool { return true })
}

// LastRank implements [proxy.Membership].
func (u *Upstream) LastRank(key string) (rank uint64, ok bool) {
	d, hash := u.directory, xxhash.Sum64String(key)
	d.mu.RLock()
	defer d.mu.RUnlock()
	if ranks := d.own[hash]; len(ranks) > 0 {
		return slices.Min(ranks), true
	}
	if all := d.holders[hash]; len(all) > 0 {
		return all[len(all)-1].ranks[hash], true
	}
	return d.past.Peek(hash)
}

// LastDeparture returns when the last edge left that has not returned, or the zero time.
func (u *Upstream) LastDeparture() (last time.Time) {
	for _, n := range u.c.currentView().nodes {
		if n.Role == Edge && n.State == Left && n.Since.After(last) {
			last = n.Since
		}
	}
	return last
}

func (d *directory) lookup(key string, isWanted func(ID) bool) (all []proxy.Holder) {
	hash := xxhash.Sum64String(key)
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, r := range d.holders[hash] {
		if isWanted(r.id) {
			h := proxy.Holder{Edge: r.edge, Epoch: r.epoch, Rank: r.ranks[hash]}
			i := slices.IndexFunc(append(all, h), func(o proxy.Holder) bool { return !o.Precedes(h) })
			all = slices.Insert(all, i, h)
		}
	}
	return all
}

// AwaitAnnouncements implements [proxy.Directory].
func (u *Upstream) AwaitAnnouncements(ctx context.Context) {
	for u.directory.isRejoining() && proxy.Sleep(ctx, awaitPollInterval) {
	}
	u.directory.readRecords(time.Now())
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	for u.directory.expectsSnapshot() && proxy.Sleep(ctx, awaitPollInterval) {
	}
}

// ExpectPeers makes new pulls wait until this node has joined the cluster, for a few seconds at most. The new process
// of an upgrade needs that, because it has viewers before it gossips. It must be called after Upstream and before Run.
func (c *Cluster) ExpectPeers() {
	if c.upstream != nil {
		c.upstream.directory.rejoinBy = time.Now().Add(rejoinTimeout)
	}
}

// isRejoining reports whether this node expects peers, and still lacks them or their records.
func (d *directory) isRejoining() bool {
	if time.Now().After(d.rejoinBy) {
		return d.c.isJoining()
	}
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return d.c.members.alive.Load() < 2 || len(d.c.table.nodes) < 2
}

// Self implements [proxy.Directory].
func (u *Upstream) Self() string { return edgeName(&Node{Identity: u.c.self.Identity}) }

// Epoch implements [proxy.Directory].
func (u *Upstream) Epoch(edge string) uint64 {
	if n := u.peerNamed(edge); n != nil {
		return n.Epoch
	}
	return 0
}

// OwnerOf implements [proxy.Directory].
func (u *Upstream) OwnerOf(path string) string {
	if n := u.ownerWithinReach("splitter:"+path, proxy.OriginRoute{Path: path}, nil); n != nil {
		return edgeName(n)
	}
	return ""
}

// update edits the ranks with which this edge announces a key. It reports false if the table has no room for the key.
func (d *directory) update(hash uint64, edit func(ranks []uint64) []uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	ranks, exists := d.own[hash]
	if !exists && len(d.own) >= maxAnnouncements {
		return false
	}
	if exists {
		d.past.Add(hash, slices.Min(ranks))
	}
	change := tableChange{tableEntry{hash, withdrawn}, time.Now()}
	if ranks = edit(ranks); len(ranks) > 0 {
		d.own[hash], change.rank = ranks, slices.Min(ranks)
	} else {
		delete(d.own, hash)
	}
	d.version++
	d.recent = append(d.recent[max(0, len(d.recent)+1-maxChangesPerRecord):], change)
	return true
}

// run exchanges announcements with the other edges until ctx is done.
func (d *directory) run(ctx context.Context, list *memberlist.Memberlist) {
	defer d.sending.wait()
	tick := time.NewTicker(d.c.tuning.gossipInterval)
	defer tick.Stop()
	var answering inFlightSyncs
	defer answering.wait()
	for {
		select {
		case <-ctx.Done():
			return
		case to := <-d.requests:
			answering.start(to, func() { d.send(list, to, d.snapshot().append([]byte{msgSnapshot})) })
		case now := <-tick.C:
			if record := d.nextRecord(now); record != nil {
				d.c.Retain(directoryTopic, record.append(nil))
			}
			d.readRecords(now)
			request, _ := d.c.transport.advertise.AppendBinary([]byte{msgSnapshotRequest}) // never fails
			for _, to := range d.staleEdges(now) {
				d.sending.start(to, func() { d.send(list, to, request) })
			}
		}
	}
}

// send sends a message to one node over TCP. A lost message is made up for by the next request.
func (d *directory) send(list *memberlist.Memberlist, to netip.AddrPort, b []byte) {
	if err := list.SendReliable(&memberlist.Node{Addr: to.Addr().AsSlice(), Port: to.Port()}, b); err != nil {
		d.c.log.Debug("cannot exchange announcements", zap.Stringer("address", to), zap.Error(err))
	}
}

// nextRecord returns the record with this edge's latest changes, or nil if they have been published.
func (d *directory) nextRecord(now time.Time) *tableUpdate {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.published == d.version {
		return nil
	}
	d.published = d.version
	t := &tableUpdate{id: d.c.self.ID, epoch: d.c.self.Epoch, version: d.version}
	d.recent = slices.DeleteFunc(d.recent, func(c tableChange) bool { return now.Sub(c.at) > changeTTL })
	for _, c := range d.recent {
		t.entries = append(t.entries, c.tableEntry)
	}
	return t
}

// snapshot returns this edge's whole table.
func (d *directory) snapshot() *tableUpdate {
	d.mu.RLock()
	defer d.mu.RUnlock()
	t := &tableUpdate{id: d.c.self.ID, epoch: d.c.self.Epoch, version: d.version}
	for hash, ranks := range d.own {
		t.entries = append(t.entries, tableEntry{hash, slices.Min(ranks)})
	}
	return t
}

// readRecords applies the other edges' records to their replicas, and drops the replicas of processes that have left.
func (d *directory) readRecords(now time.Time) {
	nodes, records := d.c.currentView().nodes, d.c.messagesByNode(retainedPrefix+directoryTopic)
	d.mu.Lock()
	defer d.mu.Unlock()
	replicas := make(map[ID]*replica, len(d.replicas))
	for i := range nodes {
		n := &nodes[i]
		if n.Self || n.State == Left {
			continue
		}
		r := d.replicas[n.ID]
		if r == nil || r.epoch != n.Epoch {
			r = &replica{id: n.ID, edge: edgeName(n), epoch: n.Epoch, ranks: map[uint64]uint64{}}
		}
		if t, ok := decodeTableUpdate(records[n.Name]); ok && t.epoch == r.epoch {
			d.applyChanges(r, t, now)
		}
		replicas[n.ID] = r
	}
	for id, r := range d.replicas {
		if replicas[id] != r {
			d.clear(r)
		}
	}
	d.replicas = replicas
}

// set applies one entry to a replica. d.mu must be held.
func (d *directory) set(r *replica, e tableEntry) {
	switch old, exists := r.ranks[e.hash]; {
	case e.rank == withdrawn:
		if exists {
			d.past.Add(e.hash, old)
		}
		delete(r.ranks, e.hash)
		d.holders[e.hash] = slices.DeleteFunc(d.holders[e.hash], func(o *replica) bool { return o == r })
		if len(d.holders[e.hash]) == 0 {
			delete(d.holders, e.hash)
		}
	case exists:
		r.ranks[e.hash] = e.rank
	case len(r.ranks) < maxAnnouncements:
		r.ranks[e.hash], d.holders[e.hash] = e.rank, append(d.holders[e.hash], r)
	}
}

// clear empties a replica. d.mu must be held.
func (d *directory) clear(r *replica) {
	for hash := range r.ranks {
		d.set(r, tableEntry{hash, withdrawn})
	}
}

// applyChanges applies the changes of a record. After a gap they are still the newest state of their keys, but the
// replica is then stale until a snapshot arrives. d.mu must be held.
func (d *directory) applyChanges(r *replica, t *tableUpdate, now time.Time) {
	if t.version <= r.version {
		return
	}
	missing := t.version - r.version
	for _, e := range t.entries[len(t.entries)-int(min(missing, uint64(len(t.entries)))):] {
		d.set(r, e)
	}
	if missing <= uint64(len(t.entries)) {
		r.version, r.staleSince = t.version, time.Time{}
	} else if r.staleSince.IsZero() {
		r.staleSince, r.requestedAt = now, time.Time{}
	}
}

// staleEdges returns the gossip addresses of the edges whose table is due to be requested.
func (d *directory) staleEdges(now time.Time) (all []netip.AddrPort) {
	nodes := d.c.currentView().nodes
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range nodes {
		r := d.replicas[nodes[i].ID]
		if r != nil && !r.staleSince.IsZero() && now.Sub(r.requestedAt) >= snapshotTimeout {
			r.requestedAt, all = now, append(all, nodes[i].Gossip)
		}
	}
	return all
}

// expectsSnapshot reports whether a replica has just become stale. One that stays so belongs to an edge that hangs.
func (d *directory) expectsSnapshot() bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, r := range d.replicas {
		if time.Since(r.staleSince) < snapshotTimeout {
			return true
		}
	}
	return false
}

// receive handles a message from another node, and reports false if it is not for the directory.
func (d *directory) receive(b []byte) bool {
	if len(b) == 0 || b[0] != msgSnapshotRequest && b[0] != msgSnapshot {
		return false
	}
	var from netip.AddrPort
	if t, ok := decodeTableUpdate(b[1:]); b[0] == msgSnapshot && ok {
		d.applySnapshot(t)
	} else if b[0] == msgSnapshotRequest && from.UnmarshalBinary(b[1:]) == nil && from.IsValid() {
		proxy.TrySend(d.requests, from) // the sender repeats a dropped request
	} else {
		d.c.reject(rejectMalformed)
	}
	return true
}

func (d *directory) applySnapshot(t *tableUpdate) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r := d.replicas[t.id]; r != nil && r.epoch == t.epoch && r.version < t.version {
		d.clear(r)
		for _, e := range t.entries {
			d.set(r, e)
		}
		r.version, r.staleSince = t.version, time.Time{}
	}
}
