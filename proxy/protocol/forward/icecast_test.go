package forward_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
)

func TestIsIcecastSource(t *testing.T) {
	for head, want := range map[string]bool{
		"SOURCE /a HTTP/1.0":                                                        true,
		"PUT /a HTTP/1.1\r\nContent-Type: Audio/MPEG":                               true,
		"PUT /a HTTP/1.1\r\nExpect: 100-continue":                                   true,
		"PUT /a HTTP/1.1\r\nContent-Type: application/json":                         false,
		"PUT /a HTTP/1.1\r\nContent-Type: audio/mpeg\r\nContent-Length: 0":          false,
		"PUT /a HTTP/1.1\r\nContent-Type: audio/mpeg\r\nTransfer-Encoding: chunked": false,
		"POST /a HTTP/1.1\r\nContent-Type: audio/mpeg":                              false,
	} {
		req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(head + "\r\n\r\n")))
		if proxytest.Must(t, err); forward.IsIcecastSource(req) != want {
			t.Errorf("%q: want %v", head, want)
		}
	}
}

// An acceptingOrigin accepts every encoder on one connection.
type acceptingOrigin struct{ conn net.Conn }

func (o acceptingOrigin) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: o.conn}, nil
}

// The encoder does not wait for the response, and falls silent after longer than the timeout.
func TestIcecastSourceEndsWhenSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		pipes := proxytest.NewPipeListener()
		h := newHandler(t, acceptingOrigin{near}, 30*time.Second)
		(&testProxy{Server: &httptest.Server{Listener: pipes, Config: &http.Server{Handler: h}}}).open(t, false)
		encoder, err := pipes.Dial()
		proxytest.Must(t, err)
		go func() {
			for _, part := range []string{"PUT /a HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n\r\nab", "cd", "ef"} {
				io.WriteString(encoder, part) //nolint:errcheck // the comparison reports it
				<-time.After(20 * time.Second)
			}
		}()
		response := make(chan []byte)
		go func() { b, _ := io.ReadAll(encoder); response <- b }()
		began := time.Now()
		if media, _ := io.ReadAll(far); string(media) != "abcdef" || time.Since(began) != 70*time.Second {
			t.Errorf("the origin got %q within %v", media, time.Since(began))
		}
		if got := string(<-response); !strings.HasPrefix(got, "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n") {
			t.Errorf("the encoder got %q", got)
		}
	})
}
