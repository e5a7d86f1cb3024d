package admission

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// maxKicked bounds the list of disconnected viewers that may not reconnect yet. The oldest entry is evicted first.
const maxKicked = 10_000

// A ViewerStatus is a viewer as listed by the admin API.
type ViewerStatus struct {
	ID       string    `json:"id"` // unique on this node, and never reused
	Address  string    `json:"address"`
	User     string    `json:"user,omitempty"`
	Path     string    `json:"path"`     // the stream; for an HTTP origin, see manifest.Stream.Title
	Protocol string    `json:"protocol"` // see proxy.Viewer
	Since    time.Time `json:"since"`
	Bytes    int64     `json:"sent_bytes"`

	UserAgent  string    `json:"user_agent,omitempty"`
	TokenID    string    `json:"token_id,omitempty"`
	TokenUntil time.Time `json:"token_until,omitzero"`
}

// status returns the admin API entry for the slot. The slot table's mutex must be held.
func (v *viewerSlot) status() ViewerStatus {
	return ViewerStatus{ID: formatID(v.id), Address: v.addr.String(), User: v.subject, Path: v.stream,
		Protocol: v.protocol, Since: v.since, Bytes: v.total + v.sent.Load(), UserAgent: v.userAgent,
		TokenID: v.token.id, TokenUntil: v.token.expiry()}
}

func formatID(id uint64) string { return strconv.FormatUint(id, 36) }

// firstID returns the first viewer ID of a process. IDs do not collide with those of the previous process unless it
// admitted more than 1000 viewers per second on average.
func firstID(now time.Time) uint64 { return uint64(now.UnixMilli()) }

// A viewerFilter selects the viewers that the admin API lists. The zero value matches all.
type viewerFilter struct {
	prefix  netip.Prefix // the zero Prefix matches any address
	user    string
	tokenID string
	path    string // matches this path and everything below it
	before  uint64 // if not 0, the list starts below this ID; the total ignores it

	pathText, userText string // in lower case; a part of the listed path, and of the user

	isConnected     bool // leaves out the HTTP viewers that are between two requests
	omitsPublishers bool
}

func (f *viewerFilter) matches(p *viewerSlot) bool {
	if f.omitsPublishers && p.isPublisher() {
		return false
	}
	if f.tokenID != "" && f.tokenID != p.token.id {
		return false
	}
	if f.userText != "" && !strings.Contains(strings.ToLower(p.subject), f.userText) {
		return false
	}
	if f.pathText != "" && !strings.Contains(strings.ToLower(httprule.RedactTokens(p.stream)), f.pathText) {
		return false
	}
	isOfPath := func(o otherTitle) bool { return o.isCounted && o.title == f.path }
	isBelowPath := func() bool {
		path := credentials.PathPrefixes{f.path}
		return path.Allows(p.stream) || path.Allows(httprule.RedactTokens(p.stream))
	}
	return (!f.prefix.IsValid() || f.prefix.Contains(p.addr.Unmap().WithZone(""))) &&
		(f.user == "" || f.user == p.subject) &&
		(f.path == "" || isBelowPath() || slices.ContainsFunc(p.others, isOfPath))
}

// list returns up to limit viewers that match w, newest first, the number of matches, and whether more follow.
func (st *viewerSlotTable) list(w viewerFilter, limit int) (list []ViewerStatus, total int, more bool) {
	st.mu.Lock()
	all := slices.DeleteFunc(slices.Clone(st.slots), func(p *viewerSlot) bool { return !p.isCounted })
	if w.isConnected {
		all = slices.DeleteFunc(all, func(p *viewerSlot) bool { return p.key != (httpSlotKey{}) && p.open == 0 })
	}
	all = slices.DeleteFunc(all, func(p *viewerSlot) bool { return !w.matches(p) })
	st.mu.Unlock()
	total = len(all)
	all = slices.DeleteFunc(all, func(p *viewerSlot) bool { return w.before != 0 && p.id >= w.before })
	slices.SortFunc(all, func(a, b *viewerSlot) int { return cmp.Compare(b.id, a.id) })
	st.mu.Lock()
	defer st.mu.Unlock()
	list = []ViewerStatus{}
	for _, p := range all[:min(limit, len(all))] {
		status := p.status()
		status.Path = httprule.RedactTokens(status.Path)
		list = append(list, status)
	}
	return list, total, len(all) > limit
}

// kick frees the slot with the given ID and blocks its viewer from that stream until the given time, because players
// reconnect immediately. It returns the connections and responses that the caller must end.
func (st *viewerSlotTable) kick(id string, until time.Time) (viewer ViewerStatus, served []proxy.Stopper, ok bool) {
	n, err := strconv.ParseUint(id, 36, 64)
	st.mu.Lock()
	defer st.mu.Unlock()
	i := slices.IndexFunc(st.slots, func(p *viewerSlot) bool { return p.id == n })
	if err != nil || i < 0 {
		return viewer, nil, false
	}
	p := st.slots[i]
	st.kicked.Add(p.kickKeys()[0], until)
	viewer = p.status()
	return viewer, st.evict(p), true
}

// block blocks a viewer that another edge has kicked, and frees its HTTP slots, because a player's requests may go to
// any edge. It returns the responses that the caller must end.
func (st *viewerSlotTable) block(key httpSlotKey, until time.Time) (served []proxy.Stopper) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.kicked.Add(key, until)
	for _, p := range st.http {
		if keys := p.kickKeys(); slices.Contains(keys[:], key) {
			served = append(served, st.evict(p)...)
		}
	}
	return served
}

// A BlockStatus is the block of a kicked viewer, as listed by the admin API.
type BlockStatus struct {
	Address string    `json:"address"` // for IPv6, a /64
	User    string    `json:"user,omitempty"`
	Path    string    `json:"path"`
	Until   time.Time `json:"until"`
}

// unblock ends the blocks of all viewers in a prefix.
func (st *viewerSlotTable) unblock(p netip.Prefix) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, key := range st.kicked.Keys() {
		if p.Contains(key.addr) {
			st.kicked.Remove(key)
		}
	}
}

// evict frees a slot, and returns its connections and responses. st.mu must be held.
func (st *viewerSlotTable) evict(p *viewerSlot) (served []proxy.Stopper) {
	if p.served != nil {
		served = append(served, p.served)
	}
	for v := p.requests; v != nil; v = v.next {
		served = append(served, v.served)
	}
	st.remove(p)
	return served
}

// blockedUntil returns the end of a viewer's block, or the zero time.
func (st *viewerSlotTable) blockedUntil(key httpSlotKey) (until time.Time) {
	st.mu.Lock()
	defer st.mu.Unlock()
	until, _ = st.kicked.Peek(key)
	return until
}

// kickKeys returns the keys that identify a kicked viewer when it reconnects, over HTTP or RTSP: that of its slot, and
// that of its title, which other edges send.
func (id *viewerIdentity) kickKeys() [2]httpSlotKey {
	folder := cmp.Or(id.key.stream, id.stream)
	return [...]httpSlotKey{{id.client, id.subject, folder, 0}, {id.client, id.subject, id.stream, 0}}
}

// checkKicked returns a refusal if the viewer was kicked and is still blocked. st.mu must be held.
func (st *viewerSlotTable) checkKicked(id *viewerIdentity, now time.Time) error {
	for _, key := range id.kickKeys() {
		if until, ok := st.kicked.Peek(key); ok && now.Before(until) {
			return &proxy.Refusal{Reason: proxy.Banned, RetryAfter: until.Sub(now), Err: errKicked}
		}
	}
	return nil
}
