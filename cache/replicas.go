package cache

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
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
	// maxRestRequests limits the origin requests of the response that searches for the version.
	maxRestRequests = 6
	// maxRestRequestsIfFound applies once that has found the version. Concurrent responses take each other's turns at
	// a round-robin balancer.
	maxRestRequestsIfFound = 3 * maxRestRequests
	// replicasTTL is how long a file with weak ETags is not sliced at an origin whose replicas differ about it.
	replicasTTL = 10 * time.Minute
)

// A versionSearch is what the responses from one object have learned about its version since a slice disagreed. One of
// them searches, so that a replaced file does not cost the origin several requests for each viewer.
type versionSearch struct {
	mu      sync.Mutex
	running chan struct{} // closed when the current search ends; nil if there is none
	result  searchResult
}

type searchResult uint8

const (
	versionUnknown searchResult = iota
	versionFound
	versionGone // the file has been replaced
)

// await returns the result of the search. If that is versionUnknown without an error, the caller searches, and must
// call end.
func (s *versionSearch) await(ctx context.Context) (searchResult, error) {
	for {
		s.mu.Lock()
		result, running := s.result, s.running
		if result == versionUnknown && running == nil {
			s.running = make(chan struct{})
		}
		s.mu.Unlock()
		if running == nil {
			return result, nil
		}
		if !proxy.Wait(ctx, running) {
			return versionUnknown, ctx.Err()
		}
	}
}

// end ends the search. After versionUnknown, a waiting response takes it over.
func (s *versionSearch) end(result searchResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.running)
	s.result, s.running = result, nil
}

// sendRest copies the rest of the reader's range from the origin to the viewer, after a slice has had another version.
// It returns nil if it has advanced the reader.
func (w *bodyWriter) sendRest(r *store.Reader, mismatch *originbody.OtherVersionError) error {
	rest := w.sliceRequest(w.object.meta.Load())
	rest.from, _ = r.Detach()
	rest.to = w.end
	known, err := w.object.version.await(w.req.Context())
	if err != nil || known == versionGone {
		return cmp.Or[error](err, mismatch)
	}
	isSearching, limit := known == versionUnknown, maxRestRequestsIfFound
	if isSearching {
		limit = maxRestRequests
	}
	endSearch := func(result searchResult) {
		if isSearching {
			isSearching = false
			w.object.version.end(result)
		}
	}
	defer endSearch(versionUnknown)
	requests, origins := 0, []string{mismatch.Origin} // those that have sent another version
	rest.send = func(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
		opts.Attempts = new(search.Attempts)
		opts.SharedKey = "" // the owning edge has only one version
		res, err := w.c.roundTrip(req, opts)
		requests += opts.Attempts.Origins()
		return res, err
	}
	onFound := func(origin string) {
		endSearch(versionFound)
		if slices.Contains(origins, origin) {
			w.c.noteReplicas(originFile{origin, rest.meta.Path}, rest.meta.Header)
		}
	}
	for requests < limit {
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
	endSearch(versionGone)
	return mismatch
}

// An originFile is a path at the address of an origin.
type originFile struct{ origin, path string }

// noteReplicas records that an origin has sent a file with the header h after it had sent another version.
func (c *Cache) noteReplicas(file originFile, h http.Header) {
	if file.origin != "" && rules.StrongValidator(h) == "" {
		c.hints.replicasUntil.Add(file, time.Now().Add(replicasTTL))
	}
}

// canCombine reports whether the response, whose stored header is h, may be combined with slices of its origin.
func (t *fillResponse) canCombine(h http.Header) bool {
	if rules.StrongValidator(h) != "" {
		return true
	}
	until, _ := t.c.hints.replicasUntil.Get(originFile{originbody.OriginOf(t.res), t.request.Name})
	return originbody.CanCombine(h) && !t.responseTime.Before(until)
}
