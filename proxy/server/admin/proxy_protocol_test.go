package admin

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"weir/proxy/proxytest"
)

// sendRaw returns the status of the response to a request line that follows header.
func sendRaw(t *testing.T, a *Admin, header, line string) int {
	t.Helper()
	c, err := net.Dial("tcp", a.Addr().String())
	proxytest.Must(t, err)
	defer c.Close()
	_, err = io.WriteString(c, header+line+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
	proxytest.Must(t, err)
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	proxytest.Must(t, err)
	res.Body.Close()
	return res.StatusCode
}

func TestProxyProtocol(t *testing.T) {
	const v1, v2 = "PROXY TCP4 192.0.2.1 192.0.2.2 1000 9090\r\n", "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"
	f := func(trusted, header, line string, want int) {
		t.Helper()
		c := config()
		c.ProxyProtocol = []netip.Prefix{netip.MustParsePrefix(trusted)}
		if got := sendRaw(t, start(t, Options{Token: "secret"}, c), header, line); got != want {
			t.Errorf("%q and %s from %s = %d, want %d", header, line, trusted, got, want)
		}
	}
	for _, header := range []string{"", v1, v2} {
		f("127.0.0.0/8", header, "GET /readyz", 200)
		f("127.0.0.0/8", header, "PUT /log/level", 401)
	}
	f("127.0.0.0/8", "PROXY TCP4 nowhere\r\n", "GET /readyz", 400)
	f("192.0.2.0/24", "", "GET /readyz", 200)
	f("192.0.2.0/24", v1, "GET /readyz", 400)
	f("192.0.2.0/24", v2, "GET /readyz", 400)
}
