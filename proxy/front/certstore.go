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

// lookEvery is how often the files of a keyPair are looked at. Whoever renews a
// certificate writes two files, one after the other: between them is an error
// that lasts no longer than this.
const certPollInterval = time.Second

// A keyPair is the certificate of this node and its private key, and the
// authorities of viewers' certificates, as files that are replaced now and then.
// Whatever happens to the files, what was good last goes on.
type certStore struct {
	certFile, keyFile, clientCAFile string // the last one "" for none
	log                             *zap.Logger

	fileInfos [3]os.FileInfo                              // the files as they were read last, nil if missing; for the goroutine of watch
	current   atomic.Pointer[tls.Certificate]             // nil before an order has been met
	acme      *acmeConfig                                 // instead of the first two files; nil for none
	issued    atomic.Pointer[map[string]*tls.Certificate] // by name
	clientCAs atomic.Pointer[x509.CertPool]               // nil without clientFile
	fileErr   atomic.Pointer[error]                       // why the files as they are now cannot be used; nil if they are in use
	acmeErr   atomic.Pointer[error]                       // why the authority has given no certificate, or no new one; nil if it has
}

type certStatus struct {
	NotAfter time.Time `json:"not_after"`
	Error    string    `json:"error,omitempty"`
}

// newKeyPair reads the files, or prepares an order.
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
	p.log.Info("certificate read", p.expiry())
	return p, nil
}

// ReadFiles reports what is wrong with the files of certificates, as New would.
func (o *Options) ReadFiles() error {
	if !o.hasTLS() || o.ACME == "" && (o.Cert == "" || o.Key == "") {
		return nil // Validate says what is missing
	}
	_, err := newCertStore(o, zap.NewNop())
	return err
}

func (p *certStore) register(reg prometheus.Registerer) {
	reg.MustRegister(prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "weir_front_certificate_expiry_timestamp_seconds", Help: "When the certificate in use expires, in Unix time."},
		func() float64 { return float64(p.notAfter().Unix()) }))
}

func (p *certStore) load() error {
	if p.acme != nil {
		return p.loadClientCAs()
	}
	pair, err := loadKeyPair(p.certFile, p.keyFile)
	if err != nil {
		return fmt.Errorf("read -tls.cert %s and -tls.key %s: %w", p.certFile, p.keyFile, err)
	}
	if err := p.loadClientCAs(); err != nil {
		return err
	}
	p.current.Store(&pair)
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

func (p *certStore) loadClientCAs() error {
	if p.clientCAFile == "" {
		return nil
	}
	text, err := textfile.ReadFile(p.clientCAFile, textfile.SmallLimit)
	if err != nil {
		return fmt.Errorf("read -tls.client-ca: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(textfile.Clean(text)) {
		return fmt.Errorf("read -tls.client-ca %s: no certificate in PEM in it", p.clientCAFile)
	}
	p.clientCAs.Store(pool)
	return nil
}

// watch reads the files again when they change, until ctx is done.
func (p *certStore) watch(ctx context.Context) {
	if p.acme != nil {
		ordering := make(chan struct{})
		defer func() { <-ordering }()
		go func() { defer close(ordering); p.renewLoop(ctx) }()
	}
	tick := time.NewTicker(certPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			p.reloadIfChanged()
		}
	}
}

func (p *certStore) reloadIfChanged() {
	now := p.stat()
	if slices.EqualFunc(now[:], p.fileInfos[:], isSameFile) {
		return
	}
	p.fileInfos = now
	if err := p.load(); err != nil {
		p.fileErr.Store(&err)
		p.log.Warn("changed certificate cannot be used, the one before goes on", zap.Error(err), p.expiry())
		return
	}
	p.fileErr.Store(nil)
	p.log.Info("certificate changed", p.expiry())
}

// stat follows links: Kubernetes swaps one above the files.
func (p *certStore) stat() (files [3]os.FileInfo) {
	for i, name := range []string{p.certFile, p.keyFile, p.clientCAFile} {
		if info, err := os.Stat(name); err == nil { // else reading says why not
			files[i] = info
		}
	}
	return files
}

func isSameFile(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// certificate is a tls.Config's GetCertificate.
func (p *certStore) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if p.acme != nil {
		return p.acmeCertificate(hello)
	}
	return p.current.Load(), nil
}

// notAfter is 1970 while there is no certificate.
func (p *certStore) notAfter() time.Time {
	if c := p.current.Load(); c != nil {
		return c.Leaf.NotAfter
	}
	return time.Unix(0, 0)
}

func (p *certStore) expiry() zap.Field { return zap.Time("not_after", p.notAfter()) }

func (p *certStore) ready() error {
	if p.current.Load() == nil {
		return proxy.Degraded(strings.TrimSuffix("there is no certificate from the authority of -tls.acme yet: "+p.errorText(), ": "))
	}
	if end := p.notAfter(); time.Now().After(end) {
		return proxy.Degraded(fmt.Sprintf("the certificate has expired at %s", end.UTC().Format(time.RFC3339)))
	}
	if trouble := p.errorText(); trouble != "" {
		return proxy.Degraded("the one before goes on: " + trouble)
	}
	return nil
}

// trouble is what is wrong with the order and the files, "" for nothing.
func (p *certStore) errorText() string {
	var all []string
	for _, err := range []*error{p.acmeErr.Load(), p.fileErr.Load()} {
		if err != nil {
			all = append(all, (*err).Error())
		}
	}
	return strings.Join(all, "; ")
}

// status is nil for a nil pair.
func (p *certStore) status() *certStatus {
	if p == nil {
		return nil
	}
	return &certStatus{NotAfter: p.notAfter(), Error: p.errorText()}
}
