package front

import (
	"crypto/tls"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

func TestHTTP2CanBeDisabled(t *testing.T) {
	enableTLS, clientTLS := tlsFixture(t)
	clientTLS.NextProtos = []string{"h2", "http/1.1"}
	for disable, want := range map[bool]string{false: "h2", true: "http/1.1"} {
		synctest.Test(t, func(t *testing.T) {
			d := startFrontOnPipes(t, fakeHandler{http: http.NotFound}, func(c *Config) {
				enableTLS(c)
				c.DisableHTTP2 = disable
			})
			conn, err := d.dialHTTPS()
			proxytest.Must(t, err)
			defer conn.Close()
			secure := tls.Client(conn, clientTLS)
			proxytest.Must(t, secure.Handshake())
			if got := secure.ConnectionState().NegotiatedProtocol; got != want {
				t.Errorf("DisableHTTP2 %v: negotiated %q, want %q", disable, got, want)
			}
		})
	}
}

func TestACMEIsOfferedWithoutHTTP2(t *testing.T) {
	o := &Options{ACME: "edge.example.org", ACMEDir: t.TempDir(), DisableHTTP2: true}
	certs, err := newCertStore(o, zap.NewNop())
	proxytest.Must(t, err)
	got := certs.tlsConfig(false, o.httpsProtocols()...).NextProtos
	if want := []string{"http/1.1", "acme-tls/1"}; !slices.Equal(got, want) {
		t.Errorf("ALPN offers %q, want %q", got, want)
	}
}
