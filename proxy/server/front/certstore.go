package front

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/textfile"
)

// certPollInterval is how often the certificate files are checked for changes. A renewal writes the certificate and the
// key one after the other, so a mismatch may be reported for this long.
const certPollInterval = time.Second

// A certStore holds the server certificate and the client CAs, and reloads them when their files change. If a reload
// fails, the previous ones stay in use.
type certStore struct {
	certFile, keyFile, clientCAFile string // clientCAFile may be ""
	log                             *zap.Logger

	fileInfos [3]os.FileInfo                  // at the last load, nil if missing; owned by watch
	current   atomic.Pointer[tls.Certificate] // from certFile and keyFile
	acme      *acmeManager                    // replaces those; may be nil
	clientCAs atomic.Pointer[x509.CertPool]   // nil without clientCAFile
	fileErr   atomic.Pointer[error]           // why the last reload failed, or nil
}

type certStatus struct {
	NotAfter time.Time `json:"not_after"`
	Error    string    `json:"error,omitempty"`
}

// newCertStore loads the certificate files, or sets up ACME.
func newCertStore(o *Options, log *zap.Logger) (*certStore, error) {
	if o.ACME == "" {
		return loadCertStore(o.Cert, o.Key, o.ClientCA, log)
	}
	p := &certStore{clientCAFile: o.ClientCA, log: log}
	p.fileInfos = p.stat()
	var err error
	if p.acme, err = newACMEManager(o, log); err != nil {
		return nil, err
	}
	return p, p.loadClientCAs()
}

func loadCertStore(certFile, keyFile, clientFile string, log *zap.Logger) (*certStore, error) {
	p := &certStore{certFile: certFile, keyFile: keyFile, clientCAFile: clientFile, log: log}
	p.fileInfos = p.stat()
	if err := p.load(); err != nil {
		return nil, err
	}
	p.log.Info("certificate loaded", p.expiry())
	return p, nil
}

// ReadFiles checks that the certificate files can be loaded. It returns the same error as New would.
func (o *Options) ReadFiles() error {
	if !o.hasTLS() || o.ACME == "" && (o.Cert == "" || o.Key == "") {
		return nil // Validate reports the missing flags
	}
	_, err := newCertStore(o, zap.NewNop())
	return err
}

func (s *certStore) register(reg prometheus.Registerer) {
	reg.MustRegister(prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{
			Name: "weir_front_certificate_expiry_timestamp_seconds",
			Help: "Expiry time of the TLS certificate in use, in Unix time. With several -tls.acme names it is the " +
				"earliest, and 0 while one has no certificate.",
		},
		func() float64 { return float64(s.notAfter().Unix()) }))
}

func (s *certStore) load() error {
	if s.acme != nil {
		return s.loadClientCAs()
	}
	pair, err := loadKeyPair(s.certFile, s.keyFile)
	if err != nil {
		return fmt.Errorf("read -tls.cert %s and -tls.key %s: %w", s.certFile, s.keyFile, err)
	}
	if err := s.loadClientCAs(); err != nil {
		return err
	}
	s.current.Store(&pair)
	return nil
}

func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := textfile.ReadFile(certFile, textfile.SmallLimit)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := textfile.ReadFile(keyFile, textfile.SmallLimit)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(textfile.Clean(cert), textfile.Clean(key))
}

func (s *certStore) loadClientCAs() error {
	if s.clientCAFile == "" {
		return nil
	}
	text, err := textfile.ReadFile(s.clientCAFile, textfile.SmallLimit)
	if err != nil {
		return fmt.Errorf("read -tls.client-ca: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(textfile.Clean(text)) {
		return fmt.Errorf("read -tls.client-ca %s: no PEM certificate found", s.clientCAFile)
	}
	s.clientCAs.Store(pool)
	return nil
}

// watch reloads the certificate, key and client CA files when they change, until ctx is done.
func (s *certStore) watch(ctx context.Context) {
	if s.acme != nil {
		renewerDone := make(chan struct{})
		defer func() { <-renewerDone }()
		go func() { defer close(renewerDone); s.acme.run(ctx) }()
	}
	for proxy.Sleep(ctx, certPollInterval) {
		s.reloadIfChanged()
	}
}

func (s *certStore) reloadIfChanged() {
	now := s.stat()
	if slices.EqualFunc(now[:], s.fileInfos[:], isSameFile) {
		return
	}
	s.fileInfos = now
	if err := s.load(); err != nil {
		s.fileErr.Store(&err)
		s.log.Warn("cannot reload the certificate; keeping the previous one", zap.Error(err), s.expiry())
		return
	}
	s.fileErr.Store(nil)
	s.log.Info("certificate reloaded", s.expiry())
}

// stat returns the FileInfo of the certificate, key and client CA files. It follows symbolic links, because Kubernetes
// updates a secret by swapping a link.
func (s *certStore) stat() (files [3]os.FileInfo) {
	for i, name := range []string{s.certFile, s.keyFile, s.clientCAFile} {
		files[i], _ = os.Stat(name) // loading reports the error
	}
	return files
}

func isSameFile(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// certificate implements [tls.Config.GetCertificate].
func (s *certStore) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if s.acme != nil {
		return s.acme.certificate(hello)
	}
	return s.current.Load(), nil
}

// notAfter returns the expiry of the certificate that ends first.
func (s *certStore) notAfter() time.Time {
	if s.acme != nil {
		return s.acme.notAfter()
	}
	return expiryOf(s.current.Load())
}

// expiryOf returns the expiry of c, or the Unix epoch if c is nil.
func expiryOf(c *tls.Certificate) time.Time {
	if c == nil {
		return time.Unix(0, 0)
	}
	return c.Leaf.NotAfter
}

func (s *certStore) expiry() zap.Field { return zap.Time("not_after", s.notAfter()) }

// ready returns a proxy.DegradedError at worst, because the other listeners and names still work.
func (s *certStore) ready() error {
	var state string
	switch end := s.notAfter(); {
	case end.Unix() == 0:
		state = "no ACME certificate has been issued yet"
	case time.Now().After(end):
		state = "the certificate expired at " + end.UTC().Format(time.RFC3339)
	case s.errorText() != "":
		state = "still using the previous certificate"
	default:
		return nil
	}
	return proxy.DegradedError(strings.TrimSuffix(state+": "+s.errorText(), ": "))
}

// errorText describes the current file and ACME errors. It returns "" if there are none.
func (s *certStore) errorText() string {
	errs := []*error{s.fileErr.Load()}
	if s.acme != nil {
		for _, h := range s.acme.hosts {
			errs = append(errs, h.err.Load())
		}
	}
	var all []string
	for _, err := range errs {
		if err != nil {
			all = append(all, (*err).Error())
		}
	}
	return strings.Join(all, "; ")
}

// status returns the certificate's expiry time and current errors, or nil if s is nil.
func (s *certStore) status() *certStatus {
	if s == nil {
		return nil
	}
	return &certStatus{NotAfter: s.notAfter(), Error: s.errorText()}
}

// CertificateName returns the host name of the certificate that suits a public link, or "".
func (f *Front) CertificateName() string {
	if f.certs == nil {
		return ""
	}
	if first, _, _ := strings.Cut(f.cfg.ACME, ","); first != "" {
		return strings.TrimSpace(first)
	}
	return publicName(f.certs.current.Load().Leaf.DNSNames)
}

// publicName returns the first name that is not a wildcard, and localhost only if there is no other.
func publicName(names []string) (fallback string) {
	for _, name := range names {
		if name == "localhost" {
			fallback = name
		} else if !strings.HasPrefix(name, "*") {
			return name
		}
	}
	return fallback
}
