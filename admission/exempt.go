package admission

import (
	"net/netip"

	"github.com/gaissmai/bart"

	"weir/admission/addresses"
)

// spared are the addresses that are not one client's: load balancers, behind which
// are many viewers, and the edges of the cluster, each of which asks for what many
// want. What they do is held against nobody. Nil spares nobody.
type exemptAddrs struct {
	trusted *bart.Lite
	edge    func(netip.Addr) bool // nil: nobody
}

func newExemptAddrs(trusted []netip.Prefix, edge func(netip.Addr) bool) *exemptAddrs {
	return &exemptAddrs{addresses.Table(trusted), edge}
}

// has reports whether an address is spared now: edges come and go.
func (s *exemptAddrs) contains(a netip.Addr) bool {
	if s == nil {
		return false
	}
	a = a.Unmap().WithZone("")
	return s.trusted.Contains(a) || s.edge != nil && s.edge(a)
}
