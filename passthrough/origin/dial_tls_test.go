package origin

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestTrust(t *testing.T) {
	cert := proxytest.Certificate(t)
	o := edgetest.Origin(t, origintest.Options{
		Addr: "127.0.0.1:0", TLS: &tls.Config{Certificates: []tls.Certificate{cert}},
	})
	dir := t.TempDir()
	ca, other := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "other.pem")
	proxytest.WriteCertificate(t, ca, cert)
	proxytest.WriteCertificate(t, other, proxytest.Certificate(t))
	sum := sha256.Sum256(cert.Certificate[0])
	problems := sum
	problems[31]++

	handshake := func(option string) error {
		t.Helper()
		b := balancer(t, "-origin", o.URL()+"#"+option)
		l := dial(t, b, proxy.DialRequest{Path: "/live/clock"})
		c := tls.Client(l.Conn, l.TLS)
		probe := b.table.all()[0].checker.Do(t.Context(), health.Target{
			URL: b.table.all()[0].ProbeURL(), Addr: b.table.all()[0].addr, TLS: b.table.all()[0].TLSConfig(),
		})
		err := c.HandshakeContext(t.Context())
		if (err == nil) != (probe == nil) {
			t.Errorf("%q: handshake %v, probe %v", option, err, probe)
		}
		return err
	}
	if err := handshake("ca=" + ca); err != nil {
		t.Errorf("with its own authority: %v", err)
	}
	if err := handshake("fingerprint=" + hex.EncodeToString(sum[:])); err != nil {
		t.Errorf("with its fingerprint: %v", err)
	}
	var authority x509.UnknownAuthorityError
	if err := handshake("ca=" + other); !errors.As(err, &authority) {
		t.Errorf("with another authority: %v", err)
	}
	if err := handshake(""); !errors.As(err, &authority) {
		t.Errorf("with the system's authorities: %v", err)
	}
	err := handshake("fingerprint=" + hex.EncodeToString(problems[:]))
	if !strings.Contains(fmt.Sprint(err), "not match") {
		t.Errorf("with configured fingerprint: %v", err)
	}
}
