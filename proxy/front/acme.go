package front

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/acme/autocert"

	"weir/proxy"
)

// Delays before a failed certificate request is retried. Certificate authorities limit failures per hour.
const (
	acmeRetryDelay    = time.Minute // doubles with each failure
	maxACMERetryDelay = time.Hour
)

// An acmeConfig holds the names for which certificates are requested from an ACME CA (RFC 8555).
type acmeConfig struct {
	names   []string // the first is the default for clients without a matching SNI
	manager *autocert.Manager
}

// acmeNames returns the host names in Options.ACME.
func (o *Options) acmeNames() []string {
	return strings.FieldsFunc(strings.ToLower(o.ACME), func(r rune) bool { return r == ',' || r == ' ' })
}

func (o *Options) validateACME() error {
	var errs []error
	bad := func(is bool, format string, args ...any) {
		if is {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	if o.ACME == "" {
		return nil
	}
	for _, name := range o.acmeNames() {
		bad(!strings.Contains(strings.Trim(name, "."), ".") || strings.ContainsAny(name, ":/*"),
			"-tls.acme %s: must be a fully qualified host name, such as edge.example.org", name)
	}
	bad(o.HTTPS == "", "-tls.acme needs -https: the CA validates each name on port 443")
	bad(o.Cert != "" || o.Key != "", "-tls.acme cannot be combined with -tls.cert or -tls.key")
	_, err := o.acmeDir()
	bad(err != nil, "-tls.acme-dir must be set, because there is no default directory: %v", err)
	return errors.Join(errs...)
}

// acmeDir returns the directory for ACME certificates. It defaults to systemd's state directory, and then to the user's
// cache directory.
func (o *Options) acmeDir() (string, error) {
	state, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	if dir := cmp.Or(o.ACMEDir, state); dir != "" {
		return dir, nil
	}
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "weir"), err
}

// newACMEConfig sets up the ACME client without contacting the CA.
func newACMEConfig(o *Options) (*acmeConfig, error) {
	dir, err := o.acmeDir()
	if err != nil {
		return nil, err
	}
	names := o.acmeNames()
	return &acmeConfig{names, &autocert.Manager{Prompt: autocert.AcceptTOS, Cache: autocert.DirCache(dir),
		HostPolicy: autocert.HostWhitelist(names...), Client: &acme.Client{DirectoryURL: o.ACMEURL}}}, nil
}

// isACMEChallenge reports whether hello comes from a CA that validates a TLS-ALPN-01 challenge.
func isACMEChallenge(hello *tls.ClientHelloInfo) bool {
	return slices.Equal(hello.SupportedProtos, []string{acme.ALPNProto})
}

// renewLoop requests certificates and installs renewed ones until ctx is done.
func (s *certStore) renewLoop(ctx context.Context) {
	s.acme.removeTempFiles()
	for failures := 0; ctx.Err() == nil; {
		all, err := s.requestCerts(ctx)
		if ctx.Err() != nil {
			return
		}
		wait := certPollInterval
		if err != nil {
			wait = min(acmeRetryDelay<<failures, maxACMERetryDelay)
			failures = min(failures+1, 10)
			s.acmeErr.Store(&err)
			s.log.Warn("cannot obtain an ACME certificate", zap.Error(err), zap.Duration("again_in", wait))
		} else {
			failures = 0
			s.acmeErr.Store(nil)
		}
		s.install(all)
		proxy.Sleep(ctx, wait)
	}
}

// requestCerts returns the certificates that could be obtained, by host name. It returns at once when ctx is done.
func (s *certStore) requestCerts(ctx context.Context) (map[string]*tls.Certificate, error) {
	all := map[string]*tls.Certificate{}
	var errs []error
	for _, name := range s.acme.names {
		done := make(chan error, 1)
		var cert *tls.Certificate
		go func() { // GetCertificate cannot be canceled, but returns within five minutes
			c, err := s.acme.manager.GetCertificate(&tls.ClientHelloInfo{
				ServerName: name, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256},
			})
			cert = c
			done <- err
		}()
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case err := <-done:
			if err != nil {
				errs = append(errs, fmt.Errorf("certificate for %s: %w", name, err))
				continue
			}
		}
		all[name] = cert
	}
	return all, errors.Join(errs...)
}

// install uses the given certificates for new TLS handshakes.
func (s *certStore) install(all map[string]*tls.Certificate) {
	before := s.current.Load()
	for _, name := range s.acme.names {
		if cert := all[name]; cert != nil {
			s.issued.Store(&all)
			s.current.Store(cert)
			if before == nil || !cert.Leaf.Equal(before.Leaf) {
				s.log.Info("ACME certificate installed", zap.String("name", name), s.expiry())
			}
			return
		}
	}
}

// acmeCertificate returns the certificate for the client's SNI, the default one, or the response to an ACME challenge.
func (s *certStore) acmeCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if isACMEChallenge(hello) {
		return s.acme.manager.GetCertificate(hello)
	}
	all := s.issued.Load()
	if all == nil {
		return nil, errors.New("no ACME certificate has been issued yet")
	}
	return cmp.Or((*all)[strings.ToLower(hello.ServerName)], s.current.Load()), nil
}

// removeTempFiles deletes the copies of private keys that a crash left in the ACME cache. autocert.DirCache writes each
// entry to a temporary file first, named after the entry and a random number.
func (c *acmeConfig) removeTempFiles() {
	dir, _ := c.manager.Cache.(autocert.DirCache)
	files, _ := os.ReadDir(string(dir)) // the directory need not exist yet
	for _, f := range files {
		entry := strings.TrimRight(f.Name(), "0123456789")
		name, _, _ := strings.Cut(entry, "+")
		if entry != f.Name() && (entry == "acme_account+key" || slices.Contains(c.names, name)) {
			os.Remove(filepath.Join(string(dir), f.Name())) //nolint:errcheck // the next start tries again
		}
	}
}
