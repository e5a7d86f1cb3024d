package front

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// The validity period of test certificates. A synctest clock starts in 2000.
var (
	notBefore = time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
)

// writeKeyPair writes a self-signed certificate and its key to cert.pem and key.pem in dir.
func writeKeyPair(t testing.TB, dir, name string, notAfter time.Time) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		DNSNames: []string{"edge", "edge.example.org"}, NotBefore: notBefore, NotAfter: notAfter, IsCA: true,
		BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	writePEM(t, cert, "CERTIFICATE", der)
	writePEM(t, key, "PRIVATE KEY", secret)
	return cert, key
}

func writePEM(t testing.TB, file, kind string, der []byte) {
	t.Helper()
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
}

// commonName returns the common name of the certificate in use.
func commonName(p *certStore) string {
	pair, _ := p.certificate(&tls.ClientHelloInfo{})
	return pair.Leaf.Subject.CommonName
}

func TestBadKeyPairFailsStart(t *testing.T) {
	dir := t.TempDir()
	cert, key := writeKeyPair(t, dir, "one", notAfter)
	other, err := os.MkdirTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	_, otherKey := writeKeyPair(t, other, "two", notAfter)
	f := func(cert, key, want string) {
		t.Helper()
		want = "read -tls.cert " + cert + " and -tls.key " + key + ": " + want
		_, err := New(Config{Options: Options{HTTPS: "127.0.0.1:0", Cert: cert, Key: key},
			Handler: proxy.Refuse, Gate: proxy.Open, Metrics: prometheus.NewRegistry(), Log: zap.NewNop()})
		if err == nil || err.Error() != want {
			t.Errorf("New: %v, want %s", err, want)
		}
	}
	f("no.pem", key, "open no.pem: no such file or directory")
	f(cert, "no.pem", "open no.pem: no such file or directory")
	f(cert, otherKey, "tls: private key does not match public key")
	f(key, key, "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM "+
		"inputs may have been switched")
	f("certstore_test.go", key, "tls: failed to find any PEM data in certificate input")
}

// A renewed key pair is in use within a second. An invalid one is logged once, and the previous one stays in use.
func TestKeyPairIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zapcore.InfoLevel)
		dir := t.TempDir()
		cert, key := writeKeyPair(t, dir, "one", notAfter)
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.RTSPS, c.Cert, c.Key, c.Log = "127.0.0.1:0", cert, key, zap.New(core)
		})
		synctest.Wait()
		logs.TakeAll()                     // startup messages
		advanceClock(certPollInterval / 2) // change the files between two polls
		f := func(name string, invalid bool, warnings, infos int) {
			t.Helper()
			advanceClock(5 * certPollInterval)
			if got := commonName(d.certs); got != name {
				t.Errorf("certificate of %s, want %s", got, name)
			}
			var degraded proxy.DegradedError
			if got := errors.As(d.Ready(), &degraded); got != invalid {
				t.Errorf("Ready: %v", d.Ready())
			}
			if got := d.certs.status().Error != ""; got != invalid {
				t.Errorf("status %+v", d.certs.status())
			}
			all := logs.TakeAll()
			warned := 0
			for _, e := range all {
				if e.Level == zapcore.WarnLevel {
					warned++
				} else if e.ContextMap()["not_after"] == nil {
					t.Errorf("%q lacks the expiry time", e.Message)
				}
			}
			if warned != warnings || len(all)-warned != infos {
				t.Errorf("logged %v, want %d warnings and %d more", all, warnings, infos)
			}
		}
		f("one", false, 0, 0)
		writeKeyPair(t, dir, "two", notAfter)
		f("two", false, 0, 1)
		os.WriteFile(cert, []byte("half a certif"), 0o600) //nolint:errcheck // checked below
		f("two", true, 1, 0)
		f("two", true, 0, 0)
		os.Remove(cert) //nolint:errcheck // checked below
		f("two", true, 1, 0)
		f("two", true, 0, 0)
		writeKeyPair(t, dir, "three", notAfter)
		f("three", false, 0, 1)
	})
}

// Kubernetes updates a mounted secret by swapping a symbolic link, without changing any existing file.
func TestKeyPairIsReloadedThroughSymlinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		mount := func(name string) {
			os.Mkdir(filepath.Join(dir, name), 0o700) //nolint:errcheck // writeKeyPair reports it
			writeKeyPair(t, filepath.Join(dir, name), name, notAfter)
			link := filepath.Join(dir, "..data")
			if err := errors.Join(os.Symlink(name, link+"_tmp"), os.Rename(link+"_tmp", link)); err != nil {
				t.Fatal(err)
			}
		}
		mount("one")
		p, err := loadCertStore(filepath.Join(dir, "..data", "cert.pem"), filepath.Join(dir, "..data", "key.pem"), "",
			proxytest.Logger(t))
		if err != nil {
			t.Fatal(err)
		}
		mount("two")
		if p.reloadIfChanged(); commonName(p) != "two" {
			t.Errorf("certificate of %s, want two", commonName(p))
		}
	})
}

func TestExpiredCertificateIsDegraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cert, key := writeKeyPair(t, t.TempDir(), "one", time.Now().Add(time.Hour))
		reg := prometheus.NewRegistry()
		d := startFrontOnPipes(t, fakeHandler{}, func(c *Config) {
			c.HTTPS, c.Cert, c.Key, c.Metrics = "127.0.0.1:0", cert, key, reg
		})
		if err := d.Ready(); err != nil {
			t.Errorf("an hour before: %v", err)
		}
		advanceClock(time.Hour + time.Second)
		var degraded proxy.DegradedError
		if err := d.Ready(); !errors.As(err, &degraded) ||
			!strings.Contains(err.Error(), "expired at 2000-01-01T01:00:00Z") {
			t.Errorf("after: %v", err)
		}
		d.Drain()
		if err := d.Ready(); err == nil || errors.As(err, &degraded) {
			t.Errorf("draining: %v", err)
		}
	})
}

func TestKeyPairInAnyTextEncoding(t *testing.T) {
	dir := t.TempDir()
	cert, key := writeKeyPair(t, dir, "one", notAfter)
	certText, _ := os.ReadFile(cert)
	keyText, _ := os.ReadFile(key)
	keys := map[string][]byte{}
	maps.Insert(keys, proxytest.TextEncodings(string(keyText)))
	for as, text := range proxytest.TextEncodings(string(certText)) {
		if err := errors.Join(os.WriteFile(cert, text, 0o600), os.WriteFile(key, keys[as], 0o600)); err != nil {
			t.Fatal(err)
		}
		p, err := loadCertStore(cert, key, cert, zap.NewNop())
		if err != nil {
			t.Errorf("%s: %v", as, err)
		} else if commonName(p) != "one" || p.clientCAs.Load().Equal(x509.NewCertPool()) {
			t.Errorf("%s: certificate of %s", as, commonName(p))
		}
	}
}
