// Package cors decides which sites may read cached media with credentials.
//
// Media is cached once for all sites, and normally served with "Access-Control-Allow-Origin: *". Browsers reject that
// for a request with credentials (Fetch §4.9). If there is a sign that the origin or the page uses credentials, the
// cache therefore asks the origin about the page's site, and remembers the answer apart from the objects.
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
	path        string // of one file, or of a directory of segments
	IsPreflight bool
}

// NewScope returns the scope of a request from site for a file.
func NewScope(site, host, path string) Scope {
	if playlist.Of(path).IsStreamResource() {
		path = path[:strings.LastIndexByte(path, '/')+1]
	}
	return Scope{site: site, host: host, path: path}
}

// A Grant holds the response headers that let one site read a response with credentials.
type Grant struct {
	header http.Header
	Text   []byte // header, serialized for the fast path
}

// GrantIn returns the grant that an origin's response header makes to site, or nil.
func GrantIn(h http.Header, site string) *Grant {
	exposed := strings.Join(h["Access-Control-Expose-Headers"], ", ")
	if site == "" || site == "*" || rules.SingleValue(h, "Access-Control-Allow-Origin") != site ||
		!allowsCredentials(h) || len(site) > MaxBytes {
		return nil
	}
	g := http.Header{"Access-Control-Allow-Credentials": {"true"}, "Vary": {"Origin"}}
	media.AllowCORS(g)
	g["Access-Control-Allow-Origin"] = []string{strings.Clone(site)}
	if exposed != "" && len(site)+len(exposed) <= MaxBytes {
		g.Set("Access-Control-Expose-Headers", g.Get("Access-Control-Expose-Headers")+", "+exposed)
	}
	return &Grant{g, forward.AppendFields(nil, g)}
}

func allowsCredentials(h http.Header) bool {
	return h.Get("Access-Control-Allow-Credentials") == "true"
}

// MayGrantCredentials reports whether an origin's response suggests that some site may read it with credentials.
func MayGrantCredentials(h http.Header) bool {
	return allowsCredentials(h) || VariesByOrigin(h) && !media.ReflectsOrigin(h)
}

// VariesByOrigin reports whether Vary lists Origin.
func VariesByOrigin(h http.Header) bool {
	names, _ := rules.VaryOf(h)
	return slices.Contains(names, "Origin")
}

// SetHeaders allows the site of g to read a response, or all sites without credentials if g is nil. bySite is true
// if other sites may get a grant for the same response.
func SetHeaders(h http.Header, g *Grant, bySite bool) {
	vary := h["Vary"]
	if g != nil {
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
	started  time.Time
	previous *Grant        // the expired answer, which stands in while the origin is slow or fails
	done     chan struct{} // closed when the fields below are set
	grant    *Grant
	expires  time.Time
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
}

// New returns an empty Grants.
func New(c Config) *Grants { return &Grants{config: c, probes: hashlru.New[Scope, *probe](maxScopes)} }

// Known returns the latest answer for scope without contacting the origin.
func (gs *Grants) Known(scope Scope, now time.Time) (g *Grant, isFresh bool) {
	p, _ := gs.probes.Get(scope)
	return p.answer(now)
}

// Await returns the origin's answer for scope. If none is fresh, it joins a probe or starts one with newRequest.
func (gs *Grants) Await(ctx context.Context, scope Scope, newRequest func() *http.Request) *Grant {
	if g, isFresh := gs.Known(scope, time.Now()); isFresh || len(scope.site) > MaxBytes {
		return g
	}
	p := gs.joinProbe(scope, newRequest())
	select {
	case <-p.done:
	case <-time.After(time.Until(p.started.Add(MaxWait))):
	case <-ctx.Done():
	}
	g, _ := p.answer(time.Now())
	return g
}

// joinProbe returns the running or fresh probe for scope, and starts one if there is none.
func (gs *Grants) joinProbe(scope Scope, req *http.Request) *probe {
	now := time.Now()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	p, _ := gs.probes.Get(scope)
	previous, isFresh := p.answer(now)
	if isFresh || p != nil && p.isRunning() {
		return p
	}
	p = &probe{started: now, previous: previous, grant: previous, done: make(chan struct{})}
	if gs.running.Load() >= MaxProbes {
		close(p.done)
		return p
	}
	gs.running.Add(1)
	gs.probes.Add(scope, p)
	if !gs.config.Spawn(func() { gs.runProbe(p, scope, req) }) {
		close(p.done)
	}
	return p
}

// runProbe repeats req with the site's Origin header. It uses a GET for one byte, because the CORS rules of
// object stores name methods, and often not HEAD.
func (gs *Grants) runProbe(p *probe, scope Scope, req *http.Request) {
	defer close(p.done)
	defer gs.running.Add(-1)
	req.Header.Set("Origin", scope.site)
	if scope.IsPreflight {
		req.Method = http.MethodOptions
		req.Header.Set("Access-Control-Request-Method", http.MethodGet)
	} else {
		req.Header.Set("Range", "bytes=0-0")
	}
	res, err := gs.config.Send(req)
	p.expires = time.Now().Add(failureTTL)
	if err != nil || res.StatusCode >= http.StatusInternalServerError {
		return
	}
	// A GET may have failed because of this viewer, so its lack of a grant must not last for the whole site.
	p.grant = GrantIn(res.Header, scope.site)
	if p.grant != nil || scope.IsPreflight || res.StatusCode < http.StatusBadRequest {
		p.expires = time.Now().Add(TTL)
	}
}
