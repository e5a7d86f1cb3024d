package proxytest

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// Env returns a [proxy.Env] with a *NextHandler, an *Upstream, a *FakeAdmitter, a new *prometheus.Registry, and no
// cluster.
func Env(t testing.TB) proxy.Env {
	return proxy.Env{
		Next:     &NextHandler{},
		Upstream: &Upstream{},
		Gate:     &FakeAdmitter{},
		Peers:    proxy.Alone,
		Log:      Logger(t),
		Metrics:  prometheus.NewRegistry(),
	}
}

// An Upstream is a fake [proxy.Upstream] that calls its functions, or refuses with OriginDown if they are nil. Set its
// fields before use.
type Upstream struct {
	RoundTripFunc func(*http.Request) (*http.Response, error)
	FetchFunc     func(*http.Request, proxy.FetchOptions) (*http.Response, error) // takes precedence
	DialFunc      func(context.Context, proxy.DialRequest) (*proxy.Link, error)

	trips, dials atomic.Int64
}

var _ proxy.Upstream = (*Upstream)(nil)

// Trips returns the number of Fetch calls.
func (u *Upstream) Trips() int { return int(u.trips.Load()) }

// Dials returns the number of DialRTSP calls.
func (u *Upstream) Dials() int { return int(u.dials.Load()) }

// Fetch implements proxy.Upstream.
func (u *Upstream) Fetch(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	u.trips.Add(1)
	if u.FetchFunc != nil {
		return u.FetchFunc(req, opts)
	}
	if u.RoundTripFunc != nil {
		return u.RoundTripFunc(req)
	}
	if req.Body != nil {
		req.Body.Close() //nolint:errcheck // required of an http.RoundTripper
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

// DialRTSP implements proxy.Upstream.
func (u *Upstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	u.dials.Add(1)
	if u.DialFunc != nil {
		return u.DialFunc(ctx, w)
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

// A FakeAdmitter is a fake [proxy.Admitter] that counts its calls. Each method succeeds unless its Refuse field is set.
// Set the fields before use.
type FakeAdmitter struct {
	RefuseAccept, RefuseCheck, RefuseAdmit, RefuseDeclare error

	mu      sync.Mutex
	count   AdmitterCalls
	tickets []*Ticket
}

// AdmitterCalls holds the number of calls of each FakeAdmitter method, including refused ones. Closes is the sum over
// all tickets.
type AdmitterCalls struct{ Accepts, Leaves, Checks, Admits, Offences, Closes int }

var _ proxy.Admitter = (*FakeAdmitter)(nil)

// Count returns the number of calls so far.
func (a *FakeAdmitter) Count() AdmitterCalls {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count
}

// Tickets returns all issued tickets, in order.
func (a *FakeAdmitter) Tickets() []*Ticket {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.tickets)
}

// Accept implements [proxy.Admitter]. Every call of leave is counted.
func (a *FakeAdmitter) Accept(netip.Addr) (leave func(), err error) {
	a.add(&a.count.Accepts)
	if a.RefuseAccept != nil {
		return nil, a.RefuseAccept
	}
	return func() { a.add(&a.count.Leaves) }, nil
}

// Check implements proxy.Admitter.
func (a *FakeAdmitter) Check(context.Context, *proxy.Viewer) error {
	a.add(&a.count.Checks)
	return a.RefuseCheck
}

// Offend implements proxy.Admitter.
func (a *FakeAdmitter) Offend(netip.Addr, proxy.Reason) { a.add(&a.count.Offences) }

// May implements proxy.Admitter.
func (*FakeAdmitter) May(*proxy.Viewer, string) bool { return true }

// Admit implements proxy.Admitter.
func (a *FakeAdmitter) Admit(_ context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	a.add(&a.count.Admits)
	if a.RefuseAdmit != nil {
		return nil, a.RefuseAdmit
	}
	t := &Ticket{Viewer: v, admitter: a}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tickets = append(a.tickets, t)
	return t, nil
}

func (a *FakeAdmitter) add(n *int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*n++
}

// A Ticket is a fake [proxy.Ticket] that records its calls.
type Ticket struct {
	proxy.NoSlot
	Viewer *proxy.Viewer

	admitter *FakeAdmitter // admitter.mu guards the fields below
	declared []proxy.BitRate
	sent     int
	failures int
	closes   int
}

// Declared returns the bit rates passed to Declare, in order, including refused ones.
func (t *Ticket) Declared() []proxy.BitRate {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	return slices.Clone(t.declared)
}

// Bytes returns the sum of the counts passed to Sent.
func (t *Ticket) Bytes() int {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	return t.sent
}

// Failures returns the number of Failed calls.
func (t *Ticket) Failures() int {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	return t.failures
}

// Closes returns the number of Close calls.
func (t *Ticket) Closes() int {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	return t.closes
}

// Declare implements proxy.Ticket.
func (t *Ticket) Declare(r proxy.BitRate) error {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	t.declared = append(t.declared, r)
	return t.admitter.RefuseDeclare
}

// Sent implements proxy.Ticket.
func (t *Ticket) Sent(n int) {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	t.sent += n
}

// Failed implements proxy.Ticket.
func (t *Ticket) Failed() {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	t.failures++
}

// Close implements proxy.Ticket.
func (t *Ticket) Close() {
	t.admitter.mu.Lock()
	defer t.admitter.mu.Unlock()
	t.closes++
	t.admitter.count.Closes++
}

// StatusNextHandler is the status code of every response from a [NextHandler].
const StatusNextHandler = 299

// A NextHandler is a fake for the next mode in the handler chain. It records each request and responds with
// StatusNextHandler.
type NextHandler struct {
	mu   sync.Mutex
	http []string
	rtsp []string
}

var _ proxy.Handler = (*NextHandler)(nil)

// RTSP returns the first request of each RTSP connection received, as "DESCRIBE rtsp://host/path".
func (n *NextHandler) RTSP() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.rtsp)
}

// ServeHTTP implements http.Handler.
func (n *NextHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.http = append(n.http, r.Method+" "+r.URL.Path)
	w.WriteHeader(StatusNextHandler)
}

// ServeRTSP implements [proxy.Handler]. It responds to the first request and closes the connection.
func (n *NextHandler) ServeRTSP(_ context.Context, c *proxy.RTSPConn) {
	defer c.Close()
	n.mu.Lock()
	n.rtsp = append(n.rtsp, c.First.Method+" "+c.First.URL)
	n.mu.Unlock()
	res := &wire.Response{Code: StatusNextHandler, Phrase: "Left"}
	res.Header.Add("CSeq", c.First.Header.Get("CSeq"))
	_, _ = c.Write(res.Append(nil)) // the client may have disconnected
}
