// Package cors decides which sites may read cached media.
//
// Media is cached once for all sites, and normally served with "Access-Control-Allow-Origin: *". That would widen an
// origin's list of sites, and browsers reject it for a request with credentials (Fetch §4.9). If there is a sign of
// either, the cache therefore asks the origin about the page's site, and remembers the answer apart from the objects.
//
// An origin with a list may send no CORS header at all to other sites, like one that knows no CORS. To find such a
// list, the cache asks about each site once per host. Once the origin has named a site, a request for that site tells
// the two cases apart.
package cors

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/protocol/forward"
	"weir/proxy/sys/hashlru"
)

// The lifetimes and limits of probes.
const (
	TTL        = time.Minute
	failureTTL = 5 * time.Second
	MaxWait    = 2 * time.Second // how long a slow origin may delay a cached response
	MaxBytes   = 1024            // of the site and the exposed headers in one answer
	MaxProbes  = 256             // in flight; beyond that, sites get the previous answer or none
	maxScopes  = 4096
)

// A Scope says which requests one CORS answer of the origin applies to.
type Scope struct {
	site        string // the Origin header
	host        string
	path        string // of one file, or of a directory of segments; empty for the whole host
	isPreflight bool
}

// NewScope returns the scope of a request from site for a file.
func NewScope(site, host, path string) Scope {
	if playlist.Of(path).IsStreamResource() {
		path = path[:strings.LastIndexByte(path, '/')+1]
	}
	return Scope{site: site, host: host, path: path}
}

func (s Scope) hostOnly() Scope { return Scope{host: s.host} }
func (s Scope) anySite() Scope  { return Scope{host: s.host, path: s.path} }
func (s Scope) anyPath() Scope  { return Scope{host: s.host, site: s.site} }

// A Grant holds the CORS headers of a response that depends on the page's site.
type Grant struct {
	site   string // that may read the response: one, "*" or none
	header http.Header
	Text   []byte // header, serialized for the fast path
}

var allSites, noSite = newGrant("*", nil), newGrant("", nil)

// newGrant returns the grant for a site. It has the credentials and the exposed headers that h allows.
func newGrant(site string, h http.Header) *Grant {
	site = strings.Clone(site)
	g := http.Header{"Vary": {"Origin"}}
	media.AllowCORS(g)
	g["Access-Control-Allow-Origin"] = []string{site}
	if site == "" {
		delete(g, "Access-Control-Allow-Origin")
	}
	if allowsCredentials(h) {
		g["Access-Control-Allow-Credentials"] = []string{"true"}
	}
	exposed := strings.Join(h["Access-Control-Expose-Headers"], ", ")
	if exposed != "" && len(site)+len(exposed) <= MaxBytes {
		g.Set("Access-Control-Expose-Headers", g.Get("Access-Control-Expose-Headers")+", "+exposed)
	}
	return &Grant{site, g, forward.AppendFields(nil, g)}
}

// NamedSite returns the one site that an origin's response allows, or "".
func NamedSite(h http.Header) string {
	site := h.Get("Access-Control-Allow-Origin")
	if site == "*" || len(site) > MaxBytes {
		return ""
	}
	return site
}

// AllowedSite is NamedSite, or "*" if the origin itself allows all sites. The cache of a peer or an upper tier sends
// that header unasked.
func AllowedSite(h http.Header) string {
	if h.Get("Access-Control-Allow-Origin") == "*" && h["Cache-Status"] == nil {
		return "*"
	}
	return NamedSite(h)
}

// GrantIn returns what the response to a request from site says about that site, or nil if it says nothing.
func GrantIn(h http.Header, site string) *Grant {
	switch allowed := h.Get("Access-Control-Allow-Origin"); {
	case allowed == "*":
		return allSites
	case site != "" && NamedSite(h) == site:
		return newGrant(site, h)
	case allowed != "", VariesByOrigin(h):
		return noSite
	}
	return nil
}

func allowsCredentials(h http.Header) bool {
	return h.Get("Access-Control-Allow-Credentials") == "true"
}

// DependsOnSite reports whether an origin's response suggests that not all sites get the same permission.
func DependsOnSite(h http.Header) bool {
	return allowsCredentials(h) || VariesByOrigin(h) || media.ReflectsOrigin(h)
}

// VariesByOrigin reports whether Vary lists Origin.
func VariesByOrigin(h http.Header) bool {
	names, _ := rules.VaryOf(h)
	return slices.Contains(names, "Origin")
}

// SetHeaders sets the headers of g, or allows all sites without credentials if g is nil. bySite is true
// if other sites may get a grant for the same response.
func SetHeaders(h http.Header, g *Grant, bySite bool) {
	vary := h["Vary"]
	if g != nil {
		delete(h, "Access-Control-Allow-Origin")
		maps.Copy(h, g.header)
	} else {
		media.AllowCORS(h)
	}
	if g != nil || bySite {
		h["Vary"] = append(slices.Clip(vary), "Origin")
	}
}

// A probe is one origin request that finds out whether a site has a grant.
type probe struct {
	started   time.Time
	isAwaited bool          // requests wait for it
	previous  *Grant        // the expired answer, which stands in while the origin is slow or fails
	done      chan struct{} // closed when the fields below are set
	grant     *Grant
	expires   time.Time
	hasFailed bool
}

// answer returns the latest known grant, and whether the probe has finished and not expired. p may be nil.
func (p *probe) answer(now time.Time) (g *Grant, isFresh bool) {
	switch {
	case p == nil:
		return nil, false
	case p.isRunning():
		return p.previous, false
	}
	return p.grant, now.Before(p.expires)
}

func (p *probe) isRunning() bool { return !proxy.IsClosed(p.done) }

// Config connects Grants to the origin.
type Config struct {
	Spawn func(work func()) bool                      // runs work in the background; false if it never will
	Send  func(*http.Request) (*http.Response, error) // returns a response whose body is closed
}

// Grants holds the origin's answers. It is safe for concurrent use.
type Grants struct {
	config  Config
	running atomic.Int32
	mu      sync.Mutex // held while a probe is added
	probes  *hashlru.Map[Scope, *probe]

	// named has a site that the origin has named, by Scope.hostOnly, anySite and anyPath. It has noSite for a host that
	// has only shown that it has a list.
	named    *hashlru.Map[Scope, *Grant]
	hasNamed atomic.Bool // spares other edges the lookups
}

// New returns an empty Grants.
func New(c Config) *Grants {
	return &Grants{
		config: c, probes: hashlru.New[Scope, *probe](maxScopes), named: hashlru.New[Scope, *Grant](maxScopes),
	}
}

// NoteNamed records that the origin has named a site in a response for scope. It ignores "" and "*".
func (gs *Grants) NoteNamed(scope Scope, site string) {
	if site == "" || site == "*" {
		return
	}
	scope.site = site
	g, _ := gs.named.Get(scope.anyPath())
	if g == nil {
		g = newGrant(site, nil)
	}
	for _, key := range []Scope{scope.hostOnly(), scope.anySite(), scope.anyPath()} {
		gs.named.Add(key, g)
	}
	gs.hasNamed.Store(true)
}

// NoteNoHeader records that the origin has sent no CORS header to the site of scope, as the probe for its host would.
func (gs *Grants) NoteNoHeader(scope Scope, at time.Time) {
	p := &probe{started: at, done: make(chan struct{}), expires: at.Add(TTL)}
	close(p.done)
	gs.probes.Add(scope.anyPath(), p)
}

// HasLists reports whether any host is known to have a list of sites.
func (gs *Grants) HasLists() bool { return gs.hasNamed.Load() }

// HasList reports whether the host of scope is known to have a list of sites, for some of its files.
func (gs *Grants) HasList(scope Scope) bool { return gs.firstNamed(scope.hostOnly()) != nil }

func (gs *Grants) firstNamed(keys ...Scope) *Grant {
	if !gs.HasLists() {
		return nil
	}
	for _, key := range keys {
		if g, ok := gs.named.Get(key); ok {
			return g
		}
	}
	return nil
}

// Known returns the latest answer for scope without contacting the origin, and whether Await would return the same.
// bySite says that the response or the request suggests an answer of its own. A nil Grant stands for all sites.
//
// Without an answer, a host with a list allows only a site that it has named: the page's own, if possible.
func (gs *Grants) Known(scope Scope, bySite bool, now time.Time) (g *Grant, isFresh bool) {
	hasList := gs.HasList(scope)
	isFresh = scope.site == "" || len(scope.site) > MaxBytes
	switch {
	case isFresh:
	case bySite || hasList:
		p, _ := gs.probes.Get(scope)
		g, isFresh = p.answer(now)
	default:
		p, _ := gs.probes.Get(scope.anyPath())
		_, isFresh = p.answer(now)
	}
	switch {
	case g == nil:
		return gs.firstNamed(scope.anyPath(), scope.anySite(), scope.hostOnly()), isFresh
	case g == allSites && !hasList:
		return nil, isFresh
	}
	return g, isFresh
}

// Await is Known with a fresh answer. If there is none, it joins a probe or starts one with newRequest.
func (gs *Grants) Await(ctx context.Context, scope Scope, bySite bool, newRequest func() *http.Request) *Grant {
	if g, isFresh := gs.Known(scope, bySite, time.Now()); isFresh {
		return g
	}
	ctx, cancel := context.WithTimeout(ctx, MaxWait)
	defer cancel()
	if !bySite && !gs.HasList(scope) {
		gs.joinProbe(scope.anyPath(), scope, newRequest()).wait(ctx)
	}
	if bySite || gs.HasList(scope) {
		gs.joinProbe(scope, scope, newRequest()).wait(ctx)
	}
	g, _ := gs.Known(scope, bySite, time.Now())
	return g
}

func (p *probe) wait(ctx context.Context) {
	if !p.isAwaited {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, p.started.Add(MaxWait))
	defer cancel()
	proxy.Wait(ctx, p.done)
}

// joinProbe returns the running or fresh probe under key, and starts one for scope if there is none. No request waits
// again for an origin that has just failed, or that has shown no list.
func (gs *Grants) joinProbe(key, scope Scope, req *http.Request) *probe {
	now := time.Now()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	p, _ := gs.probes.Get(key)
	previous, isFresh := p.answer(now)
	if isFresh || (p != nil && p.isRunning()) {
		return p
	}
	isOutage := p != nil && p.hasFailed && now.Sub(p.expires) < TTL/2
	isAwaited := p == nil || (key == scope && !isOutage)
	p = &probe{started: now, isAwaited: isAwaited, previous: previous, grant: previous, done: make(chan struct{})}
	if gs.running.Load() >= MaxProbes {
		close(p.done)
		return p
	}
	gs.running.Add(1)
	gs.probes.Add(key, p)
	if !gs.config.Spawn(func() { gs.runProbe(p, scope, req) }) {
		close(p.done)
	}
	return p
}

func (gs *Grants) runProbe(p *probe, scope Scope, req *http.Request) {
	defer close(p.done)
	defer gs.running.Add(-1)
	res := gs.send(req, scope, scope.site)
	p.expires = time.Now().Add(failureTTL)
	if res == nil {
		p.hasFailed = true
		return
	}
	// A GET may have failed because of this viewer, so its lack of a grant must not last for the whole site.
	isSuccess := res.StatusCode < http.StatusBadRequest
	hasHeader := res.Header["Access-Control-Allow-Origin"] != nil
	if isSuccess || hasHeader || scope.isPreflight {
		p.expires = time.Now().Add(TTL)
		p.grant = GrantIn(res.Header, scope.site)
	}
	switch {
	case hasHeader:
	case isSuccess && p.grant == noSite:
		if !gs.HasList(scope) {
			gs.named.Add(scope.hostOnly(), noSite)
			gs.hasNamed.Store(true)
		}
	case scope.isPreflight: // the origin may not know the method
		p.grant = nil
	case gs.namesOtherSite(req, scope):
		p.grant = noSite
	case isSuccess:
		p.grant = allSites
	}
}

// namesOtherSite reports whether the origin, which has sent the site of scope no CORS header, sends one to a site that
// it has named before.
func (gs *Grants) namesOtherSite(req *http.Request, scope Scope) bool {
	g := gs.firstNamed(scope.anySite(), scope.hostOnly())
	if g == nil || g == noSite || g.site == scope.site {
		return false
	}
	res := gs.send(req, scope, g.site)
	return res == nil || NamedSite(res.Header) != ""
}

// send repeats req with a site's Origin header, and returns nil if the origin fails. It uses a GET for one byte,
// because the CORS rules of object stores name methods, and often not HEAD.
func (gs *Grants) send(req *http.Request, scope Scope, site string) *http.Response {
	req = req.Clone(req.Context())
	req.Header.Set("Origin", site)
	if scope.isPreflight {
		req.Method = http.MethodOptions
		req.Header.Set("Access-Control-Request-Method", http.MethodGet)
	} else {
		req.Header.Set("Range", "bytes=0-0")
	}
	res, err := gs.config.Send(req)
	if err != nil || res.StatusCode >= http.StatusInternalServerError {
		return nil
	}
	gs.NoteNamed(scope, NamedSite(res.Header))
	return res
}

// AwaitPreflight is Await for a preflight request. If the origin has no answer to that, the one to a GET applies.
func (gs *Grants) AwaitPreflight(ctx context.Context, scope Scope, newRequest func() *http.Request) *Grant {
	ctx, cancel := context.WithTimeout(ctx, MaxWait)
	defer cancel()
	preflight := scope
	preflight.isPreflight = true
	g := gs.Await(ctx, preflight, true, newRequest)
	p, _ := gs.probes.Get(preflight)
	if own, _ := p.answer(time.Now()); own != nil || !gs.HasList(scope) {
		return g
	}
	return gs.Await(ctx, scope, true, newRequest)
}
