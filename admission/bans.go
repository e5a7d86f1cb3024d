package admission

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

const (
	offenseWindow    = time.Minute // period over which offenses add up
	firstBanDuration = time.Minute // doubles with each repeated ban
	maxBanDuration   = time.Hour
	banHistoryTTL    = 24 * time.Hour // after this long without a ban, the next one counts as the first
	retryAfterStep   = 10 * time.Second
	maxBans          = 1 << 16 // size of each of the two LRU tables; 26 MB in total
)

// A banTable bans addresses that commit too many offenses, such as failed logins. A nil table bans no address.
//
// Bans and offense counts are kept in separate LRU tables. Otherwise an attacker with many addresses could evict a ban
// by offending once from each.
type banTable struct {
	limit  float64
	exempt *limitExemptAddrs
	log    *zap.Logger
	// refusals are the preallocated results of check, indexed by the remaining ban time. They are read-only.
	refusals [maxBanDuration / retryAfterStep]proxy.Refusal

	mu        sync.Mutex
	offenders simplelru.LRUCache[netip.Addr, offenseCounter]
	banned    *simplelru.LRU[netip.Addr, ban] // an interface would add 15% to the check of every request
	changed   bool                            // bans have changed since they were last gossiped

	remote atomic.Pointer[remoteBans] // bans reported by other edges; never nil
}

// A ban is the latest ban of an address. It is kept after it expires, to determine the duration of the next one.
type ban struct {
	until      time.Time
	times      int
	fromRemote bool // triggered at the halved threshold, because another edge had banned the address
}

// newBanTable returns a table that bans an address after limit offenses within a minute, or nil if limit is 0. Exempt
// addresses are never banned.
func newBanTable(limit int, exempt *limitExemptAddrs, log *zap.Logger) *banTable {
	if limit == 0 {
		return nil
	}
	b := &banTable{limit: float64(limit), exempt: exempt, log: log}
	b.remote.Store(&remoteBans{})
	msg := outcome.AdmissionError("address is banned")
	for i := range b.refusals {
		b.refusals[i] = proxy.Refusal{Reason: proxy.Banned, RetryAfter: time.Duration(i+1) * retryAfterStep, Err: msg}
	}
	b.offenders, _ = simplelru.NewLRU[netip.Addr, offenseCounter](maxBans, nil) // fails only for size 0
	b.banned, _ = simplelru.NewLRU[netip.Addr, ban](maxBans, nil)
	return b
}

// check returns a refusal if the address is banned. It does not allocate.
func (b *banTable) check(a netip.Addr, now time.Time) error {
	if b == nil {
		return nil
	}
	left := b.remaining(addresses.Client(a), now)
	if left <= 0 || b.exempt.contains(a) { // an exempt address may share its /64 with a banned one
		return nil
	}
	i := min(int((left-1)/retryAfterStep), len(b.refusals)-1)
	return &b.refusals[i]
}

// remaining returns the time until the ban of client c expires. It is zero or negative if c is not banned.
func (b *banTable) remaining(c netip.Addr, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ban, ok := b.banned.Peek(c); ok {
		return ban.until.Sub(now)
	}
	return 0
}

// recordOffense counts a refusal against an address. Only invalid credentials and malformed requests count, because
// other refusals are not the client's fault. Offenses during a ban are ignored: they arrive on connections that were
// already open.
func (b *banTable) recordOffense(a netip.Addr, r proxy.Reason, now time.Time) {
	if b == nil || r != proxy.Unauthorized && r != proxy.BadRequest || !a.IsValid() || b.exempt.contains(a) {
		return
	}
	c := addresses.Client(a)
	ban := b.countOffense(c, now)
	if ban == nil {
		return
	}
	where := netip.PrefixFrom(c, min(c.BitLen(), 64))
	b.log.Info("address banned", zap.Stringer("address", where), zap.Duration("for", ban.until.Sub(now)),
		zap.Int("times", ban.times), zap.String("last", string(r)), zap.Int("elsewhere", b.remoteBanCount(c, now)))
}

// countOffense counts one offense and returns the ban that it triggers, or nil. The threshold is halved for a client
// that another edge has banned.
func (b *banTable) countOffense(c netip.Addr, now time.Time) *ban {
	b.mu.Lock()
	defer b.mu.Unlock()
	old, _ := b.banned.Peek(c)
	if now.Before(old.until) {
		return nil
	}
	s, _ := b.offenders.Peek(c)
	s = s.add(now)
	own := s.sum(now) >= b.limit
	if !own && (s.sum(now) < b.limit/2 || b.remoteBanCount(c, now) == 0) {
		b.offenders.Add(c, s)
		return nil
	}
	b.offenders.Remove(c)
	next := old.next(now)
	next.fromRemote = !own
	b.banned.Add(c, next)
	b.changed = b.changed || own
	return &next
}

// next returns the ban for a client that offends again after the ban b. Repeated bans double in length, up to
// maxBanDuration. b is zero if the client has not been banned before.
func (b ban) next(now time.Time) ban {
	if now.Sub(b.until) >= banHistoryTTL {
		b.times = 0
	}
	d := maxBanDuration
	if b.times < 6 { // 1<<6 minutes would exceed maxBanDuration
		d = firstBanDuration << b.times
	}
	return ban{until: now.Add(d), times: b.times + 1}
}

// len returns the number of addresses that are only being tracked, and the number that are currently banned.
func (b *banTable) len() (watched, banned int) {
	if b == nil {
		return 0, 0
	}
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, ban := range b.banned.Values() {
		if now.Before(ban.until) {
			banned++
		}
	}
	return b.offenders.Len() + b.banned.Len() - banned, banned
}

// An offenseCounter is a sliding-window counter. Offenses in the current one-minute window count in full, so a burst
// always reaches the limit. The weight of the previous window falls linearly to zero.
type offenseCounter struct {
	start             time.Time
	current, previous int32
}

func (c offenseCounter) add(now time.Time) offenseCounter {
	switch d := now.Sub(c.start); {
	case d >= 2*offenseWindow:
		c = offenseCounter{start: now}
	case d >= offenseWindow:
		c = offenseCounter{start: c.start.Add(offenseWindow), previous: c.current}
	}
	c.current++
	return c
}

func (c offenseCounter) sum(now time.Time) float64 {
	left := 1 - float64(now.Sub(c.start))/float64(offenseWindow)
	return float64(c.current) + float64(c.previous)*max(left, 0)
}
