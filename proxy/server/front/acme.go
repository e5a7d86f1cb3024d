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
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/crypto/acme"
	"golang.org/x/net/idna"

	"weir/proxy"
	"weir/proxy/sys/osfile"
)

// acmeRenewBefore is how long before its expiry a certificate is renewed, unless a third of its lifetime is less.
const acmeRenewBefore = 30 * 24 * time.Hour

// Delays before a failed certificate request is retried. Certificate authorities limit failures per hour.
const (
	acmeRetryDelay    = time.Minute // doubles with each failure
	maxACMERetryDelay = time.Hour
)

// An acmeManager obtains and renews a certificate for each name in Options.ACME.
type acmeManager struct {
	hosts  []*acmeHost // the first with a certificate is the default for clients without a matching SNI
	client acmeClient
	log    *zap.Logger
}

// An acmeHost is one name and its certificate.
type acmeHost struct {
	name string
	cert atomic.Pointer[tls.Certificate] // nil until there is one
	err  atomic.Pointer[error]           // why the last attempt failed, or nil

	// These belong to acmeManager.run.
	isUnsaved bool
	failures  int
	retryAt   time.Time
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
	bad(len(o.acmeNames()) == 0, "-tls.acme has no host name")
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

// newACMEManager sets up the ACME client without contacting the CA.
func newACMEManager(o *Options, log *zap.Logger) (*acmeManager, error) {
	dir, err := o.acmeDir()
	if err != nil {
		return nil, err
	}
	m := &acmeManager{client: acmeClient{url: o.ACMEURL, dir: acmeDir(dir)}, log: log}
	for _, name := range o.acmeNames() {
		ascii, err := idna.Lookup.ToASCII(strings.TrimSuffix(name, "."))
		if err != nil {
			return nil, fmt.Errorf("-tls.acme %s: %w", name, err)
		}
		osfile.WithholdMatching(dir, accountKeyFile+"*", strings.ToLower(ascii)+"*") // with temporary files
		m.hosts = append(m.hosts, &acmeHost{name: ascii})
	}
	return m, nil
}

// isACMEChallenge reports whether hello comes from a CA that validates a TLS-ALPN-01 challenge.
func isACMEChallenge(hello *tls.ClientHelloInfo) bool {
	return slices.Equal(hello.SupportedProtos, []string{acme.ALPNProto})
}

// run keeps the certificates current until ctx is done.
func (m *acmeManager) run(ctx context.Context) {
	for _, h := range m.hosts { // before any order, which may take minutes
		m.client.dir.removeTempFiles(h.name)
		m.loadStored(h)
	}
	for ctx.Err() == nil {
		for _, h := range m.hosts {
			if time.Now().Before(h.retryAt) {
				continue
			}
			if err := m.refresh(ctx, h); ctx.Err() == nil {
				m.record(h, err)
			}
		}
		proxy.Sleep(ctx, certPollInterval)
	}
}

// refresh replaces the certificate of h if that is due, and saves it.
func (m *acmeManager) refresh(ctx context.Context, h *acmeHost) error {
	if h.isDue() {
		m.loadStored(h) // another process may have renewed it
	}
	if h.isDue() {
		cert, err := m.client.order(ctx, h.name, h.cert.Load())
		if err != nil {
			return err
		}
		m.install(h, cert)
		h.isUnsaved = true
	}
	if h.isUnsaved {
		if err := m.client.dir.save(h.name, h.cert.Load()); err != nil {
			return fmt.Errorf("save it in -tls.acme-dir: %w", err)
		}
		h.isUnsaved = false
	}
	if h.isDue() {
		return errors.New("the new certificate is already due for renewal; check the clock")
	}
	return nil
}

// isDue reports whether h lacks a certificate, or has one that is near its end.
func (h *acmeHost) isDue() bool {
	cert := h.cert.Load()
	if cert == nil {
		return true
	}
	lifetime := cert.Leaf.NotAfter.Sub(cert.Leaf.NotBefore)
	return time.Until(cert.Leaf.NotAfter) < min(lifetime/3, acmeRenewBefore)
}

// loadStored installs the stored certificate of h, if it is valid and outlasts the one in use. An order replaces any
// other file.
func (m *acmeManager) loadStored(h *acmeHost) {
	cert, err := m.client.dir.load(h.name)
	if err != nil || cert.Leaf.VerifyHostname(h.name) != nil {
		return
	}
	if end := cert.Leaf.NotAfter; end.After(time.Now()) && end.After(expiryOf(h.cert.Load())) {
		m.install(h, cert)
	}
}

func (m *acmeManager) install(h *acmeHost, cert *tls.Certificate) {
	h.cert.Store(cert)
	m.log.Info("ACME certificate installed", zap.String("name", h.name), zap.Time("not_after", cert.Leaf.NotAfter))
}

// record reports the result of refresh, and after an error delays the next attempt.
func (m *acmeManager) record(h *acmeHost, err error) {
	if err == nil {
		h.failures = 0
		h.err.Store(nil)
		return
	}
	wait := min(acmeRetryDelay<<h.failures, maxACMERetryDelay)
	h.failures, h.retryAt = min(h.failures+1, 10), time.Now().Add(wait)
	m.log.Warn("cannot obtain an ACME certificate", zap.String("name", h.name), zap.Error(err),
		zap.Duration("again_in", wait))
	h.err.Store(new(fmt.Errorf("certificate for %s: %.1000v", h.name, err)))
}

// defaultCertificate returns the certificate of the first name that has one, or nil.
func (m *acmeManager) defaultCertificate() *tls.Certificate {
	for _, h := range m.hosts {
		if cert := h.cert.Load(); cert != nil {
			return cert
		}
	}
	return nil
}

// certificate returns the certificate for the client's SNI, the default one, or the response to an ACME challenge.
func (m *acmeManager) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	cert := m.defaultCertificate()
	for _, h := range m.hosts {
		if !strings.EqualFold(h.name, hello.ServerName) {
			continue
		}
		if isACMEChallenge(hello) {
			return m.client.dir.load(h.name + challengeSuffix)
		}
		cert = cmp.Or(h.cert.Load(), cert)
	}
	if cert == nil || isACMEChallenge(hello) {
		return nil, errors.New("no ACME certificate has been issued yet")
	}
	return cert, nil
}

// notAfter returns the earliest expiry of all names.
func (m *acmeManager) notAfter() time.Time {
	var all []time.Time
	for _, h := range m.hosts {
		all = append(all, expiryOf(h.cert.Load()))
	}
	return slices.MinFunc(all, time.Time.Compare)
}
