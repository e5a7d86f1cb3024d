package outcome

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	// stallDelay is how long a client must have waited for an origin in vain, if its leaving is to count as a failure.
	// Players often give up before the edge's own timeouts expire.
	stallDelay = 2 * time.Second
	// A client that stays counts toward alerts after longStallDelay, and again after each stallInterval. Its request
	// may take -cache.timeout to fail, which is too late.
	longStallDelay = 8 * time.Second
	stallInterval  = 4 * time.Second
)

// expectsPromptMedia reports whether v requests media that an origin has at once. A blocking reload, a long poll and a
// stream that has not begun are slow by design.
func expectsPromptMedia(v *proxy.Viewer) bool {
	switch kind := playlist.Of(v.Path); {
	case v.Method != http.MethodGet:
		return false
	case kind.IsManifest():
		return !strings.Contains(v.Query, "_HLS_msn=")
	case kind == playlist.Download:
		return !playlist.MayBeContinuous(v.Path)
	default:
		return kind.IsStreamResource() || kind == playlist.Numbered
	}
}

// HasStalled reports whether a client that leaves now has given up waiting for an origin.
func (r *Record) HasStalled() bool { return hasStalled(r.Trace, r.Viewer, stallDelay) }

func hasStalled(t *Trace, v *proxy.Viewer, delay time.Duration) bool {
	return t.silence() >= delay && (expectsPromptMedia(v) || t.awaitsOverdueHeader())
}

// openRequests are the HTTP requests in progress, other than hits on the fast path.
type openRequests struct {
	mu      sync.Mutex
	viewers map[*Trace]*proxy.Viewer
	scanned time.Time
}

// Begin lets an admitted HTTP request count toward alerts if it stalls. Add ends that.
func (r *Recorder) Begin(rec *Record) {
	mayChange := rec.Viewer.StreamCheck != nil
	if r == nil || mayChange || !isViewer(rec.Viewer) {
		return
	}
	rec.isOpen = true
	rec.Trace.locked(func() { rec.Trace.viewer, rec.Trace.playingSince = rec.Viewer, r.cfg.PlayingSince })
	r.open.mu.Lock()
	defer r.open.mu.Unlock()
	r.open.viewers[rec.Trace] = rec.Viewer
}

func (o *openRequests) remove(t *Trace) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.viewers, t)
}

// stalled returns a record for each request that has long been waiting: once per stallInterval, and as soon as it is
// overdue.
func (o *openRequests) stalled() (all []*Record) {
	o.mu.Lock()
	defer o.mu.Unlock()
	isDue := time.Since(o.scanned) >= stallInterval
	if isDue {
		o.scanned = time.Now()
	}
	for t, v := range o.viewers {
		isNew := t != nil && t.isUnreported.Swap(false)
		if (isDue || isNew) && hasStalled(t, v, longStallDelay) {
			all = append(all, &Record{Viewer: v, Trace: t, Status: StatusClosed, Reason: proxy.OriginSlow})
		}
	}
	return all
}
