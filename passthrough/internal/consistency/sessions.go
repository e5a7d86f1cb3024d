package consistency

import (
	"bytes"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/proxy/policy/renumber"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

const (
	// maxSessions limits the session IDs whose origin is remembered, at about 150 bytes each.
	maxSessions = 1 << 16
	// maxSessionIDs limits the cookies and parameters that are examined in one request or response.
	maxSessionIDs = 32
	// maxSessionScan is how much of a manifest is searched for URIs with parameters.
	maxSessionScan = 8 << 10
	// minOpaqueID is the length from which a value in a redirect counts as a session ID, whatever its name.
	minOpaqueID = 8
)

// A session is a URL, cookie or query parameter that an origin has issued, and may not accept from any other.
type session struct {
	origin string // empty if several origins have issued it, as they do a constant
	at     time.Time
}

// SessionOrigin returns the origin that has issued the URL of req, or one of its cookies or parameters. The newest
// counts, because a viewer may still carry those of an origin that it has left.
func (t *Tracker) SessionOrigin(req *http.Request, pool string) (string, search.Session) {
	newest, _ := t.sessions.Get(t.urlID(pool, req.URL))
	kind := search.NoSession
	for pair := range pairsOf(req) {
		s, isKnown := t.sessions.Get(t.pairID(pool, pair))
		if s.origin != "" && !s.at.Before(newest.at) {
			newest = s
		}
		if !isKnown && hasSessionName(pair) {
			kind = search.UnknownSession
		}
	}
	if newest.origin != "" {
		kind = search.KnownSession
	}
	return newest.origin, kind
}

// AdoptSessions records that origin has accepted the session IDs of req, which it issued through another edge or
// process.
func (t *Tracker) AdoptSessions(req *http.Request, pool, origin string) {
	for pair := range pairsOf(req) {
		if hasSessionName(pair) {
			t.issue(t.pairID(pool, pair), origin)
		}
	}
}

// RecordCreated remembers the origin of a resource that res has created, such as a WHEP or WHIP session.
func (t *Tracker) RecordCreated(req *http.Request, pool string, res Response) {
	location := res.Header.Get("Location")
	if res.StatusCode != http.StatusCreated || location == "" {
		return
	}
	if u, err := req.URL.Parse(location); err == nil {
		t.issue(t.urlID(pool, u), res.Origin)
	}
}

// RecordSessions remembers the origin of the cookies and parameters that res, the response to a request for a
// manifest, hands to the viewer. Those that it merely repeats from req do not count. r may be nil.
func (r *Request) RecordSessions(req *http.Request, res Response) {
	if !r.IsManifest() {
		return
	}
	var pairs []string
	for _, cookie := range res.Header["Set-Cookie"] {
		pair, _, _ := strings.Cut(cookie, ";")
		pairs = append(pairs, strings.TrimSpace(pair))
	}
	var text []byte
	if res.Manifest != nil {
		text = res.Manifest.text
	}
	for _, query := range manifest.Queries(text[:min(len(text), maxSessionScan)], maxSessionIDs) {
		pairs = append(pairs, strings.Split(query, "&")...)
	}
	_, query, isRedirect := strings.Cut(res.Header.Get("Location"), "?")
	if isRedirect {
		pairs = append(pairs, strings.Split(query, "&")...)
	}
	for _, pair := range pairs[:min(len(pairs), maxSessionIDs)] {
		_, value, _ := strings.Cut(pair, "=")
		// MediaMTX redirects with cookieCheck=1 before it looks for the stream.
		isFlag := value == "" || isRedirect && len(value) < minOpaqueID && !hasSessionName(pair)
		isEdges := strings.HasPrefix(pair, blockingPrefix) || strings.HasPrefix(pair, renumber.TagParameter)
		if !isFlag && !isEdges && !strings.Contains(req.URL.RawQuery, pair) {
			r.tracker.issue(r.tracker.pairID(r.pool, pair), res.Origin)
		}
	}
}

// HasRegistered reports whether m is the response of SRS to a session of another origin: a multivariant playlist
// that lists the requested URL. A player cannot use it in a reload, but the next response is the media playlist. m may
// be nil.
func (r *Request) HasRegistered(m *Manifest) bool {
	return m != nil && srsSession.Has(r.url.RawQuery) && bytes.Contains(m.text, []byte("#EXT-X-STREAM-INF"))
}

// issue records that origin has issued the session with the given ID.
func (t *Tracker) issue(id uint64, origin string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.sessions.Peek(id); ok && old.origin != origin {
		origin = ""
	}
	t.sessions.Add(id, session{origin, t.Now()})
}

func (t *Tracker) pairID(pool, pair string) uint64 { return t.id(resourceKey{pool: pool, query: pair}) }

func (t *Tracker) urlID(pool string, u *url.URL) uint64 {
	return t.id(resourceKey{pool: pool, path: u.Path, query: u.RawQuery})
}

// pairsOf yields the first parameters and cookies of req, as name=value.
func pairsOf(req *http.Request) iter.Seq[string] {
	return func(yield func(string) bool) {
		n := 0
		isSeparator := func(r rune) bool { return r == '&' || r == ';' || r == ' ' }
		for _, list := range [...]string{req.URL.RawQuery, req.Header.Get("Cookie")} {
			for pair := range strings.FieldsFuncSeq(list, isSeparator) {
				n++
				if n > maxSessionIDs || !yield(pair) {
					return
				}
			}
		}
	}
}

var sessionNames = httprule.Session.Filter()

func hasSessionName(pair string) bool { return sessionNames.Has(pair) }
