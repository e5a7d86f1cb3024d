package admission

import (
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gaissmai/bart"

	"weir/proxy"
)

const (
	// maxOrdered is how many bans an operator may order: more belong in a file for Options.Deny.
	maxManualBans = 10_000
	// longestOrdered is for how long, at most.
	maxManualBanDuration = 365 * 24 * time.Hour
)

// ordered are the bans that an operator has ordered, of addresses and networks. They are
// apart from bans, since they need no -admission.ban, and end those who are in.
type manualBans struct {
	exempt *exemptAddrs
	table  atomic.Pointer[bart.Table[*manualBan]] // never changed; nil: there are none, which costs nothing

	mu sync.Mutex // held to replace it
}

// An order is never changed.
type manualBan struct {
	until   time.Time
	refusal *proxy.Refusal
}

// check is nil for an address that no operator has banned. It allocates nothing.
func (b *manualBans) check(a netip.Addr) error {
	t := b.table.Load()
	if t == nil {
		return nil
	}
	if o, ok := t.Lookup(a.Unmap()); ok && !b.exempt.contains(a) {
		return o.refusal
	}
	return nil
}

// add bans a prefix, or changes for how long.
func (b *manualBans) add(p netip.Prefix, d time.Duration, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := &bart.Table[*manualBan]{}
	if old := b.table.Load(); old != nil {
		t = old.Clone()
	}
	if _, known := t.Get(p); !known && t.Size() >= maxManualBans {
		return errors.New("there are too many bans: write addresses into a file for -admission.deny")
	}
	t.Insert(p, &manualBan{now.Add(d), &proxy.Refusal{Reason: proxy.Banned, RetryAfter: min(d, maxBanDuration), Err: errors.New("an operator has banned the address")}})
	b.table.Store(t)
	return nil
}

// lift ends the ban of a prefix, and reports whether there was one.
func (b *manualBans) lift(p netip.Prefix) bool {
	return b.deleteFunc(func(q netip.Prefix, _ *manualBan) bool { return p == q }) > 0
}

// expire takes out the bans that are over.
func (b *manualBans) expire(now time.Time) {
	b.deleteFunc(func(_ netip.Prefix, o *manualBan) bool { return !now.Before(o.until) })
}

// drop takes out the bans that does says yes to, and returns how many those were.
func (b *manualBans) deleteFunc(does func(netip.Prefix, *manualBan) bool) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.table.Load()
	if old == nil {
		return 0
	}
	var over []netip.Prefix
	for p, o := range old.All() {
		if does(p, o) {
			over = append(over, p)
		}
	}
	if len(over) == 0 {
		return 0
	}
	left := old.Clone()
	for _, p := range over {
		left.Delete(p)
	}
	if left.Size() == 0 {
		left = nil
	}
	b.table.Store(left)
	return len(over)
}

// list returns at most limit of them, by address.
func (b *manualBans) list(limit int, now time.Time) (list []banStatus, more bool) {
	t := b.table.Load()
	if t == nil {
		return nil, false
	}
	for p, o := range t.AllSorted() {
		if len(list) == limit {
			return list, true
		}
		list = append(list, banStatus{Address: formatPrefix(p), Left: o.until.Sub(now).Seconds(), By: "operator"})
	}
	return list, false
}

// shownPrefix is a prefix as operators write it.
func formatPrefix(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}
