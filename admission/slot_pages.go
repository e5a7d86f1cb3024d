package admission

import (
	"net/netip"
	"strings"
	"time"

	"weir/proxy"
)

// A client that plays nothing has one slot for all its pages, scripts, images and API responses. Its first stream
// replaces that slot, and while it has any other, its pages need none.

// pagesStream stands for the stream of such a slot.
const pagesStream = "/(pages)"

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
	if p.streamPath == "" && !p.released {
		p.streamPath = strings.Clone(path)
		addCount(st.streamPaths, p.streamPath, 1)
	}
}

// needsPagesSlot reports whether a client has no slot but that for pages, at any edge.
func (st *viewerSlotTable) needsPagesSlot(client netip.Addr) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.http[pagesKey(client)] != nil {
		return st.clients[client] == 1
	}
	return st.clients[client] == 0 && !st.isClientInRoster(client)
}
