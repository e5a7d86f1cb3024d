package admission

import (
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
)

// maxWeb bounds the viewers over HTTP that are remembered, whatever the limits: 60
// MB of them, and 240 MB if all their paths are as long as a path may be.
const maxHTTPSlots = 1 << 17

// A ledger counts who is in. All of it is under one mutex: whether there is room
// and to take it is one step, and no two viewers take the last place.
type slotTable struct {
	o        *Options
	checkNew func(netip.Addr) error // is asked last of those for whom there is room; may be nil
	changes  chan struct{}          // of one: somebody has come or gone. Nil if nobody wants to know

	mu              sync.Mutex
	slots           []*slot                                // in no order
	lastID          uint64                                 // place.id
	kicked          *simplelru.LRU[httpSlotKey, time.Time] // by identity.seat, until when; nil before the first
	clients         map[netip.Addr]int
	streams         map[string]*streamUsage
	subjects        map[string]int
	http            map[httpSlotKey]*slot
	idle            slot          // the ends of the list of viewers over HTTP without an open request
	reserved        proxy.BitRate // of all places
	egress          proxy.BitRate // measured, of all places
	minSubjectLimit int           // of all identity.max so far; 0 for none
	remote          *clusterUsage // on other edges
}

// A streamCount is a stream somebody watches.
type streamUsage struct {
	viewers int
	rate    proxy.BitRate // that viewers were measured to need; 0 before that
}

func newSlotTable(o *Options, begin func(netip.Addr) error) *slotTable {
	l := &slotTable{o: o, checkNew: begin, lastID: firstID(time.Now()), clients: map[netip.Addr]int{}, streams: map[string]*streamUsage{},
		subjects: map[string]int{}, http: map[httpSlotKey]*slot{}, remote: &clusterUsage{}}
	l.idle.prev, l.idle.next = &l.idle, &l.idle
	if o.Cluster == "sum" {
		l.changes = make(chan struct{}, 1)
	}
	return l
}

// known is the place of a viewer over HTTP who is in, for what is asked now; nil for
// none. It is vague if what it needs is only assumed.
func (l *slotTable) reuse(id *viewerIdentity) (p *slot, estimated bool) {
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

// correct replaces what was assumed of a viewer who is in. That may be more than
// there is: it keeps others out, not him.
func (l *slotTable) correctEstimate(p *slot, rate proxy.BitRate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.released && p.estimated && rate > 0 {
		l.reserve(p, rate)
	}
}

// set changes what is set aside for a viewer, known by now. mu is held.
func (l *slotTable) reserve(p *slot, rate proxy.BitRate) {
	l.reserved += rate - p.reserved
	p.reserved, p.estimated = rate, false
}

// admit finds a viewer's place, or takes one.
func (l *slotTable) admit(id *viewerIdentity, client requester, now time.Time) (*slot, error) {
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
		return nil, refuseAtLimit(proxy.Full, "too many viewers to remember")
	}
	if l.checkNew != nil {
		if err := l.checkNew(id.client); err != nil {
			return nil, err
		}
	}
	return l.add(*id, client, now), nil
}

// watches reports whether a viewer over HTTP is in. l.mu is not held.
func (l *slotTable) hasSlot(k httpSlotKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.http[k] != nil
}

// plays reports the same of one who has asked for a playlist or a segment.
func (l *slotTable) isPlaying(k httpSlotKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.http[k]
	return p != nil && !p.download
}

// knows reports whether any viewer of a client is in.
func (l *slotTable) hasClient(client netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.clients[client] > 0
}

// room needs mu. It says why there is none, cheap to tell or not: the viewer's
// own limits first, so that he hears what he can do something about.
func (l *slotTable) checkLimits(id *viewerIdentity) error {
	o, a := l.o, l.remote
	subject := l.subjects[id.subject] + a.count(countBySubject, id.subject)
	share := func(n int) int { return int(o.Classes.share(id.class, int64(n))) }
	switch {
	case id.subject != "" && isAtLimit(subject, o.PerSubject), id.subject != "" && isAtLimit(subject, id.max):
		return refuseAtLimit(proxy.TooMany, "too many viewers with one name")
	case isAtLimit(l.clients[id.client], o.PerClient):
		return refuseAtLimit(proxy.TooMany, "too many viewers from one address")
	case isAtLimit(l.streamViewers(id.stream)+a.count(countByStream, id.stream), share(o.PerStream)):
		return refuseAtLimit(proxy.Full, "too many viewers on one stream")
	case isAtLimit(len(l.slots)+a.viewers, share(o.Viewers)):
		return refuseAtLimit(proxy.Full, "too many viewers")
	}
	if id.key == (httpSlotKey{}) {
		return l.checkBandwidth(id.class, 0, 0) // it is going to be declared
	}
	return l.checkBandwidth(id.class, 0, l.requestRate(id))
}

// over reports whether one more than n is too many; a limit of zero is none.
func isAtLimit(n, limit int) bool { return limit > 0 && n >= limit }

// bandwidth needs mu. It says whether what a viewer needs may change. Nothing
// fits any more where all is in use, though the viewer's need is not known.
func (l *slotTable) checkBandwidth(class string, prev, next proxy.BitRate) error {
	limit := l.bandwidthLimit(class)
	if limit == 0 {
		return nil
	}
	others := max(l.reserved, l.egress) - prev + l.remote.need
	if others >= limit || others+next > limit {
		return refuseAtLimit(proxy.NoBandwidth, "bandwidth is used up")
	}
	return nil
}

// limitOf is the bandwidth that a class may fill; 0 for no limit.
func (l *slotTable) bandwidthLimit(class string) proxy.BitRate {
	return proxy.BitRate(l.o.Classes.share(class, int64(l.o.Bandwidth)))
}

// watching needs mu: how many watch a stream.
func (l *slotTable) streamViewers(stream string) int {
	if s := l.streams[stream]; s != nil {
		return s.viewers
	}
	return 0
}

// guess is a rate, or if that is 0 what others on the stream were measured to need,
// or what is assumed. mu is held.
func (l *slotTable) estimateRate(stream string, rate proxy.BitRate) proxy.BitRate {
	if rate > 0 {
		return rate
	}
	if s := l.streams[stream]; s != nil && s.rate > 0 {
		return s.rate
	}
	return l.o.Assume
}

// enter needs mu. What it keeps of a request is copied: it would keep all of it.
func (l *slotTable) add(id viewerIdentity, client requester, now time.Time) *slot {
	l.lastID++
	id.stream, id.subject = strings.Clone(id.stream), strings.Clone(id.subject)
	p := &slot{table: l, viewerIdentity: id, requester: client, id: l.lastID, since: now, estimated: id.rate == 0 && !id.download, index: len(l.slots)}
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
		p.served = nil // each request has its visit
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

// changed is to be called when counts have. It never blocks.
func (l *slotTable) notify() {
	select {
	case l.changes <- struct{}{}:
	default:
	}
}

// leave gives a place back, once.
func (l *slotTable) release(p *slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(p)
}

// remove needs mu.
func (l *slotTable) remove(p *slot) {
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

// declare says what a viewer is going to need.
func (l *slotTable) declare(p *slot, rate proxy.BitRate) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	declared := withOverhead(rate)
	rate = l.estimateRate(p.stream, declared)
	if p.released || p.meter.n > 0 { // what was measured is better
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

// withOverhead adds what stands around media on the wire.
func withOverhead(rate proxy.BitRate) proxy.BitRate { return rate + rate/10 }

// The list of idle viewers over HTTP begins and ends at ledger.idle; the one seen
// last is first. All here but rest needs the ledger's mutex.

// wake notes a request of a viewer who is in.
func (l *slotTable) beginRequest(p *slot) {
	if p.open++; p.open > 1 {
		return
	}
	p.unlink()
	if p.download {
		l.reserve(p, l.requestRate(&p.viewerIdentity))
		l.notify()
	}
}

// rest notes that a request has been answered. One too many does no harm: the
// viewer is forgotten earlier.
func (l *slotTable) endRequest(p *slot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endRequestLocked(p)
}

func (l *slotTable) endRequestLocked(p *slot) {
	if p.released || p.open == 0 {
		return
	}
	if p.failed > 0 { // this one or another that is open: which, makes no difference in the end
		p.failed--
	} else {
		p.succeeded = true
	}
	if p.open--; p.open > 0 {
		return
	}
	if !p.succeeded { // who asks for what is not there takes no place from others
		l.remove(p)
		return
	}
	if p.download { // it is over: the next one may be slower
		l.reserve(p, 0)
		p.meter = bitrateMeter{}
		l.notify()
	}
	p.seen = time.Now()
	p.prev, p.next = &l.idle, l.idle.next
	p.prev.next, p.next.prev = p, p
}

func (p *slot) unlink() {
	if p.next != nil {
		p.prev.next, p.next.prev = p.next, p.prev
		p.prev, p.next = nil, nil
	}
}

// forget takes out those who have not been seen for too long.
func (l *slotTable) expireIdle(now time.Time) {
	for p := l.idle.prev; p != &l.idle && now.Sub(p.seen) >= l.o.Window; p = l.idle.prev {
		l.remove(p)
	}
}

// forgetOldest is false if there is nobody to be forgotten.
func (l *slotTable) evictOldest() bool {
	if l.idle.prev == &l.idle {
		return false
	}
	l.remove(l.idle.prev)
	return true
}
