package catalog

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"strings"
)

// tlsVerifyPolicy selects how an origin's certificate is verified: against the system roots, a CA file, or a pinned
// fingerprint. Pinning suits cameras with self-signed certificates.
type tlsVerifyPolicy struct {
	roots       *x509.CertPool
	fingerprint []byte // SHA-256 of the leaf certificate
}

func (t *tlsVerifyPolicy) readCA(file string) error {
	pem, err := readRegularFile(file)
	if err != nil {
		return err
	}
	t.roots = x509.NewCertPool()
	if !t.roots.AppendCertsFromPEM(pem) {
		return errors.New("the file contains no PEM certificate")
	}
	return nil
}

func (t *tlsVerifyPolicy) readFingerprint(s string) error {
	sum, err := hex.DecodeString(strings.ReplaceAll(s, ":", "")) // openssl prints fingerprints with colons
	if err != nil || len(sum) != sha256.Size {
		return errors.New("must be 64 hexadecimal digits, the SHA-256 of the certificate")
	}
	t.fingerprint = sum
	return nil
}

func (t *tlsVerifyPolicy) check(secure bool) error {
	switch {
	case t.roots != nil && t.fingerprint != nil:
		return errors.New("ca, fingerprint: use only one of them")
	case !secure && (t.roots != nil || t.fingerprint != nil):
		return errors.New("ca, fingerprint: only for URLs with TLS, such as rtsps:// and https://")
	}
	return nil
}

var errFingerprint = errors.New("the certificate does not match the configured fingerprint")

// verify checks the leaf certificate against the pinned fingerprint.
func (t *tlsVerifyPolicy) verify(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return errFingerprint
	}
	sum := sha256.Sum256(cs.PeerCertificates[0].Raw)
	if subtle.ConstantTimeCompare(sum[:], t.fingerprint) != 1 {
		return errFingerprint
	}
	return nil
}

// TLSConfig returns a new TLS configuration for the origin, or nil if it uses plaintext.
func (c *Entry) TLSConfig() *tls.Config {
	if !c.IsTLS() {
		return nil
	}
	host, _, _ := strings.Cut(c.URL.Hostname(), "%") // certificates do not contain IPv6 zones
	cfg := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, RootCAs: c.trust.roots}
	if c.trust.fingerprint != nil {
		cfg.InsecureSkipVerify = true // VerifyConnection checks the fingerprint instead
		cfg.VerifyConnection = c.trust.verify
	}
	return cfg
}
