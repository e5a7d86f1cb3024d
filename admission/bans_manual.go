package admission

import (
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gaissmai/bart"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

const (
	// maxManualBans bounds the bans added through the admin API. Longer lists belong in an Options.Deny file.
	maxManualBans        = 10_000
	maxManualBanDuration = 365 * 24 * time.Hour
)

// manualBans holds the addresses and prefixes that an operator has banned through the admin API. Unlike automatic bans,
// they work without -admission.ban and also disconnect admitted viewers.
type manualBans struct {
	exempt *limitExemptAddrs
	table  atomic.Pointer[bart.Table[*manualBan]] // copy-on-write; nil when empty

	mu sync.Mutex // serializes updates of table
}

// A manualBan is one entry of manualBans. It is immutable.
type manualBan struct {
	until   time.Time
	refusal *proxy.Refusal
}

// check returns a refusal if an operator has banned the address. It does not allocate.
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

// add bans a prefix for d, replacing any existing ban of it.
func (b *manualBans) add(p netip.Prefix, d time.Duration, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.current()
	if _, known := t.Get(p); !known && t.Size() >= maxManualBans {
		return errors.New("too many bans; list the addresses in a file for -admission.deny")
	}
	b.table.Store(t.InsertPersist(p, newManualBan(d, now)))
	return nil
}

// current returns the table, which must not be modified.
func (b *manualBans) current() *bart.Table[*manualBan] {
	if t := b.table.Load(); t != nil {
		return t
	}
	return &bart.Table[*manualBan]{}
}

func newManualBan(d time.Duration, now time.Time) *manualBan {
	return &manualBan{now.Add(d), &proxy.Refusal{
		Reason: proxy.Banned, RetryAfter: min(d, maxBanDuration),
		Err: outcome.AdmissionError("address was banned by an operator"),
	}}
}

// update sets the expiry times of many bans at once. A time that has passed lifts the ban. The caller bounds them.
func (b *manualBans) update(bans map[netip.Prefix]time.Time, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.current()
	for p, until := range bans {
		if until.After(now) {
			t = t.InsertPersist(p, newManualBan(until.Sub(now), now))
		} else {
			t = t.DeletePersist(p)
		}
	}
	if t.Size() == 0 {
		t = nil
	}
	b.table.Store(t)
}

// lift removes the ban of a prefix, and reports whether there was one.
func (b *manualBans) lift(p netip.Prefix) bool {
	return b.deleteFunc(func(q netip.Prefix, _ *manualBan) bool { return p == q }) > 0
}

// expire removes the bans that have expired.
func (b *manualBans) expire(now time.Time) {
	b.deleteFunc(func(_ netip.Prefix, o *manualBan) bool { return !now.Before(o.until) })
}

// deleteFunc removes the bans for which match returns true, and returns their number.
func (b *manualBans) deleteFunc(match func(netip.Prefix, *manualBan) bool) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.table.Load()
	if old == nil {
		return 0
	}
	var over []netip.Prefix
	for p, o := range old.All() {
		if match(p, o) {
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

// list returns up to limit bans, sorted by address, and reports whether there are more.
func (b *manualBans) list(limit int, now time.Time) (list []BanStatus, more bool) {
	t := b.table.Load()
	if t == nil {
		return nil, false
	}
	for p, o := range t.AllSorted() {
		if len(list) == limit {
			return list, true
		}
		list = append(list, BanStatus{Address: formatPrefix(p), Left: o.until.Sub(now).Seconds(), By: "operator"})
	}
	return list, false
}

// formatPrefix formats a prefix for display, without the length if it is a single address.
func formatPrefix(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}
