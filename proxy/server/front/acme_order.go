package front

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/crypto/acme"
)

const (
	acmeOrderTimeout = 5 * time.Minute
	maxACMERetries   = 5 // of one request, such as after a bad nonce
)

// An acmeClient orders certificates from an ACME CA (RFC 8555). It does not use autocert, which drops the errors of
// renewals and the CA's reason for a failed challenge. It is not safe for concurrent use.
type acmeClient struct {
	url     string // of the CA's directory; empty for Let's Encrypt
	dir     acmeDir
	account *acme.Client // nil until the CA has accepted the account
}

// order returns a new certificate for name. It keeps the key of old, if that is not nil.
func (c *acmeClient) order(ctx context.Context, name string, old *tls.Certificate) (*tls.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, acmeOrderTimeout)
	defer cancel()
	if err := c.register(ctx); err != nil {
		return nil, fmt.Errorf("register the account: %w", err)
	}
	order, err := c.account.AuthorizeOrder(ctx, acme.DomainIDs(name))
	if err != nil {
		return nil, err
	}
	for _, url := range order.AuthzURLs {
		if err := c.authorize(ctx, name, url); err != nil {
			return nil, err
		}
	}
	if _, err := c.account.WaitOrder(ctx, order.URI); err != nil {
		return nil, err
	}
	return c.finalize(ctx, order, name, old)
}

// finalize requests the certificate of an order that is ready.
func (c *acmeClient) finalize(
	ctx context.Context, order *acme.Order, name string, old *tls.Certificate,
) (_ *tls.Certificate, err error) {
	cert := &tls.Certificate{}
	if old != nil {
		cert.PrivateKey = old.PrivateKey
	} else if cert.PrivateKey, err = newACMEKey(); err != nil {
		return nil, err
	}
	request := &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}}
	csr, err := x509.CreateCertificateRequest(rand.Reader, request, cert.PrivateKey)
	if err != nil {
		return nil, err
	}
	if cert.Certificate, _, err = c.account.CreateCertFromOrder(ctx, order, csr, true); err != nil {
		return nil, err
	}
	if cert.Leaf, err = x509.ParseCertificate(cert.Certificate[0]); err != nil {
		return nil, err
	}
	return cert, cert.Leaf.VerifyHostname(name)
}

func newACMEKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

func (c *acmeClient) register(ctx context.Context) error {
	if c.account != nil {
		return nil
	}
	key, err := c.dir.accountKey()
	if err != nil {
		return err
	}
	account := &acme.Client{DirectoryURL: c.url, Key: key, UserAgent: "Weir", RetryBackoff: acmeRequestDelay}
	_, err = account.Register(ctx, &acme.Account{}, acme.AcceptTOS)
	if err != nil && !errors.Is(err, acme.ErrAccountAlreadyExists) {
		return err
	}
	c.account = account
	return nil
}

// acmeRequestDelay returns the delay before retry n of a request, or 0 for none. By default, a rate limit or an outage
// would be retried until the order times out, and be reported only then.
func acmeRequestDelay(n int, _ *http.Request, res *http.Response) time.Duration {
	if n > maxACMERetries || res.StatusCode == http.StatusTooManyRequests {
		return 0
	}
	return time.Duration(n) * 200 * time.Millisecond
}

// authorize proves control of name with a TLS-ALPN-01 challenge (RFC 8737), unless the CA already has a proof.
func (c *acmeClient) authorize(ctx context.Context, name, url string) error {
	authorization, err := c.account.GetAuthorization(ctx, url)
	if err != nil || authorization.Status == acme.StatusValid {
		return err
	}
	i := slices.IndexFunc(authorization.Challenges, func(c *acme.Challenge) bool { return c.Type == "tls-alpn-01" })
	if i < 0 {
		return errors.New("the CA offers no TLS-ALPN-01 challenge")
	}
	challenge := authorization.Challenges[i]
	proof, err := c.account.TLSALPN01ChallengeCert(challenge.Token, name)
	if err != nil {
		return err
	}
	if err := c.dir.save(name+challengeSuffix, &proof); err != nil {
		return err
	}
	defer c.dir.remove(name + challengeSuffix)
	if _, err := c.account.Accept(ctx, challenge); err != nil {
		return err
	}
	_, err = c.account.WaitAuthorization(ctx, url)
	return err
}
