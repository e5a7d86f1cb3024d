package admission

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"
	"time"
)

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
