package rtspclient

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/rtp"
)

// With a server that uses SRTP inside RTSPS, the client decrypts media and the server decrypts the client's reports.
func TestEncryptedMedia(t *testing.T) {
	t.Parallel()
	cert := proxytest.Certificate(t)
	l := newRealServer(t, func(l *realServer) {
		l.server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}}
	})
	pool := x509.NewCertPool()
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	proxytest.Must(t, err)
	pool.AddCert(leaf)
	keys := make(chan struct{}, 100)
	v := mustOpen(t, Options{URL: "rtsps://" + l.addr + "/cam",
		TLS: &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}, OnPacket: func(track int, pkt []byte) {
			if track == 0 && rtp.H264.IsKey(rtp.Payload(pkt)) {
				select {
				case keys <- struct{}{}:
				default:
				}
			}
		}})
	if !v.tracks[0].media.Encrypted() {
		t.Fatal("the server does not encrypt")
	}
	v.reportInterval = v.opts.Timeout / 1000
	startRun(t, v)
	for range 3 {
		<-keys
	}
	proxytest.WaitFor(t, "a report that can be read", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.reports) > 0
	})
}
