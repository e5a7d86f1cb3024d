package outcome

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/sys/moment"
)

// The headers by which a request is followed across servers. The last two are those of W3C Trace Context.
const (
	IDHeader     = "X-Request-Id"
	ParentHeader = "Traceparent"
	StateHeader  = "Tracestate"
)

// Limits of their values, in bytes. Longer ones are not used.
const (
	maxID    = 128
	maxState = 512
)

// A RequestID identifies a request in the logs of the balancer, the edges and the origin. It is not secret.
type RequestID struct {
	given  string
	random [16]byte // kept as bytes, so that a cache hit allocates no string
}

// NewID returns the ID that a trusted proxy has given. If that is empty or unfit for a log, it returns a random one.
func NewID(given string) (id RequestID) {
	if isID(given) {
		return RequestID{given: given}
	}
	binary.LittleEndian.PutUint64(id.random[:], rand.Uint64())
	binary.LittleEndian.PutUint64(id.random[8:], rand.Uint64())
	return id
}

func isID(s string) bool { return s != "" && len(s) <= maxID && isPlainASCII(s, ` "\<>`) }

// AppendTo appends the ID, which needs no escaping in a header or a JSON string.
func (id RequestID) AppendTo(b []byte) []byte {
	if id.given != "" {
		return append(b, id.given...)
	}
	return hex.AppendEncode(b, id.random[:])
}

// String returns the ID in the form that AppendTo writes.
func (id RequestID) String() string { return string(id.AppendTo(make([]byte, 0, maxID))) }

// A Trace is the part of a Record that goes upstream with a request, and collects what happens there. A fill may use it
// after the request has ended. Its methods are safe for concurrent use, and accept nil. The zero value has no ID.
type Trace struct {
	id            [1]string // as a header value
	parent, state []string
	bodyAwaited   moment.Time
	bodyWait      atomic.Int64 // the sum of the waits that have ended, in nanoseconds
	isResponding  atomic.Bool  // AwaitBody has been called
	writeBegan    moment.Time  // zero between writes to the client
	writeTime     atomic.Int64 // of those that have ended, in nanoseconds
	isOverdue     atomic.Bool  // see MarkOverdue
	isUnreported  atomic.Bool  // that has not counted toward alerts yet

	mu          sync.Mutex
	own         upstream
	began       time.Time // the first attempt that still awaits a response; zero if there is none
	leader      *Trace    // whose fill the request has joined since its own last attempt
	interrupted proxy.Reason

	viewer       *proxy.Viewer
	playingSince func(*proxy.Viewer) (time.Time, bool) // that of Config; nil without a viewer
}

// An upstream is the origin or peer that has supplied a request, or was last asked to.
type upstream struct {
	name     string
	isPeer   bool
	attempts int
	wait     time.Duration // for response headers, in total
}

// NewTrace returns the trace of an HTTP request with the header h.
func NewTrace(id RequestID, h http.Header) *Trace {
	t := &Trace{id: [1]string{id.String()}}
	if parent := h[ParentHeader]; len(parent) == 1 && isID(parent[0]) {
		t.parent = []string{strings.Clone(parent[0])}
		if state := strings.Join(h[StateHeader], ","); state != "" && len(state) <= maxState {
			t.state = []string{strings.Clone(state)}
		}
	}
	return t
}

type traceKey struct{}

// WithTrace returns a context that carries t.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	if t == nil {
		return ctx
	}
	return context.WithValue(ctx, traceKey{}, t)
}

// TraceOf returns the trace of the HTTP request that ctx belongs to, or nil.
func TraceOf(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// SetID adds the request ID to the header of the response.
func (t *Trace) SetID(h http.Header) {
	if t != nil {
		h[IDHeader] = t.id[:]
	}
}

// SetHeaders adds the request ID and the trace context to the header of a request to a peer or an origin.
func (t *Trace) SetHeaders(h http.Header) {
	if t == nil || t.id[0] == "" {
		return
	}
	h[IDHeader] = t.id[:]
	if t.parent != nil {
		h[ParentHeader] = t.parent
	}
	if t.state != nil {
		h[StateHeader] = t.state
	}
}

// RemoveEcho removes the headers of SetHeaders from a response that other viewers will share.
func RemoveEcho(h http.Header) {
	delete(h, IDHeader)
	delete(h, ParentHeader)
	delete(h, StateHeader)
}

func (t *Trace) locked(f func()) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		f()
	}
}

// BeginAttempt counts a request to an origin or a peer.
func (t *Trace) BeginAttempt(name string, isPeer bool) {
	t.locked(func() {
		if t.began.IsZero() {
			t.began = time.Now()
		}
		t.own.attempts++
		t.own.name, t.own.isPeer, t.leader = name, isPeer, nil
	})
}

// SetSupplier names the origin or peer whose response has just been chosen, or that delivers a live stream.
func (t *Trace) SetSupplier(name string, isPeer bool) {
	t.locked(func() {
		t.own.name, t.own.isPeer = name, isPeer
		if !t.began.IsZero() {
			t.own.wait += time.Since(t.began)
			t.began = time.Time{}
		}
	})
}

// Join records that the request waits for the fill of another one.
func (t *Trace) Join(leader *Trace) { t.locked(func() { t.leader = leader }) }

// JoinBody names the supplier of leader for a request that reads the body of its fill, and has had no other. leader may
// be nil.
func (t *Trace) JoinBody(leader *Trace) {
	from := leader.upstream()
	t.locked(func() {
		if t.own.name == "" && t.leader == nil {
			t.own.name, t.own.isPeer = from.name, from.isPeer
		}
	})
}

// Interrupt records why a live stream has ended for the client.
func (t *Trace) Interrupt(reason proxy.Reason) { t.locked(func() { t.interrupted = reason }) }

func (t *Trace) interruption() (reason proxy.Reason) {
	t.locked(func() { reason = t.interrupted })
	return reason
}

// AwaitBody records since when the response has been waiting for more of its body. The zero time says that it is not,
// as during a write to the client.
func (t *Trace) AwaitBody(since time.Time) {
	if t == nil {
		return
	}
	awaited := t.bodyAwaited.Swap(since)
	t.isResponding.Store(true)
	if !since.IsZero() {
		t.endWrite(since)
		return
	}
	now := time.Now()
	t.writeBegan.Store(now)
	if !awaited.IsZero() {
		t.bodyWait.Add(int64(now.Sub(awaited)))
	}
}

func (t *Trace) endWrite(now time.Time) {
	if began := t.writeBegan.Load(); !began.IsZero() {
		t.writeTime.Add(int64(now.Sub(began)))
		t.writeBegan.Store(time.Time{})
	}
}

// PlayingSince returns the result of Config.PlayingSince for the request's viewer. A request of a peer or of the edge
// itself may serve viewers that play, and counts as that of one that has just begun.
func (t *Trace) PlayingSince() (since time.Time, isPlaying bool) {
	var v *proxy.Viewer
	var playingSince func(*proxy.Viewer) (time.Time, bool)
	t.locked(func() { v, playingSince = t.viewer, t.playingSince })
	if playingSince == nil {
		return time.Now(), true
	}
	return playingSince(v)
}

// MarkOverdue records that the usual timeout for the response header has passed, and that the request keeps waiting. It
// counts toward alerts meanwhile, as its failure would have.
func (t *Trace) MarkOverdue() {
	if t != nil {
		t.isOverdue.Store(true)
		t.isUnreported.Store(true)
	}
}

// awaitsOverdueHeader reports whether the request, or the fill that it has joined, is still overdue.
func (t *Trace) awaitsOverdueHeader() bool {
	if t == nil || t.isResponding.Load() || t.silence() == 0 {
		return false
	}
	_, leader := t.snapshot()
	return t.isOverdue.Load() || (leader != nil && leader.isOverdue.Load())
}

// silence returns for how long the request has been waiting for a response header from upstream, or for its body.
func (t *Trace) silence() time.Duration {
	var since time.Time
	if t != nil && t.isResponding.Load() {
		since = t.bodyAwaited.Load()
	} else {
		var leader *Trace
		t.locked(func() { since, leader = t.began, t.leader })
		leader.locked(func() { since = leader.began })
	}
	if since.IsZero() {
		return 0
	}
	return time.Since(since)
}

// upstream returns the request's supplier. The attempts of a shared fill count only for its leader.
func (t *Trace) upstream() upstream {
	own, leader := t.snapshot()
	if leader == nil {
		return own
	}
	shared, _ := leader.snapshot()
	shared.attempts = own.attempts
	return shared
}

func (t *Trace) snapshot() (u upstream, leader *Trace) {
	t.locked(func() {
		u, leader = t.own, t.leader
		if !t.began.IsZero() {
			u.wait += time.Since(t.began)
		}
	})
	return u, leader
}

// An originError names the origin of an error, for the records of all viewers that a failed pull refuses.
type originError struct {
	error
	origin string
}

func (e originError) Unwrap() error { return e.error }

// AtOrigin returns err with the name of the origin that has caused it. The text stays the same.
func AtOrigin(name string, err error) error { return originError{err, name} }
