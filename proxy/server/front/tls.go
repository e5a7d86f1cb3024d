package front

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.org/x/crypto/acme"
)

// tlsConfig returns a listener's TLS configuration, or nil if s is nil. protocols are ALPN names, of which RTSP has
// none. If optional is set, clients need not present a certificate.
func (s *certStore) tlsConfig(optional bool, protocols ...string) *tls.Config {
	if s == nil {
		return nil
	}
	requested := s.acme != nil && len(protocols) > 0 // the CA validates on the HTTPS port
	if requested {
		protocols = append(protocols, acme.ALPNProto)
	}
	c := &tls.Config{
		MinVersion:     tls.VersionTLS12,
		NextProtos:     protocols,
		GetCertificate: s.certificate,
	}
	if s.clientCAFile == "" {
		return c
	}
	// Disable session resumption, which would let a client back in after its CA has been removed.
	c.SessionTicketsDisabled = true
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now := c.Clone()
		if requested && isACMEChallenge(hello) { // net/http closes such a connection after the handshake
			now.GetConfigForClient = nil
			return now, nil
		}
		now.GetConfigForClient, now.ClientCAs, now.ClientAuth = nil, s.clientCAs.Load(), tls.RequireAndVerifyClientCert
		if optional {
			now.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return now, nil
	}
	return c
}

// clientCertName returns the common name of the verified client certificate, or else its first subject alternative
// name. It returns "" without one.
func clientCertName(s *tls.ConnectionState) string {
	if len(s.VerifiedChains) == 0 {
		return ""
	}
	leaf := s.VerifiedChains[0][0]
	names := slices.Concat([]string{leaf.Subject.CommonName}, leaf.DNSNames, leaf.EmailAddresses)
	for _, uri := range leaf.URIs {
		names = append(names, uri.String())
	}
	return cmp.Or(names...)
}

// handshake performs the TLS handshake, if the listener uses TLS, and returns the connection that carries requests.
func (c *conn) handshake(ctx context.Context, deadline time.Time) (net.Conn, error) {
	if c.l.tls == nil {
		return c, nil
	}
	s := tls.Server(c, c.l.tls)
	s.SetDeadline(deadline) //nolint:errcheck // the handshake reports it
	if err := s.HandshakeContext(ctx); err != nil {
		if !errors.Is(err, io.EOF) { // EOF is a load balancer's TCP health check
			c.l.handshakeFailed(c.RemoteAddr().String(), err.Error())
		}
		return nil, err
	}
	state := s.ConnectionState()
	c.certName = clientCertName(&state)
	return s, s.SetDeadline(time.Time{})
}

// handshakeFailed counts a failed TLS handshake. It logs at debug level, because any public port sees many.
func (l *listener) handshakeFailed(remote, reason string) {
	l.handshakeFailures.Add(1)
	l.log.Debug("handshake failed", zap.String("from", remote), zap.String("error", reason))
}

// TCP returns the socket for handlers that write to it directly, or nil with TLS. They must set their own write
// deadlines.
func (c *conn) TCP() *net.TCPConn {
	if c.l.tls != nil {
		return nil
	}
	return c.tcp
}
