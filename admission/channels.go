package admission

import (
	"net/http"
	"strings"

	"weir/proxy"
)

// A channel is a proxied stream without an extension, such as /user/password/101. Only its response shows that it is no
// page, but an IPTV origin may answer that request by dropping the account's other connection. While a channel plays,
// the other extensionless names in its folder are therefore refused like streams, before the origin is asked. The root
// folder is exempt, because Icecast has its mounts there, beside the pages of a site.

// maxKnownPages bounds the paths that are remembered as pages.
const maxKnownPages = 1 << 14

// channelFolder returns the folder of a request that may be for a channel, and otherwise "".
func channelFolder(v *proxy.Viewer) string {
	isRead := v.Protocol == "http" && (v.Method == http.MethodGet || v.Method == http.MethodHead)
	slash := strings.LastIndexByte(v.Path, '/')
	if !isRead || v.Route.Exists || slash <= 0 {
		return ""
	}
	if strings.Contains(v.Path[slash:], ".") || strings.HasSuffix(requestPath(v), "/") {
		return ""
	}
	return v.Path[:slash]
}

// isRefusedChannel reports whether v requests a sibling of a channel, and would be refused as a stream. id is its usual
// identity.
func (g *Gate) isRefusedChannel(v *proxy.Viewer, id viewerIdentity) bool {
	folder := channelFolder(v)
	if folder == "" || !g.slots.lacksRoomBesideChannel(folder, id) {
		return false
	}
	_, isPage := g.knownPages.Get(v.Path)
	return !isPage
}

// notePage records that v has been sent a whole page. An error or a redirect says nothing, since a channel has those
// too.
func (g *Gate) notePage(v *proxy.Viewer, status int) {
	isSuccess := status/100 == 2 || status == http.StatusNotModified
	if isSuccess && v.Method == http.MethodGet && channelFolder(v) != "" {
		g.knownPages.Add(v.Path, struct{}{})
	}
}

// noteChannel records that v is being sent media, on the slot p.
func (g *Gate) noteChannel(p *viewerSlot, v *proxy.Viewer) {
	folder := channelFolder(v)
	if folder == "" {
		return
	}
	g.knownPages.Remove(v.Path)
	g.slots.mu.Lock()
	defer g.slots.mu.Unlock()
	g.slots.countChannel(p, folder)
}

// joinChannel keeps a channel known while p is in use, if v is a further viewer of one.
func (st *viewerSlotTable) joinChannel(p *viewerSlot, v *proxy.Viewer) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if folder := channelFolder(v); st.streamPaths[v.Path] > 0 && st.channels[folder] > 0 {
		st.countPath(p, v.Path)
		st.countChannel(p, folder)
	}
}

// countChannel counts p as a viewer of a channel in folder. st.mu must be held.
func (st *viewerSlotTable) countChannel(p *viewerSlot, folder string) {
	if p.channelFolder == "" && !p.released && p.open > 0 {
		p.channelFolder = strings.Clone(folder)
		addCount(st.channels, p.channelFolder, 1)
	}
}

// lacksRoomBesideChannel reports whether a channel plays in folder, and a limit would refuse the new viewer id.
func (st *viewerSlotTable) lacksRoomBesideChannel(folder string, id viewerIdentity) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.channels[folder] == 0 || st.isInRoster(id.key) {
		return false
	}
	id.successorOf = st.predecessorOf(&id)
	return st.checkRoom(&id) != nil
}
