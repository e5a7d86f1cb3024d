package admission

import (
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
)

// maxHTTPSlots bounds the number of HTTP viewer slots regardless of the configured limits. They take 60 MB, or 240 MB
// if every path has the maximum length.
const maxHTTPSlots = 1 << 17

// A viewerSlotTable tracks admitted viewers and enforces the viewer and bandwidth limits. One mutex guards everything,
// so checking for a free slot and taking it is atomic.
type viewerSlotTable struct {
	o        *Options
	checkNew func(netip.Addr) error // final check of a new viewer that fits the limits; may be nil
	changes  chan struct{}          // signals that usage has changed; capacity 1; nil if usage is not gossiped

	mu              sync.Mutex
	slots           []*viewerSlot // unordered
	lastID          uint64
	kicked          *simplelru.LRU[httpSlotKey, time.Time] // end of the block by kickKey; nil until the first kick
	clients         map[netip.Addr]int
	streams         map[string]*streamUsage
	subjects        map[string]int
	http            map[httpSlotKey]*viewerSlot
	idle            viewerSlot    // sentinel of the circular list of idle HTTP slots
	reserved        proxy.BitRate // sum of viewerSlot.reserved
	egress          proxy.BitRate // measured total, without downloads
	minSubjectLimit int           // lowest viewerIdentity.max seen so far; 0 if none
	remote          *clusterUsage // usage reported by other edges
}

// A streamUsage is the viewer count and bitrate of one stream.
type streamUsage struct {
	viewers int
	rate    proxy.BitRate // measured bitrate per viewer; 0 until the first measurement
}

func newSlotTable(o *Options, begin func(netip.Addr) error) *viewerSlotTable {
	l := &viewerSlotTable{o: o, checkNew: begin, lastID: firstID(time.Now()), clients: map[netip.Addr]int{},
		streams:  map[string]*streamUsage{},
		subjects: map[string]int{}, http: map[httpSlotKey]*viewerSlot{}, remote: &clusterUsage{}}
	l.idle.prev, l.idle.next = &l.idle, &l.idle
	if o.Cluster == "sum" {
		l.changes = make(chan struct{}, 1)
	}
	return l
}

// reuse counts a new request on the slot that an HTTP viewer already holds. estimated is true if the slot's reserved
// bandwidth is only an estimate. p is nil if there is no slot, or if the viewer has only downloaded files so far and
// now requests a playlist or segment (see promote).
func (l *viewerSlotTable) reuse(id *viewerIdentity) (p *viewerSlot, estimated bool) {
	if id.key == (httpSlotKey{}) {
		return nil, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if p = l.http[id.key]; p == nil || p.download && !id.download {
		return nil, false
	}
	l.beginRequest(p)
	p.playlist = p.playlist || id.playlist
	return p, p.estimated
}

// correctEstimate replaces the estimated bandwidth reserved for a slot with the stream's declared bitrate. The total
// may then exceed the bandwidth limit. In that case this viewer stays, and new viewers are refused.
func (l *viewerSlotTable) correctEstimate(p *viewerSlot, rate proxy.BitRate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.released && p.estimated && rate > 0 {
		l.reserve(p, rate)
	}
}

// reserve sets the bandwidth reserved for a slot. l.mu must be held.
func (l *viewerSlotTable) reserve(p *viewerSlot, rate proxy.BitRate) {
	l.reserved += rate - p.reserved
	p.reserved, p.estimated = rate, false
}

// admit returns the viewer's existing slot, or takes a new one.
func (l *viewerSlotTable) admit(id *viewerIdentity, req admittedViewer, now time.Time) (*viewerSlot, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isHTTP := id.key != (httpSlotKey{})
	if isHTTP {
		if p := l.http[id.key]; p != nil {
			if err := l.promote(p, id); err != nil {
				return nil, err
			}
			l.beginRequest(p)
			p.playlist = p.playlist || id.playlist
			return p, nil
		}
	}
	l.expireIdle(now)
	if err := l.checkKicked(id, now); err != nil {
		return nil, err
	}
	if err := l.checkLimits(id); err != nil {
		return nil, err
	}
	if isHTTP && len(l.http) >= maxHTTPSlots && !l.evictOldest() {
		return nil, refuseAtLimit(proxy.Full, "HTTP viewer table is full")
	}
	if l.checkNew != nil {
		if err := l.checkNew(id.client); err != nil {
			return nil, err
		}
	}
	return l.add(*id, req, now), nil
}

// hasSlot reports whether an HTTP viewer holds a slot.
func (l *viewerSlotTable) hasSlot(k httpSlotKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.http[k] != nil
}

// isPlaying reports whether an HTTP viewer holds a slot and has requested a playlist or segment.
func (l *viewerSlotTable) isPlaying(k httpSlotKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.http[k]
	return p != nil && !p.download
}

// hasClient reports whether a client holds any slot.
func (l *viewerSlotTable) hasClient(client netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.clients[client] > 0
}

// checkLimits returns a refusal if a new viewer would exceed a limit. The per-client and per-user limits come first,
// because the viewer can do something about those. l.mu must be held.
func (l *viewerSlotTable) checkLimits(id *viewerIdentity) error {
	o, a := l.o, l.remote
	subject := l.subjects[id.subject] + a.count(countBySubject, id.subject)
	share := func(n int) int { return int(o.Classes.share(id.class, int64(n))) }
	switch {
	case id.subject != "" && isAtLimit(subject, o.PerSubject), id.subject != "" && isAtLimit(subject, id.max):
		return refuseAtLimit(proxy.TooMany, "per-user viewer limit reached")
	case isAtLimit(l.clients[id.client], o.PerClient):
		return refuseAtLimit(proxy.TooMany, "per-client viewer limit reached (-admission.per-client)")
	case isAtLimit(l.streamViewers(id.stream)+a.count(countByStream, id.stream), share(o.PerStream)):
		return refuseAtLimit(proxy.Full, "per-stream viewer limit reached (-admission.per-stream)")
	case isAtLimit(len(l.slots)+a.viewers, share(o.Viewers)):
		return refuseAtLimit(proxy.Full, "viewer limit reached (-admission.max-viewers)")
	}
	if id.key == (httpSlotKey{}) {
		return l.checkBandwidth(id.class, 0, 0) // an RTSP session declares its bitrate later
	}
	return l.checkBandwidth(id.class, 0, l.requestRate(id))
}

// isAtLimit reports whether n has reached limit. A limit of 0 means none.
func isAtLimit(n, limit int) bool { return limit > 0 && n >= limit }

// checkBandwidth returns a refusal if a reservation cannot change from prev to next. When the limit is used up, it
// refuses even a viewer whose bitrate is still unknown. l.mu must be held.
func (l *viewerSlotTable) checkBandwidth(class string, prev, next proxy.BitRate) error {
	limit := l.bandwidthLimit(class)
	if limit == 0 {
		return nil
	}
	others := max(l.reserved, l.egress) - prev + l.remote.need
	if others >= limit || others+next > limit {
		return refuseAtLimit(proxy.NoBandwidth, "bandwidth limit reached (-admission.bandwidth)")
	}
	return nil
}

// bandwidthLimit returns the bandwidth that a class may use, or 0 if there is no limit.
func (l *viewerSlotTable) bandwidthLimit(class string) proxy.BitRate {
	return proxy.BitRate(l.o.Classes.share(class, int64(l.o.Bandwidth)))
}

// streamViewers returns the number of local viewers of a stream. l.mu must be held.
func (l *viewerSlotTable) streamViewers(stream string) int {
	if s := l.streams[stream]; s != nil {
		return s.viewers
	}
	return 0
}

// estimateRate returns rate if it is known, or else the measured bitrate of the stream, or else Options.Assume. l.mu
// must be held.
func (l *viewerSlotTable) estimateRate(stream string, rate proxy.BitRate) proxy.BitRate {
	if rate > 0 {
		return rate
	}
	if s := l.streams[stream]; s != nil && s.rate > 0 {
		return s.rate
	}
	return l.o.Assume
}

// add creates a slot. It clones the strings that it keeps, which would otherwise pin the whole request in memory. l.mu
// must be held.
func (l *viewerSlotTable) add(id viewerIdentity, req admittedViewer, now time.Time) *viewerSlot {
	l.lastID++
	id.stream, id.subject = strings.Clone(id.stream), strings.Clone(id.subject)
	p := &viewerSlot{
		table: l, viewerIdentity: id, admittedViewer: req, id: l.lastID, since: now,
		estimated: id.rate == 0 && !id.download, index: len(l.slots),
	}
	if id.key != (httpSlotKey{}) {
		p.reserved = l.requestRate(&id)
	}
	l.slots = append(l.slots, p)
	l.reserved += p.reserved
	l.clients[p.client]++
	if l.streams[p.stream] == nil {
		l.streams[p.stream] = &streamUsage{}
	}
	l.streams[p.stream].viewers++
	if p.subject != "" {
		l.subjects[p.subject]++
	}
	if p.key != (httpSlotKey{}) {
		p.served = nil // an HTTP slot tracks this per request, in requestTicket
		p.key.stream = p.stream
		if p.key.subject != "" {
			p.key.subject = p.subject
		}
		l.http[p.key], p.open = p, 1
	}
	if p.max > 0 && (l.minSubjectLimit == 0 || p.max < l.minSubjectLimit) {
		l.minSubjectLimit = p.max
	}
	l.notify()
	return p
}

// notify signals the usage publisher that counts have changed. It never blocks.
func (l *viewerSlotTable) notify() {
	select {
	case l.changes <- struct{}{}:
	default:
	}
}

// release frees a slot. Releasing it again does nothing.
func (l *viewerSlotTable) release(p *viewerSlot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(p)
}

// remove frees a viewer's slot, as release does. l.mu must be held.
func (l *viewerSlotTable) remove(p *viewerSlot) {
	if p.released {
		return
	}
	p.released = true
	last := l.slots[len(l.slots)-1]
	l.slots[p.index], last.index = last, p.index
	l.slots[len(l.slots)-1] = nil
	l.slots = l.slots[:len(l.slots)-1]
	l.reserved -= p.reserved
	if l.clients[p.client]--; l.clients[p.client] == 0 {
		delete(l.clients, p.client)
	}
	if l.streams[p.stream].viewers--; l.streams[p.stream].viewers == 0 {
		delete(l.streams, p.stream)
	}
	if p.subject != "" {
		if l.subjects[p.subject]--; l.subjects[p.subject] == 0 {
			delete(l.subjects, p.subject)
		}
	}
	if p.key != (httpSlotKey{}) {
		delete(l.http, p.key)
		p.unlink()
	}
	l.notify()
}

// declare reserves bandwidth for slot p at its stream's declared bitrate, or at an estimate if rate is 0. It returns a
// refusal if that would exceed the bandwidth limit.
func (l *viewerSlotTable) declare(p *viewerSlot, rate proxy.BitRate) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	declared := withOverhead(rate)
	rate = l.estimateRate(p.stream, declared)
	if p.released || p.meter.n > 0 { // a measurement takes precedence
		return nil
	}
	if err := l.checkBandwidth(p.class, p.reserved, rate); err != nil {
		return err
	}
	l.reserve(p, rate)
	p.estimated = declared == 0
	l.notify()
	return nil
}

// withOverhead adds 10% for packet and container overhead to a media bitrate.
func withOverhead(rate proxy.BitRate) proxy.BitRate { return rate + rate/10 }

// Idle HTTP slots form a circular list through viewerSlotTable.idle, most recently used first. The methods below
// require l.mu, except for endRequest.

// beginRequest counts an open request on an HTTP slot.
func (l *viewerSlotTable) beginRequest(p *viewerSlot) {
	if p.open++; p.open > 1 {
		return
	}
	p.unlink()
	if p.download {
		l.reserve(p, l.requestRate(&p.viewerIdentity))
		l.notify()
	}
}

// endRequest records that a request on an HTTP slot has ended. Calling it too often is harmless: the slot only expires
// earlier.
func (l *viewerSlotTable) endRequest(p *viewerSlot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endRequestLocked(p)
}

func (l *viewerSlotTable) endRequestLocked(p *viewerSlot) {
	if p.released || p.open == 0 {
		return
	}
	if p.failed > 0 { // which of the open requests failed does not matter
		p.failed--
	} else {
		p.succeeded = true
	}
	if p.open--; p.open > 0 {
		return
	}
	if !p.succeeded { // a client that has only received errors must not keep a slot
		l.remove(p)
		return
	}
	if p.download { // the download is over, and the next one may have another bitrate
		l.reserve(p, 0)
		p.meter = bitrateMeter{}
		l.notify()
	}
	p.seen = time.Now()
	p.prev, p.next = &l.idle, l.idle.next
	p.prev.next, p.next.prev = p, p
}

func (p *viewerSlot) unlink() {
	if p.next != nil {
		p.prev.next, p.next.prev = p.next, p.prev
		p.prev, p.next = nil, nil
	}
}

// expireIdle frees the HTTP slots that have been idle for Options.Window.
func (l *viewerSlotTable) expireIdle(now time.Time) {
	for p := l.idle.prev; p != &l.idle && now.Sub(p.seen) >= l.o.Window; p = l.idle.prev {
		l.remove(p)
	}
}

// evictOldest frees the longest-idle HTTP slot, and reports whether there was one.
func (l *viewerSlotTable) evictOldest() bool {
	if l.idle.prev == &l.idle {
		return false
	}
	l.remove(l.idle.prev)
	return true
}
