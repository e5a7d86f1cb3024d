package outcome

import (
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"weir/proxy/monitor/alert"
)

const (
	maxBalancers = 16
	// balancerTTL is how long a client counts for the proxy that has forwarded its request.
	balancerTTL = 10 * time.Minute
)

// sharedAddressSpace is that of RFC 6598, which clouds and VPNs use like a private one.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// A balancerMonitor finds the proxies that forward for several clients, but are not trusted.
type balancerMonitor struct {
	mu      sync.Mutex
	clients map[netip.Addr]map[netip.Addr]time.Time // by proxy; up to minClients each, with their last requests
}

// NoteUntrustedProxy records that a request from an address outside -trusted-proxies has named a client. Public
// addresses are ignored: anyone could otherwise have the edge advise its operator to trust them.
func (r *Recorder) NoteUntrustedProxy(from, client netip.Addr) {
	isInternal := from.IsPrivate() || from.IsLoopback() || sharedAddressSpace.Contains(from)
	if r == nil || !isInternal {
		return
	}
	m := &r.balancers
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clients[from] == nil {
		if len(m.clients) == maxBalancers {
			return
		}
		m.clients[from] = map[netip.Addr]time.Time{}
	}
	clients := m.clients[from]
	clients[client] = time.Now()
	if len(clients) > minClients {
		delete(clients, oldest(clients))
	}
}

func oldest(clients map[netip.Addr]time.Time) (found netip.Addr) {
	for a, at := range clients {
		if !found.IsValid() || at.Before(clients[found]) {
			found = a
		}
	}
	return found
}

// BalancerAlerts is the alert.Source of the load balancers that are missing from -trusted-proxies.
func (r *Recorder) BalancerAlerts() (all []alert.Alert) {
	m := &r.balancers
	m.mu.Lock()
	defer m.mu.Unlock()
	for from, clients := range m.clients {
		maps.DeleteFunc(clients, func(_ netip.Addr, at time.Time) bool { return time.Since(at) > balancerTTL })
		switch len(clients) {
		case 0:
			delete(m.clients, from)
		case minClients:
			all = append(all, alert.Alert{
				Kind: alert.UntrustedProxy, Subject: from.String(), NeedsLog: true,
				Message: fmt.Sprintf("%s forwards for several clients, which limits, bans and logs treat as one; "+
					"if it is your load balancer, add it to -trusted-proxies", from),
			})
		}
	}
	return all
}
