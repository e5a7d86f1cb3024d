package roster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// HopParameter marks the URL of a redirect, so that the next edge does not redirect again. It grants no access.
const HopParameter = "weir-hop"

const (
	// roomTTL is how long after its last update an edge gets redirected viewers.
	roomTTL = 3 * roomInterval
	// unconfirmedTTL is how long a redirect counts against the room of an edge at which the viewer does not arrive.
	unconfirmedTTL = 3 * time.Second
	// maxUnconfirmed bounds those redirects, per edge.
	maxUnconfirmed = 1 << 14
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

// setRoom stores the announced room. Each slot that has been taken confirms one redirect.
func (p *peer) setRoom(room int) {
	taken := min(max(p.room-room, 0), len(p.unconfirmed))
	p.room, p.unconfirmed = room, p.unconfirmed[taken:]
}

// expectedRoom returns the room that is left when all redirected viewers have arrived.
func (p *peer) expectedRoom() int {
	for len(p.unconfirmed) > 0 && time.Since(p.unconfirmed[0]) > unconfirmedTTL {
		p.unconfirmed = p.unconfirmed[1:]
	}
	return p.room - len(p.unconfirmed)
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
	var all []*peer
	for _, p := range r.peers {
		if p.expectedRoom() > 0 && r.canServe(p, v) {
			all = append(all, p)
		}
	}
	if len(all) == 0 {
		return ""
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	p := slices.MaxFunc(all[:min(2, len(all))], func(a, b *peer) int { return a.expectedRoom() - b.expectedRoom() })
	if len(p.unconfirmed) < maxUnconfirmed {
		p.unconfirmed = append(p.unconfirmed, time.Now())
	}
	return p.name
}

// Location returns the URL of the request of v at an edge, or "" if that cannot serve it. credential is a query
// parameter to add, or "".
func (r *Roster) Location(edge string, v *proxy.Viewer, credential string) string {
	target, err := url.ParseRequestURI(v.Target)
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[edge]
	hasPath := err == nil && strings.HasPrefix(target.EscapedPath(), "/") // anything else would extend the host
	if !hasPath || p == nil || !r.canServe(p, v) {
		return ""
	}
	query := []string{target.RawQuery, credential, HopParameter + "=" + p.mark(v.Site, v)}
	query = slices.DeleteFunc(query, func(s string) bool { return s == "" })
	return p.URLs.forViewer(v) + target.EscapedPath() + "?" + strings.Join(query, "&")
}

// mark returns the value of HopParameter. A browser sends "Origin: null" after a redirect between two other origins
// (Fetch §4.4), so the value names the page's site. Its signature keeps other sites from claiming that one.
func (p *profile) mark(site string, v *proxy.Viewer) string {
	if site == "" {
		return "1"
	}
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

// SiteOf returns the Origin header that v has sent to the edge that redirected it, or "". r may be nil.
func (r *Roster) SiteOf(v *proxy.Viewer) string {
	mark := markOf(v)
	encoded, _, _ := strings.Cut(mark, ".")
	site, _ := base64.RawURLEncoding.DecodeString(encoded) // the comparison fails too
	if r == nil || !hmac.Equal([]byte(mark), []byte(r.currentProfile().mark(string(site), v))) {
		return ""
	}
	return string(site)
}
