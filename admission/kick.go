package admission

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/admission/credentials"
	"weir/proxy"
)

// maxExpelled is how many viewers are kept out at once who were thrown out; the first ones are forgotten.
const maxKicked = 10_000

// A viewerStatus is what operators see of a viewer.
type viewerStatus struct {
	ID       string    `json:"id"` // of this node, and never used again
	Address  string    `json:"address"`
	User     string    `json:"user,omitempty"`
	Path     string    `json:"path"`     // over HTTP the folder of a stream, or a file
	Protocol string    `json:"protocol"` // rtsp or http
	Since    time.Time `json:"since"`
	Bytes    int64     `json:"sent_bytes"`
}

// status needs the ledger's mutex.
func (p *slot) status() viewerStatus {
	s := viewerStatus{ID: formatID(p.id), Address: p.addr.String(), User: p.subject, Path: p.stream, Protocol: "rtsp",
		Since: p.since, Bytes: p.total + p.sent.Load()}
	if p.key != (httpSlotKey{}) {
		s.Protocol = "http"
	}
	return s
}

func formatID(id uint64) string { return strconv.FormatUint(id, 36) }

// firstID is where the viewers of a process begin to be numbered. An ID of the process before is nobody's,
// unless a thousand viewers a second had come.
func firstID(now time.Time) uint64 { return uint64(now.UnixMilli()) }

// A wish says which viewers an operator wants to see. Its zero value is all.
type viewerFilter struct {
	prefix netip.Prefix // the zero Prefix for everywhere
	user   string
	path   string // this one, and all below it
}

func (w *viewerFilter) matches(p *slot) bool {
	return (!w.prefix.IsValid() || w.prefix.Contains(p.addr.Unmap().WithZone(""))) && (w.user == "" || w.user == p.subject) &&
		(w.path == "" || credentials.PathPrefixes{w.path}.Allows(p.stream))
}

// list returns the newest viewers of a wish, at most limit of them, and how many there are.
func (l *slotTable) list(w viewerFilter, limit int) (list []viewerStatus, total int) {
	l.mu.Lock()
	all := slices.Clone(l.slots)
	l.mu.Unlock()
	all = slices.DeleteFunc(all, func(p *slot) bool { return !w.matches(p) }) // what it looks at does not change
	slices.SortFunc(all, func(a, b *slot) int { return cmp.Compare(b.id, a.id) })
	l.mu.Lock()
	defer l.mu.Unlock()
	list = []viewerStatus{}
	for _, p := range all[:min(limit, len(all))] {
		list = append(list, p.status())
	}
	return list, len(all)
}

// expel takes a viewer's place, and keeps them out of the stream until a time: players come back at once. It
// returns what is to be ended.
func (l *slotTable) kick(id string, until time.Time) (client viewerStatus, served []proxy.Stopper, ok bool) {
	n, err := strconv.ParseUint(id, 36, 64)
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.slots, func(p *slot) bool { return p.id == n })
	if err != nil || i < 0 {
		return client, nil, false
	}
	p := l.slots[i]
	if p.served != nil {
		served = append(served, p.served)
	}
	for v := p.requests; v != nil; v = v.next {
		served = append(served, v.served)
	}
	if l.kicked == nil {
		l.kicked, _ = simplelru.NewLRU[httpSlotKey, time.Time](maxKicked, nil) // fails only for a size of 0
	}
	l.kicked.Add(p.kickKey(), until)
	client = p.status()
	l.remove(p)
	return client, served, true
}

// seat is what a viewer is known by who comes back, over RTSP, too.
func (id *viewerIdentity) kickKey() httpSlotKey {
	return httpSlotKey{addr: id.client, subject: id.subject, stream: id.stream}
}

// keptOut needs mu. It says no to those who were thrown out a moment ago.
func (l *slotTable) checkKicked(id *viewerIdentity, now time.Time) error {
	if l.kicked == nil {
		return nil
	}
	if until, ok := l.kicked.Peek(id.kickKey()); ok && now.Before(until) {
		return &proxy.Refusal{Reason: proxy.Banned, RetryAfter: until.Sub(now), Err: errKicked}
	}
	return nil
}
