package outcome

import (
	"context"
	"errors"
	"path"
	"sync/atomic"

	"weir/proxy"
)

// A gate records each session of a protocol other than HTTP.
type gate struct {
	proxy.Admitter
	recorder *Recorder
}

// Gate wraps g so that sessions are recorded.
func (r *Recorder) Gate(g proxy.Admitter) proxy.Admitter { return &gate{g, r} }

// Admit implements proxy.Admitter.
func (g *gate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	t, err := g.Admitter.Admit(ctx, v)
	if err != nil || v.Protocol == "http" {
		return t, err
	}
	return g.newSession(t, v), nil
}

func (g *gate) newSession(t proxy.Ticket, v *proxy.Viewer) *session {
	s := &session{Ticket: t, recorder: g.recorder, record: NewRecord(v)}
	s.record.Method, s.record.Status, s.record.Trace = "PLAY", 200, &s.trace
	if v.Publish {
		s.record.Method = "PUBLISH"
	}
	if isViewer(v) {
		g.recorder.symptoms.countServed(v)
	}
	return s
}

// A session is a ticket that records its session when it is closed.
type session struct {
	proxy.Ticket
	recorder    *Recorder
	record      Record
	trace       Trace
	sent        atomic.Int64
	isDiscarded bool
}

// TraceOfSession returns the trace of the session that t belongs to, or nil.
func TraceOfSession(t proxy.Ticket) *Trace {
	if s, ok := t.(*session); ok {
		return &s.trace
	}
	return nil
}

// DiscardSession keeps t from recording a session that has never begun. Its refusal gets a record instead.
func DiscardSession(t proxy.Ticket) {
	if s, ok := t.(*session); ok {
		s.isDiscarded = true
	}
}

// Sent implements proxy.Ticket.
func (s *session) Sent(n int) {
	s.sent.Add(int64(n))
	s.Ticket.Sent(n)
}

// Close implements proxy.Ticket.
func (s *session) Close() {
	s.Ticket.Close()
	if !s.isDiscarded {
		s.record.Bytes = s.sent.Load()
		s.recorder.Add(&s.record)
	}
}

// Refuse records a request of v that has been refused outside an HTTP handler.
func (r *Recorder) Refuse(v *proxy.Viewer, method string, err error) {
	if errors.Is(err, context.Canceled) {
		return // the client has disconnected
	}
	if v.Publish {
		v = WithoutKey(v)
	}
	rec := NewRecord(v)
	rec.Method, rec.Refusal = method, proxy.Refused(err)
	rec.Status, _ = rec.Refusal.HTTP()
	if v.Protocol == "rtsp" {
		rec.Status, _ = rec.Refusal.RTSP()
	}
	r.Add(&rec)
}

// WithoutKey returns a copy of v whose record has only the folder of the path. The last element may be a stream key
// that was meant for another server.
func WithoutKey(v *proxy.Viewer) *proxy.Viewer {
	hidden := *v
	if hidden.Route.Alias == "" {
		hidden.Route.Alias = path.Join(path.Dir(v.Path), "…")
	}
	return &hidden
}

// NotFound returns [proxy.Refuse], with a record of each RTSP client that it refuses.
func (r *Recorder) NotFound() proxy.Handler { return notFoundHandler{proxy.Refuse, r} }

type notFoundHandler struct {
	proxy.Handler
	recorder *Recorder
}

// ServeRTSP implements proxy.Handler.
func (h notFoundHandler) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) {
	h.recorder.Refuse(c.Viewer, c.Viewer.Method, &proxy.Refusal{Reason: proxy.NotFound})
	h.Handler.ServeRTSP(ctx, c)
}
