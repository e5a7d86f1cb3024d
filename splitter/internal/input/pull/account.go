package pull

import (
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/live"
)

const (
	// displaceTimeout is how long after the start of a check the loss of a pull may be its result.
	displaceTimeout = 3 * time.Second
	// maxAccounts limits the origins whose response to checks is remembered.
	maxAccounts = 4096
)

// An accountTable holds what checks have shown about the connections that origins allow. An IPTV account often has
// only one, and either refuses a second or drops the first.
type accountTable struct {
	accepting *hashlru.Map[string, struct{}] // the origins that have accepted a check
	exclusive *hashlru.Map[string, struct{}] // those at which a check has ended a pull

	mu    sync.Mutex
	pulls map[*reconnectSupervisor]*checkedPull
}

// A checkedPull is the current connection of a pull.
type checkedPull struct {
	origin string
	// checkedAt is when the first check at its origin began, unless that has failed. A connection that has outlasted
	// one check is not ended by the next, however closely its end follows that at a busy origin.
	checkedAt time.Time
}

func newAccountTable() *accountTable {
	return &accountTable{
		accepting: hashlru.New[string, struct{}](maxAccounts), exclusive: hashlru.New[string, struct{}](maxAccounts),
		pulls: map[*reconnectSupervisor]*checkedPull{},
	}
}

func (t *accountTable) hasAccepted(origin string) bool {
	_, ok := t.accepting.Get(origin)
	return ok
}

func (t *accountTable) isExclusive(origin string) bool {
	_, ok := t.exclusive.Get(origin)
	return ok
}

// markExclusive ends the checks at an origin, and reports whether that is news.
func (t *accountTable) markExclusive(origin string) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isNew = !t.isExclusive(origin)
	t.exclusive.Add(origin, struct{}{})
	return isNew
}

// addPull records that p has a new connection.
func (t *accountTable) addPull(p *reconnectSupervisor, origin string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pulls[p] = &checkedPull{origin: origin}
}

// removePull forgets the connection of p, and returns its checkedAt.
func (t *accountTable) removePull(p *reconnectSupervisor) (checkedAt time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pull := t.pulls[p]; pull != nil {
		checkedAt = pull.checkedAt
	}
	delete(t.pulls, p)
	return checkedAt
}

// beginCheck records a check at an origin. The caller must call end.
func (t *accountTable) beginCheck(origin string) (end func(isAccepted bool)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var first []*checkedPull
	for _, pull := range t.pulls {
		if pull.origin == origin && pull.checkedAt.IsZero() {
			pull.checkedAt = time.Now()
			first = append(first, pull)
		}
	}
	return func(isAccepted bool) {
		if isAccepted {
			t.accepting.Add(origin, struct{}{})
			return
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, pull := range first {
			pull.checkedAt = time.Time{}
		}
	}
}

// isLostAtCheck reports whether conn, which has just failed with err, delivered media until a check began.
func (p *reconnectSupervisor) isLostAtCheck(conn *upstreamSession, err error) bool {
	checkedAt := p.accounts.removePull(p)
	lastMedia, _ := conn.lastDelivery()
	if checkedAt.IsZero() || lastMedia.IsZero() || errors.Is(err, live.ErrOriginDraining) {
		return false
	}
	endedAt := time.Now()
	if errors.Is(err, errStalled) || errors.Is(err, live.ErrNoMedia) {
		endedAt = lastMedia
	}
	return endedAt.Sub(checkedAt).Abs() < displaceTimeout
}

// noteReturn ends the checks at the origin of a lost connection if one of them has displaced that. The stream then
// returns at once, unlike one that has ended or whose origin has failed.
func (p *reconnectSupervisor) noteReturn(lost *upstreamSession, after time.Duration) {
	origin := lost.link.Origin
	isDisplaced := lost.isLostAtCheck && after < p.cfg.Timeout && !p.feed.Origins.Gone(origin)
	if isDisplaced {
		p.feed.MarkExclusive()
	}
	if isDisplaced && p.accounts.markExclusive(origin) {
		p.feed.Log.Warn("the origin has ended a pull when a new viewer was checked, so its viewers are no longer "+
			"checked; if it limits connections, configure its streams with -source", zap.String("origin", origin))
	}
}
