package webrtc

import (
	"context"
	"crypto/rand"
	"errors"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/dtlssrtp"
	"weir/splitter/internal/input/publish"
)

const (
	// connectTimeout is how long a peer may take from the answer to the end of the DTLS handshake.
	connectTimeout = 20 * time.Second
	// keepAliveInterval is how often an endpoint calls session.keepAlive.
	keepAliveInterval = consentInterval / 2
)

var (
	errUnreachable = errors.New("no connectivity check has succeeded; see that the peer can reach the -webrtc port " +
		"at the addresses in the answer (-webrtc.address)")
	errNoConsent = errors.New("the peer has stopped responding")
	errClosed    = peerCloseError("the peer has closed the connection")
	errUpgraded  = errors.New("a new process has taken over the port")
	errDeleted   = peerCloseError("the peer has deleted the session")
)

// A peerCloseError says that the peer has ended its session on purpose. A publisher's context inherits it as its cause.
type peerCloseError string

func (e peerCloseError) Error() string { return string(e) }
func (peerCloseError) Unwrap() error   { return publish.ErrEnded }

// An endpoint is the media side of a session: a viewer or a publisher.
type endpoint interface {
	// receive takes an SRTP or SRTCP packet, which is not authenticated yet and may precede run. It must not block, or
	// modify or retain the packet.
	receive(pkt []byte)
	// run exchanges media until the session's context is done, or until it returns why it cannot go on.
	run(keys *dtlssrtp.Keys) error
	// close is called last, whether or not run was.
	close(cause error)
}

// A session is one peer connection, from its offer on.
type session struct {
	id        string // the secret in its URL
	server    *Server
	log       *zap.Logger
	agent     *agent
	dtls      *dtlssrtp.Conn
	endpoint  endpoint
	bundle    string     // see offer.bundle
	host      netip.Addr // that has sent the offer
	offeredAt time.Time

	ctx   context.Context // carries a proxy.Stopper
	stop  context.CancelCauseFunc
	done  chan struct{} // closed when the session has sent its last packet, and is released
	leave func()

	// These are guarded by Server.mu.
	ufrags [2]string
	addrs  []netip.AddrPort
}

// newSession returns the session of an offer. The caller must call either start or close.
func (s *Server) newSession(v *proxy.Viewer, o *offer, identity *dtlssrtp.Identity) (*session, error) {
	ctx, leave, err := s.listener.Accept(v.Addr) // its HTTP request has proven the address
	if err != nil {
		return nil, err
	}
	c := &session{
		id: rand.Text(), server: s, agent: newAgent(), done: make(chan struct{}), leave: leave, bundle: o.bundle(),
		host: v.Addr.Addr().Unmap(), offeredAt: time.Now(),
		log: s.cfg.Log.WithLazy(zap.String("path", v.LoggedPath()), zap.Stringer("address", v.Addr)),
	}
	c.ctx, c.stop = context.WithCancelCause(ctx)
	c.dtls = dtlssrtp.NewConn(dtlssrtp.Config{
		Identity: identity, Peer: o.fingerprint, IsClient: o.isPassive,
		Send: c.send, OnClose: func() { c.stop(errClosed) },
	})
	if err := s.add(c, v.Addr.Addr()); err != nil { // last, because an upgrade may stop it from here on
		leave()
		return nil, err
	}
	return c, nil
}

// start runs the session on a goroutine of its own, and returns our ICE credentials.
func (c *session) start(e endpoint, remote iceCredentials) iceCredentials {
	c.endpoint = e
	go func() {
		defer c.close()
		defer proxy.Recover(c.log, proxy.ScopeConn, nil)
		defer func() { e.close(context.Cause(c.ctx)) }()
		c.stop(c.run())
	}()
	return c.restartICE(remote)
}

func (c *session) restartICE(remote iceCredentials) iceCredentials {
	local := c.agent.restart(remote)
	c.server.addUfrag(c, local.ufrag)
	return local
}

func (c *session) run() error {
	keys, err := c.connect()
	if err != nil {
		return err
	}
	c.server.markConnected(c)
	return c.endpoint.run(keys)
}

// connect waits for ICE and DTLS, and logs and counts a failure.
func (c *session) connect() (keys *dtlssrtp.Keys, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	stage := stageICE
	select {
	case <-ctx.Done():
		err = errUnreachable
	case <-c.agent.connected:
		stage = stageDTLS
		keys, err = c.dtls.Handshake(ctx)
	}
	if cause := context.Cause(c.ctx); err != nil && (cause == nil || errors.Is(cause, errClosed)) {
		c.server.metrics.failures.WithLabelValues(stage).Inc()
		c.log.Info("WebRTC peer did not connect", zap.Error(err))
	}
	return keys, err
}

// keepAlive asks for the peer's consent when that is due, and ends the session without it.
func (c *session) keepAlive(now time.Time) {
	switch check, ok := c.agent.refreshConsent(now); {
	case !ok:
		c.server.metrics.failures.WithLabelValues(stageConsent).Inc()
		c.stop(errNoConsent)
	case check != nil:
		c.send(check)
	}
}

func (c *session) receive(pkt []byte) {
	switch dtlssrtp.KindOf(pkt) {
	case dtlssrtp.DTLS:
		c.dtls.Deliver(pkt)
	case dtlssrtp.RTP, dtlssrtp.RTCP:
		c.endpoint.receive(pkt)
	default:
	}
}

// send sends a packet on the selected path, which must exist.
func (c *session) send(pkt []byte) { c.sendTo(c.agent.selected.Load(), pkt) }

func (c *session) sendTo(p *path, packets ...[]byte) {
	b := c.server.port.Batch()
	defer b.Release()
	for _, pkt := range packets {
		p.send(b, pkt)
	}
}

// close notifies the peer, and releases the session.
func (c *session) close() {
	c.stop(context.Canceled)
	c.dtls.Close()
	c.leave()
	c.server.remove(c)
	close(c.done)
}
