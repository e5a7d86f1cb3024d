// Package purge implements the cache's admin API for purging and listing objects (NewHandler), and sends purges to the
// other edges of a cluster (Broadcaster).
package purge

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"weir/proxy/optional"
)

// A PurgeableCache is the cache as the admin API sees it.
type PurgeableCache interface {
	// Purge removes the objects that p matches, or marks them stale, and returns their number. It also applies p to the
	// fills in flight for the next minute.
	Purge(p Order) int
	// Look lists up to limit objects whose path, as escaped in keys, starts with prefix. more is true if there may be
	// others.
	Look(prefix string, limit int) (objects []CachedObjectStatus, more bool)
}

// An Order is one purge request. Exactly one of URL, Prefix and Tag is set.
type Order struct {
	URL    string // path or path?query; matches all variants
	Prefix string // byte prefix of the path: "/live" also matches "/lively", and "/" matches everything
	Tag    string // a value of Surrogate-Key or Cache-Tag

	Soft bool      // force revalidation instead of removing
	At   time.Time // matches only objects requested before this local time; zero means now
}

// A CachedObjectStatus describes one variant of a cached response in the admin API.
type CachedObjectStatus struct {
	Key     string   `json:"key"`                    // path or path?query, after the host if that is part of the key
	Variant string   `json:"variant,omitempty"`      // the request header values that select it (Vary)
	Status  int      `json:"status"`                 // HTTP status code
	Type    string   `json:"type,omitempty"`         // Content-Type
	Class   string   `json:"class,omitempty"`        // media class, such as "live playlist" or "segment"
	Tags    []string `json:"tags,omitempty"`         // purge tags
	Size    int64    `json:"size_bytes"`             // -1 while unknown
	Memory  int64    `json:"memory_bytes"`           // bytes in RAM
	Disk    int64    `json:"disk_bytes"`             // bytes on disk; the same bytes may be in RAM too
	Age     float64  `json:"age_s"`                  // current age (RFC 9111 §4.2.3)
	Fresh   float64  `json:"fresh_s"`                // remaining freshness lifetime; negative if stale
	Filling bool     `json:"being_filled,omitempty"` // the origin is still sending it
}

const (
	maxBodySize      = 64 << 10 // bytes of a request body
	maxURLs          = 1000     // per request
	maxTag           = 256      // bytes
	defaultListLimit = 100      // objects listed without a limit parameter
	maxListLimit     = 10_000   // largest limit parameter
)

// A handler serves the cache's admin API. It relies on proxy/server/admin to check the token and to reject cross-site
// requests.
type handler struct {
	store     PurgeableCache
	broadcast func(Order) // sends a purge to the other nodes
}

// NewHandler returns the admin API for s. Each purge is also passed to broadcast. The routes are:
//
//	POST /purge     {"url": U}, {"urls": [U, …]}, {"prefix": P} or {"tag": T}, optionally with
//	                "soft": true; or the same as a query or form. Returns {"purged": n}
//	PURGE /purge    the same
//	GET /objects    ?prefix=P&limit=N. Returns {"objects": […], "more": true|false}
//
// U and P are paths, or HTTP(S) URLs whose scheme and host are ignored. n counts only this node's objects.
func NewHandler(s PurgeableCache, broadcast func(Order)) http.Handler {
	d := &handler{s, broadcast}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", help)
	mux.HandleFunc("GET /objects", d.objects)
	mux.HandleFunc("POST /purge", d.purge)
	mux.HandleFunc("PURGE /purge", d.purge)
	return mux
}

// help lists the routes.
func help(w http.ResponseWriter, _ *http.Request) {
	const text = `GET objects?prefix=/live/&limit=100   list cached objects
POST purge with url, prefix or tag    remove objects; soft=true marks them stale instead

To purge from the command line, run weir purge.
`
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, text) //nolint:errcheck // fails only if the client has disconnected
}

// purge applies a purge request locally and sends it to the other nodes.
func (d *handler) purge(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodySize))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		http.Error(w, fmt.Sprintf("the request body may have at most %d bytes", maxBodySize),
			http.StatusRequestEntityTooLarge)
		return
	}
	var purges []Order
	if err == nil {
		purges, err = parseRequest(r.URL.RawQuery, body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	n, now := 0, time.Now()
	for _, p := range purges {
		p.At = now
		n += d.store.Purge(p)
		d.broadcast(p)
	}
	if s, ok := d.store.(optional.Syncer); ok {
		s.Sync(r.Context())
	}
	writeJSON(w, map[string]int{"purged": n})
}

// objects lists the cached objects.
func (d *handler) objects(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	prefix, limit := "/", defaultListLimit
	var err error
	if p := q.Get("prefix"); p != "" {
		prefix, err = parsePrefix(p)
	}
	if l := q.Get("limit"); l != "" && err == nil {
		if limit, err = strconv.Atoi(l); err != nil || limit < 1 || limit > maxListLimit {
			err = fmt.Errorf("limit must be a number from 1 to %d", maxListLimit)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	list := struct {
		Objects []CachedObjectStatus `json:"objects"`
		More    bool                 `json:"more"`
	}{}
	if list.Objects, list.More = d.store.Look(prefix, limit); list.Objects == nil {
		list.Objects = []CachedObjectStatus{} // encode as [], not null
	}
	writeJSON(w, list)
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false) // keys contain "&"
	enc.Encode(v)            //nolint:errcheck // fails only if the client has disconnected
}
