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
	recheckInterval = 3 * time.Second
	// reviewed is how many are looked at without letting others to the ledger. It takes 0.2 ms.
	recheckBatchSize = 1024
)

// A guest is who asked, and what they are served.
type requester struct {
	addr        netip.Addr    // as it is, where identity.client may be a network
	altAddr     *netip.Addr   // proxy.Viewer.Otherwise
	inUsersFile bool          // grant.listed
	served      proxy.Stopper // nil for what is over at once, and for a place over HTTP
}

func newRequester(ctx context.Context, v *proxy.Viewer) requester {
	c, ok := v.Grant.(*credentials.Grant)
	return requester{addr: v.Addr.Addr(), altAddr: v.Otherwise, inUsersFile: ok && c.Listed, served: proxy.StopperFrom(ctx)}
}

// stays reports whether a guest may go on: an address that is denied may not, nor one that an operator has
// banned, nor a user who is not in the file any more. Limits, and credentials that are over, are asked about only when something begins.
func (g *Gate) isStillAllowed(w *requester, subject string) bool {
	r := g.policy()
	for _, a := range []*netip.Addr{&w.addr, w.altAddr} {
		if a != nil && (r.acl.check(*a) != nil || g.manualBans.check(*a) != nil) {
			return false
		}
	}
	return !w.inUsersFile || r.credentials.HasUser(subject)
}

// review ends what is served to those who may not stay. What is still there the next time is ended again.
func (g *Gate) recheckViewers() {
	n := 0
	for left := g.slots.len(); left > 0; left -= recheckBatchSize {
		served := g.slots.recheckBatch(left, g.isStillAllowed)
		for _, s := range served {
			s.End()
		}
		n += len(served)
	}
	if n > 0 {
		g.log.Info("viewers ended who may not stay", zap.Int("connections", n))
	}
}

func (l *slotTable) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.slots)
}

// leaving looks at the last of the first n places. Those without an open request it takes out, for the others it returns
// what is to be ended. Places that go are filled from the end, which was looked at before.
func (l *slotTable) recheckBatch(n int, isAllowed func(w *requester, subject string) bool) (served []proxy.Stopper) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = min(n, len(l.slots))
	for _, p := range slices.Backward(l.slots[max(n-recheckBatchSize, 0):n]) {
		for v := p.requests; v != nil; v = v.next {
			if !isAllowed(&v.requester, p.subject) {
				served = append(served, v.served)
			}
		}
		switch {
		case p.key != (httpSlotKey{}) && p.open > 0, isAllowed(&p.requester, p.subject):
		case p.key != (httpSlotKey{}):
			l.remove(p)
		case p.served != nil:
			served = append(served, p.served)
		}
	}
	return served
}
