package admission

import (
	"cmp"
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"weir/proxy"
)

// Edges gossip their bans. A remote ban is only a hint, so that one faulty edge cannot lock out every client: it halves
// the number of offenses that lead to a local ban. Exempt addresses are never banned.
const (
	bansTopic           = "admission.bans"
	bansTTL             = 90 * time.Second
	bansRefreshInterval = 30 * time.Second // republish interval while any ban is active
	bansMinInterval     = 5 * time.Second  // minimum time between messages, so that an attack cannot flood the gossip
	maxRemoteBans       = 1 << 16          // 8 MB, or twice that during a swap; further remote bans are ignored
)

// remoteBans maps clients to their bans on other edges. The map is immutable and replaced as a whole.
type remoteBans map[netip.Addr]remoteBanSummary

// remoteBanSummary summarizes one client's bans on other edges.
type remoteBanSummary struct {
	until time.Time // latest expiry among those edges
	edges int
}

// remoteBanCount returns the number of other edges that have banned client c.
func (b *banTable) remoteBanCount(c netip.Addr, now time.Time) int {
	if h := (*b.remote.Load())[c]; now.Before(h.until) {
		return h.edges
	}
	return 0
}

// remoteLen returns the number of clients that other edges have banned.
func (b *banTable) remoteLen(now time.Time) (n int) {
	if b == nil {
		return 0
	}
	for _, h := range *b.remote.Load() {
		if now.Before(h.until) {
			n++
		}
	}
	return n
}

// gossip publishes local bans and receives remote ones once a second, until ctx is done.
func (b *banTable) gossip(ctx context.Context, peers proxy.Peers, boot uint64) {
	if b == nil {
		return
	}
	s := &banGossiper{bans: b, peers: peers, boot: boot, received: map[string]peerBanMessage{}}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		now := time.Now()
		s.publish(now)
		s.receive(now)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// A banGossiper holds the state of banTable.gossip. It is used by one goroutine.
type banGossiper struct {
	bans        *banTable
	peers       proxy.Peers
	boot        uint64
	publishedAt time.Time
	hadBans     bool // the last message listed at least one ban
	received    map[string]peerBanMessage
}

// peerBanMessage is the last ban message of one node. Remaining times are relative to its arrival, so clocks need not
// be synchronized.
type peerBanMessage struct {
	body string
	at   time.Time
	bans []banMessageEntry
}

func (g *banGossiper) publish(now time.Time) {
	since := now.Sub(g.publishedAt)
	if !(g.bans.hasChanged() && since >= bansMinInterval || g.hadBans && since >= bansRefreshInterval) {
		return
	}
	bans := g.bans.snapshot(now)
	g.peers.Tell(bansTopic, encodeBans(g.boot, bans), bansTTL)
	g.publishedAt, g.hadBans = now, len(bans) > 0
}

func (b *banTable) hasChanged() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// receive decodes the ban messages of other nodes that have changed, and forgets those of nodes that have stopped
// publishing. Package cluster limits the number of messages.
func (g *banGossiper) receive(now time.Time) {
	all, changed := map[string]peerBanMessage{}, false
	for name, b := range g.peers.Told(bansTopic) {
		h := g.received[name]
		if h.at.IsZero() || h.body != string(b) {
			changed = true
			h = peerBanMessage{body: string(b), at: now}
			if boot, bans, ok := decodeBans(b); ok && boot != g.boot {
				h.bans = bans
			}
		}
		all[name] = h
	}
	if changed || len(all) != len(g.received) {
		g.received = all
		g.bans.setRemote(all)
	}
}

// setRemote merges the messages of all nodes into b.remote.
func (b *banTable) setRemote(all map[string]peerBanMessage) {
	now := remoteBans{}
	for _, h := range all {
		for _, t := range h.bans {
			old, known := now[t.client]
			if !known && len(now) == maxRemoteBans {
				continue
			}
			until := h.at.Add(time.Duration(t.remaining) * time.Second)
			if until.Before(old.until) {
				until = old.until
			}
			now[t.client] = remoteBanSummary{until, old.edges + 1}
		}
	}
	b.remote.Store(&now)
}

// A ban message is big-endian. Its header has the version, the sender's boot ID and the number of IPv4 entries. IPv4
// entries (4 address bytes) come first, then IPv6 entries (the 8 bytes of a /64). Each is followed by the remaining
// seconds in 2 bytes. Both groups are sorted by remaining time, longest first.
const (
	bansVersion   = 1
	bansHeaderLen = 1 + 8 + 1
	ban4Len       = 4 + 2
	ban6Len       = 8 + 2
	maxGossipBans = (maxGossipSize - bansHeaderLen) / ban4Len
)

// Compile-time check that the number of IPv4 entries fits in one byte.
const _ = uint(255 - maxGossipBans)

// A banMessageEntry is one entry of a ban message.
type banMessageEntry struct {
	client    netip.Addr
	remaining uint16 // seconds
}

// snapshot returns the longest-lasting bans that fit in one gossip message. It omits the bans that were imposed early
// because another edge had banned the client. Otherwise two edges would keep renewing each other's bans.
func (b *banTable) snapshot(now time.Time) []banMessageEntry {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed = false
	top := make([]banMessageEntry, 0, maxGossipBans)
	for _, c := range slices.Backward(b.banned.Keys()) {
		ban, _ := b.banned.Peek(c)
		if left := ban.until.Sub(now); left > 0 && !ban.fromRemote {
			seconds := uint16((left + time.Second - 1) / time.Second)
			top = insertTop(top, banMessageEntry{c, seconds}, compareRemaining)
		}
	}
	return top
}

func compareRemaining(a, b banMessageEntry) int { return cmp.Compare(b.remaining, a.remaining) }

// encodeBans returns a ban message, dropping the entries that do not fit.
func encodeBans(boot uint64, bans []banMessageEntry) []byte {
	var four, six []byte
	for _, t := range bans {
		a := t.client.AsSlice()
		switch room := maxGossipSize - bansHeaderLen - len(four) - len(six); {
		case len(a) == 4 && room >= ban4Len:
			four = binary.BigEndian.AppendUint16(append(four, a...), t.remaining)
		case len(a) == 16 && room >= ban6Len:
			six = binary.BigEndian.AppendUint16(append(six, a[:8]...), t.remaining)
		}
	}
	b := binary.BigEndian.AppendUint64([]byte{bansVersion}, boot)
	b = append(b, byte(len(four)/ban4Len))
	return append(append(b, four...), six...)
}

// decodeBans parses a ban message. It rejects the whole message if an entry is expired, too long or duplicated.
func decodeBans(b []byte) (boot uint64, bans []banMessageEntry, ok bool) {
	if len(b) < bansHeaderLen || len(b) > maxGossipSize || b[0] != bansVersion {
		return 0, nil, false
	}
	boot, four := binary.BigEndian.Uint64(b[1:]), ban4Len*int(b[9])
	b = b[bansHeaderLen:]
	if four > len(b) || (len(b)-four)%ban6Len != 0 {
		return 0, nil, false
	}
	for e := range slices.Chunk(b[:four], ban4Len) {
		bans = append(bans, banMessageEntry{netip.AddrFrom4([4]byte(e)), binary.BigEndian.Uint16(e[4:])})
	}
	for e := range slices.Chunk(b[four:], ban6Len) {
		bans = append(bans, banMessageEntry{
			netip.AddrFrom16([16]byte(append(e[:8:8], make([]byte, 8)...))), binary.BigEndian.Uint16(e[8:]),
		})
	}
	seen := map[netip.Addr]bool{}
	for _, t := range bans {
		if t.remaining == 0 || time.Duration(t.remaining)*time.Second > maxBanDuration || seen[t.client] {
			return 0, nil, false
		}
		seen[t.client] = true
	}
	return boot, bans, true
}
