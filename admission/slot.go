package admission

import (
	"net/netip"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A place is one viewer who is in: a session over RTSP, or over HTTP a client on
// a stream, whose requests share it. It is their proxy.Ticket.
type slot struct {
	table *slotTable
	viewerIdentity
	requester // over HTTP the one who came first
	id        uint64
	since     time.Time
	sent      atomic.Int64 // bytes since the last sample

	// The ledger's mutex guards the rest.
	released   bool
	total      int64         // bytes until the last sample
	reserved   proxy.BitRate // what is set aside for it
	estimated  bool          // which is not known, but what others need, or assumed
	meter      bitrateMeter
	requests   *requestTicket // of the requests over HTTP that last; the others are only counted
	open       int            // requests over HTTP being answered
	failed     int            // of them, with an error
	succeeded  bool           // one was answered well
	seen       time.Time      // when the last of them ended
	prev, next *slot          // of the ledger's list of idle ones, the one seen last first; nil while requests are open
	index      int            // in the ledger's places
}

// An identity is what a viewer is counted by.
type viewerIdentity struct {
	// download says that over HTTP no playlist and no segment was asked for yet, only
	// files; in a place, the ledger's mutex guards it and rate.
	download bool
	playlist bool        // a playlist or manifest has been requested; guarded like download
	key      httpSlotKey // over HTTP; zero over RTSP
	client   netip.Addr  // as client makes it
	stream   string
	subject,
	class string
	max  int           // places that the subject may have by its credentials; 0 for no limit
	rate proxy.BitRate // what the stream is known to need; 0 if it is not
}

// A webKey tells viewers over HTTP apart: by their address, and their subject if
// they have one, as many may share either.
type httpSlotKey struct {
	addr            netip.Addr
	subject, stream string
	query           uint64 // hash of proxy.Route.Query; 0 for none
}

var _ proxy.Ticket = (*slot)(nil)

// Declare implements proxy.Ticket. What is not known, 0, is taken to be what
// others on the stream need.
func (p *slot) Declare(rate proxy.BitRate) error { return p.table.declare(p, rate) }

// Sent implements proxy.Ticket.
func (p *slot) Sent(n int) { p.sent.Add(int64(n)) }

// Failed implements proxy.Ticket.
func (p *slot) Failed() {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.failed++
}

// Close implements proxy.Ticket. A session has gone then; a viewer over HTTP is
// one for a while longer, if he ever got an answer that was no error.
func (p *slot) Close() {
	if p.key != (httpSlotKey{}) {
		p.table.endRequest(p)
		return
	}
	p.table.release(p)
}

// A continuousTicket is the ticket of a response that lasts as long as its connection. No further request follows, so
// it does not keep the slot for Options.Window.
type continuousTicket struct{ proxy.Ticket }

func (continuousTicket) Failed() {}

func (t continuousTicket) Close() {
	t.Ticket.Failed()
	t.Ticket.Close()
}

// free is the ticket of those who are not counted.
type unlimitedTicket struct{}

func (unlimitedTicket) Declare(proxy.BitRate) error { return nil }
func (unlimitedTicket) Sent(int)                    {}
func (unlimitedTicket) Failed()                     {}
func (unlimitedTicket) Close()                      {}

// A visit is the ticket of a request over HTTP that may last. The place knows it by that, and can end
// it; others share the place itself, which costs less.
type requestTicket struct {
	*slot
	requester
	prev, next *requestTicket // of the place's, guarded by the ledger's mutex
	closed     bool           // likewise
}

var _ proxy.Ticket = (*requestTicket)(nil)

// ticket is what a viewer holds who has this place.
func (p *slot) ticket(client requester) proxy.Ticket {
	if client.served == nil || p.key == (httpSlotKey{}) {
		return p
	}
	t := &requestTicket{slot: p, requester: client}
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if t.next = p.requests; t.next != nil {
		t.next.prev = t
	}
	p.requests = t
	return t
}

// Close implements proxy.Ticket.
func (t *requestTicket) Close() {
	l := t.slot.table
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
		t.slot.requests = t.next
	}
	l.endRequestLocked(t.slot)
}
