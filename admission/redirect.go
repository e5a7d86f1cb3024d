package admission

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/roster"
)

const (
	// unlimitedRoom is the capacity that an edge without a limit of its own announces.
	unlimitedRoom = 1 << 24
	// setupTimeout is how long an RTSP client is expected to take a slot after its DESCRIBE.
	setupTimeout = 5 * time.Second
	// maxRemembered bounds the redirected HTTP viewers, and the RTSP clients between DESCRIBE and SETUP.
	maxRemembered = 1 << 16
)

// errWouldRedirect sends a request from the fast path to the regular one.
var errWouldRedirect = &proxy.Refusal{Reason: proxy.Redirected}

// A redirectTable remembers where HTTP viewers have been sent. Some players go on requesting their first URL, and
// must end up at the same edge again.
type redirectTable struct {
	total      prometheus.Counter
	recent     simplelru.LRUCache[roster.ID, sentRedirect]
	describing sync.Mutex // serializes redirectRTSP; acquired before the slot table's mutex
}

type sentRedirect struct {
	edge string
	at   time.Time
}

// room returns how many more viewers of a class this edge's own limits allow. st.mu must be held.
func (st *viewerSlotTable) room(class string) int {
	share := func(limit int) int { return cmp.Or(int(st.o.Classes.share(class, int64(limit))), unlimitedRoom) }
	room := share(st.o.PerEdge) - (st.counted - st.publishers)
	if st.o.Cluster == "off" {
		room = min(room, share(st.o.MaxViewers)-st.counted)
		if st.checkBandwidth(class, 0, st.o.DefaultBitrate) != nil {
			return 0
		}
	}
	return max(room-st.described.Len(), 0)
}

// expireDescribed forgets the RTSP clients that have not followed their DESCRIBE with a SETUP. st.mu must be held.
func (st *viewerSlotTable) expireDescribed(now time.Time) {
	for {
		_, at, ok := st.described.GetOldest()
		if !ok || now.Sub(at) < setupTimeout {
			return
		}
		st.described.RemoveOldest()
	}
}

// isClosed reports whether this edge wants no new viewers, whatever its limits allow.
func (g *Gate) isClosed() bool {
	return g.IsDraining() || g.isBusy() || g.roster.IsLeaving()
}

// announceRoom passes this edge's room on to the others. The slot table's mutex must be held.
func (g *Gate) announceRoom() {
	switch {
	case !g.roster.IsRedirecting():
	case g.isClosed():
		g.roster.SetRoom(0)
	default:
		g.roster.SetRoom(g.slots.room(""))
	}
}

// refreshRoom is announceRoom for a caller that does not hold the mutex.
func (g *Gate) refreshRoom() {
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	g.announceRoom()
}

// needsOtherEdge reports whether a viewer is new and has no room at this edge, but another edge may admit it.
func (g *Gate) needsOtherEdge(id *viewerIdentity) bool {
	st := g.slots
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.room(id.class) > 0 && !g.isClosed() {
		return false
	}
	if st.http[id.key] != nil || st.isInRoster(id.key) || st.checkKicked(id, time.Now()) != nil {
		return false
	}
	if p := st.predecessorOf(id); p != nil && p.isCounted && !g.isClosed() {
		return false
	}
	r, isLimited := errors.AsType[*proxy.Refusal](st.checkLimits(id))
	isOwnLimit := isLimited && st.o.Cluster == "off" && r.Reason != proxy.TooMany
	return !isLimited || isOwnLimit
}

// playsAt returns the edge to which this one has redirected an HTTP viewer that still plays, or "".
func (g *Gate) playsAt(k httpSlotKey) string {
	last, _ := g.redirects.recent.Peek(k.rosterID())
	mayBePlaying := g.slots.roster == nil || g.slots.isInRoster(k) // with -admission.cluster off, that is unknown
	if !mayBePlaying || time.Since(last.at) > g.policy().o.SessionTimeout {
		return ""
	}
	return last.edge
}

// redirectHTTP returns the redirect for an HTTP viewer without a slot, or nil if it stays at this edge. Unless
// mayBeNew is set, it only repeats an earlier redirect.
func (g *Gate) redirectHTTP(ctx context.Context, v *proxy.Viewer, mayBeNew bool) error {
	if v.Protocol != "http" || !canRedirect(v) {
		return nil
	}
	id := g.identify(v)
	edge, needsEdge := g.playsAt(id.key), mayBeNew && g.needsOtherEdge(&id)
	if v.IsTrial && (edge != "" || needsEdge) {
		return errWouldRedirect
	}
	redirect := g.redirectTo(edge, v)
	if redirect == nil && needsEdge {
		edge = g.roster.Choose(v)
		redirect = g.redirectTo(edge, v)
	}
	if redirect != nil {
		g.redirects.recent.Add(id.key.rosterID(), sentRedirect{edge, time.Now()})
	}
	return redirect
}

// redirectRTSP returns the redirect for a DESCRIBE, or nil. Players follow no redirect of the SETUP that takes their
// slot, so a client that stays counts against the room from now on.
func (g *Gate) redirectRTSP(v *proxy.Viewer) error {
	mayLeave, id := canRedirect(v), g.identify(v)
	v.CanRedirect = false // a mode may check a copy of v again
	g.redirects.describing.Lock()
	defer g.redirects.describing.Unlock()
	if mayLeave && g.needsOtherEdge(&id) {
		return g.redirectTo(g.roster.Choose(v), v)
	}
	g.slots.expectSetup(v.Addr)
	return nil
}

func (st *viewerSlotTable) expectSetup(conn netip.AddrPort) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.described.Add(conn, time.Now())
	st.onChange()
}

// redirectTo returns the redirect of v to an edge, or nil if that cannot serve it.
func (g *Gate) redirectTo(edge string, v *proxy.Viewer) error {
	location := g.roster.Location(edge, v, credentialParameter(v))
	if location == "" {
		return nil
	}
	g.redirects.total.Inc()
	return &proxy.Refusal{Reason: proxy.Redirected, Location: location}
}

// canRedirect reports whether v could play after a redirect. Players send no password to another host, and there is no
// token for one that an origin or the auth hook checks.
func canRedirect(v *proxy.Viewer) bool {
	grant, ok := v.Grant.(*credentials.Grant)
	hasLogin := ok && v.Protected && v.Subject != v.Certificate
	needsPassword := v.Authorization != "" || hasLogin && grant.RedirectToken(v) == ""
	return v.CanRedirect && !v.Publish && !needsPassword
}

// credentialParameter returns the query parameter that replaces the path token, cookie, header or password of v, or "".
func credentialParameter(v *proxy.Viewer) string {
	grant, ok := v.Grant.(*credentials.Grant)
	switch {
	case v.PathToken != "":
		return v.Taken.Parameters[0] + "=" + url.QueryEscape(v.PathToken)
	case !ok, grant.RedirectToken(v) == "", roster.WithoutMark(v.CredentialQuery()) != "":
		return ""
	case grant.Token == "" && (v.Route.IsPage() || playlist.Of(v.Path) == playlist.Page):
		return "" // people share what the address bar shows, and a browser can ask for the password again
	}
	return v.Taken.Parameters[0] + "=" + url.QueryEscape(grant.RedirectToken(v))
}

// consumeMark treats the mark of a redirect like a token, which keeps it from cache keys, stream names and origins.
func consumeMark(v *proxy.Viewer) {
	taken := *cmp.Or(v.Taken, &proxy.ConsumedCredentials{})
	taken.Parameters = append(slices.Clip(taken.Parameters), roster.HopParameter)
	v.Taken = &taken
}
