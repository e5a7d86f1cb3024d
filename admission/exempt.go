package admission

import (
	"net/netip"

	"github.com/gaissmai/bart"

	"weir/admission/addresses"
)

// exemptAddrs is the set of addresses that carry many viewers' traffic: trusted proxies and other edges. They are
// exempt from bans and per-client connection limits. A nil set is empty.
type exemptAddrs struct {
	trusted *bart.Lite
	edge    func(netip.Addr) bool // may be nil
}

func newExemptAddrs(trusted []netip.Prefix, edge func(netip.Addr) bool) *exemptAddrs {
	return &exemptAddrs{addresses.Table(trusted), edge}
}

// contains reports whether an address is currently exempt. Cluster membership can change at any time.
func (s *exemptAddrs) contains(a netip.Addr) bool {
	if s == nil {
		return false
	}
	a = a.Unmap().WithZone("")
	return s.trusted.Contains(a) || s.edge != nil && s.edge(a)
}
