package origin

import (
	"net/url"
	"slices"

	"weir/passthrough/internal/catalog"
	"weir/proxy"
)

// A Destination is an origin that may get a request.
type Destination struct {
	Name     string `json:"name"`
	URL      string `json:"url"`            // as requested from the origin, without credentials and query
	Pool     string `json:"pool,omitempty"` // the path prefix; empty for a source
	State    string `json:"state"`          // see package health
	IsBackup bool   `json:"backup,omitempty"`
}

// Destinations returns the origins in the pool of u, whose path must be canonical. It selects none of them, so it
// reserves no session and does not advance the round robin.
func (b *Balancer) Destinations(isHTTP bool, u *url.URL) (all []Destination) {
	if group, ok := b.catalog.Group(u.Path); ok && !isHTTP {
		return []Destination{{Name: group.At.String(), URL: proxy.Redact(group.URL("udp")), State: "idle"}}
	}
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	p := b.table.pool(anyLive, u.Path)
	if isHTTP {
		p = b.table.pool(httpProtocol, u.Path)
	}
	if p == nil && !isHTTP {
		entries, _ := b.catalog.ParseListed(u.Path) // a channel is in the table only while it is in use
		for _, e := range entries {
			all = append(all, destinationOf(e, u))
		}
	}
	if p == nil {
		return all
	}
	origins := p.origins
	if isHTTP {
		origins = slices.Concat(b.table.foldersAt(u.Path).origins, origins)
	}
	for _, o := range origins {
		d := destinationOf(o.Entry, u)
		d.Name, d.State = o.name, o.health.State()
		if !p.source {
			d.Pool = p.path
		}
		all = append(all, d)
	}
	return all
}

func destinationOf(e *catalog.Entry, u *url.URL) Destination {
	target := e.Target(u.EscapedPath())
	if e.IsHTTP() {
		target = e.HTTPURL(u)
	}
	if e.IsFolder() {
		target.Path = e.Folder + target.Path
	}
	return Destination{Name: e.Name, URL: e.Redact(proxy.Redact(target)), State: "idle", IsBackup: e.Rank > 0}
}
