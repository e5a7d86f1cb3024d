package web

import (
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// What a feed is called over HTTP may be a file of an HTTP origin, which wins then. What it does not have is
// remembered. Where there is a feed it is not waited for, unless it had the file before: a player stays with what it has begun.
// All others wait for it as if there were no splitter.
const (
	absentTTL          = 30 * time.Second
	errorTTL           = 3 * time.Second
	defaultFileTimeout = 250 * time.Millisecond
)

// maxFiles bounds the entries of each table in a fileCache.
const maxFiles = 4096

// nextFiles are what is known of the next rung's files, by host and path.
type fileCache struct {
	absent  *lru.Cache[string, time.Time] // what is not there, and until when that is believed
	present *lru.Cache[string, struct{}]  // what was there when it was asked for last
}

func newFileCache() fileCache {
	n := fileCache{}
	n.absent, _ = lru.New[string, time.Time](maxFiles) // errs on a size below 1 only
	n.present, _ = lru.New[string, struct{}](maxFiles)
	return n
}

// lacks reports whether it is known that a file is not there.
func (n *fileCache) isAbsent(key string) bool {
	until, ok := n.absent.Get(key)
	return ok && time.Now().Before(until)
}

// refused notes that there was a status instead of a file.
func (n *fileCache) recordError(key string, code int) {
	switch code {
	case http.StatusNotFound, http.StatusGone, http.StatusForbidden:
		n.absent.Add(key, time.Now().Add(absentTTL))
		n.present.Remove(key)
	default:
		n.absent.Add(key, time.Now().Add(errorTTL))
	}
}
