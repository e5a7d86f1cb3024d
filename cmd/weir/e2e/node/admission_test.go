//go:build e2e

package node

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/admission"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A securedEdge is an in-process edge with admission control, and an RTSP and an HTTP origin.
type securedEdge struct {
	n          *edge.Node
	rtsp, http string // host:port
	log        *logBuffer
	upstream   harness.HeaderLoggingOrigin // requests to the HTTP origin

	keys []byte          // key file for signed URLs
	rsa  *rsa.PrivateKey // signs JWTs
	pem  []byte          // the public key of rsa
}

// A logBuffer keeps an edge's whole log, so that tests can search it for secrets.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// rsaKey is generated once, because that is slow.
var rsaKey = sync.OnceValue(func() *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err)
	}
	return key
})

// startSecuredEdge runs a securedEdge until the test ends. In flags, DIR stands for a directory with the files keys,
// jwt.pem and users.
func startSecuredEdge(t testing.TB, users string, flags ...string) *securedEdge {
	t.Helper()
	g := &securedEdge{
		log: &logBuffer{}, keys: []byte(
			"k1 " + strings.Repeat("0123456789abcdef", 3) + "\nk2 " + strings.Repeat("fedcba9876543210", 3) + "\n"),
	}
	dir := t.TempDir()
	g.rsa = rsaKey()
	der, err := x509.MarshalPKIXPublicKey(&g.rsa.PublicKey)
	proxytest.Must(t, err)
	g.pem = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	for name, text := range map[string][]byte{"keys": g.keys, "jwt.pem": g.pem, "users": []byte(users)} {
		proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	origin := edgetest.Origin(t, origintest.Options{UDP: true, Live: []string{"/a/cam", "/ab/cam", "/b/cam"}})
	files := httptest.NewServer(&g.upstream)
	t.Cleanup(files.Close)
	args := []string{"-rtsp", "127.0.0.1:0", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-splitter.udp",
		"127.0.0.1:0", "-drain.delay", "0s", "-splitter.write-timeout", "1m",
		"-splitter.timeout", "1m", "-origin.timeout", "1m", "-request-timeout", "10m", // no timeouts on a slow machine
		"-origin", origin.URL(), "-origin", files.URL}
	for _, f := range flags {
		args = append(args, strings.ReplaceAll(f, "DIR", dir))
	}
	core := zapcore.NewCore(zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()),
		zapcore.AddSync(g.log), zap.DebugLevel)
	g.n = harness.RunNode(t, zap.New(core), args...)
	g.rtsp, g.http = g.n.Front.RTSPAddr().String(), g.n.Front.HTTPAddr().String()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the edge's log: %s", harness.Tail(g.log.String()))
		}
	})
	return g
}

// sign returns a URL token signed with the first key.
func (g *securedEdge) sign(t testing.TB, c admission.Claim) string {
	t.Helper()
	if c.Until.IsZero() {
		c.Until = time.Now().Add(time.Hour)
	}
	token, err := admission.Sign(g.keys, "", c)
	proxytest.Must(t, err)
	return token
}

// jwt returns a signed JWT.
func (g *securedEdge) jwt(t testing.TB, method jwt.SigningMethod, key any, claims jwt.MapClaims) string {
	t.Helper()
	token, err := jwt.NewWithClaims(method, claims).SignedString(key)
	proxytest.Must(t, err)
	return token
}

// sendHTTP sends a raw HTTP request on a new connection, and returns the response's status and header section.
func (g *securedEdge) sendHTTP(t testing.TB, request string) (code int, header string) {
	t.Helper()
	return sendRaw(t, g.http, strings.ReplaceAll(request, "\n", "\r\n")+"Connection: close\r\n\r\n")
}

// sendRTSP is like sendHTTP for one RTSP request.
func (g *securedEdge) sendRTSP(t testing.TB, method, url string, headers ...string) (code int, header string) {
	t.Helper()
	return sendRaw(t, g.rtsp,
		method+" "+url+" RTSP/1.0\r\nCSeq: 1\r\n"+strings.Join(append(headers, ""), "\r\n")+"\r\n")
}

func sendRaw(t testing.TB, addr, text string) (code int, header string) {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	proxytest.Must(t, err)
	defer c.Close()
	return exchangeText(t, c, text)
}

// exchangeText writes text to c, and reads the status and header section of the response.
func exchangeText(t testing.TB, c net.Conn, text string) (code int, header string) {
	t.Helper()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	_, err := c.Write([]byte(text))
	proxytest.Must(t, err)
	r := bufio.NewReaderSize(c, 64<<10)
	for !strings.HasSuffix(header, "\r\n\r\n") {
		line, err := r.ReadString('\n')
		header += line
		if err != nil {
			t.Fatalf("request %q, response %q: %v", text, header, err)
		}
	}
	if _, err := fmt.Sscanf(header[strings.Index(header, " ")+1:], "%d", &code); err != nil {
		t.Fatalf("request %q, response %q", text, header)
	}
	return code, header
}

// dialRTSP opens a new RTSP connection to the edge.
func (g *securedEdge) dialRTSP(t testing.TB) *proxytest.Player {
	t.Helper()
	return proxytest.Dial(t, "rtsp://"+g.rtsp+"/a/cam")
}
