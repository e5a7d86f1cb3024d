// Package purge validates the purges of the admin API (Request), and sends them to the other edges of a cluster
// (Broadcaster).
package purge

import "time"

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
