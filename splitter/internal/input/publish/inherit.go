package publish

import (
	"context"
	"errors"
	"net/netip"
	"strconv"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// Inherit takes over a publisher that is connected to the old process of an upgrade, since an encoder may not come back
// after a disconnect. link leads to that process, and is closed in any case. The publisher keeps its ID, so other edges
// do not notice. Inherit does not block; the caller must call run, which returns when the publisher has ended.
func (h *Hub) Inherit(ctx context.Context, old stream.Publisher, link *proxy.Link) (run func(), err error) {
	id, err := strconv.ParseUint(old.ID, 36, idBits)
	addr, _ := netip.ParseAddrPort(old.Address)
	p := newPublisher(ctx, h, &proxy.Viewer{
		Path: old.Path, Protocol: old.Protocol, Addr: addr, Subject: old.User, UserAgent: old.UserAgent,
	}, old.Role)
	p.isInherited = true
	p.isStable.Store(old.State == stream.PublisherActive)
	if err == nil && h.register(p) != nil {
		err = errors.New("another publisher has its role")
	}
	if err != nil {
		link.Close()
		p.Close()
		return nil, err
	}
	return func() {
		defer proxy.Recover(p.log, proxy.ScopeSource, nil)
		defer p.Close()
		defer link.Close()
		p.relayFrom(link, publisherID(id))
	}, nil
}

// relayFrom publishes the input id of another process.
func (p *Publisher) relayFrom(link *proxy.Link, id publisherID) {
	link.URL.RawQuery = id.key(p.path).Query
	src, err := p.hub.cfg.Open(p.ctx, link, live.OpenSourceOptions{
		Log: p.log, Query: link.URL.RawQuery, Timeout: p.hub.cfg.Timeout, HasAlternative: func() bool { return false },
	})
	if err != nil {
		p.log.Warn("cannot take the publisher over from the old process", zap.Error(err))
		return
	}
	defer src.Close()
	p.run(id, handshakingSource{src}) //nolint:errcheck // it logs the cause
}

// A handshakingSource is a live.HandshakeSource that Run sets up and plays.
type handshakingSource struct{ live.Source }

// Run implements live.Source.
func (s handshakingSource) Run(ctx context.Context, to live.Sink) error {
	handshake := s.Features().Handshake
	if _, err := handshake.Setup(ctx, live.TransportTCP); err != nil {
		return err
	}
	if err := handshake.Play(ctx, to); err != nil {
		return err
	}
	return s.Source.Run(ctx, to)
}
