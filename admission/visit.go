package admission

import "weir/proxy"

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
