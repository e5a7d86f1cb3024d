package harness

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy"
)

// Tail returns the last 2,000 bytes of s, for quoting a log in a failure message.
func Tail(s string) string { return s[max(0, len(s)-2000):] }

// ReportErrors fails the test if there are problems, and prints the first three.
func ReportErrors(t testing.TB, problems []string) {
	t.Helper()
	if n := len(problems); n > 0 {
		t.Errorf("%d problems:\n%s", n, strings.Join(problems[:min(n, 3)], "\n"))
	}
}

// SleepUntil sleeps until the time at. It returns false if ctx is done first.
func SleepUntil(ctx context.Context, at time.Time) bool { return proxy.Sleep(ctx, time.Until(at)) }

// Connect returns nil if addr accepts a TCP connection within a second.
func Connect(addr string) error {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err == nil {
		c.Close()
	}
	return err
}

// Metric returns the value of a metric from the admin API at the address admin.
func Metric(admin, name string) (float64, error) {
	res, err := http.Get("http://" + admin + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if n, ok := strings.CutPrefix(lines.Text(), name+" "); ok {
			return strconv.ParseFloat(n, 64)
		}
	}
	return 0, fmt.Errorf("no %s", name)
}

// ResponseContains reports whether a GET of url has the given status code and a body that contains text. It also
// returns what it received, for a failure message.
func ResponseContains(url, status, text string) (bool, string) {
	res, err := http.Get(url)
	if err != nil {
		return false, err.Error()
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return false, err.Error()
	}
	return fmt.Sprint(res.StatusCode) == status && strings.Contains(string(b), text),
		fmt.Sprintf("%d %s", res.StatusCode, b)
}

// Median returns the median of x, or the upper of the two middle values.
func Median(x []float64) float64 { return slices.Sorted(slices.Values(x))[len(x)/2] }

// InsecureTLS returns a client configuration that accepts any certificate.
func InsecureTLS() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// WriteKeyPair writes a self-signed certificate with the common name name, and for the given IP
// addresses, to dir as cert.pem and key.pem.
func WriteKeyPair(dir, name string, ips ...string) error {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	for _, ip := range ips {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(ip))
	}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	write := func(file, kind string, der []byte) error {
		return os.WriteFile(filepath.Join(dir, file), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	return errors.Join(certErr, keyErr, write("cert.pem", "CERTIFICATE", cert), write("key.pem", "PRIVATE KEY", key))
}

// CommonPrefixLen returns the length of the common prefix of a and b.
func CommonPrefixLen(a, b []byte) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// RSS returns a process's resident memory in bytes.
func RSS(t testing.TB, pid int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		t.Fatal(err)
	}
	var size, resident int64
	if _, err := fmt.Sscan(string(text), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * int64(os.Getpagesize())
}
