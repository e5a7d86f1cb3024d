package api

import (
	"cmp"
	"net/http"

	"weir/cache"
	"weir/cache/purge"
	"weir/proxy/format/problem"
)

// CacheStats holds the figures of the HTTP cache since the node started.
type CacheStats struct {
	Hits        uint64 `json:"hits"`
	Stale       uint64 `json:"stale"`
	Misses      uint64 `json:"misses"`
	Passed      uint64 `json:"passed"`
	Errors      uint64 `json:"errors"` // served from the cache; they are no hits
	Objects     int    `json:"objects"`
	MemoryUsed  int64  `json:"memory_bytes"`
	MemoryLimit int64  `json:"memory_limit_bytes"`
	DiskUsed    int64  `json:"disk_bytes"`
	DiskLimit   int64  `json:"disk_limit_bytes"`

	HitRatio *float64 `json:"hit_ratio,omitempty"` // by bytes
}

var errNoCache = problem.New(http.StatusConflict, "this edge has no cache; add cache to -mode")

func (s *Server) cache(*http.Request) (CacheStats, error) {
	if s.cfg.Cache == nil {
		return CacheStats{}, errNoCache
	}
	c := s.cfg.Cache.Status().(cache.Status)
	return CacheStats{
		Hits: c.Hits - c.ErrorHits, Errors: c.ErrorHits,
		Stale: c.Stale, Misses: c.Misses, Passed: c.Passed, Objects: c.Objects,
		MemoryUsed: int64(c.RAMUsed), MemoryLimit: int64(c.RAMLimit),
		DiskUsed: int64(c.DiskUsed), DiskLimit: int64(c.DiskLimit),
		HitRatio: hitRatio(CacheBytes(c)),
	}, nil
}

// CacheBytes returns the arguments of hitRatio. Each error counts as fetched, so that an outage yields no hits.
func CacheBytes(c cache.Status) (sent, filled int64) {
	return int64(c.BytesFromRAM + c.BytesFromDisk), int64(c.BytesFilled + c.ErrorBytes)
}

func (s *Server) listObjects(r *http.Request) (page ListPage[purge.CachedObjectStatus], err error) {
	if s.cfg.Cache == nil {
		return page, errNoCache
	}
	prefix, err := purge.ParsePrefix(cmp.Or(r.URL.Query().Get("prefix"), "/"))
	if err != nil {
		return page, badRequest("%v", err)
	}
	objects, isTruncated := s.cfg.Cache.ListObjects(prefix, maxLimit)
	page, err = pageOf(r, objects, func(o purge.CachedObjectStatus) string { return o.Key + " " + o.Variant })
	page.Truncated = isTruncated
	return page, err
}

// A PurgeResult counts the objects that this node has purged.
type PurgeResult struct {
	Purged int `json:"purged"`
}

func (s *Server) purge(r *http.Request) (result PurgeResult, err error) {
	if s.cfg.Cache == nil {
		return result, errNoCache
	}
	var req purge.Request
	if err := readJSON(r, &req); err != nil {
		return result, err
	}
	orders, err := req.Orders()
	if err != nil {
		return result, badRequest("%v", err)
	}
	result.Purged, err = s.cfg.Cache.Purge(r.Context(), orders)
	return result, err
}
