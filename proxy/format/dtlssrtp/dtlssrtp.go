// Package dtlssrtp negotiates the SRTP keys of a WebRTC connection (RFC 5764, RFC 8827). It owns no socket: the caller
// sorts the datagrams of its port with KindOf, and hands those of DTLS to a Conn.
package dtlssrtp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pion/dtls/v3"
	"github.com/pion/dtls/v3/pkg/protocol"
	"github.com/pion/dtls/v3/pkg/protocol/recordlayer"
	"github.com/pion/logging"
	"github.com/pion/transport/v5/packetio"
)

// A Kind is the protocol of a datagram on a WebRTC port.
type Kind uint8

// The kinds of datagrams.
const (
	Unknown Kind = iota
	STUN
	DTLS
	RTP
	RTCP
)

// KindOf classifies a datagram by its first bytes (RFC 7983 §7, RFC 5761 §4). RTP and RTCP have at least 12 bytes.
func KindOf(b []byte) Kind {
	switch {
	case len(b) < 12:
		return Unknown
	case b[0] < 4:
		return STUN
	case b[0] >= 20 && b[0] < 64:
		return DTLS
	case b[0]>>6 != 2:
		return Unknown
	case b[1] >= 192 && b[1] < 224:
		return RTCP
	}
	return RTP
}

const (
	// maxInput is how many bytes of DTLS a peer may send in all. A handshake takes 2 to 4 KiB, and no data follows it.
	maxInput = 64 << 10
	// flightInterval is the first retransmission timeout of the handshake. The default of 1 s delays the first frame.
	flightInterval = 200 * time.Millisecond
)

// Config configures a Conn.
type Config struct {
	Identity *Identity
	Peer     Fingerprint // from the peer's SDP
	IsClient bool        // this side has a=setup:active

	Send    func(datagram []byte) // must not block, or retain its argument
	OnClose func()                // called when the peer has closed an established connection, maybe more than once
}

// A Conn is one DTLS association. It must be closed.
//
// A pion/dtls connection has three goroutines and takes 40 KB, so it lives only during the handshake. No data follows
// that. What remains to do is to repeat the last flight, and to send and recognize close_notify.
type Conn struct {
	cfg Config

	mu         sync.Mutex
	total      int              // bytes delivered
	input      *packetio.Buffer // nil once the handshake has succeeded
	alerts     *alertReader     // nil until then
	lastFlight []byte           // the last datagram that was sent
	peerAlert  []byte           // the last encrypted alert, which may arrive before alerts is set
	ownAlert   []byte           // close_notify, which pion/dtls has written and Close sends
}

// NewConn returns a connection that buffers what is delivered until Handshake is called.
func NewConn(cfg Config) *Conn { return &Conn{cfg: cfg, input: packetio.NewBuffer()} }

// Deliver takes a datagram of kind DTLS. It does not block or retain it, and is safe for concurrent use.
func (c *Conn) Deliver(datagram []byte) {
	reply, isClosed := c.receive(datagram)
	if reply != nil {
		c.cfg.Send(reply)
	}
	if isClosed {
		c.cfg.OnClose()
	}
}

func (c *Conn) receive(datagram []byte) (reply []byte, isClosed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.total+len(datagram) > maxInput {
		return nil, false
	}
	c.total += len(datagram)
	records, _ := recordlayer.UnpackDatagram(datagram) // none if it is malformed
	for _, r := range records {
		switch {
		case isEncrypted(r, protocol.ContentTypeAlert):
			c.peerAlert = bytes.Clone(r)
		case isEncrypted(r, protocol.ContentTypeHandshake) && c.alerts != nil && !c.cfg.IsClient:
			reply = c.lastFlight // the client repeats its Finished, so ours was lost (RFC 6347 §4.2.4)
		}
	}
	if c.input != nil {
		c.input.Write(datagram, nil) //nolint:errcheck // closed
	}
	return reply, c.hasPeerClosed()
}

// Handshake authenticates the peer by its fingerprint, and returns the keys. It may be called once.
func (c *Conn) Handshake(ctx context.Context) (*Keys, error) {
	keys, err := c.negotiate(ctx)
	if err != nil {
		return nil, fmt.Errorf("DTLS handshake: %w", err)
	}
	return keys, nil
}

func (c *Conn) negotiate(ctx context.Context) (*Keys, error) {
	conn, err := c.open()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	profile, hasProfile := conn.SelectedSRTPProtectionProfile()
	state, hasState := conn.ConnectionState()
	if !hasProfile || !hasState {
		return nil, errors.New("no SRTP profile in common")
	}
	if c.takeOver(&state) {
		c.cfg.OnClose()
	}
	return newKeys(&state, profile, c.cfg.IsClient)
}

// takeOver ends the delivery to pion/dtls, and reports whether the peer has already closed the connection.
func (c *Conn) takeOver(state *dtls.State) (isClosed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.input, c.alerts = nil, &alertReader{state: state, isClient: c.cfg.IsClient}
	return c.hasPeerClosed()
}

func (c *Conn) open() (*dtls.Conn, error) {
	certificate := dtls.WithCertificates(c.cfg.Identity.certificate)
	verify := dtls.WithVerifyPeerCertificate(c.cfg.Peer.verify)
	// RFC 8827 §6.5 requires the first. A server with an RSA certificate needs the second.
	suites := dtls.WithCipherSuites(dtls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
		dtls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256)
	// The order of the server decides, and AES-CM costs twice the CPU of GCM.
	profiles := dtls.WithSRTPProtectionProfiles(dtls.SRTP_AEAD_AES_128_GCM, dtls.SRTP_AES128_CM_HMAC_SHA1_80)
	interval := dtls.WithFlightInterval(flightInterval)
	quiet := dtls.WithLoggerFactory(&logging.DefaultLoggerFactory{DefaultLogLevel: logging.LogLevelDisabled})
	socket := packetConn{c, c.input}
	if c.cfg.IsClient {
		return dtls.ClientWithOptions(socket, anyAddr, certificate, verify, suites, profiles, interval, quiet,
			dtls.WithInsecureSkipVerify(true)) // there is no chain, only the fingerprint
	}
	return dtls.ServerWithOptions(socket, anyAddr, certificate, verify, suites, profiles, interval, quiet,
		dtls.WithClientAuth(dtls.RequireAnyClientCert),
		dtls.WithInsecureSkipVerifyHello(true)) // ICE has checked the address, which saves the cookie's round trip
}

// write takes a datagram of pion/dtls, and reports whether it is to be sent now.
func (c *Conn) write(datagram []byte) (isDue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.alerts != nil && isEncrypted(datagram, protocol.ContentTypeAlert) {
		c.ownAlert = bytes.Clone(datagram)
		return false
	}
	c.lastFlight = bytes.Clone(datagram) // that of a server is one datagram
	return true
}

// hasPeerClosed reports whether the peer's last alert is authentic and ends the connection. c.mu must be held.
func (c *Conn) hasPeerClosed() bool {
	if c.alerts == nil || c.peerAlert == nil {
		return false
	}
	record := c.peerAlert
	c.peerAlert = nil
	return c.alerts.isFinal(record)
}

// Close notifies the peer of an established connection. It must not run concurrently with Handshake.
func (c *Conn) Close() {
	c.mu.Lock()
	alert := c.ownAlert
	c.ownAlert = nil
	c.mu.Unlock()
	if alert != nil {
		c.cfg.Send(alert)
	}
}

// anyAddr stands for the peer's address, which ICE may change at any time.
var anyAddr = &net.UDPAddr{}

// A packetConn is the net.PacketConn that pion/dtls uses.
type packetConn struct {
	c     *Conn
	input *packetio.Buffer
}

func (p packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, _, err := p.input.Read(b, nil)
	return n, anyAddr, err
}

func (p packetConn) WriteTo(b []byte, _ net.Addr) (int, error) {
	if p.c.write(b) {
		p.c.cfg.Send(b)
	}
	return len(b), nil
}

func (p packetConn) Close() error                      { return p.input.Close() }
func (p packetConn) SetReadDeadline(t time.Time) error { return p.input.SetReadDeadline(t) }
func (packetConn) SetWriteDeadline(time.Time) error    { return nil }
func (packetConn) SetDeadline(time.Time) error         { return errors.ErrUnsupported }
func (packetConn) LocalAddr() net.Addr                 { return anyAddr }
