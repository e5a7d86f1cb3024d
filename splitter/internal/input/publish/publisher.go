package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
)

// A Publisher is one admitted connection of an encoder.
type Publisher struct {
	hub    *Hub
	path   string // or its alias
	role   stream.Role
	client stream.Client
	log    *zap.Logger
	ticket proxy.Ticket // nil until it is admitted
	since  time.Time    // set by Hub.register

	isInherited bool       // it is connected to an older process; see Hub.Inherit
	forwarder   *forwarder // nil unless it goes to an origin

	ctx  context.Context
	stop context.CancelCauseFunc

	session  atomic.Pointer[session] // nil outside Run
	isStable atomic.Bool             // see offer
}

// maxUserAgent limits stream.Client.UserAgent, in characters.
const maxUserAgent = 160

func newPublisher(ctx context.Context, h *Hub, v *proxy.Viewer, role stream.Role) *Publisher {
	p := &Publisher{
		hub: h, path: v.LoggedPath(), role: role,
		client: stream.Client{
			Protocol: v.Protocol, Address: v.Addr.String(), User: v.Subject,
			UserAgent: fmt.Sprintf("%.*s", maxUserAgent, v.UserAgent),
		},
		log: h.cfg.Log.With(zap.String("path", v.LoggedPath()), zap.String("role", string(role)),
			zap.String("protocol", v.Protocol), zap.Stringer("address", v.Addr)),
	}
	p.ctx, p.stop = context.WithCancelCause(ctx)
	if v.Route.Alias != "" {
		p.forwarder = newForwarder(p, v)
	}
	return p
}

// Context is done when the publisher must be disconnected: it was replaced, kicked or banned, it has timed out, or the
// context of Admit is done. The protocol must then stop waiting for the client, and call Close.
func (p *Publisher) Context() context.Context { return p.ctx }

// Log returns a logger with the publisher's path, role and address.
func (p *Publisher) Log() *zap.Logger { return p.log }

// ExpectedTracks returns the tracks that the viewers of the path have, for a protocol that learns its tracks from the
// media.
func (p *Publisher) ExpectedTracks() live.ExpectedTracks {
	return p.hub.Feeds.Active(live.StreamKey{Path: p.path}).ExpectedTracks()
}

// Data returns where the data messages of an RTMP encoder go, or nil unless it is forwarded.
func (p *Publisher) Data() *flv.DataRelay {
	if p.forwarder == nil {
		return nil
	}
	return &p.forwarder.data
}

// Warn is live.Feed.Warn for the stream at the publisher's path.
func (p *Publisher) Warn(text string) { p.hub.Feeds.Active(live.StreamKey{Path: p.path}).Warn(text) }

// Run publishes src until it ends or Context is done, and logs and returns why. It does not close src. If the tracks of
// the connection change, the protocol may end its source and call Run with a new one.
//
// src should list video before audio, because viewers can only continue with a publisher that has the same order.
func (p *Publisher) Run(src live.Source) error { return p.run(p.hub.nextID(), src) }

func (p *Publisher) run(id publisherID, src live.Source) error {
	s := &session{Publisher: p, id: id, source: src, features: src.Features()}
	s.running, s.end = context.WithCancelCause(p.ctx)
	p.session.Store(s)
	defer p.session.Store(nil)
	return s.serve()
}

// Close releases the publisher's path and its admission slot. It is called once, after Run has returned.
func (p *Publisher) Close() {
	p.stop(context.Canceled)
	if p.forwarder != nil {
		p.forwarder.close()
	}
	if p.ticket != nil {
		p.ticket.Close()
	}
	p.hub.unregister(p)
}

// isSilent reports whether the publisher has stalled, or has had the time to begin and has not.
func (p *Publisher) isSilent() bool {
	s, since := p.session.Load(), p.since
	if p.forwarder != nil { // it cannot begin before its origin has responded
		since = cmp.Or(p.forwarder.accepted.Load(), time.Now())
	}
	return (s == nil || s.isSilent()) && time.Since(since) > minStall
}

// A kicker lets admission control disconnect a publisher.
type kicker struct{ *Publisher }

var errKicked = errors.New("disconnected by an operator or a ban")

// End implements proxy.Stopper.
func (k kicker) End() { k.stop(errKicked) }
