package dtlssrtp

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	_ "crypto/sha512" // for fingerprints
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"
)

// An Identity is a self-signed certificate, which any number of connections may share.
type Identity struct {
	// Fingerprint is the value of a=fingerprint.
	Fingerprint string

	certificate tls.Certificate
}

// NewIdentity generates a certificate.
func NewIdentity() (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a DTLS key: %w", err)
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "WebRTC"}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("generate a DTLS certificate: %w", err)
	}
	return &Identity{
		Fingerprint: "sha-256 " + strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(der)), " ", ":"),
		certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key},
	}, nil
}

// A Fingerprint is the hash of a certificate (RFC 8122 §5).
type Fingerprint struct {
	hash crypto.Hash
	sum  []byte
}

var hashes = map[string]crypto.Hash{"sha-256": crypto.SHA256, "sha-384": crypto.SHA384, "sha-512": crypto.SHA512}

// ParseFingerprint parses the value of a=fingerprint.
func ParseFingerprint(value string) (Fingerprint, error) {
	name, digits, _ := strings.Cut(value, " ")
	hash, ok := hashes[strings.ToLower(name)]
	sum, err := hex.DecodeString(strings.ReplaceAll(strings.TrimSpace(digits), ":", ""))
	if !ok || err != nil || len(sum) != hash.Size() {
		return Fingerprint{}, errors.New("a=fingerprint must be a hash of type sha-256, sha-384 or sha-512")
	}
	return Fingerprint{hash, sum}, nil
}

var errWrongCertificate = errors.New("the certificate does not match the fingerprint in the SDP")

func (f Fingerprint) verify(chain [][]byte, _ [][]*x509.Certificate) error {
	if len(chain) == 0 || f.sum == nil {
		return errWrongCertificate
	}
	h := f.hash.New()
	if h.Write(chain[0]); !bytes.Equal(h.Sum(nil), f.sum) {
		return errWrongCertificate
	}
	return nil
}
