package origin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"weir/proxy"
)

// One edge of a cluster checks each source, and announces the result. The others adopt it. The upper half of an
// announcement's rank is the edge's checkerRole, and the lower half is a checkResult.

// A checkerRole orders the edges that could check a source. The lowest does.
type checkerRole uint64

const (
	rolePuller  checkerRole = iota // only that edge knows which of the source's URLs delivers
	roleOwner                      // of the source's path
	roleStandby                    // the owner may lack the source
)

// A checkResult has flags for an origin's health, and sourceLoginResult.status.
type checkResult uint32

const (
	resultLoginStatus checkResult = 1<<10 - 1
	resultDown        checkResult = 1 << 10
	resultUndialed    checkResult = 1 << 11
	resultKnown       checkResult = 1 << 12
)

// announcementDelay is how long an announcement may take to reach all edges.
const announcementDelay = 2 * time.Second

// ShareChecks leaves the health checks of each source to one edge of a directory, which may be nil. isPulled reports
// whether another edge or process pulls the source at a path, and may wait until that is known. Call it before Run.
func (b *Balancer) ShareChecks(d proxy.Directory, isPulled func(ctx context.Context, path string) bool) {
	b.monitor.directory, b.monitor.isPulled = d, isPulled
}

// Yield leaves the health checks of sources to the new process of an upgrade.
func (b *Balancer) Yield() { b.monitor.hasYielded.Store(true) }

// A sharedCheck is this edge's part in the health checks of one origin. It belongs to the origin's probeLoop.
type sharedCheck struct {
	*monitor
	origin    *origin
	role      checkerRole
	standbyAt time.Time // when roleStandby stops waiting for another edge's announcement
	rank      uint64
	withdraw  func() // nil without an announcement
}

// key is the same at the edges that have the same source, and the same address for it. Gossip has only its hash.
func (c *sharedCheck) key() string { return "check " + c.origin.name + " " + c.origin.Raw }

// follow reports whether the origin is not for this process to check, and adopts what is known of it.
func (c *sharedCheck) follow(ctx context.Context) bool {
	o := c.origin
	if o.Source == "" || c.isPulled == nil {
		return false
	}
	if c.hasYielded.Load() {
		return true
	}
	isPulled := c.isPulled(ctx, o.Source)
	if c.table.hasSessions(o.Source) {
		c.role = rolePuller
		return false
	}
	checker, ok := c.otherChecker(ctx)
	switch {
	case isPulled && (!ok || checkerRole(checker.Rank>>32) != rolePuller):
		c.recorder.recordReachable(o)
		c.recorder.recordLoginCheck(o, http.StatusOK)
	case ok:
		c.recorder.recordShared(o, checkResult(checker.Rank), checker.Edge)
	default:
		return c.role == roleStandby && time.Now().Before(c.standbyAt)
	}
	c.standbyAt = time.Now().Add(2*c.opts.HealthInterval + announcementDelay)
	c.resign()
	return true
}

// otherChecker returns the announcement of the edge that checks the origin in place of this one, and updates c.role.
func (c *sharedCheck) otherChecker(ctx context.Context) (h proxy.Holder, ok bool) {
	if c.directory == nil {
		return h, false
	}
	c.role = roleOwner
	if c.directory.OwnerOf(c.origin.Source) != "" {
		c.role = roleStandby
	}
	if c.standbyAt.IsZero() {
		c.standbyAt = time.Now()
		if c.role == roleStandby {
			proxy.Sleep(ctx, announcementDelay) // the owner's first check is under way
		}
	}
	all := c.directory.Holders(c.key())
	if len(all) == 0 {
		return h, false
	}
	if c.withdraw == nil {
		return all[0], checkerRole(all[0].Rank>>32) <= c.role
	}
	return all[0], all[0].Precedes(proxy.Holder{Edge: c.directory.Self(), Rank: c.currentRank()})
}

func (c *sharedCheck) currentRank() uint64 {
	return uint64(c.role)<<32 | uint64(c.origin.checkResult())
}

// announce publishes this edge's role and result, if they have changed.
func (c *sharedCheck) announce() {
	if c.origin.Source == "" || c.directory == nil {
		return
	}
	if rank := c.currentRank(); c.withdraw == nil || rank != c.rank {
		withdraw := c.directory.Announce(c.key(), rank)
		c.resign()
		c.rank, c.withdraw = rank, withdraw
	}
}

func (c *sharedCheck) resign() {
	if c.withdraw != nil {
		c.withdraw()
		c.withdraw = nil
	}
}

// hasSessions reports whether this process is connected to any URL of the source at path.
func (t *originTable) hasSessions(path string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.sources[path]
	return p != nil && slices.ContainsFunc(p.origins, func(o *origin) bool { return o.sessions > 0 })
}

func (o *origin) checkResult() checkResult {
	o.mu.Lock()
	defer o.mu.Unlock()
	result := checkResult(o.login.status)
	if o.health.Known {
		result |= resultKnown
	}
	if o.health.Down {
		result |= resultDown
	}
	if o.health.Undialed {
		result |= resultUndialed
	}
	return result
}

// recordShared records the result of another edge, which has already applied -origin.rise and -origin.fall.
func (r *healthRecorder) recordShared(o *origin, result checkResult, edge string) {
	if result&resultKnown == 0 {
		return
	}
	var err error
	if result&resultDown != 0 {
		err = fmt.Errorf("the health check fails at %s, which has the details", edge)
	}
	r.updateState(o, err, func(now time.Time) { o.health.Probed(err == nil, result&resultUndialed == 0, now, 1, 1) })
	r.recordLoginCheck(o, max(int(result&resultLoginStatus), http.StatusOK))
}
