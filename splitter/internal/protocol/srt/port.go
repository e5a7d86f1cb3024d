package srt

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/splitter/internal/transport/srtconn"
)

const (
	// portLinger is how long a port stays open without a pull. It bridges the longest pause between two attempts of
	// package pull, since an encoder gives up after 3 s.
	portLinger = 15 * time.Second
	// replaceTimeout is how long the encoder at a port must be silent for a new one to replace it.
	replaceTimeout = time.Second
	// refusalTTL is how long a refused caller explains why the source has no encoder.
	refusalTTL = time.Minute
)

// A port is the socket of a source that listens. It has one encoder at a time, whose connection it lends to the pulls
// of the source.
type port struct {
	*Sources
	path   string
	offers chan *srtconn.Conn // the connection, again and again while it lasts
	turn   chan struct{}      // capacity 1; held by the caller that checks and replaces conn
	conn   *srtconn.Conn
	close  context.CancelFunc

	// Sources.mu guards these.
	url       source.SRT
	isUsed    bool
	linger    *time.Timer
	refusal   error // of the last caller; nil if it was accepted
	refusedAt time.Time
}

// awaitCaller returns the connection of the encoder at a source's port. It stays open after release.
func (s *Sources) awaitCaller(ctx context.Context, u source.SRT, path string) (*srtconn.Conn, func(), error) {
	p, err := s.acquirePort(u, path)
	if err != nil {
		return nil, nil, err
	}
	select {
	case c := <-p.offers:
		return c, p.release, nil
	case <-ctx.Done():
		p.release()
		if refusal := p.recentRefusal(); refusal != nil {
			return nil, nil, fmt.Errorf("an encoder was refused: %s: %w", refusal.Error(), ctx.Err())
		}
		return nil, nil, fmt.Errorf("no encoder has called: %w", ctx.Err())
	}
}

func (s *Sources) acquirePort(u source.SRT, path string) (p *port, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p = s.ports[u.Addr]; {
	case s.ports == nil:
		return nil, &proxy.Refusal{Reason: proxy.Draining}
	case p == nil:
		if p, err = s.openPort(u.Addr, path); err != nil {
			return nil, err
		}
	case p.isUsed || p.path != path:
		return nil, fmt.Errorf("the source of %s listens on this port", p.path)
	}
	p.linger.Stop()
	p.url, p.isUsed = u, true
	return p, nil
}

// openPort is called with the lock held. addr has no hostname, so it does not block.
func (s *Sources) openPort(addr, path string) (*port, error) {
	socket, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &port{Sources: s, path: path, offers: make(chan *srtconn.Conn), turn: make(chan struct{}, 1), close: cancel}
	p.linger, s.ports[addr] = time.AfterFunc(portLinger, p.expire), p
	s.running.Go(func() {
		defer socket.Close()
		l := srtconn.NewListener(srtconn.NewSocket(socket.(*net.UDPConn), nil), p.log, p.serve)
		l.OnIgnored = p.setRefusal
		l.Run(ctx, nil)
	})
	return p, nil
}

func (p *port) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isUsed = false
	p.linger.Reset(portLinger)
}

func (p *port) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isUsed && p.ports[p.url.Addr] == p {
		delete(p.ports, p.url.Addr)
		p.close()
	}
}

func (p *port) setRefusal(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal, p.refusedAt = err, time.Now()
}

// recentRefusal returns why the last caller was not accepted, or nil.
func (p *port) recentRefusal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.refusedAt) > refusalTTL {
		return nil
	}
	return p.refusal
}

func (p *port) serve(r *srtconn.Request) {
	c, err := p.accept(r)
	p.setRefusal(err)
	if err != nil {
		p.log.Info("SRT caller refused", zap.String("path", p.path), zap.Stringer("address", r.Addr()), zap.Error(err))
	}
	for c != nil && c.Err() == nil {
		select {
		case p.offers <- c:
		case <-c.Done():
		}
	}
}

func (p *port) accept(r *srtconn.Request) (*srtconn.Conn, error) {
	p.mu.Lock()
	u := p.url
	p.mu.Unlock()
	var passphrases []string
	if u.Passphrase != "" {
		passphrases = []string{u.Passphrase}
	}
	if err := r.Verify(passphrases...); err != nil {
		return nil, err
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
		if p.conn == nil || closeIfSilent(p.conn) {
			p.conn = r.Accept(receiverConfig(u.Latency, u.IsImmediate, p.log))
			return p.conn, nil
		}
	default:
	}
	why := srtconn.RejectStatus(http.StatusConflict)
	r.Reject(why)
	return nil, fmt.Errorf("another encoder is connected: %w", why)
}

// closeIfSilent closes c unless media arrives on it within replaceTimeout, and reports whether it has ended.
func closeIfSilent(c *srtconn.Conn) bool {
	before := c.Stats().Packets
	select {
	case <-c.Done():
	case <-time.After(replaceTimeout):
		if c.Stats().Packets != before {
			return false
		}
		c.Close()
	}
	return true
}
