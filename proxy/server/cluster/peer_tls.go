package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Edges connect to each other's gossip port with mutual TLS 1.3. Every node derives the same Ed25519 key pair from a
// cluster key and the label, so the handshake proves to each side that the other has both. As in gossip, a node uses
// its first cluster key and accepts all, which lets keys be rotated. The server name is the ID of the intended node,
// and ALPN selects the service.

// The ALPN names of the services between edges.
const (
	alpnRTSP    = "weir-rtsp"
	alpnHTTP    = "weir-http"
	alpnControl = "weir-control"
	alpnRoster  = "weir-roster"
)

// handshakeTimeout limits the TLS handshake between edges, and the wait for a connection's first byte. It allows for
// the hundreds of handshakes that follow an edge's failure; a peerHangDetector notices a hung peer sooner.
const handshakeTimeout = 5 * time.Second

var (
	errForeignPeer = errors.New("not a node of this cluster: it has another key or label")
	errWrongNode   = errors.New("the connection is meant for another node")
)

// peerCredentials are what a node derives from the cluster keys for TLS. They are immutable.
type peerCredentials struct {
	certificate tls.Certificate     // of the first key
	trusted     []ed25519.PublicKey // of all keys
}

// newPeerCredentials derives the credentials from at least one key.
func newPeerCredentials(keys [][]byte, label string) (*peerCredentials, error) {
	var p peerCredentials
	for i, key := range keys {
		seed, err := hkdf.Key(sha256.New, key, nil, "weir peer tls "+label, ed25519.SeedSize)
		if err != nil {
			return nil, err
		}
		private := ed25519.NewKeyFromSeed(seed)
		p.trusted = append(p.trusted, private.Public().(ed25519.PublicKey))
		if i > 0 {
			continue
		}
		var empty x509.Certificate // only the public key is verified
		der, err := x509.CreateCertificate(rand.Reader, &empty, &empty, private.Public(), private)
		if err != nil {
			return nil, err
		}
		p.certificate = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	}
	return &p, nil
}

// verify checks the other side's public key. crypto/tls checks that it has the private key.
func (p *peerCredentials) verify(s tls.ConnectionState) error {
	isPresented := func(k ed25519.PublicKey) bool { return k.Equal(s.PeerCertificates[0].PublicKey) }
	if len(s.PeerCertificates) == 0 || !slices.ContainsFunc(p.trusted, isPresented) {
		return errForeignPeer
	}
	return nil
}

// tlsConfig returns the configuration for either side of one connection.
func (p *peerCredentials) tlsConfig(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, Certificates: []tls.Certificate{p.certificate},
		ClientAuth: tls.RequireAnyClientCert, VerifyConnection: p.verify,
		InsecureSkipVerify:     true, //nolint:gosec // verify replaces the check against certificate authorities
		SessionTicketsDisabled: true, // a ticket would outlive its cluster key
	}
}

// dialTLS connects to a service of a node.
func (c *Cluster) dialTLS(ctx context.Context, n *Node, protocol string) (net.Conn, error) {
	raw, err := dialNode(ctx, n, protocol)
	if err != nil {
		return nil, err
	}
	config := c.keyring.credentials.Load().tlsConfig(protocol)
	config.ServerName = n.ID.String()
	began := time.Now()
	conn, err := handshake(ctx, tls.Client(raw, config))
	if err == nil {
		n.contact.observeRoundTrip(began)
	}
	return conn, err
}

// acceptTLS performs the handshake on an inbound connection, and passes it to the listener of its service.
func (c *Cluster) acceptTLS(ctx context.Context, raw net.Conn) {
	config := c.keyring.credentials.Load().tlsConfig()
	for protocol := range c.listeners {
		config.NextProtos = append(config.NextProtos, protocol)
	}
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName != c.self.ID.String() {
			return nil, errWrongNode
		}
		return nil, nil
	}
	conn := tls.Server(raw, config)
	accepted, err := handshake(ctx, conn)
	if err != nil {
		c.reject(rejectHandshake)
		return
	}
	if l := c.listeners[conn.ConnectionState().NegotiatedProtocol]; l == nil || !l.offer(ctx, accepted) {
		accepted.Close() //nolint:errcheck // nothing was sent
	}
}

// handshake completes the handshake of c, or closes it.
func handshake(ctx context.Context, c *tls.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := peerTLSConn{c, c.NetConn()}
	if err := c.HandshakeContext(ctx); err != nil {
		conn.Close() //nolint:errcheck // it has already failed
		return nil, fmt.Errorf("TLS handshake with %v: %w", c.RemoteAddr(), err)
	}
	return conn, nil
}

// A peerTLSConn is a TLS connection between edges.
type peerTLSConn struct {
	net.Conn
	socket net.Conn
}

// Close omits TLS's closure alert, which blocks for seconds if the peer has stopped reading. RTSP and HTTP frame their
// messages, so truncation is detected without it.
func (c peerTLSConn) Close() error { return c.socket.Close() }
