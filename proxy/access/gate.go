package access

import (
	"context"
	"errors"
	"sync/atomic"

	"weir/proxy"
)

// A Keeper is a gate as modes want it.
type Admitter interface {
	proxy.Admitter
	proxy.PathAuthorizer
}

// A gate writes a line for each RTSP session, whichever mode serves it, and for each refusal.
type loggingGate struct {
	Admitter
	log *Log
}

// Gate returns g with a log around it.
func (l *Log) Gate(g Admitter) proxy.Admitter { return &loggingGate{g, l} }

// Check implements proxy.Admitter. What it refuses over HTTP never reaches the ladder.
func (g *loggingGate) Check(ctx context.Context, v *proxy.Viewer) error {
	err := g.Admitter.Check(ctx, v)
	if err != nil {
		g.logRefusal(v, err)
	}
	return err
}

// Admit implements proxy.Admitter.
func (g *loggingGate) Admit(ctx context.Context, v *proxy.Viewer) (proxy.Ticket, error) {
	t, err := g.Admitter.Admit(ctx, v)
	switch {
	case v.Protocol != "rtsp":
		return t, err // the request has its line
	case err != nil:
		g.logRefusal(v, err)
		return t, err
	}
	s := &loggingTicket{Ticket: t, log: g.log, entry: newEntry(v, "RTSP/1.0")}
	s.method, s.status = "PLAY", 200
	return s, nil
}

func (g *loggingGate) logRefusal(v *proxy.Viewer, err error) {
	if errors.Is(err, context.Canceled) {
		return // the viewer has gone
	}
	e, r := newEntry(v, "RTSP/1.0"), proxy.Refused(err)
	if e.status, _ = r.RTSP(); v.Protocol != "rtsp" {
		e.protocol = "HTTP/1.1"
		e.status, _ = r.HTTP()
	}
	g.log.write(&e)
}

// A session is a place that an RTSP session has.
type loggingTicket struct {
	proxy.Ticket
	log  *Log
	sent atomic.Int64
	entry
}

// Sent implements proxy.Ticket.
func (s *loggingTicket) Sent(n int) {
	s.sent.Add(int64(n))
	s.Ticket.Sent(n)
}

// Close implements proxy.Ticket.
func (s *loggingTicket) Close() {
	s.Ticket.Close()
	s.bytes = s.sent.Load()
	s.log.write(&s.entry)
}
