package front

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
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
		cert := storeACMECertificate(t, dir, notAfter)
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

// storeACMECertificate puts a certificate for edge.example.org into dir as autocert would, and returns a file with only
// the certificate.
func storeACMECertificate(t *testing.T, dir string, notAfter time.Time) string {
	cert, key := writeKeyPair(t, dir, "edge", notAfter)
	var cached []byte
	for _, file := range []string{key, cert} {
		text, err := os.ReadFile(file)
		proxytest.Must(t, err)
		cached = append(cached, text...)
	}
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "edge.example.org"), cached, 0o600))
	return cert
}

// refusingCA returns the directory URL of an ACME CA that fails at one step, "order" or "challenge", with a status.
func refusingCA(t *testing.T, step string, status int) string {
	const problem = `{"type": "urn:ietf:params:acme:error:connection", "detail": "port 443 is closed"}`
	ca := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		base := "http://" + r.Host
		w.Header().Set("Replay-Nonce", "nonce")
		w.Header().Set("Location", base+r.URL.Path)
		switch r.URL.Path[1:] {
		case "directory":
			fmt.Fprintf(w, `{"newNonce": "%s/nonce", "newAccount": "%[1]s/account", "newOrder": "%[1]s/order"}`, base)
		case "order":
			if w.WriteHeader(status); step == "order" {
				fmt.Fprint(w, problem)
			} else {
				fmt.Fprintf(w, `{"status": "pending", "authorizations": ["%s/authorization"]}`, base)
			}
		case "authorization":
			fmt.Fprintf(w, `{"status": "invalid", "challenges": [{"type": "tls-alpn-01", "url": "%s/challenge", `+
				`"error": %s}]}`, base, problem)
		default:
			fmt.Fprint(w, "{}")
		}
	}))
	t.Cleanup(ca.Close)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return ca.URL + "/directory"
}

// One name is due for renewal, and another has no certificate yet.
func TestFailedACMEOrdersAreReported(t *testing.T) {
	f := func(step string, status int) {
		t.Helper()
		dir, names := t.TempDir(), []string{"edge.example.org", "new.example.org"}
		storeACMECertificate(t, dir, time.Now().Add(72*time.Hour))
		core, logs := observer.New(zap.WarnLevel)
		p, err := newCertStore(&Options{
			ACME: strings.Join(names, ","), ACMEDir: dir, ACMEURL: refusingCA(t, step, status),
		}, zap.New(core))
		proxytest.Must(t, err)
		defer proxytest.Go(t, p.watch)()
		proxytest.WaitFor(t, "two failures", func() bool { return strings.Contains(p.errorText(), names[1]) })

		degraded, _ := errors.AsType[proxy.DegradedError](p.ready())
		for i, name := range names {
			fields := logs.All()[i].ContextMap()
			reason := fmt.Sprint(fields["error"])
			if fields["name"] != name || !strings.Contains(reason, "port 443 is closed") {
				t.Errorf("%s, %d: the log has %v", step, status, fields)
			}
			if !strings.Contains(string(degraded), name+": "+reason) {
				t.Errorf("%s, %d: the readiness is %q", step, status, p.ready())
			}
		}
		if cert, err := p.certificate(&tls.ClientHelloInfo{ServerName: names[0]}); cert == nil {
			t.Errorf("the previous certificate is not served: %v", err)
		}
		if end := p.notAfter(); end.Unix() != 0 {
			t.Errorf("the expiry is %v, although one name has no certificate", end)
		}
	}
	f("order", http.StatusBadRequest)
	f("order", http.StatusTooManyRequests)
	f("challenge", http.StatusCreated)
}
