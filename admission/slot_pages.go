package admission

import (
	"errors"
	"net/netip"
	"strings"
	"time"

	"weir/proxy"
)

// A client that plays nothing has one slot for all its pages, scripts, images and API responses. Its first stream
// replaces that slot, and while it has any other, its pages need none. Several users may share it, so it counts
// toward no user's limit.

// pagesStream stands for the stream of such a slot.
const pagesStream = "/(pages)"

// errHasStream says that a request for a page needs no slot.
var errHasStream = errors.New("the client has the slot of a stream")

func pagesKey(client netip.Addr) httpSlotKey {
	return httpSlotKey{addr: client, stream: pagesStream, query: 1} // unlike the key of a folder with that name
}

// identifyPages is identify for a request that may be for a page.
func (g *Gate) identifyPages(v *proxy.Viewer) viewerIdentity {
	id := g.identify(v)
	id.key, id.stream = pagesKey(id.client), pagesStream
	id.isForPages = true
	id.rate = 0
	return id
}

// countedSubject returns the user toward whose limit the slot counts, or "".
func (id *viewerIdentity) countedSubject() string {
	if id.isForPages {
		return ""
	}
	return id.subject
}

// replaced returns 1 if the viewer counts already, with a slot that its new one replaces, and otherwise 0.
func (id *viewerIdentity) replaced() int {
	if id.successorOf == nil || !id.successorOf.isCounted {
		return 0
	}
	return 1
}

// predecessorOf returns the slot for pages that a new viewer's slot replaces, or nil. st.mu must be held.
func (st *viewerSlotTable) predecessorOf(id *viewerIdentity) *viewerSlot {
	if st.clients[id.client] == 0 || id.isPublisher() {
		return nil
	}
	return st.http[pagesKey(id.client)]
}

// replacedInCluster is viewerIdentity.replaced, but includes a slot for pages at another edge. st.mu must be held.
func (st *viewerSlotTable) replacedInCluster(id *viewerIdentity) int {
	if !id.isForPages && !id.isPublisher() && st.isInRoster(pagesKey(id.client)) {
		return 1
	}
	return id.replaced()
}

// removeReplacedElsewhere frees the slots for pages whose clients now play at another edge. st.mu must be held.
func (st *viewerSlotTable) removeReplacedElsewhere() {
	if st.roster == nil || st.visitors == 0 {
		return
	}
	for _, p := range st.http {
		if p.isForPages && p.open == 0 && st.roster.CountClient(p.enrolled.ID) > 1 {
			st.remove(p)
		}
	}
}

// restorePredecessor gives a visitor its place back after p has been freed without a success, as for a stream that has
// not begun. st.mu must be held.
func (st *viewerSlotTable) restorePredecessor(p *viewerSlot) {
	old := p.successorOf
	if old == nil || !old.succeeded || st.clients[p.client] > 0 {
		return
	}
	st.endRequestLocked(st.add(old.viewerIdentity, old.admittedViewer, old.since))
}

// isKnownStream reports whether a request with the usual identity id is admitted as such, without a look at its
// response. That spares the origin the requests of viewers that are kicked, or find their stream full.
func (st *viewerSlotTable) isKnownStream(id *viewerIdentity, path string) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.http[id.key] != nil || st.streamPaths[path] > 0 || st.checkKicked(id, time.Now()) != nil
}

// notePath records that a path with the name of a page has turned out to be none, for as long as p lasts.
func (st *viewerSlotTable) notePath(p *viewerSlot, path string) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.countPath(p, path)
}

// countPath is notePath for a caller that holds st.mu.
func (st *viewerSlotTable) countPath(p *viewerSlot, path string) {
	if p.streamPath == "" && !p.released {
		p.streamPath = strings.Clone(path)
		addCount(st.streamPaths, p.streamPath, 1)
	}
}

// checkPages returns errHasStream if a request for a page needs no slot, and a refusal if its visitor has been kicked.
func (st *viewerSlotTable) checkPages(id *viewerIdentity) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := st.checkKicked(id, time.Now()); err != nil {
		return err
	}
	if st.hasOtherSlot(id.client) {
		return errHasStream
	}
	return nil
}

// hasOtherSlot reports whether a client has a slot besides one for pages at this edge. st.mu must be held.
func (st *viewerSlotTable) hasOtherSlot(client netip.Addr) bool {
	p := st.http[pagesKey(client)]
	if p == nil {
		return st.clients[client] > 0 || st.isClientInRoster(client)
	}
	return st.clients[client] > 1 || (!p.isCounted && st.isClientInRoster(client))
}
