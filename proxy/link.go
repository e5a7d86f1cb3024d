package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

// A Scheme describes a URL scheme of origins and sources.
type Scheme struct {
	Port      string // default port of the server; empty if the URL names no server
	TLS       bool   // the connection uses TLS
	Dialed    bool   // the upstream opens a TCP connection and runs health checks
	Relayable bool   // the server speaks RTSP, so that sessions can be relayed to it
	HTTP      bool   // the server speaks HTTP
	Protocol  string // of the pools that such an origin joins; empty if only a source may have the scheme
}

// Schemes lists the supported URL schemes by lowercase name. It must not be modified.
var Schemes = map[string]Scheme{
	"rtsp":  {Protocol: "rtsp", Port: "554", Dialed: true, Relayable: true},
	"rtsps": {Protocol: "rtsp", Port: "322", Dialed: true, Relayable: true, TLS: true},
	"http":  {Protocol: "http", Port: "80", Dialed: true, HTTP: true},
	"https": {Protocol: "http", Port: "443", Dialed: true, HTTP: true, TLS: true},
	"rtmp":  {Protocol: "rtmp", Port: "1935", Dialed: true},
	"rtmps": {Protocol: "rtmp", Port: "443", Dialed: true, TLS: true},
	"srt":   {},
	"udp":   {},
	"rtp":   {},
	"file":  {}, // an SDP file
}

// Secure performs the TLS handshake if the link uses TLS, and returns the connection to use for RTSP. Closing that
// connection closes the link.
func (l *Link) Secure(ctx context.Context) (net.Conn, error) {
	if l.TLS == nil {
		return l.Conn, nil
	}
	c := tls.Client(l.Conn, l.TLS)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS with origin %s: %w", l.Origin, err)
	}
	return c, nil
}

// RTSP reports whether the peer is an RTSP server. It can be false only for a link that was dialed with AnySource.
func (l *Link) RTSP() bool { return Schemes[l.URL.Scheme].Relayable }

// Dialed reports whether the link has a connection. If not, as for UDP and SRT sources and SDP files, its Conn
// supports only Close.
func (l *Link) Dialed() bool { return Schemes[l.URL.Scheme].Dialed }
