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
	// recheckInterval is how often admitted viewers are checked against the deny list and the users file. A file change
	// takes effect within 7 s: 1 s to reload the file, plus two intervals for a viewer that was being admitted at that
	// moment.
	recheckInterval = 3 * time.Second
	// recheckBatchSize is the number of slots checked per acquisition of the table's mutex. A batch takes 0.2 ms.
	recheckBatchSize = 1024
)

const maxUserAgent = 160

// An admittedViewer holds what is needed to list an admitted viewer, to recheck it and to disconnect it.
type admittedViewer struct {
	addr        netip.Addr // the full address; viewerIdentity.client may be a /64
	port        uint16
	altAddr     *netip.Addr // from proxy.Viewer.Otherwise
	protocol    string
	user        string        // the requests on a slot for pages may have several
	userAgent   string        // at most maxUserAgent bytes
	inUsersFile bool          // from credentials.Grant.Listed
	tokenID     string        // from credentials.Grant.TokenID
	served      proxy.Stopper // nil for responses that complete immediately, and in an HTTP slot itself
}

func newAdmittedViewer(ctx context.Context, v *proxy.Viewer) admittedViewer {
	c, ok := v.Grant.(*credentials.Grant)
	return admittedViewer{
		addr: v.Addr.Addr(), altAddr: v.Otherwise, inUsersFile: ok && c.Listed, served: proxy.StopperFrom(ctx),
		userAgent: v.UserAgent[:min(len(v.UserAgent), maxUserAgent)], protocol: v.Protocol, tokenID: tokenID(v),
		port: v.Addr.Port(), user: v.Subject,
	}
}

// isStillAllowed reports whether an admitted viewer may stay: its address is neither denied nor manually banned, its
// user still exists, and its token is not revoked. Limits and token expiry apply only at admission.
func (g *Gate) isStillAllowed(w *admittedViewer) bool {
	if !g.IsAddressAllowed(w.addr) || w.altAddr != nil && !g.IsAddressAllowed(*w.altAddr) {
		return false
	}
	if g.tokens.isRevoked(w.tokenID) {
		return false
	}
	return !w.inUsersFile || g.policy().credentials.HasUser(w.user)
}

// IsAddressAllowed reports whether an address is neither denied nor manually banned.
func (g *Gate) IsAddressAllowed(a netip.Addr) bool {
	return g.policy().acl.check(a) == nil && g.manualBans.check(a) == nil
}

// recheckViewers disconnects the viewers that are no longer allowed. If a connection is still open at the next call,
// that call tries again.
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
		g.log.Info("disconnected viewers that are no longer allowed", zap.Int("connections", n))
	}
}

func (st *viewerSlotTable) len() int {
	st.mu.Lock()
	defer st.mu.Unlock()
	return len(st.slots)
}

// recheckBatch checks whether the viewers in the last recheckBatchSize of the first n slots are still allowed. For
// those that are not, it frees idle HTTP slots and returns the sessions and responses that the caller must end.
// Iterating backward is safe because a removed slot is replaced by the last one, which has been checked.
func (st *viewerSlotTable) recheckBatch(n int, isAllowed func(*admittedViewer) bool) (served []proxy.Stopper) {
	st.mu.Lock()
	defer st.mu.Unlock()
	n = min(n, len(st.slots))
	for _, p := range slices.Backward(st.slots[max(n-recheckBatchSize, 0):n]) {
		for v := p.requests; v != nil; v = v.next {
			if !isAllowed(&v.admittedViewer) {
				served = append(served, v.served)
			}
		}
		switch {
		case p.key != (httpSlotKey{}) && p.open > 0, isAllowed(&p.admittedViewer):
		case p.key != (httpSlotKey{}):
			st.remove(p)
		case p.served != nil:
			served = append(served, p.served)
		}
	}
	return served
}
