package roster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/pathtoken"
)

// HopParameter marks the URL of a redirect, so that the next edge does not redirect again. It grants no access. Its
// value is the time at that edge, and for a browser the signed site of the page.
const HopParameter = "weir-hop"

const (
	// roomTTL is how long after its last update an edge gets redirected viewers.
	roomTTL = 3 * roomInterval
	// unconfirmedTTL is how long a redirect counts against the room of an edge at which the viewer does not arrive.
	unconfirmedTTL = 3 * time.Second
	// maxUnconfirmed bounds those redirects, per edge.
	maxUnconfirmed = 1 << 14
	// markTTL is how long a mark prevents another redirect. A URL that is opened later has been bookmarked or shared.
	markTTL = 30 * time.Second
)

// SetURLs sets where viewers reach this edge. With any URL, it sends and takes redirected viewers. Call it before Run.
func (r *Roster) SetURLs(urls URLs) { r.urls, r.profile.URLs = urls, urls }

// URLs returns the argument of SetURLs.
func (r *Roster) URLs() URLs { return r.urls }

// IsRedirecting reports whether this edge takes part in redirects. r may be nil.
func (r *Roster) IsRedirecting() bool { return r != nil && len(r.URLs()) > 0 }

func (r *Roster) currentProfile() *profile {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.profile
}

func (r *Roster) announcePathTokens() {
	takes := r.cfg.TakesPathTokens != nil && r.cfg.TakesPathTokens()
	r.mu.Lock()
	defer r.mu.Unlock()
	if takes != r.profile.TakesPathTokens {
		r.profile = new(*r.profile)
		r.profile.TakesPathTokens = takes
		r.wakeSubscribers()
	}
}

// SetRoom announces how many more viewers this edge takes.
func (r *Roster) SetRoom(room int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if room != r.room && r.IsRedirecting() && !r.isLeaving {
		r.room = room
		r.wakeSubscribers()
	}
}

// Leave announces that this edge is shutting down, and has no room from now on.
func (r *Roster) Leave() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room, r.isLeaving = 0, true
	r.wakeSubscribers()
}

// IsLeaving reports whether Leave has been called.
func (r *Roster) IsLeaving() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isLeaving
}

// A pendingRedirect is a redirect that the room of its target does not reflect yet.
type pendingRedirect struct {
	client netip.Addr
	at     time.Time
}

// setRoom stores the announced room. Each slot that has been taken confirms one redirect.
func (p *peer) setRoom(room int) {
	taken := min(max(p.room-room, 0), len(p.unconfirmed))
	p.room, p.unconfirmed = room, p.unconfirmed[taken:]
}

// expectedRoom returns the room that is left when all redirected viewers have arrived.
func (p *peer) expectedRoom() int {
	for len(p.unconfirmed) > 0 && time.Since(p.unconfirmed[0].at) > unconfirmedTTL {
		p.unconfirmed = p.unconfirmed[1:]
	}
	return p.room - len(p.unconfirmed)
}

// likelyRoom is like expectedRoom, but counts each client once. One that follows no redirects then keeps no others out.
func (p *peer) likelyRoom() int {
	clients := map[netip.Addr]bool{}
	for _, pending := range p.unconfirmed {
		clients[pending.client] = true
	}
	return p.room - len(clients)
}

// withRoom returns the edges that can serve v, and have room by the given measure. r.mu must be held.
func (r *Roster) withRoom(v *proxy.Viewer, room func(*peer) int) (all []*peer) {
	for _, p := range r.peers {
		if p.room > 0 && room(p) > 0 && r.canServe(p, v) {
			all = append(all, p)
		}
	}
	return all
}

// canServe reports whether v can be sent to p, if that has room. r.mu must be held.
func (r *Roster) canServe(p *peer, v *proxy.Viewer) bool {
	base := p.URLs.forViewer(v)
	hasOwnURL := base != "" && !slices.Contains(r.urls, base)
	lacksMode := slices.ContainsFunc(r.cfg.Modes, func(m string) bool { return !slices.Contains(p.Modes, m) })
	return hasOwnURL && !lacksMode && time.Since(p.updated) < roomTTL
}

// Choose returns an edge with room for v, or "". It takes the roomier of two at random, because several full edges
// that all chose the roomiest would overfill it.
func (r *Roster) Choose(v *proxy.Viewer) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.withRoom(v, (*peer).expectedRoom)
	if len(all) == 0 {
		all = r.withRoom(v, (*peer).likelyRoom)
	}
	if len(all) == 0 {
		return ""
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	p := slices.MaxFunc(all[:min(2, len(all))], func(a, b *peer) int { return a.expectedRoom() - b.expectedRoom() })
	if len(p.unconfirmed) < maxUnconfirmed {
		p.unconfirmed = append(p.unconfirmed, pendingRedirect{v.Addr.Addr(), time.Now()})
	}
	return p.name
}

// Location returns the URL of the request of v at an edge, or "" if that cannot serve it. credential is a query
// parameter to add, or "". It is left out if the token of v can stay in the path.
func (r *Roster) Location(edge string, v *proxy.Viewer, credential string) string {
	target, err := url.ParseRequestURI(v.Target)
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[edge]
	hasPath := err == nil && strings.HasPrefix(target.EscapedPath(), "/") // anything else would extend the host
	if !hasPath || p == nil || !r.canServe(p, v) {
		return ""
	}
	mark := strconv.FormatInt(time.Now().Add(p.clockOffset).Unix(), 10)
	if v.Site != "" {
		mark += "." + p.sign(v.Site, v)
	}
	segment := ""
	if v.PathToken != "" && p.TakesPathTokens { // any other edge would refuse the path
		segment, credential = pathtoken.Segment(v.PathToken), ""
	}
	query := []string{WithoutMark(target.RawQuery), credential, HopParameter + "=" + mark}
	query = slices.DeleteFunc(query, func(s string) bool { return s == "" })
	return p.URLs.forViewer(v) + segment + target.EscapedPath() + "?" + strings.Join(query, "&")
}

// sign returns the site for a mark. A browser sends "Origin: null" after a redirect between two other origins
// (Fetch §4.4), and the signature keeps other sites from claiming this one.
func (p *profile) sign(site string, v *proxy.Viewer) string {
	mac := hmac.New(sha256.New, []byte(p.Secret))
	mac.Write([]byte(v.Addr.Addr().String() + " " + site))
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(site)) + "." + encode(mac.Sum(nil)[:12])
}

// markOf returns the value of HopParameter in the request of v, or "".
func markOf(v *proxy.Viewer) string {
	_, query, _ := strings.Cut(v.Target, "?")
	for pair := range strings.SplitSeq(query, "&") {
		if mark, ok := strings.CutPrefix(pair, HopParameter+"="); ok {
			return mark
		}
	}
	return ""
}

// IsRedirected reports whether the URL of v comes from a redirect.
func IsRedirected(v *proxy.Viewer) bool { return markOf(v) != "" }

// IsJustRedirected is like IsRedirected, but ignores a mark that has expired.
func IsJustRedirected(v *proxy.Viewer) bool {
	stamp, _, _ := strings.Cut(markOf(v), ".")
	if stamp == "" {
		return false
	}
	seconds, _ := strconv.ParseInt(stamp, 10, 64) // 0 has expired
	return time.Since(time.Unix(seconds, 0)) < markTTL
}

// WithoutMark removes HopParameter from a query.
func WithoutMark(query string) string {
	return (&proxy.ConsumedCredentials{Parameters: []string{HopParameter}}).Strip(query)
}

// SiteOf returns the Origin header that v has sent to the edge that redirected it, or "". r may be nil.
func (r *Roster) SiteOf(v *proxy.Viewer) string {
	_, signed, _ := strings.Cut(markOf(v), ".")
	encoded, _, _ := strings.Cut(signed, ".")
	site, _ := base64.RawURLEncoding.DecodeString(encoded) // the comparison fails too
	if r == nil || !hmac.Equal([]byte(signed), []byte(r.currentProfile().sign(string(site), v))) {
		return ""
	}
	return string(site)
}
