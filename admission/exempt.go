package admission

import (
	"net/netip"

	"github.com/gaissmai/bart"

	"weir/admission/addresses"
)

// limitExemptAddrs is the set of addresses that carry many viewers' traffic: trusted proxies and other edges. They are
// exempt from bans and per-client connection limits. A nil set is empty.
type limitExemptAddrs struct {
	trusted *bart.Lite
	edge    func(netip.Addr) bool // may be nil
}

func newLimitExemptAddrs(trusted []netip.Prefix, edge func(netip.Addr) bool) *limitExemptAddrs {
	return &limitExemptAddrs{addresses.Table(trusted), edge}
}

// contains reports whether an address is currently exempt. Cluster membership can change at any time.
func (l *limitExemptAddrs) contains(a netip.Addr) bool {
	if l == nil {
		return false
	}
	a = a.Unmap().WithZone("")
	return l.trusted.Contains(a) || l.edge != nil && l.edge(a)
}
