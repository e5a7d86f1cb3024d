package admission

import (
	"cmp"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/roster"
)

// maxHTTPSlots bounds the number of HTTP viewer slots regardless of the configured limits. They take 60 MB, or 240 MB
// if every path has the maximum length.
const maxHTTPSlots = 1 << 17

// A viewerSlotTable tracks admitted viewers and enforces the viewer and bandwidth limits. One mutex guards everything,
// so checking for a free slot and taking it is atomic.
type viewerSlotTable struct {
	o        *Options
	checkNew func(*viewerIdentity) error // final check of a new viewer that fits the limits; may be nil
	changes  chan struct{}               // signals that usage has changed; capacity 1; nil if usage is not gossiped
	onChange func()                      // called with mu held when the room may have changed
	onRemove func(since time.Time)       // called with mu held for a slot that is freed, and not replaced
	roster   *roster.Roster              // nil unless limits apply to a cluster with keys
	index    *manifest.Index

	mu              sync.Mutex
	slots           []*viewerSlot // unordered
	lastID          uint64
	kicked          *simplelru.LRU[httpSlotKey, time.Time] // end of the block by kickKeys
	clients         map[netip.Addr]int
	streams         map[string]*streamUsage
	subjects        map[string]int
	http            map[httpSlotKey]*viewerSlot
	idle            viewerSlot    // sentinel of the circular list of idle HTTP slots
	reserved        proxy.BitRate // sum of viewerSlot.reserved, without guests
	egress          proxy.BitRate // measured total, without downloads
	downloadEgress  proxy.BitRate
	minSubjectLimit int           // lowest viewerIdentity.max seen so far; 0 if none
	remote          *clusterUsage // usage reported by other edges

	counted, publishers  int                                           // slots other than guests; their publishers
	batched              int                                           // see viewerSlot.isBatched
	continuous, visitors int                                           // see shed.Audience; the slots for pages
	parallel             int                                           // see countParallel
	prebuffered          time.Duration                                 // see shed.Audience
	byRosterID           map[roster.ID]*viewerSlot                     // the HTTP slots, if there is a roster
	described            simplelru.LRUCache[netip.AddrPort, time.Time] // see Gate.redirectRTSP

	folderViewers map[string]int             // by httpSlotKey.stream
	otherViewers  map[string]int             // by title; see otherTitle
	heldPlaces    map[string]int             // likewise, including those that are not counted
	streamPaths   map[string]int             // see notePath
	channels      map[string]int             // by channelFolder
	renames       uint64                     // the last result of index.Renames
	lastPlayed    map[netip.Addr]*viewerSlot // the slot of each client's latest request for a manifest
}

// A streamUsage is the viewer count and bitrate of one stream.
type streamUsage struct {
	slots   int
	viewers int           // the slots that are not guests
	rate    proxy.BitRate // measured bitrate per viewer; 0 until the first measurement
}

func newSlotTable(o *Options, begin func(*viewerIdentity) error) *viewerSlotTable {
	l := &viewerSlotTable{o: o, checkNew: begin, lastID: firstID(time.Now()), clients: map[netip.Addr]int{},
		streams:  map[string]*streamUsage{},
		subjects: map[string]int{}, http: map[httpSlotKey]*viewerSlot{}, remote: &clusterUsage{},
		byRosterID: map[roster.ID]*viewerSlot{}, onChange: func() {}, onRemove: func(time.Time) {},
		folderViewers: map[string]int{}, heldPlaces: map[string]int{}, streamPaths: map[string]int{},
		index: manifest.NewIndex(), otherViewers: map[string]int{}, lastPlayed: map[netip.Addr]*viewerSlot{},
		channels: map[string]int{}}
	l.described, _ = simplelru.NewLRU[netip.AddrPort, time.Time](maxRemembered, nil)
	l.kicked, _ = simplelru.NewLRU[httpSlotKey, time.Time](maxKicked, nil) // fails only for size 0
	l.idle.prev, l.idle.next = &l.idle, &l.idle
	if o.Cluster == "sum" {
		l.changes = make(chan struct{}, 1)
	}
	return l
}

// reuse counts a new request on the slot that an HTTP viewer already holds. estimated is true if the slot's reserved
// bandwidth is only an estimate. p is nil if there is no slot, or if the viewer has only downloaded files so far and
// now requests a playlist or segment (see promote), or another title (see play).
func (st *viewerSlotTable) reuse(id *viewerIdentity) (p *viewerSlot, estimated bool) {
	if id.key == (httpSlotKey{}) {
		return nil, false
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	if p = st.http[id.key]; p == nil || p.download && !id.download || !p.hasTitle(id) || p.needsTurn(id) {
		return nil, false
	}
	st.beginRequest(p, id)
	return p, p.estimated
}

// admit returns the viewer's existing slot, or takes a new one.
func (st *viewerSlotTable) admit(id *viewerIdentity, req admittedViewer, now time.Time) (*viewerSlot, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if id.stream != id.key.stream && st.streams[id.key.stream] != nil { // its viewers may still have the folder's name
		st.followRenames()
	}
	isHTTP := id.key != (httpSlotKey{})
	if isHTTP {
		if p := st.http[id.key]; p != nil {
			if err := st.checkResponse(p, id); err != nil {
				return nil, err
			}
			if err := cmp.Or(st.play(p, id, now), st.promote(p, id)); err != nil {
				return nil, err
			}
			st.beginRequest(p, id)
			return p, nil
		}
	}
	st.expireIdle(now)
	st.described.Remove(netip.AddrPortFrom(req.addr, req.port))
	if err := st.checkKicked(id, now); err != nil {
		return nil, err
	}
	if id.isForPages && st.hasOtherSlot(id.client) { // a playlist has overtaken this request
		return nil, errHasStream
	}
	id.successorOf = st.predecessorOf(id)
	id.hasSlot = id.successorOf != nil
	if !st.isInRoster(id.key) { // no limit applies to a viewer that comes from another edge
		if err := st.checkNewViewer(id); err != nil {
			return nil, err
		}
	}
	if isHTTP && len(st.http) >= maxHTTPSlots && !st.evictOldest() {
		return nil, refuseAtLimit(proxy.Full, "HTTP viewer table is full")
	}
	if id.successorOf != nil {
		id.successorOf.isReplaced = true
		st.remove(id.successorOf)
	}
	return st.add(*id, req, now), nil
}

// needsTurn reports whether a request is paced like a new viewer, although it has a slot. Each continuous response
// costs as much, as behind a TCP balancer. The second may replace a connection that has broken.
func (v *viewerSlot) needsTurn(id *viewerIdentity) bool {
	return id.isContinuous && v.isContinuous && v.open > 1
}

// checkResponse applies load shedding to a request on a slot. st.mu must be held.
func (st *viewerSlotTable) checkResponse(p *viewerSlot, id *viewerIdentity) error {
	if !p.needsTurn(id) || st.checkNew == nil {
		return nil
	}
	id.hasSlot = true
	return st.checkNew(id)
}

// countParallel adds n to the continuous responses that share a slot with another. st.mu must be held.
func (st *viewerSlotTable) countParallel(p *viewerSlot, n int) {
	if p.isContinuous {
		st.parallel += n
	}
}

// checkNewViewer applies all limits, and load shedding. st.mu must be held.
func (st *viewerSlotTable) checkNewViewer(id *viewerIdentity) error {
	if id.isAwaited && !isAtLimit(st.clusterCount(countBySubject, id.subject), id.max) { // max is part of a credential
		return nil
	}
	if err := st.checkRoom(id); err != nil || st.checkNew == nil {
		return err
	}
	return st.checkNew(id)
}

// checkRoom is checkLimits with the limit of this edge. st.mu must be held.
func (st *viewerSlotTable) checkRoom(id *viewerIdentity) error {
	if err := st.checkLimits(id); err != nil {
		return err
	}
	perEdge := int(st.o.Classes.share(id.class, int64(st.o.PerEdge)))
	if !id.isPublisher() && isAtLimit(st.counted-st.publishers-id.replaced(), perEdge) {
		return refuseAtLimit(proxy.Full, "this edge's viewer limit reached (-admission.per-edge)")
	}
	return nil
}

// isPlaying reports whether an HTTP viewer holds a slot and has requested a playlist or segment.
func (st *viewerSlotTable) isPlaying(k httpSlotKey) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	p := st.http[k]
	return p != nil && !p.download
}

// hasClient reports whether a client holds any slot, or is an HTTP viewer at another edge.
func (st *viewerSlotTable) hasClient(client netip.Addr) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.clients[client] > 0 || st.isClientInRoster(client)
}

// checkLimits returns a refusal if a new viewer would exceed a limit. The per-client and per-user limits come first,
// because the viewer can do something about those. st.mu must be held.
func (st *viewerSlotTable) checkLimits(id *viewerIdentity) error {
	o := st.o
	subject := st.clusterCount(countBySubject, id.subject)
	hasSubject := id.countedSubject() != ""
	streamErr := st.checkStreamLimit(id)
	switch {
	case hasSubject && isAtLimit(subject, o.PerUser), hasSubject && isAtLimit(subject, id.max):
		return refuseAtLimit(proxy.TooMany, "per-user viewer limit reached")
	case isAtLimit(st.clients[id.client]-id.replaced(), o.PerClient):
		return refuseAtLimit(proxy.TooMany, "per-client viewer limit reached (-admission.per-client)")
	case streamErr != nil:
		return streamErr
	case isAtLimit(st.clusterViewers()-st.replacedInCluster(id), int(o.Classes.share(id.class, int64(o.MaxViewers)))):
		return refuseAtLimit(proxy.Full, "viewer limit reached (-admission.max-viewers)")
	}
	var freed proxy.BitRate
	if id.replaced() > 0 {
		freed = id.successorOf.reserved
	}
	if id.key == (httpSlotKey{}) {
		return st.checkBandwidth(id.class, freed, 0) // an RTSP session declares its bitrate later
	}
	return st.checkBandwidth(id.class, freed, st.requestRate(id))
}

// isAtLimit reports whether n has reached limit. A limit of 0 means none.
func isAtLimit(n, limit int) bool { return limit > 0 && n >= limit }

// streamViewers returns the number of local viewers of a stream. st.mu must be held.
func (st *viewerSlotTable) streamViewers(stream string) int {
	if s := st.streams[stream]; s != nil {
		return s.viewers
	}
	return 0
}

// add creates a slot. It clones the strings that it keeps, which would otherwise pin the whole request in memory. st.mu
// must be held.
func (st *viewerSlotTable) add(id viewerIdentity, req admittedViewer, now time.Time) *viewerSlot {
	st.lastID++
	id.stream, id.subject, id.ladder = strings.Clone(id.stream), strings.Clone(id.subject), nil
	req.userAgent, req.user = strings.Clone(req.userAgent), id.subject
	p := &viewerSlot{
		table: st, viewerIdentity: id, admittedViewer: req, id: st.lastID, since: now,
		estimated: id.rate == 0 && !id.download, index: len(st.slots),
	}
	if id.key != (httpSlotKey{}) {
		p.reserved = st.requestRate(&id)
	}
	st.slots = append(st.slots, p)
	st.clients[p.client]++
	st.countSlot(p.stream, 1)
	if p.playlist {
		st.lastPlayed[p.client] = p
	}
	if p.key != (httpSlotKey{}) {
		p.served = nil // an HTTP slot tracks this per request, in requestTicket
		p.key.stream = strings.Clone(p.key.stream)
		if p.key.subject != "" {
			p.key.subject = p.subject
		}
		st.http[p.key], p.open = p, 1
	}
	if p.max > 0 && (st.minSubjectLimit == 0 || p.max < st.minSubjectLimit) {
		st.minSubjectLimit = p.max
	}
	if st.roster != nil {
		st.enroll(p)
	}
	st.claim(p)
	return p
}

// countSlot adds n to the slots of a stream. st.mu must be held.
func (st *viewerSlotTable) countSlot(stream string, n int) {
	if st.streams[stream] == nil {
		st.streams[stream] = &streamUsage{}
	}
	st.streams[stream].slots += n
	if st.streams[stream].slots == 0 {
		delete(st.streams, stream)
	}
}

// setCounted adds a slot to this edge's usage, or takes it out. st.mu must be held.
func (st *viewerSlotTable) setCounted(p *viewerSlot, isCounted bool) {
	if p.isCounted == isCounted {
		return
	}
	p.isCounted = isCounted
	n := -1
	if isCounted {
		n = 1
	}
	st.counted += n
	st.reserved += proxy.BitRate(n) * p.reserved
	st.streams[p.stream].viewers += n
	if p.isPublisher() {
		st.publishers += n
	}
	if p.isBatched() {
		st.batched += n
	}
	if p.isContinuous {
		st.continuous += n
	}
	if p.isForPages {
		st.visitors += n
	}
	addCount(st.subjects, p.countedSubject(), n)
	addCount(st.folderViewers, p.key.stream, n)
	st.onChange()
	st.notify()
}

// addCount adds n to the count of a name. It keeps no empty name and no zero.
func addCount(counts map[string]int, name string, n int) {
	counts[name] += n
	if name == "" || counts[name] == 0 {
		delete(counts, name)
	}
}

// notify signals the usage publisher that counts have changed. It never blocks.
func (st *viewerSlotTable) notify() { proxy.Notify(st.changes) }

// release frees a slot. Releasing it again does nothing.
func (st *viewerSlotTable) release(p *viewerSlot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.remove(p)
}

// remove frees a viewer's slot, as release does. st.mu must be held.
func (st *viewerSlotTable) remove(p *viewerSlot) {
	if p.released {
		return
	}
	p.released = true
	if !p.isReplaced {
		st.onRemove(p.since)
	}
	last := st.slots[len(st.slots)-1]
	st.slots[p.index], last.index = last, p.index
	st.slots[len(st.slots)-1] = nil
	st.slots = st.slots[:len(st.slots)-1]
	st.setCounted(p, false)
	if st.roster != nil {
		st.roster.Release(p.enrolled.ID, p.succeeded || !p.hasMoved) // an error here does not end playback elsewhere
		delete(st.byRosterID, p.enrolled.ID)
	}
	if st.clients[p.client]--; st.clients[p.client] == 0 {
		delete(st.clients, p.client)
	}
	st.countSlot(p.stream, -1)
	st.countParallel(p, -max(p.open-1, 0))
	addCount(st.streamPaths, p.streamPath, -1)
	addCount(st.channels, p.channelFolder, -min(p.open, 1))
	st.dropOthers(p, func(otherTitle) bool { return true })
	if st.lastPlayed[p.client] == p {
		delete(st.lastPlayed, p.client)
	}
	if p.key != (httpSlotKey{}) {
		delete(st.http, p.key)
		p.unlink()
	}
}

// Idle HTTP slots form a circular list through viewerSlotTable.idle, most recently used first. The methods below
// require the table's mutex, except for endRequest.

// beginRequest counts an open request on an HTTP slot.
func (st *viewerSlotTable) beginRequest(p *viewerSlot, id *viewerIdentity) {
	p.token, p.top = id.token, cmp.Or(p.top, id.top)
	p.wantsMedia = !id.playlist
	if id.playlist {
		p.playlist, st.lastPlayed[p.client] = true, p
	} else if id.segment > 0 {
		st.countPrebuffer(p, id.segment)
	}
	st.claim(p)
	if p.open++; p.open > 1 {
		st.countParallel(p, 1)
		return
	}
	p.unlink()
	addCount(st.channels, p.channelFolder, 1)
	if p.download {
		st.reserve(p, st.requestRate(&p.viewerIdentity))
		st.notify()
	}
}

// endRequest records that a request on an HTTP slot has ended. Calling it too often is harmless: the slot only expires
// earlier.
func (st *viewerSlotTable) endRequest(p *viewerSlot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.endRequestLocked(p)
}

func (st *viewerSlotTable) endRequestLocked(p *viewerSlot) {
	if p.released || p.open == 0 {
		return
	}
	if p.failed > 0 { // which of the open requests failed does not matter
		p.failed--
	} else {
		p.recordSuccess()
	}
	if p.open--; p.open > 0 {
		st.countParallel(p, -1)
		return
	}
	addCount(st.channels, p.channelFolder, -1)
	if !p.succeeded { // a client that has only received errors must not keep a slot
		st.remove(p)
		st.restorePredecessor(p)
		return
	}
	if p.download { // the download is over, and the next one may have another bitrate
		st.reserve(p, 0)
		p.meter = bitrateMeter{}
		st.notify()
	}
	p.seen = time.Now()
	p.prev, p.next = &st.idle, st.idle.next
	p.prev.next, p.next.prev = p, p
}

func (v *viewerSlot) unlink() {
	if v.next != nil {
		v.prev.next, v.next.prev = v.next, v.prev
		v.prev, v.next = nil, nil
	}
}

// expireIdle frees the HTTP slots that have been idle for Options.SessionTimeout.
func (st *viewerSlotTable) expireIdle(now time.Time) {
	for p := st.idle.prev; p != &st.idle && now.Sub(p.seen) >= st.o.SessionTimeout; p = st.idle.prev {
		st.remove(p)
	}
}

// evictOldest frees the longest-idle HTTP slot, and reports whether there was one.
func (st *viewerSlotTable) evictOldest() bool {
	if st.idle.prev == &st.idle {
		return false
	}
	st.remove(st.idle.prev)
	return true
}
