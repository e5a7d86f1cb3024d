package proxytest

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy"
)

// Addr returns the nth fake viewer address, in 10.0.0.0/8.
func Addr(n int) netip.AddrPort {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], 10<<24|uint32(n))
	return netip.AddrPortFrom(netip.AddrFrom4(b), 5000)
}

// NewViewer returns a viewer that requests path from Addr(n).
func NewViewer(protocol, path string, n int) *proxy.Viewer {
	return &proxy.Viewer{Addr: Addr(n), Protocol: protocol, Path: path, Method: "GET"}
}

// ReasonOf returns the refusal reason of err, or "" if err is nil.
func ReasonOf(err error) proxy.Reason {
	if err == nil {
		return ""
	}
	return proxy.Refused(err).Reason
}

// BasicAuth returns the Authorization value for Basic authentication.
func BasicAuth(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// WantDegraded checks that err is a [proxy.DegradedError] whose text contains all the words.
func WantDegraded(t testing.TB, when string, err error, words ...string) {
	t.Helper()
	if _, ok := errors.AsType[proxy.DegradedError](err); !ok {
		t.Errorf("%s: %v, want degraded", when, err)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: %q does not mention %q", when, err, w)
		}
	}
}

// File writes a temporary file that is removed after the test, and returns its path.
func File(t testing.TB, name string, text []byte) string {
	t.Helper()
	name = filepath.Join(t.TempDir(), name)
	Must(t, os.WriteFile(name, text, 0o600))
	return name
}
