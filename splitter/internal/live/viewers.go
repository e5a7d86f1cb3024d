package live

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A Viewer is a client that watches a feed. While it is subscribed, it keeps the feed alive and appears in the status.
// It reads media from Feed.Flow or from an Output, and the Output of its protocol disconnects it when the feed ends.
type Viewer interface {
	Status() ViewerStatus
}

// A viewerSet holds the viewers of a feed, and the deadlines that keep the feed alive without them.
type viewerSet struct {
	members     map[Viewer]struct{}
	waiting     int           // requests that wait for media before they subscribe
	lingerUntil time.Time     // set when the last viewer leaves
	graceUntil  time.Time     // set by each request for the feed, whose viewer is about to subscribe
	changed     chan struct{} // capacity 1; wakes waitIdle
}

func newViewerSet() viewerSet {
	return viewerSet{members: map[Viewer]struct{}{}, changed: make(chan struct{}, 1)}
}

// Subscribe adds a viewer. It returns a *proxy.Refusal if the feed has ended.
func (f *Feed) Subscribe(v Viewer) error {
	f.releaseAllowance()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == Ended {
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	}
	f.viewers.members[v] = struct{}{}
	return nil
}

// Unsubscribe removes a viewer. After the last one, the linger time starts.
func (f *Feed) Unsubscribe(v Viewer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if delete(f.viewers.members, v); len(f.viewers.members) == 0 {
		f.viewers.lingerUntil = time.Now().Add(f.reg.cfg.Linger)
	}
	proxy.Notify(f.viewers.changed)
}

// HasViewer reports whether v is subscribed.
func (f *Feed) HasViewer(v Viewer) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.viewers.members[v]
	return ok
}

// Viewers returns the subscribed viewers of all protocols.
func (f *Feed) Viewers() []Viewer {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.AppendSeq(make([]Viewer, 0, len(f.viewers.members)), maps.Keys(f.viewers.members))
}

// ViewerCount returns the number of subscribed viewers.
func (f *Feed) ViewerCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.viewers.members)
}

// IsLingering reports whether the feed has lost its last viewer within the linger time.
func (f *Feed) IsLingering() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.viewers.members) == 0 && time.Now().Before(f.viewers.lingerUntil)
}

// extendGrace keeps the feed alive for a viewer that is about to subscribe. It reports false if the feed has ended.
func (f *Feed) extendGrace() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewers.graceUntil = time.Now().Add(f.reg.JoinGrace)
	return f.state != Ended
}

// Hold keeps the feed alive without a viewer, such as while a request waits for its media.
func (f *Feed) Hold() (release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.viewers.waiting++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.viewers.waiting--
		proxy.Notify(f.viewers.changed)
	}
}

// endIfIdle ends the feed without waiting for the linger time, if it has no viewers and none is about to subscribe. It
// reports whether it ended the feed.
func (f *Feed) endIfIdle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.viewers.members)+f.viewers.waiting > 0 || time.Now().Before(f.viewers.graceUntil) {
		return false
	}
	f.viewers.lingerUntil = time.Time{}
	proxy.Notify(f.viewers.changed)
	return true
}

// waitIdle returns when the feed has no viewers and both its linger time and its join grace have passed, or when ctx is
// done.
func (f *Feed) waitIdle(ctx context.Context) {
	for d := f.idleIn(); d > 0; d = f.idleIn() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(d):
		case <-f.viewers.changed:
		}
	}
}

// idleIn returns a lower bound of the time until the feed is idle. If it is idle now, idleIn marks it as ended under
// the same lock, so that the next request starts a new feed instead of joining this one.
func (f *Feed) idleIn() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.viewers.members)+f.viewers.waiting > 0 {
		return time.Hour
	}
	d := max(time.Until(f.viewers.lingerUntil), time.Until(f.viewers.graceUntil))
	if d <= 0 {
		f.setState(Ended, Origin{})
	}
	return d
}

// A ViewerTrafficMeter counts the bytes sent to one viewer. It also adds them to the viewer's admission ticket and to
// the stream's metrics.
type ViewerTrafficMeter struct {
	Since time.Time // when the viewer connected

	ticket       proxy.Ticket
	path         *StreamCounters
	bytes, jumps atomic.Uint64
}

// NewMeter returns a meter for a viewer of the path. t is the viewer's admission ticket, or nil if each of its requests
// is admitted separately, as with HLS.
func (c *StreamCounters) NewMeter(t proxy.Ticket) *ViewerTrafficMeter {
	return &ViewerTrafficMeter{Since: time.Now(), ticket: t, path: c}
}

// Sent counts n bytes of media.
func (m *ViewerTrafficMeter) Sent(n int) {
	m.bytes.Add(uint64(n))
	m.path.Sent(n)
	if m.ticket != nil {
		m.ticket.Sent(n)
	}
}

// Jumped counts that the viewer fell behind and skipped to a later keyframe.
func (m *ViewerTrafficMeter) Jumped() {
	m.jumps.Add(1)
	m.path.Jumped()
	if m.ticket != nil {
		m.ticket.RecordLag()
	}
}

// Include adds the bytes that another meter has counted for the same viewer.
func (m *ViewerTrafficMeter) Include(other *ViewerTrafficMeter) { m.bytes.Add(other.Bytes()) }

// Bytes returns the bytes of media sent.
func (m *ViewerTrafficMeter) Bytes() uint64 { return m.bytes.Load() }

// Jumps returns how often Jumped was called.
func (m *ViewerTrafficMeter) Jumps() uint64 { return m.jumps.Load() }

// Status returns the status of a playing viewer with the meter's figures.
func (m *ViewerTrafficMeter) Status(transport, address, userAgent string) ViewerStatus {
	return ViewerStatus{
		Address: address, Transport: transport, State: "playing", UserAgent: userAgent,
		SinceS: Seconds(time.Since(m.Since)), SentBytes: m.Bytes(), Jumps: m.Jumps(),
	}
}
