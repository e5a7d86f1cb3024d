package cache

import (
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/proxy"
	"weir/proxy/policy/search"
)

// Replicas behind one address may have the same file with different validators, which most servers derive from the time
// of the copy. A slice from another replica then looks as if the file had been replaced. A response that has begun asks
// for all of its remaining bytes until a replica with its version answers. Only that answer shows the difference.

const (
	// maxRestRequests limits the origin requests for the rest of one response.
	maxRestRequests = 6
	// maxRestRequestsIfFound applies once another response has found the version. Concurrent responses take each
	// other's turns at a round-robin balancer.
	maxRestRequestsIfFound = 3 * maxRestRequests
	// replicasTTL is how long files with weak ETags are not sliced at an origin that has such replicas.
	replicasTTL = 10 * time.Minute
)

// A versionSearch is what the responses from one object have learned about its version since a slice disagreed.
type versionSearch struct {
	isFound   atomic.Bool
	hasFailed atomic.Bool
}

// limit returns how many requests a response may send for its rest.
func (s *versionSearch) limit() int {
	switch {
	case s.isFound.Load():
		return maxRestRequestsIfFound
	case s.hasFailed.Load(): // the file has been replaced
		return 0
	}
	return maxRestRequests
}

// sendRest copies the rest of the reader's range from the origin to the viewer, after a slice has had another version.
// It returns nil if it has advanced the reader.
func (w *bodyWriter) sendRest(r *store.Reader, mismatch *originbody.OtherVersionError) error {
	rest := w.sliceRequest(w.object.meta.Load())
	rest.from, _ = r.Detach()
	rest.to = w.end
	requests, origins := 0, []string{mismatch.Origin} // those that have sent another version
	rest.send = func(req *http.Request) (*http.Response, error) {
		attempts := new(search.Attempts)
		direct := req.WithContext(proxy.WithSharedKey(req.Context(), "")) // the owning edge has only one version
		res, err := w.c.roundTrip(direct, attempts)
		requests += attempts.Origins()
		return res, err
	}
	onFound := func(origin string) {
		w.object.version.isFound.Store(true)
		if slices.Contains(origins, origin) {
			w.c.noteReplicas(origin, rest.meta.Header)
		}
	}
	for requests < w.object.version.limit() {
		sent, err := w.sendUncached(r, rest, onFound)
		other, isOther := errors.AsType[*originbody.OtherVersionError](err)
		if !isOther {
			return err
		}
		if sent > 0 { // the origin limits the size of its responses
			return nil
		}
		origins = append(origins, other.Origin)
	}
	w.object.version.hasFailed.Store(true)
	return mismatch
}

// noteReplicas records that an origin has sent a file with the header h after it had sent another version.
func (c *Cache) noteReplicas(origin string, h http.Header) {
	if origin != "" && rules.StrongValidator(h) == "" {
		c.hints.replicasUntil.Add(origin, time.Now().Add(replicasTTL))
	}
}

// canCombine reports whether the response, whose stored header is h, may be combined with slices of its origin.
func (t *fillResponse) canCombine(h http.Header) bool {
	if rules.StrongValidator(h) != "" {
		return true
	}
	until, _ := t.c.hints.replicasUntil.Get(originbody.OriginOf(t.res))
	return originbody.CanCombine(h) && !t.responseTime.Before(until)
}
