package live

import (
	"context"
	"crypto/rand"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
)

// A loopDetector finds loops between tiers of edges with the Via header (RFC 2326 §12.43). A feed outlives the request
// that started it, and may fail over to an edge that has joined it since. Its pulls therefore name the hops of all
// requests whose connections are still open.
//
// The ID belongs to the feed and not to the node, which may pull one of its paths from another. Viewers never see it.
type loopDetector struct {
	id string // constant

	mu         sync.Mutex
	downstream []viaHop // oldest first
}

// A viaHop is a feed or a relay that depends on this feed.
type viaHop struct {
	id     string
	closed <-chan struct{} // of the connection that has named it
}

// maxHops limits the hops that a feed remembers, since cameras have little room for headers. It keeps the newest. A
// loop through one that it has forgotten ends with a timeout.
const maxHops = 16

// hopID matches the names that feeds and relays give themselves. Nothing else of a Via header is passed on.
var hopID = regexp.MustCompile(`\bweir-[a-z2-7]{10}\b`)

func newHopID() string { return "weir-" + strings.ToLower(rand.Text()[:10]) }

var errSourceAway = errors.New("the stream has lost its source")

// admitVia checks a request from another edge, and records its hops until ctx is done. A lower tier is refused while
// the feed has no source, or two sites that fail over to each other at the same moment would both succeed.
func (f *Feed) admitVia(ctx context.Context, req feedOpenRequest) error {
	hops := hopID.FindAllString(req.via, -1)
	switch {
	case len(hops) == 0:
		return nil
	case slices.Contains(hops, f.loops.id):
		return &proxy.Refusal{Reason: proxy.Loop}
	case !req.forPeer && f.State() == Away && f.IsOver():
		return &proxy.Refusal{Reason: proxy.NotFound, Err: errSourceAway}
	case !req.forPeer && f.State() == Away:
		return &proxy.Refusal{Reason: proxy.OriginDown, Err: errSourceAway}
	}
	f.loops.add(hops[max(0, len(hops)-maxHops):], ctx.Done())
	return nil
}

func (d *loopDetector) add(ids []string, closed <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.downstream = slices.DeleteFunc(d.downstream, func(h viaHop) bool {
		return proxy.IsClosed(h.closed) || slices.Contains(ids, h.id)
	})
	for _, id := range ids {
		d.downstream = append(d.downstream, viaHop{strings.Clone(id), closed})
	}
	d.downstream = slices.Delete(d.downstream, 0, max(0, len(d.downstream)-maxHops))
}

// Hops returns the IDs that a pull names in its Via header. A feed does not name itself to a peer, because the edges of
// a cluster may swap roles, and have rules of their own against loops.
func (f *Feed) Hops(toPeer bool) (hops []string) {
	d := &f.loops
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.downstream {
		if !proxy.IsClosed(h.closed) {
			hops = append(hops, h.id)
		}
	}
	if !toPeer {
		hops = append(hops, d.id)
	}
	return hops
}
