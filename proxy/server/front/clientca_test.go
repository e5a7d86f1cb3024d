package front

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// A client certificate from a known CA identifies the viewer, and others are refused. Removing a CA from the file
// revokes its certificates.
func TestClientCertificates(t *testing.T) {
	dir := t.TempDir()
	pair := func(name string) (tls.Certificate, string) {
		cert, key := writeKeyPair(t, t.TempDir(), name, notAfter) // self-signed
		c, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		return c, cert
	}
	ann, annFile := pair("ann")
	bob, bobFile := pair("bob")
	authorities := filepath.Join(dir, "authorities.pem")
	trustCA := func(file string) {
		t.Helper()
		b, err := os.ReadFile(file)
		if err := errors.Join(err, os.WriteFile(authorities+"_", b, 0o600),
			os.Rename(authorities+"_", authorities)); err != nil {
			t.Fatal(err)
		}
	}
	configure, clientTLS := tlsFixture(t)
	f := func(auth, without string) {
		t.Helper()
		trustCA(annFile)
		synctest.Test(t, func(t *testing.T) {
			names := make(chan string, 10)
			d := startFrontOnPipes(t, fakeHandler{
				rtsp: func(_ context.Context, c *proxy.RTSPConn) { names <- c.Viewer.Certificate },
				http: func(_ http.ResponseWriter, r *http.Request) {
					names <- proxy.ViewerFrom(r.Context()).Certificate
				},
			}, configure, func(c *Config) { c.ClientCA, c.ClientAuth = authorities, auth })
			// want is "refused" if the handler is not reached
			expectName := func(what, want string, certs ...tls.Certificate) {
				t.Helper()
				own := clientTLS.Clone()
				own.Certificates = certs
				c := d.client(t, tlsDialer(d.dialRTSPS, own))
				ended := whenClosed(c)
				io.WriteString(c, describe) //nolint:errcheck // the handler reports the result
				<-ended
				if res, err := d.http2Client(t, own).Get("https://edge/cam"); err == nil {
					res.Body.Close()
				}
				for _, via := range []string{"RTSP", "HTTP"} {
					got := "refused"
					if len(names) > 0 {
						got = <-names
					}
					if got != want {
						t.Errorf("%s, %s over %s: %q, want %q", auth, what, via, got, want)
					}
				}
			}
			expectName("ann", "ann", ann)
			expectName("nobody", without)
			trustCA(bobFile)
			advanceClock(2 * certPollInterval)
			expectName("bob", "bob", bob)
			// if it is optional, the client sends no certificate
			expectName("ann, after her CA was removed", without, ann)
		})
	}
	f("require", "refused")
	f("optional", "")
}

// whenClosed returns a channel that is closed when the server closes c.
func whenClosed(c io.Reader) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		io.Copy(io.Discard, c)
		close(done)
	}()
	return done
}

// Sessions are not resumed, because a ticket would outlive the removal of the client's CA.
func TestClientCertificatesDisableResumption(t *testing.T) {
	t.Parallel()
	cert, key := writeKeyPair(t, t.TempDir(), "ann", time.Now().Add(time.Hour))
	ann, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	configure, clientTLS := tlsFixture(t)
	d := startFront(t, fakeHandler{}, configure, func(c *Config) { c.ClientCA, c.ClientAuth = cert, "require" })
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		own := clientTLS.Clone()
		own.Certificates, own.MaxVersion, own.ClientSessionCache = []tls.Certificate{ann}, version,
			tls.NewLRUClientSessionCache(9)
		for range 2 {
			c := d.client(t, tlsDialer(d.dialRTSPS, own))
			c.send(options)
			c.readRTSP() // a ticket would have arrived by now
			if c.Conn.(*tls.Conn).ConnectionState().DidResume {
				t.Errorf("%s: resumed", tls.VersionName(version))
			}
		}
	}
}
