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
	"weir/proxy/textfile"
)

// certPollInterval is how often the certificate files are checked for changes. A renewal writes the certificate and the
// key one after the other, so a mismatch may be reported for this long.
const certPollInterval = time.Second

// A certStore holds the server certificate and the client CAs, and reloads them when their files change. If a reload
// fails, the previous ones stay in use.
type certStore struct {
	certFile, keyFile, clientCAFile string // clientCAFile may be ""
	log                             *zap.Logger

	fileInfos [3]os.FileInfo                              // at the last load, nil if missing; owned by watch
	current   atomic.Pointer[tls.Certificate]             // nil until ACME has issued a certificate
	acme      *acmeConfig                                 // replaces certFile and keyFile; may be nil
	issued    atomic.Pointer[map[string]*tls.Certificate] // by host name
	clientCAs atomic.Pointer[x509.CertPool]               // nil without clientCAFile
	fileErr   atomic.Pointer[error]                       // why the last reload failed, or nil
	acmeErr   atomic.Pointer[error]                       // why the last ACME request failed, or nil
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
	if p.acme, err = newACMEConfig(o); err != nil {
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
			Help: "Expiry time of the TLS certificate in use, in Unix time.",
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
		go func() { defer close(renewerDone); s.renewLoop(ctx) }()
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
		return s.acmeCertificate(hello)
	}
	return s.current.Load(), nil
}

// notAfter returns the certificate's expiry, or the Unix epoch if there is no certificate yet.
func (s *certStore) notAfter() time.Time {
	if c := s.current.Load(); c != nil {
		return c.Leaf.NotAfter
	}
	return time.Unix(0, 0)
}

func (s *certStore) expiry() zap.Field { return zap.Time("not_after", s.notAfter()) }

func (s *certStore) ready() error {
	if s.current.Load() == nil {
		return proxy.DegradedError(strings.TrimSuffix("no ACME certificate has been issued yet: "+
			s.errorText(), ": "))
	}
	if end := s.notAfter(); time.Now().After(end) {
		return proxy.DegradedError(fmt.Sprintf("the certificate expired at %s", end.UTC().Format(time.RFC3339)))
	}
	if problem := s.errorText(); problem != "" {
		return proxy.DegradedError("still using the previous certificate: " + problem)
	}
	return nil
}

// errorText describes the current ACME and file errors. It returns "" if there are none.
func (s *certStore) errorText() string {
	var all []string
	for _, err := range []*error{s.acmeErr.Load(), s.fileErr.Load()} {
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
