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

// Edges tell each other whom they have banned. It is a hint and no more: an edge that
// has gone mad must not shut out the world. Who is banned elsewhere and nowhere else
// seen offending comes in as before; if he offends here too, half as much of it gets
// him banned. The spared are never banned, whatever is told.
const (
	bansTopic           = "admission.bans"
	bansTTL             = 90 * time.Second
	bansRefreshInterval = 30 * time.Second // if there are any
	bansMinInterval     = 5 * time.Second  // after the last time, if there are others: who is attacked by many should not fill the gossip
	maxRemoteBans       = 1 << 16          // 8 MB at most, twice that while they are replaced; what more is told is not heard
)

// hints are the clients that other edges have banned. They are replaced, never
// changed.
type remoteBans map[netip.Addr]remoteBan

type remoteBan struct {
	until time.Time // the last of their bans
	edges int
}

// elsewhere is how many other edges have banned a client.
func (b *banTable) remoteBanCount(c netip.Addr, now time.Time) int {
	if h := (*b.remote.Load())[c]; now.Before(h.until) {
		return h.edges
	}
	return 0
}

// hinted is how many clients other edges have banned.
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

// share tells and listens once a second until ctx is done.
func (b *banTable) gossip(ctx context.Context, peers proxy.Peers, boot uint64) {
	if b == nil {
		return
	}
	s := &banGossiper{bans: b, peers: peers, boot: boot, received: map[string]receivedBans{}}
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

// A banSharer is what share remembers; one goroutine's.
type banGossiper struct {
	bans        *banTable
	peers       proxy.Peers
	boot        uint64
	publishedAt time.Time // when it told last
	hadBans     bool      // it told of any then
	received    map[string]receivedBans
}

// heardBans are what a node told last. What is left of a ban is as of when it was
// heard: clocks need not agree.
type receivedBans struct {
	body string
	at   time.Time
	bans []gossipBan
}

func (s *banGossiper) publish(now time.Time) {
	since := now.Sub(s.publishedAt)
	if !(s.bans.hasChanged() && since >= bansMinInterval || s.hadBans && since >= bansRefreshInterval) {
		return
	}
	bans := s.bans.snapshot(now)
	s.peers.Tell(bansTopic, encodeBans(s.boot, bans), bansTTL)
	s.publishedAt, s.hadBans = now, len(bans) > 0
}

func (b *banTable) hasChanged() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// listen takes what is new, and forgets what is told no more. The peers bound how
// much that may be.
func (s *banGossiper) receive(now time.Time) {
	all, changed := map[string]receivedBans{}, false
	for name, b := range s.peers.Told(bansTopic) {
		h := s.received[name]
		if h.at.IsZero() || h.body != string(b) {
			changed = true
			h = receivedBans{body: string(b), at: now}
			if boot, bans, ok := decodeBans(b); ok && boot != s.boot {
				h.bans = bans
			}
		}
		all[name] = h
	}
	if changed || len(all) != len(s.received) {
		s.received = all
		s.bans.setRemote(all)
	}
}

// hear makes the hints what has been heard.
func (b *banTable) setRemote(all map[string]receivedBans) {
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
			now[t.client] = remoteBan{until, old.edges + 1}
		}
	}
	b.remote.Store(&now)
}

// A message of bans on the wire, all big endian: version, boot, how many of IPv4, and
// then for each of those four bytes of address, for each /64 of IPv6 the first eight,
// and behind each the seconds that are left. The order is by what is left, the
// longest first, in each of both.
const (
	bansVersion   = 1
	bansHeaderLen = 1 + 8 + 1
	ban4Len       = 4 + 2
	ban6Len       = 8 + 2
	maxGossipBans = (maxGossipSize - bansHeaderLen) / ban4Len
)

// The number of those of IPv4 fits into its byte.
const _ = uint(255 - maxGossipBans)

// A toldBan is one as it is told.
type gossipBan struct {
	client    netip.Addr
	remaining uint16 // in seconds
}

// told are the bans that others are to hear of, the longest first, as many as fit. It
// is not those that came about by what others had told: two edges would keep each
// other's alive.
func (b *banTable) snapshot(now time.Time) []gossipBan {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed = false
	top := make([]gossipBan, 0, maxGossipBans)
	for _, c := range slices.Backward(b.banned.Keys()) {
		ban, _ := b.banned.Peek(c)
		if left := ban.until.Sub(now); left > 0 && !ban.fromRemote {
			seconds := uint16((left + time.Second - 1) / time.Second)
			top = insertTop(top, gossipBan{c, seconds}, compareRemaining)
		}
	}
	return top
}

func compareRemaining(a, b gossipBan) int { return cmp.Compare(b.remaining, a.remaining) }

// encodeBans leaves out what does not fit.
func encodeBans(boot uint64, bans []gossipBan) []byte {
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

// decodeBans reads a message, all of it or nothing: no edge tells of bans that are
// over, or longer than any, or twice of one.
func decodeBans(b []byte) (boot uint64, bans []gossipBan, ok bool) {
	if len(b) < bansHeaderLen || len(b) > maxGossipSize || b[0] != bansVersion {
		return 0, nil, false
	}
	boot, four := binary.BigEndian.Uint64(b[1:]), ban4Len*int(b[9])
	b = b[bansHeaderLen:]
	if four > len(b) || (len(b)-four)%ban6Len != 0 {
		return 0, nil, false
	}
	for e := range slices.Chunk(b[:four], ban4Len) {
		bans = append(bans, gossipBan{netip.AddrFrom4([4]byte(e)), binary.BigEndian.Uint16(e[4:])})
	}
	for e := range slices.Chunk(b[four:], ban6Len) {
		bans = append(bans, gossipBan{netip.AddrFrom16([16]byte(append(e[:8:8], make([]byte, 8)...))), binary.BigEndian.Uint16(e[8:])})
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
