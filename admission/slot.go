package admission

import (
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/traffic/roster"
)

// A viewerSlot is one admitted viewer: an RTSP session, or all HTTP requests of one client for one stream. It
// implements proxy.Ticket.
type viewerSlot struct {
	table *viewerSlotTable
	viewerIdentity
	admittedViewer // for HTTP, that of the first request
	id             uint64
	since          time.Time
	sent           atomic.Int64 // bytes since the last sample
	deliveries     [proxy.CacheHit + 1]atomic.Uint32
	cached, filled atomic.Int64 // bytes
	hasLagged      atomic.Bool  // since the last sample

	// table.mu guards the fields below.
	released   bool
	isReplaced bool          // see viewerIdentity.successorOf
	isCounted  bool          // false for a guest, which another edge counts
	hasMoved   bool          // another edge had admitted the viewer
	enrolled   roster.Viewer // zero without a roster
	total      int64         // bytes sent up to the last sample
	egress     proxy.BitRate // moving average; reserved is a peak
	reserved   proxy.BitRate
	estimated  bool // reserved is neither declared nor measured
	meter      bitrateMeter
	lag        lagPeriod
	clock      playbackClock
	segments   int            // requested, up to prebufferSegments
	lead       time.Duration  // of those, over real time
	requests   *requestTicket // open HTTP requests that can be aborted; the others are only counted
	open       int            // number of open HTTP requests
	failed     int            // number of those that have failed
	succeeded  bool           // at least one request has succeeded
	wantsMedia bool           // the latest request after the first is not for a manifest
	hasMedia   bool           // a request for something other than a manifest has succeeded
	seen       time.Time      // end of the last request
	prev, next *viewerSlot    // links in the idle list; nil while a request is open
	index      int            // position in table.slots

	streamPath    string // see viewerSlotTable.notePath
	channelFolder string // counts in viewerSlotTable.channels while a request is open

	others       []otherTitle
	overlapSince time.Time // since when there are others
	playedAt     time.Time // when the slot's own title was last requested, while there are others
}

// A viewerIdentity holds the client, user and stream that a viewer counts toward.
type viewerIdentity struct {
	// download reports that an HTTP viewer has requested only files so far, no playlist or segment. In a slot, table.mu
	// guards download and rate.
	download bool
	playlist bool               // a playlist or manifest has been requested; guarded like download
	key      httpSlotKey        // zero for RTSP
	client   netip.Addr         // see addresses.Client
	stream   string             // guarded like download
	top      string             // the outermost manifest of a proxied stream, if the request is known to be part of it
	ladder   *proxy.LadderGroup // of the stream; nil if it has none, and in a slot
	subject,
	class string
	max     int           // the user's limit on concurrent viewers, from its credentials; 0 means none
	rate    proxy.BitRate // declared bitrate of the stream; 0 if unknown
	segment time.Duration // of the requested file, as its manifest says; 0 if unknown

	token tokenRef // in a slot, that of the latest request; guarded like download

	isForPages   bool        // see pagesStream
	isContinuous bool        // see shed.Audience
	successorOf  *viewerSlot // the client's slot for pages, which a new one replaces; nil after a success
	hasSlot      bool        // so its arrival has been counted
	hasWaited    bool        // for CPU, and has been given its turn
	isAwaited    bool        // see Gate.isAwaitedEncoder
}

// streams returns the paths that share the viewer's per-stream limit.
func (id *viewerIdentity) streams() []string {
	if id.ladder != nil {
		all := slices.Concat(id.ladder.Ladders[:1], id.ladder.Members)
		if slices.Contains(all, id.stream) { // it may be the folder of a file with such a name
			return all
		}
	}
	return []string{id.stream}
}

// publisherSuffix follows the path in the stream of a publisher's slot.
const publisherSuffix = "/(publisher)"

func (id *viewerIdentity) isPublisher() bool { return strings.HasSuffix(id.stream, publisherSuffix) }

// An httpSlotKey identifies an HTTP viewer of a stream by both address and user, since many viewers may share either
// one.
type httpSlotKey struct {
	addr            netip.Addr
	subject, stream string
	query           uint64 // hash of proxy.Route.Query; 0 for none
}

var _ proxy.Ticket = (*viewerSlot)(nil)

// Declare implements proxy.Ticket. A rate of 0 reserves the bitrate measured for other viewers of the stream.
func (v *viewerSlot) Declare(rate proxy.BitRate) error { return v.table.declare(v, rate) }

// Sent implements proxy.Ticket.
func (v *viewerSlot) Sent(n int) { v.sent.Add(int64(n)) }

// Failed implements proxy.Ticket.
func (v *viewerSlot) Failed() {
	v.table.mu.Lock()
	defer v.table.mu.Unlock()
	v.failed++
}

// CountDelivery implements proxy.Ticket.
func (v *viewerSlot) CountDelivery(d proxy.Delivery) { v.deliveries[d].Add(1) }

// CountCached implements proxy.Ticket.
func (v *viewerSlot) CountCached(sent, filled int64) {
	v.cached.Add(sent)
	if filled > 0 {
		v.filled.Add(filled)
	}
}

// Close implements proxy.Ticket. An RTSP slot is freed immediately. An HTTP slot is kept for Options.SessionTimeout if
// any of its requests has succeeded.
func (v *viewerSlot) Close() {
	if v.key != (httpSlotKey{}) {
		v.table.endRequest(v)
		return
	}
	v.table.release(v)
}

// recordSuccess records that a request has succeeded. table.mu must be held.
func (v *viewerSlot) recordSuccess() {
	v.succeeded = true
	v.successorOf = nil
	if v.wantsMedia || !v.playlist {
		v.hasMedia = true
	}
}

// PlayingSince returns when an HTTP viewer was admitted, and whether it has been served media or comes from another
// edge. A manifest is not enough, since the cache may have it without its segments.
func (g *Gate) PlayingSince(v *proxy.Viewer) (since time.Time, isPlaying bool) {
	key := g.identify(v).key
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	p := g.slots.http[key]
	if p == nil {
		return time.Time{}, false
	}
	return p.since, p.hasMedia || p.hasMoved
}

// A connectionTicket is the ticket of a response that lasts as long as its connection. No further request follows, so
// it does not keep the slot for Options.SessionTimeout.
type connectionTicket struct{ proxy.Ticket }

func (connectionTicket) Failed() {}

func (t connectionTicket) Close() {
	t.Ticket.Failed()
	t.Ticket.Close()
}

// A requestTicket is the ticket of a long-lived HTTP request. The viewer's slot keeps a list of these tickets, so that
// the requests can be aborted. Short requests use the slot itself as their ticket, which avoids an allocation.
type requestTicket struct {
	*viewerSlot
	admittedViewer
	prev, next *requestTicket // links in viewerSlot.requests; guarded by the slot table's mutex, like closed
	closed     bool
}

var _ proxy.Ticket = (*requestTicket)(nil)

// ticket returns the ticket for one session or request on the slot.
func (v *viewerSlot) ticket(req admittedViewer) proxy.Ticket {
	if req.served == nil || v.key == (httpSlotKey{}) {
		return v
	}
	t := &requestTicket{viewerSlot: v, admittedViewer: req}
	v.table.mu.Lock()
	defer v.table.mu.Unlock()
	if t.next = v.requests; t.next != nil {
		t.next.prev = t
	}
	v.requests = t
	return t
}

// Close implements proxy.Ticket.
func (t *requestTicket) Close() {
	l := t.viewerSlot.table
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.closed {
		return
	}
	t.closed = true
	if t.next != nil {
		t.next.prev = t.prev
	}
	if t.prev != nil {
		t.prev.next = t.next
	} else {
		t.viewerSlot.requests = t.next
	}
	l.endRequestLocked(t.viewerSlot)
}
