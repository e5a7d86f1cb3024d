package cache

import (
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/cache/internal/sharing"
)

// A player whose request is lost repeats it, and the origin then answers. At the edge, that retry would only wait for
// the lost request again. It therefore causes a second origin request: see fill_late.go and fill_slice_late.go.

const (
	// retryDelay is how long a client must have waited for its next request to count as a retry. hls.js and Shaka
	// Player retry after 10 s. Waits add up, because ExoPlayer does after 8 s.
	retryDelay = 9 * time.Second
	// minWait is the shortest wait that is remembered. A player that leaves sooner has been stopped, or seeks.
	minWait = time.Second
	// maxWaits bounds a waitList. One retry is enough for all clients.
	maxWaits = 64
)

// A clientID tells apart the players that wait for one file.
type clientID struct {
	addr      netip.Addr
	userAgent uint64
}

func clientIDOf(req *http.Request) clientID {
	return clientID{sharing.ClientOf(req), xxhash.Sum64String(req.Header.Get("User-Agent"))}
}

// A waitList knows how long clients have waited for a fill, or for the bytes of an object. The zero value is ready for
// use.
type waitList struct {
	mu    sync.Mutex
	waits []*clientWait
}

// A clientWait covers all requests with which a client has waited for one offset.
type clientWait struct {
	client clientID
	offset int64
	open   int       // requests that wait now; a retry may arrive before the edge notices the disconnect
	since  time.Time // moved forward by the time between requests
	left   time.Time // when open became 0
}

// begin records that a request has been waiting since the given time. w, which may be nil, must be passed to end.
func (l *waitList) begin(client clientID, offset int64, since time.Time) (w *clientWait, isRetry bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.waits, func(w *clientWait) bool { return w.client == client && w.offset == offset })
	if i < 0 {
		return l.add(clientWait{client: client, offset: offset, open: 1, since: since}), false
	}
	w = l.waits[i]
	if w.open == 0 {
		w.since = w.since.Add(since.Sub(w.left))
	}
	w.open++
	return w, since.Sub(w.since) >= retryDelay
}

// add returns nil if the list is full of requests that still wait. mu must be held.
func (l *waitList) add(w clientWait) *clientWait {
	if len(l.waits) >= maxWaits {
		i := slices.IndexFunc(l.waits, func(w *clientWait) bool { return w.open == 0 })
		if i < 0 {
			return nil
		}
		l.waits = slices.Delete(l.waits, i, i+1)
	}
	l.waits = append(l.waits, new(w))
	return l.waits[len(l.waits)-1]
}

// end records that a request has stopped waiting, with or without what it has waited for.
func (l *waitList) end(w *clientWait, isServed bool) {
	if w == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	w.open--
	w.left = time.Now()
	isBrief := w.open == 0 && w.left.Sub(w.since) < minWait
	if isServed || isBrief {
		l.waits = slices.DeleteFunc(l.waits, func(other *clientWait) bool { return other == w })
	}
	if len(l.waits) == 0 {
		l.waits = nil // the weight of an object does not include it
	}
}

// mayWin reports whether the response to a second request has the file. An origin that is busy with the first may
// refuse another, or answer 202.
func mayWin(res *http.Response) bool {
	code := res.StatusCode
	return code == http.StatusOK || code == http.StatusPartialContent || code == http.StatusNotModified
}

// mayBeSuperseded reports whether res is an error with which a transcoder may drop a request in favor of a later one.
func mayBeSuperseded(res *http.Response) bool {
	code := res.StatusCode
	return code >= http.StatusInternalServerError || code == http.StatusConflict || code == http.StatusTooManyRequests
}
