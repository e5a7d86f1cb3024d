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
const maxExpelled = 10_000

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
func (p *place) status() viewerStatus {
	s := viewerStatus{ID: idText(p.id), Address: p.addr.String(), User: p.subject, Path: p.stream, Protocol: "rtsp",
		Since: p.since, Bytes: p.total + p.sent.Load()}
	if p.key != (webKey{}) {
		s.Protocol = "http"
	}
	return s
}

func idText(id uint64) string { return strconv.FormatUint(id, 36) }

// firstID is where the viewers of a process begin to be numbered. An ID of the process before is nobody's,
// unless a thousand viewers a second had come.
func firstID(now time.Time) uint64 { return uint64(now.UnixMilli()) }

// A wish says which viewers an operator wants to see. Its zero value is all.
type wish struct {
	within netip.Prefix // the zero Prefix for everywhere
	user   string
	path   string // this one, and all below it
}

func (w *wish) has(p *place) bool {
	return (!w.within.IsValid() || w.within.Contains(p.addr.Unmap().WithZone(""))) && (w.user == "" || w.user == p.subject) &&
		(w.path == "" || credentials.Under{w.path}.Allows(p.stream))
}

// list returns the newest viewers of a wish, at most limit of them, and how many there are.
func (l *ledger) list(w wish, limit int) (list []viewerStatus, total int) {
	l.mu.Lock()
	all := slices.Clone(l.places)
	l.mu.Unlock()
	all = slices.DeleteFunc(all, func(p *place) bool { return !w.has(p) }) // what it looks at does not change
	slices.SortFunc(all, func(a, b *place) int { return cmp.Compare(b.id, a.id) })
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
func (l *ledger) expel(id string, until time.Time) (who viewerStatus, ends []proxy.Stopper, ok bool) {
	n, err := strconv.ParseUint(id, 36, 64)
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.places, func(p *place) bool { return p.id == n })
	if err != nil || i < 0 {
		return who, nil, false
	}
	p := l.places[i]
	if p.served != nil {
		ends = append(ends, p.served)
	}
	for v := p.visits; v != nil; v = v.next {
		ends = append(ends, v.served)
	}
	if l.expelled == nil {
		l.expelled, _ = simplelru.NewLRU[webKey, time.Time](maxExpelled, nil) // fails only for a size of 0
	}
	l.expelled.Add(p.seat(), until)
	who = p.status()
	l.remove(p)
	return who, ends, true
}

// seat is what a viewer is known by who comes back, over RTSP, too.
func (id *identity) seat() webKey {
	return webKey{addr: id.client, subject: id.subject, stream: id.stream}
}

// keptOut needs mu. It says no to those who were thrown out a moment ago.
func (l *ledger) keptOut(id *identity, now time.Time) error {
	if l.expelled == nil {
		return nil
	}
	if until, ok := l.expelled.Peek(id.seat()); ok && now.Before(until) {
		return &proxy.Refusal{Reason: proxy.Banned, RetryAfter: until.Sub(now), Err: errExpelled}
	}
	return nil
}
