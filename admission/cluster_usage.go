package admission

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy"
)

// Each edge gossips its own usage, and every edge adds up the reports of the others. Reports have a single writer, so
// nothing needs merging, and the report of a dead edge ends with its membership. A report is sent only if some edge
// has a limit that needs it, and only when it has changed. Between edges that have a roster, only the bandwidth
// counts, since that has the viewers.
//
// Limits can be exceeded by the viewers that other edges admit while their reports are in transit. That takes
// maxStaleness plus up to a second of gossip, about two seconds in total. Changes too small for early publication (see
// hasDrifted) wait for refreshInterval, about four seconds in total. A starting edge assumes no remote usage until it
// has received reports.
const (
	usageTopic      = "admission"
	publishInterval = time.Second // minimum time between reports
	// refreshInterval is the longest delay of a change. It stays below the three seconds after which package cluster
	// would treat a report as new and transmit it twice as often.
	refreshInterval = 2500 * time.Millisecond
	receiveInterval = time.Second / 4
	maxGossipSize   = 1000 // bytes; the limit of proxy.Peers

	// maxStaleness is the longest time until other edges count a new viewer, apart from gossip latency. It is
	// publishInterval plus one polling interval each for the sender and the receiver.
	maxStaleness = publishInterval + 2*receiveInterval
)

// The kinds of viewer counts in a usage report.
const (
	countByStream byte = iota
	countBySubject
)

// A usageReportKey identifies a stream or user in a usage report by a truncated SHA-256 hash. That keeps long names out
// of the message, and user names private.
type usageReportKey struct {
	kind byte
	hash uint64
}

// A clusterUsage is the sum of the usage reports of all other edges. The zero value describes a standalone node.
type clusterUsage struct {
	edges, viewers int
	need           proxy.BitRate
	counts         map[usageReportKey]int // only the busiest streams and users of each edge
	demand         usageDemand            // of all those edges
}

func (u *clusterUsage) count(of byte, name string) int {
	if len(u.counts) == 0 || name == "" {
		return 0
	}
	return u.counts[usageReportKey{of, hashName(name)}]
}

func hashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

// add adds one usage report, unless it is malformed or this node's own. Implausible numbers are capped, to limit the
// damage that a faulty edge can do.
func (u *clusterUsage) add(b []byte, boot uint64) {
	if len(b) < reportHeaderLen || b[0] != reportVersion || binary.BigEndian.Uint64(b[1:]) == boot {
		return
	}
	u.edges++
	u.viewers += int(min(binary.BigEndian.Uint32(b[9:]), 1<<24))
	u.need += proxy.BitRate(min(binary.BigEndian.Uint64(b[13:]), 1<<42))
	for b = b[reportHeaderLen:]; len(b) >= reportCountLen; b = b[reportCountLen:] {
		if u.counts == nil {
			u.counts = map[usageReportKey]int{}
		}
		u.counts[usageReportKey{b[0], binary.BigEndian.Uint64(b[1:])}] += int(min(binary.BigEndian.Uint32(b[9:]),
			1<<24))
	}
	if len(b) > 0 {
		u.demand |= usageDemand(b[0])
	}
}

// withoutViewers returns a copy of a usage report that has only the bandwidth and the demand.
func withoutViewers(b []byte) []byte {
	if len(b) <= reportHeaderLen {
		return nil
	}
	b = slices.Concat(b[:reportHeaderLen], b[len(b)-1:])
	binary.BigEndian.PutUint32(b[9:], 0)
	return b
}

// gossip publishes and receives usage reports until ctx is done. It then publishes an empty report.
func (st *viewerSlotTable) gossip(ctx context.Context, peers proxy.Peers, boot uint64) {
	t := &usagePublisher{slots: st, peers: peers, boot: boot}
	defer t.publish(&usageReport{})
	tick := time.NewTicker(receiveInterval)
	defer tick.Stop()
	st.receive(peers, boot)
	for {
		t.publishIfDue(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-st.changes:
			t.changed = true
		case <-tick.C:
			st.receive(peers, boot)
		}
	}
}

// receive replaces st.remote with the sum of the other edges' current reports.
func (st *viewerSlotTable) receive(peers proxy.Peers, boot uint64) {
	others := &clusterUsage{}
	var enrolled []string
	if st.roster != nil {
		enrolled = st.roster.Edges()
	}
	for edge, b := range peers.Retained(usageTopic) {
		if slices.Contains(enrolled, edge) {
			b = withoutViewers(b)
		}
		others.add(b, boot)
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	st.remote = others
}
