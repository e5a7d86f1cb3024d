package outcome

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"weir/proxy"
)

const (
	maxFollowers = 16
	maxBacklog   = 1 << 20 // bytes per follower; further lines are dropped and counted
	// The tail keeps the latest failures apart from the rejections, so that a scanner does not displace them.
	keptFailures   = 100
	keptRejections = 20
)

// ErrTooManyFollowers is the error of [Recorder.Follow].
var ErrTooManyFollowers = fmt.Errorf("%d clients already follow the requests of this edge", maxFollowers)

// A Filter selects records. Its zero value selects all.
type Filter struct {
	Path    string // a prefix
	Client  netip.Prefix
	Origin  string // the name of an origin or a peer; it may lack the port or the address
	Results []Result
}

// A summary is what a Filter reads of a record.
type summary struct {
	path, upstream string
	client         netip.Addr
	result         Result
}

func (f *Filter) matches(s summary) bool {
	switch {
	case f.Client.IsValid() && !f.Client.Contains(s.client):
		return false
	case f.Origin != "" && !isNameOf(f.Origin, s.upstream):
		return false
	case len(f.Results) > 0 && !slices.Contains(f.Results, s.result):
		return false
	}
	return strings.HasPrefix(s.path, f.Path)
}

// isNameOf reports whether name is the start of an origin's HOST:PORT@ADDRESS, up to one of these separators.
func isNameOf(name, origin string) bool {
	rest, ok := strings.CutPrefix(origin, name)
	return ok && (rest == "" || strings.ContainsAny(rest[:1], ":@/"))
}

// A keptLine is a past record.
type keptLine struct {
	summary
	number uint64
	text   []byte
}

// A tail keeps the latest errors, and passes new records on to its followers.
type tail struct {
	hasFollowers atomic.Bool

	mu                   sync.Mutex
	followers            []*Follower
	failures, rejections []keptLine
	kept                 uint64
}

func (t *tail) add(r *Record) {
	isKept := r.result.IsFailure() || r.result == Rejected && !r.Viewer.Peer
	if !isKept && !t.hasFollowers.Load() {
		return
	}
	s := summary{r.path(), r.upstream.name, r.Viewer.Addr.Addr().WithZone(""), r.result}
	var text []byte
	if isKept {
		s.path, text = strings.Clone(s.path), r.AppendJSON(make([]byte, 0, usualLine))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if isKept {
		t.keep(s, text)
	}
	for _, f := range t.followers {
		switch {
		case !f.filter.matches(s):
		case len(f.backlog) >= maxBacklog:
			f.lost++
		default:
			if text == nil {
				text = r.AppendJSON(make([]byte, 0, usualLine))
			}
			f.backlog = append(f.backlog, text...)
			proxy.Notify(f.wake)
		}
	}
}

func (t *tail) keep(s summary, text []byte) {
	lines, limit := &t.failures, keptFailures
	if s.result == Rejected {
		lines, limit = &t.rejections, keptRejections
	}
	t.kept++
	*lines = append((*lines)[max(0, len(*lines)+1-limit):], keptLine{s, t.kept, text})
}

// A Follower reads the records of an edge as lines of JSON.
type Follower struct {
	tail   *tail
	filter Filter
	wake   chan struct{}

	// tail.mu guards these.
	backlog []byte
	lost    int
}

// Follow returns the latest errors that match filter, and a Follower for all later records that do. The caller closes
// the Follower.
func (r *Recorder) Follow(filter Filter) (latest []byte, f *Follower, err error) {
	t := &r.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.followers) == maxFollowers {
		return nil, nil, ErrTooManyFollowers
	}
	lines := slices.Concat(t.failures, t.rejections)
	slices.SortFunc(lines, func(a, b keptLine) int { return cmp.Compare(a.number, b.number) })
	for _, line := range lines {
		if filter.matches(line.summary) {
			latest = append(latest, line.text...)
		}
	}
	f = &Follower{tail: t, filter: filter, wake: make(chan struct{}, 1)}
	t.followers = append(t.followers, f)
	t.hasFollowers.Store(true)
	return latest, f, nil
}

// Next waits until there are new lines or ctx is done. If lines were dropped, it ends with one that has their number as
// "lost".
func (f *Follower) Next(ctx context.Context) (lines []byte) {
	proxy.Wait(ctx, f.wake)
	f.tail.mu.Lock()
	defer f.tail.mu.Unlock()
	lines = f.backlog
	if f.lost > 0 {
		lines = fmt.Appendf(lines, "{\"lost\":%d}\n", f.lost)
	}
	f.backlog, f.lost = nil, 0
	return lines
}

// Close ends the subscription.
func (f *Follower) Close() {
	t := f.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	t.followers = slices.DeleteFunc(t.followers, func(other *Follower) bool { return other == f })
	t.hasFollowers.Store(len(t.followers) > 0)
}
