// Package dtlssrtp negotiates the SRTP keys of a WebRTC connection (RFC 5764, RFC 8827). It owns no socket: the caller
// sorts the datagrams of its port with KindOf, and hands those of DTLS to a Conn.
package dtlssrtp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/pion/dtls/v3"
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
	OnClose func()                // called when either side has closed the connection, maybe more than once
}

// A Conn is one DTLS association. It must be closed.
type Conn struct {
	cfg   Config
	input *packetio.Buffer
	total atomic.Int64 // bytes delivered
	dtls  *dtls.Conn   // nil before Handshake
}

// NewConn returns a connection that buffers what is delivered until Handshake is called.
func NewConn(cfg Config) *Conn { return &Conn{cfg: cfg, input: packetio.NewBuffer()} }

// Deliver takes a datagram of kind DTLS. It does not block or retain it, and is safe for concurrent use.
func (c *Conn) Deliver(datagram []byte) {
	if c.total.Add(int64(len(datagram))) <= maxInput {
		c.input.Write(datagram, nil) //nolint:errcheck // closed
	}
}

// Handshake authenticates the peer by its fingerprint, and returns the keys.
func (c *Conn) Handshake(ctx context.Context) (keys *Keys, err error) {
	if c.dtls, err = c.open(); err == nil {
		err = c.dtls.HandshakeContext(ctx)
	}
	if err == nil {
		keys, err = newKeys(c.dtls, c.cfg.IsClient)
	}
	if err != nil {
		return nil, fmt.Errorf("DTLS handshake: %w", err)
	}
	return keys, nil
}

func (c *Conn) open() (*dtls.Conn, error) {
	certificate := dtls.WithCertificates(c.cfg.Identity.certificate)
	verify := dtls.WithVerifyPeerCertificate(c.cfg.Peer.verify)
	// The order of the server decides, and AES-CM costs twice the CPU of GCM.
	profiles := dtls.WithSRTPProtectionProfiles(dtls.SRTP_AEAD_AES_128_GCM, dtls.SRTP_AES128_CM_HMAC_SHA1_80)
	interval := dtls.WithFlightInterval(flightInterval)
	quiet := dtls.WithLoggerFactory(&logging.DefaultLoggerFactory{DefaultLogLevel: logging.LogLevelDisabled})
	if c.cfg.IsClient {
		return dtls.ClientWithOptions(packetConn{c}, anyAddr, certificate, verify, profiles, interval, quiet,
			dtls.WithInsecureSkipVerify(true)) // there is no chain, only the fingerprint
	}
	return dtls.ServerWithOptions(packetConn{c}, anyAddr, certificate, verify, profiles, interval, quiet,
		dtls.WithClientAuth(dtls.RequireAnyClientCert),
		dtls.WithInsecureSkipVerifyHello(true)) // ICE has checked the address, which saves the cookie's round trip
}

// Close notifies the peer, and stops the connection's goroutines. It must not run concurrently with Handshake.
func (c *Conn) Close() {
	if c.dtls != nil {
		c.dtls.Close() //nolint:errcheck // already closed by the peer
	}
}

// anyAddr stands for the peer's address, which ICE may change at any time.
var anyAddr = &net.UDPAddr{}

// A packetConn is the net.PacketConn that pion/dtls uses.
type packetConn struct{ c *Conn }

func (p packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, _, err := p.c.input.Read(b, nil)
	return n, anyAddr, err
}

func (p packetConn) WriteTo(b []byte, _ net.Addr) (int, error) {
	p.c.cfg.Send(b)
	return len(b), nil
}

func (p packetConn) Close() error {
	p.c.cfg.OnClose()
	return p.c.input.Close()
}

func (p packetConn) SetReadDeadline(t time.Time) error { return p.c.input.SetReadDeadline(t) }
func (packetConn) SetWriteDeadline(time.Time) error    { return nil }
func (packetConn) SetDeadline(time.Time) error         { return errors.ErrUnsupported }
func (packetConn) LocalAddr() net.Addr                 { return anyAddr }
