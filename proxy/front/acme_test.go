package front

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

func TestValidateACME(t *testing.T) {
	f := func(o Options, want string) {
		t.Helper()
		o.ACMEDir, o.RTSP = t.TempDir(), ":8554"
		err := o.validateACME()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
	f(Options{ACME: "edge.example.org,www.example.org", HTTPS: ":443"}, "")
	f(Options{ACME: "edge", HTTPS: ":443"}, "-tls.acme edge: must be a fully qualified")
	f(Options{ACME: "*.example.org", HTTPS: ":443"}, "must be a fully qualified")
	f(Options{ACME: "https://edge.example.org", HTTPS: ":443"}, "must be a fully qualified")
	f(Options{ACME: "edge.example.org"}, "needs -https")
	f(Options{ACME: "edge.example.org", HTTPS: ":443", Cert: "cert.pem"}, "cannot be combined")
}

// Until a certificate is issued, handshakes fail at once and do not trigger an order. On the RTSPS port, an ACME
// challenge does not bypass client authentication.
func TestACMEWithoutCertificate(t *testing.T) {
	ca := t.TempDir() + "/ca.pem"
	proxytest.WriteCertificate(t, ca, proxytest.Certificate(t))
	p, err := newCertStore(&Options{ACME: "edge.example.org", ACMEDir: t.TempDir(), ACMEURL: "http://127.0.0.1:1/",
		ClientCA: ca}, zap.NewNop())
	proxytest.Must(t, err)
	if _, err := p.certificate(&tls.ClientHelloInfo{ServerName: "edge.example.org"}); err == nil || p.ready() == nil {
		t.Errorf("a certificate without an order: %v", err)
	}
	hello := &tls.ClientHelloInfo{ServerName: "edge.example.org", SupportedProtos: []string{"acme-tls/1"}}
	f := func(want tls.ClientAuthType, protocols ...string) {
		t.Helper()
		c, err := p.tlsConfig(false, protocols...).GetConfigForClient(hello)
		if err != nil || c.ClientAuth != want {
			t.Errorf("%q: client authentication %v, %v, want %v", protocols, c.ClientAuth, err, want)
		}
	}
	f(tls.NoClientCert, "h2", "http/1.1")
	f(tls.RequireAndVerifyClientCert)
}

// An invalid -tls.client-ca file is reported even while the ACME certificate is valid.
func TestACMEWithBrokenClientCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		cert, key := writeKeyPair(t, dir, "edge", notAfter)
		var cached []byte // autocert's cache format: the key, then the certificate
		for _, file := range []string{key, cert} {
			text, err := os.ReadFile(file)
			proxytest.Must(t, err)
			cached = append(cached, text...)
		}
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, "edge.example.org"), cached, 0o600))
		p, err := newCertStore(&Options{ACME: "edge.example.org", ACMEDir: dir, ACMEURL: "http://127.0.0.1:1/",
			ClientCA: cert}, zap.NewNop())
		proxytest.Must(t, err)
		defer proxytest.Go(t, p.watch)()
		advanceClock(3 * certPollInterval / 2)
		if err := p.ready(); err != nil {
			t.Errorf("with all in order: %v", err)
		}
		proxytest.Must(t, os.WriteFile(cert, []byte("half"), 0o600))
		advanceClock(5 * certPollInterval)
		if err := p.ready(); err == nil || !strings.Contains(err.Error(), "-tls.client-ca") || p.status().Error == "" {
			t.Errorf("with an invalid file: %v, status %q", err, p.status().Error)
		}
	})
}
