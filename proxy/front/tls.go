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

// config is for a listener whose connections may speak the given protocols in
// ALPN's names, RTSP having none; optional says that viewers need not show a
// certificate, where their authorities are known. It is nil without a pair.
func (p *certStore) tlsConfig(optional bool, protocols ...string) *tls.Config {
	if p == nil {
		return nil
	}
	asked := p.acme != nil && len(protocols) > 0 // by an authority
	if asked {
		protocols = append(protocols, acme.ALPNProto)
	}
	c := &tls.Config{
		MinVersion:     tls.VersionTLS12,
		NextProtos:     protocols,
		GetCertificate: p.certificate,
	}
	if p.clientCAFile == "" {
		return c
	}
	// A ticket would let in whose authority is not one any more.
	c.SessionTicketsDisabled = true
	c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now := c.Clone()
		if asked && isACMEChallenge(hello) { // net/http closes such a connection after the handshake
			now.GetConfigForClient = nil
			return now, nil
		}
		now.GetConfigForClient, now.ClientCAs, now.ClientAuth = nil, p.clientCAs.Load(), tls.RequireAndVerifyClientCert
		if optional {
			now.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return now, nil
	}
	return c
}

// certified is the name in the certificate that a viewer has shown and that was
// verified: the common name, or else an alternative one; "" for none.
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

// handshake returns what carries requests: the connection itself, or TLS over
// it once that has been agreed on.
func (c *conn) handshake(ctx context.Context, deadline time.Time) (net.Conn, error) {
	if c.l.tls == nil {
		return c, nil
	}
	s := tls.Server(c, c.l.tls)
	s.SetDeadline(deadline) //nolint:errcheck // the handshake says it
	if err := s.HandshakeContext(ctx); err != nil {
		if !errors.Is(err, io.EOF) { // who comes and goes without a word, as load balancers do
			c.l.handshakeFailed(c.RemoteAddr().String(), err.Error())
		}
		return nil, err
	}
	state := s.ConnectionState()
	c.certName = clientCertName(&state)
	return s, s.SetDeadline(time.Time{})
}

// handshakeFailed counts; what came in from the internet is nothing to wake
// anybody for.
func (l *listener) handshakeFailed(remote, why string) {
	l.handshakeFailures.Add(1)
	l.log.Debug("handshake failed", zap.String("from", remote), zap.String("error", why))
}

// TCP is the socket that handlers may write to by themselves; nil under TLS.
func (c *conn) TCP() *net.TCPConn {
	if c.l.tls != nil {
		return nil
	}
	return c.tcp
}
