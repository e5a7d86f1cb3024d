package admission

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/admission/credentials"
	"weir/proxy"
)

const (
	// reviewEvery is how often those who are in are looked at. What an operator has changed is known
	// a second later, and a viewer who was about to come in is found the next time: 7 s together.
	reviewEvery = 3 * time.Second
	// reviewed is how many are looked at without letting others to the ledger. It takes 0.2 ms.
	reviewed = 1024
)

// A guest is who asked, and what they are served.
type guest struct {
	addr      netip.Addr    // as it is, where identity.client may be a network
	otherwise *netip.Addr   // proxy.Viewer.Otherwise
	listed    bool          // grant.listed
	served    proxy.Stopper // nil for what is over at once, and for a place over HTTP
}

func guestOf(ctx context.Context, v *proxy.Viewer) guest {
	c, ok := v.Grant.(*credentials.Grant)
	return guest{addr: v.Addr.Addr(), otherwise: v.Otherwise, listed: ok && c.Listed, served: proxy.StopperFrom(ctx)}
}

// stays reports whether a guest may go on: an address that is denied may not, nor one that an operator has
// banned, nor a user who is not in the file any more. Limits, and credentials that are over, are asked about only when something begins.
func (g *Gate) stays(w *guest, subject string) bool {
	r := g.rules()
	for _, a := range []*netip.Addr{&w.addr, w.otherwise} {
		if a != nil && (r.lists.check(*a) != nil || g.ordered.check(*a) != nil) {
			return false
		}
	}
	return !w.listed || r.credentials.Has(subject)
}

// review ends what is served to those who may not stay. What is still there the next time is ended again.
func (g *Gate) review() {
	n := 0
	for left := g.ledger.len(); left > 0; left -= reviewed {
		ends := g.ledger.leaving(left, g.stays)
		for _, s := range ends {
			s.End()
		}
		n += len(ends)
	}
	if n > 0 {
		g.log.Info("viewers ended who may not stay", zap.Int("connections", n))
	}
}

func (l *ledger) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.places)
}

// leaving looks at the last of the first n places. Those without an open request it takes out, for the others it returns
// what is to be ended. Places that go are filled from the end, which was looked at before.
func (l *ledger) leaving(n int, stays func(w *guest, subject string) bool) (ends []proxy.Stopper) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = min(n, len(l.places))
	for _, p := range slices.Backward(l.places[max(n-reviewed, 0):n]) {
		for v := p.visits; v != nil; v = v.next {
			if !stays(&v.guest, p.subject) {
				ends = append(ends, v.served)
			}
		}
		switch {
		case p.key != (webKey{}) && p.open > 0, stays(&p.guest, p.subject):
		case p.key != (webKey{}):
			l.remove(p)
		case p.served != nil:
			ends = append(ends, p.served)
		}
	}
	return ends
}
