package cluster

import (
	"io"
	"net/http"
	"slices"
	"time"

	"weir/proxy/format/playlist"
)

// The owner of an object changes when edges join or drain, but the object stays in the previous owner's cache. The new
// owner therefore asks for it there, with only-if-cached (RFC 9111 §5.2.1.7), before it asks the origin.
const (
	// warmUpPeriod is how long after its start an edge asks the edges that are older. Each costs a miss one round trip.
	warmUpPeriod = time.Hour
	// maxPreviousOwners limits the edges that are asked for one object.
	maxPreviousOwners = 6
	// previousOwnerTimeout limits the wait for the response headers of all those edges together.
	previousOwnerTimeout = time.Second
)

// previousOwners returns the edges that have owned key before this one, the latest first. In rendezvous order, those
// are the edges that are older than all before them, which are about ln(n) of n. A draining edge counts too if it ranks
// above this one, and is the only kind after the warm-up.
func previousOwners(nodes []Node, mode, key string, isWarmingUp bool) (all []*Node) {
	oldest := nodes[slices.IndexFunc(nodes, func(n Node) bool { return n.Self })].Epoch
	isBelowSelf := false
	for _, n := range rankEdges(nodes, mode, key) {
		if isBelowSelf = isBelowSelf || n.Self; isBelowSelf && !isWarmingUp || len(all) == maxPreviousOwners {
			break
		}
		isOlder := n.Epoch < oldest
		if isOlder && n.State == Alive {
			oldest = n.Epoch
		}
		if isOlder || !isBelowSelf {
			all = append(all, n)
		}
	}
	return all
}

// fillAsOwner fetches an object that this edge owns from a previous owner's cache, or else from the origin.
func (u *Upstream) fillAsOwner(req fetchRequest, mode, key string) (*http.Response, error) {
	if !acceptsCachedCopy(req.Request) {
		return u.fillDirectly(req)
	}
	now := time.Now()
	deadline := now.Add(u.previousTimeout)
	for _, n := range previousOwners(u.c.currentView().nodes, mode, key, now.Sub(u.c.self.since) < warmUpPeriod) {
		timeout := time.Until(deadline)
		if timeout <= 0 || u.isExcluded(n.ID, now) {
			continue
		}
		if res := u.fetchCached(n, req, timeout); res != nil {
			u.inherited.Add(1)
			return res, nil
		}
	}
	return u.fillDirectly(req)
}

// acceptsCachedCopy reports whether another cache's copy can satisfy a fill. It cannot for a revalidation, and is of no
// use for a playlist, which may be live.
func acceptsCachedCopy(req *http.Request) bool {
	h := req.Header
	return h["Cache-Control"] == nil && h["If-None-Match"] == nil && h["If-Modified-Since"] == nil &&
		!playlist.Of(req.URL.Path).IsManifest()
}

// fetchCached returns a peer's fresh cached response to req, or nil.
func (u *Upstream) fetchCached(n *Node, req fetchRequest, timeout time.Duration) *http.Response {
	cached := fetchRequest{req.Clone(req.Context()), req.opts}
	cached.Header.Set("Cache-Control", "only-if-cached, min-fresh=1")
	res, err := u.roundTripPeer(n, cached, timeout)
	if err != nil {
		return nil
	}
	isOtherVersion := res.StatusCode == http.StatusOK && req.Header["If-Range"] != nil
	if res.StatusCode/100 != 2 || isOtherVersion {
		io.CopyN(io.Discard, res.Body, 1<<10) //nolint:errcheck // lets the connection be reused after a miss
		res.Body.Close()                      //nolint:errcheck // the response is discarded
		return nil
	}
	res.Request, res.Body.(*peerResponseBody).req = req.Request, req // the origin must not see only-if-cached
	return res
}
