package web

import (
	"hash/maphash"
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// An HTTP origin's file takes precedence over a stream's output of the same name, so the origin is asked first, and a
// miss is cached. If the stream is live, the origin gets only a short time to respond. That limit does not apply if the
// origin had the file before, because a player must not switch between file and stream. Requests without a live stream
// wait for the origin as usual.
const (
	absentTTL          = 30 * time.Second
	errorTTL           = 3 * time.Second
	defaultFileTimeout = 250 * time.Millisecond
	playlistTimeout    = 2 * time.Second // for NAME.m3u8, which an origin is more likely to have
)

// maxFiles bounds the entries of each table in a fileExistenceCache.
const maxFiles = 4096

// A fileExistenceCache remembers which files the next mode has, by host and path.
type fileExistenceCache struct {
	absent  simplelru.LRUCache[uint64, notFoundResponse]
	present simplelru.LRUCache[uint64, struct{}] // files that existed at their last request
}

// A notFoundResponse is the next mode's error response for a file.
type notFoundResponse struct {
	code    int
	expires time.Time
}

var fileKeySeed = maphash.MakeSeed()

// fileKey returns the key of a request. It is a hash, because a client can send a Host of 64 KiB. A resource may exist
// only for POST, so that has its own key, which OPTIONS shares if it is a preflight for POST.
func fileKey(r *http.Request) uint64 {
	type file struct {
		host, path string
		isPost     bool
	}
	isPost := r.Method == http.MethodPost || r.Header.Get("Access-Control-Request-Method") == http.MethodPost
	return maphash.Comparable(fileKeySeed, file{r.Host, r.URL.EscapedPath(), isPost})
}

func newFileCache() fileExistenceCache {
	n := fileExistenceCache{}
	n.absent, _ = lru.New[uint64, notFoundResponse](maxFiles) // fails only for a size below 1
	n.present, _ = lru.New[uint64, struct{}](maxFiles)
	return n
}

// isAbsent reports whether the file is known to be missing.
func (n *fileExistenceCache) isAbsent(key uint64) bool {
	f, ok := n.absent.Get(key)
	return ok && time.Now().Before(f.expires)
}

// hasFailed reports whether the cache holds an error status other than 404 for the file.
func (n *fileExistenceCache) hasFailed(key uint64) bool {
	f, ok := n.absent.Get(key)
	return ok && f.code != http.StatusNotFound
}

// recordError caches the next mode's error status for a file: for absentTTL if the file is missing or forbidden, and
// for the shorter errorTTL if the origin has failed.
func (n *fileExistenceCache) recordError(key uint64, code int) {
	ttl := errorTTL
	if isMissing(code) || code == http.StatusMethodNotAllowed {
		ttl = absentTTL
		n.present.Remove(key)
	}
	n.absent.Add(key, notFoundResponse{code, time.Now().Add(ttl)})
}
