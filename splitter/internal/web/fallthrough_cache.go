package web

import (
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// An HTTP origin's file takes precedence over a stream's output of the same name, so the origin is asked first, and a
// miss is cached. If the stream is live, the origin gets only a short time to respond. That limit does not apply if the
// origin had the file before, because a player must not switch between file and stream. Requests without a live stream
// wait for the origin as usual.
const (
	absentTTL          = 30 * time.Second
	errorTTL           = 3 * time.Second
	defaultFileTimeout = 250 * time.Millisecond
)

// maxFiles bounds the entries of each table in a fileExistenceCache.
const maxFiles = 4096

// A fileExistenceCache remembers which files the next mode has, by host and path.
type fileExistenceCache struct {
	absent  *lru.Cache[string, notFoundResponse]
	present *lru.Cache[string, struct{}] // files that existed at their last request
}

// A notFoundResponse is the next mode's error response for a file.
type notFoundResponse struct {
	code    int
	expires time.Time
}

// fileKey returns the key of a request. A resource may exist only for POST, so that has its own, which OPTIONS shares
// if it is a preflight for POST.
func fileKey(r *http.Request) string {
	if r.Method == http.MethodPost || r.Header.Get("Access-Control-Request-Method") == http.MethodPost {
		return "POST " + r.Host + r.URL.EscapedPath()
	}
	return r.Host + r.URL.EscapedPath()
}

func newFileCache() fileExistenceCache {
	n := fileExistenceCache{}
	n.absent, _ = lru.New[string, notFoundResponse](maxFiles) // fails only for a size below 1
	n.present, _ = lru.New[string, struct{}](maxFiles)
	return n
}

// isAbsent reports whether the file is known to be missing.
func (n *fileExistenceCache) isAbsent(key string) bool {
	f, ok := n.absent.Get(key)
	return ok && time.Now().Before(f.expires)
}

// hasFailed reports whether the cache holds an error status other than 404 for the file.
func (n *fileExistenceCache) hasFailed(key string) bool {
	f, ok := n.absent.Get(key)
	return ok && f.code != http.StatusNotFound
}

// recordError caches the next mode's error status for a file: for absentTTL if the file is missing or forbidden, and
// for the shorter errorTTL if the origin has failed.
func (n *fileExistenceCache) recordError(key string, code int) {
	switch code {
	case http.StatusNotFound, http.StatusGone, http.StatusForbidden, http.StatusMethodNotAllowed:
		n.absent.Add(key, notFoundResponse{code, time.Now().Add(absentTTL)})
		n.present.Remove(key)
	default:
		n.absent.Add(key, notFoundResponse{code, time.Now().Add(errorTTL)})
	}
}
