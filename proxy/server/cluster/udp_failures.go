package cluster

import (
	"strings"
	"sync"
	"time"

	"weir/proxy/monitor/alert"
)

// UDP counts as blocked after udpBlockedProbes probes that succeeded only over TCP, each within udpFailureTTL of the
// one before. A lost datagram or a paused node causes one such probe.
const (
	udpBlockedProbes = 5
	udpFailureTTL    = time.Minute
)

// udpFailures counts the gossip probes that succeeded only over TCP. memberlist reports them only in its log.
type udpFailures struct {
	mu          sync.Mutex
	count       int
	first, last time.Time
	instance    string // the target of the last one
}

// parseUDPFailure returns the instance that a line of memberlist's log names, if that line reports such a probe.
func parseUDPFailure(text string) (instance string, ok bool) {
	before, _, ok := strings.Cut(text, " over TCP but UDP probes failed")
	return strings.TrimPrefix(before, "Was able to connect to "), ok
}

// record counts a probe, and reports whether UDP has just begun to count as blocked.
func (f *udpFailures) record(instance string, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.last) > udpFailureTTL {
		f.count = 0
		f.first = now
	}
	f.count++
	f.last = now
	f.instance = instance
	return f.count == udpBlockedProbes
}

func (f *udpFailures) alerts(now time.Time) []alert.Alert {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count < udpBlockedProbes || now.Sub(f.last) > udpFailureTTL {
		return nil
	}
	return []alert.Alert{{Kind: alert.GossipBlocked, Message: udpBlockedMessage(f.instance), Since: f.first}}
}

func udpBlockedMessage(instance string) string {
	name := instance[:max(0, strings.LastIndexByte(instance, '-'))] // see Identity.instanceName
	return "node " + name + " answers gossip over TCP, but not over UDP; open the port of -cluster.listen for UDP " +
		"between all nodes"
}
