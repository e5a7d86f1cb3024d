package admission

import (
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
)

const (
	offenseWindow    = time.Minute    // within which offences add up
	firstBanDuration = time.Minute    // each further one is twice as long
	maxBanDuration   = time.Hour      // of all bans
	banHistoryTTL    = 24 * time.Hour // without another: the next is a first one again
	retryAfterStep   = 10 * time.Second
	maxBans          = 1 << 16 // and as many addresses that are watched: 26 MB together at most
)

// bans shut out addresses that offend too often. Nil bans nobody.
//
// Those who are or were banned have a table apart from those who are watched:
// otherwise whoever has many addresses could wash a ban away with them.
type banTable struct {
	limit  float64
	exempt *exemptAddrs
	log    *zap.Logger
	// What check returns, by how long the ban still lasts; shared, so never to
	// be changed.
	refusals [maxBanDuration / retryAfterStep]proxy.Refusal

	mu        sync.Mutex
	offenders *simplelru.LRU[netip.Addr, offenseCounter]
	banned    *simplelru.LRU[netip.Addr, ban]
	changed   bool // what is to be told of it

	remote atomic.Pointer[remoteBans] // what other edges have told; never nil
}

// A ban stays in its table after its end, for the length of the next.
type ban struct {
	until      time.Time
	times      int
	fromRemote bool // it would not have come about but for another edge's word
}

// newBans bans after limit offences within a minute, and nobody if it is zero; never
// the spared.
func newBans(limit int, exempt *exemptAddrs, log *zap.Logger) *banTable {
	if limit == 0 {
		return nil
	}
	b := &banTable{limit: float64(limit), exempt: exempt, log: log}
	b.remote.Store(&remoteBans{})
	msg := errors.New("address is banned")
	for i := range b.refusals {
		b.refusals[i] = proxy.Refusal{Reason: proxy.Banned, RetryAfter: time.Duration(i+1) * retryAfterStep, Err: msg}
	}
	b.offenders, _ = simplelru.NewLRU[netip.Addr, offenseCounter](maxBans, nil) // fails only for a size of 0
	b.banned, _ = simplelru.NewLRU[netip.Addr, ban](maxBans, nil)
	return b
}

// check is nil for an address that is not banned. It allocates nothing.
func (b *banTable) check(a netip.Addr, now time.Time) error {
	if b == nil {
		return nil
	}
	left := b.remaining(addresses.Client(a), now)
	if left <= 0 || b.exempt.contains(a) { // somebody else in its /64 may be banned
		return nil
	}
	i := min(int((left-1)/retryAfterStep), len(b.refusals)-1)
	return &b.refusals[i]
}

// left is how long the ban of c still lasts.
func (b *banTable) remaining(c netip.Addr, now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ban, ok := b.banned.Peek(c); ok {
		return ban.until.Sub(now)
	}
	return 0
}

// offend counts bad credentials and malformed requests; other reasons for a no
// are not the viewer's fault. What is done while banned does not count: it comes
// over connections that were open before.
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

// count counts an offence, and returns the ban if that was the last straw. Of who
// is banned elsewhere half as much is enough.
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

// next is the ban after b, which is the zero ban if there was none.
func (b ban) next(now time.Time) ban {
	if now.Sub(b.until) >= banHistoryTTL {
		b.times = 0
	}
	d := maxBanDuration
	if b.times < 6 { // 64 minutes are more than the longest
		d = firstBanDuration << b.times
	}
	return ban{until: now.Add(d), times: b.times + 1}
}

// len is how many addresses are banned now, and how many others are remembered
// for what they did.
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

// A score counts offences. It decays over a minute: those of the minute before
// the one that start begins count less and less while it passes. The first
// minute counts in full, so that limit offences within it are a ban however
// they are spread.
type offenseCounter struct {
	start             time.Time
	current, previous int32
}

func (s offenseCounter) add(now time.Time) offenseCounter {
	switch d := now.Sub(s.start); {
	case d >= 2*offenseWindow:
		s = offenseCounter{start: now}
	case d >= offenseWindow:
		s = offenseCounter{start: s.start.Add(offenseWindow), previous: s.current}
	}
	s.current++
	return s
}

func (s offenseCounter) sum(now time.Time) float64 {
	left := 1 - float64(now.Sub(s.start))/float64(offenseWindow)
	return float64(s.current) + float64(s.previous)*max(left, 0)
}
