//go:build e2e

package node

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An edge obtains a certificate, serves it, and renews it before it expires. The CA is Pebble, with a validity of 15 s.
func TestACME(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"-https.http2=true", "-https.http2=false"} {
		t.Run(flag, func(t *testing.T) { testACME(t, flag) })
	}
}

func testACME(t *testing.T, flag string) {
	t.Parallel()
	host, dir := proxytest.Host(), t.TempDir()
	startPebble(t, host, dir, 15*time.Second)
	startACMEEdge(t, harness.Binary(t), host, dir, host+":14000", flag)

	var first *x509.Certificate
	proxytest.WaitFor(t, "a certificate", func() bool {
		first = servedCertificate("edge.example.org", host+":5001")
		return first != nil
	})
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(issuerCertificate(t, host)) {
		t.Fatal("the CA has no issuer certificate")
	}
	if _, err := first.Verify(x509.VerifyOptions{DNSName: "edge.example.org", Roots: roots,
		CurrentTime: first.NotBefore}); err != nil {
		t.Error(err)
	}
	if other := servedCertificate("", host+":5001"); other == nil {
		t.Error("no certificate for a client without SNI")
	}
	proxytest.WaitFor(t, "another certificate", func() bool {
		now := servedCertificate("edge.example.org", host+":5001")
		return now != nil && now.SerialNumber.Cmp(first.SerialNumber) != 0
	})
}

// startPebble runs the ACME test CA, and a DNS server that resolves every name to host.
func startPebble(t *testing.T, host, dir string, validity time.Duration) {
	t.Helper()
	programs, err := buildPebble()
	proxytest.Must(t, err)
	own := proxytest.Certificate(t, host)
	proxytest.WriteCertificate(t, filepath.Join(dir, "cert.pem"), own)
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	proxytest.Must(t, err)
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "key.pem"),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	config, err := json.Marshal(map[string]any{"pebble": map[string]any{
		"listenAddress": host + ":14000", "managementListenAddress": host + ":15000", "httpPort": 5002, "tlsPort": 5001,
		"certificate": filepath.Join(dir, "cert.pem"), "privateKey": filepath.Join(dir, "key.pem"),
		"profiles": map[string]any{"default": map[string]any{
			"description": "short", "validityPeriod": int(validity.Seconds()),
		}},
	}})
	proxytest.Must(t, err)
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "pebble.json"), config, 0o600))
	proxytest.Start(t, exec.Command(filepath.Join(programs, "pebble-challtestsrv"), "-defaultIPv4", host, "-defaultIPv6",
		"", "-dnsserver", host+":8053",
		"-management", host+":8055", "-http01", "", "-https01", "", "-tlsalpn01", "", "-doh", ""))
	pebble := exec.Command(filepath.Join(programs, "pebble"), "-config", filepath.Join(dir, "pebble.json"),
		"-dnsserver", host+":8053")
	pebble.Env = append(os.Environ(), "PEBBLE_VA_NOSLEEP=1")
	proxytest.Start(t, pebble)
	proxytest.WaitFor(t, "the CA to start", func() bool {
		return harness.Connect(host+":14000") == nil && harness.Connect(host+":8055") == nil
	})
}

// servedCertificate returns the certificate that addr serves for the SNI name, or nil.
func servedCertificate(name, addr string) *x509.Certificate {
	c, err := tls.Dial("tcp", addr, &tls.Config{ServerName: name, InsecureSkipVerify: true})
	if err != nil {
		return nil
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0]
}

// issuerCertificate returns Pebble's intermediate certificate in PEM.
func issuerCertificate(t *testing.T, host string) []byte {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: harness.InsecureTLS(), DisableKeepAlives: true}}
	res, err := client.Get("https://" + host + ":15000/intermediates/0")
	proxytest.Must(t, err)
	defer res.Body.Close()
	root, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	return root
}

// TestReadsOlderACMEDirectory starts on the ACME directory of a release. The CA is unreachable, so the
// certificate can only be the stored one. Temporary copies of keys are removed.
func TestReadsOlderACMEDirectory(t *testing.T) {
	harness.ForEachReleaseSince(t, 2, readsOlderACMEDirectory)
}

func readsOlderACMEDirectory(t *testing.T, older string) {
	host, dir := proxytest.Host(), t.TempDir()
	startPebble(t, host, dir, 24*time.Hour)
	start := func(program, ca string) (*proxytest.Process, *x509.Certificate) {
		p := startACMEEdge(t, program, host, dir, ca)
		var cert *x509.Certificate
		proxytest.WaitFor(t, "a certificate", func() bool {
			cert = servedCertificate("edge.example.org", host+":5001")
			return cert != nil
		})
		return p, cert
	}
	p, issued := start(older, host+":14000")
	proxytest.WaitFor(t, "the certificate's file", func() bool { // an edge serves it before it has stored it
		_, err := os.Stat(filepath.Join(dir, "kept", "edge.example.org"))
		return err == nil
	})
	p.Kill()
	for _, name := range []string{"edge.example.org2596996162", "acme_account+key4039455774"} {
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, "kept", name), []byte("key"), 0o600))
	}
	if _, served := start(harness.Binary(t), proxytest.ClosedAddr(t)); !served.Equal(issued) {
		t.Error("the edge serves a certificate other than the stored one")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "kept", "*[0-9]")); len(left) > 0 {
		t.Errorf("temporary files remain: %q", left)
	}
}

// startACMEEdge starts an edge that gets the certificate for edge.example.org from the CA at the address ca.
func startACMEEdge(t *testing.T, program, host, dir, ca string, flags ...string) *proxytest.Process {
	cmd := exec.Command(program, "-https", host+":5001", "-http", "", "-rtsp", "", "-splitter.udp", "",
		"-admin", host+harness.AdminPort, "-tls.acme", "edge.example.org", "-tls.acme-dir", filepath.Join(dir, "kept"),
		"-tls.acme-url", "https://"+ca+"/dir")
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+filepath.Join(dir, "cert.pem"))
	return proxytest.Start(t, cmd)
}
