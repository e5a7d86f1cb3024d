package httpclient

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"testing"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

func TestIcecastSource(t *testing.T) {
	f := func(response string, wantWriter bool) {
		t.Helper()
		near, far := net.Pipe()
		received := make(chan string)
		go func() {
			r := textproto.NewReader(bufio.NewReader(far))
			line, _ := r.ReadLine()
			h, _ := r.ReadMIMEHeader()
			io.WriteString(far, response) //nolint:errcheck // the client reports it
			media, _ := io.ReadAll(r.R)
			received <- line + " " + h.Get("Connection") + h.Get("Content-Length") + h.Get("Transfer-Encoding") +
				h.Get("Expect") + string(media)
		}()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://origin/show", nil)
		req.Header = http.Header{"Content-Type": {"audio/mpeg"}, "Expect": {"100-continue"}}
		dial := func(context.Context) (net.Conn, error) { return near, nil }
		res, err := NewTransport(dial, zap.NewNop()).RoundTrip(req)
		proxytest.Must(t, err)
		if w, ok := res.Body.(io.Writer); ok {
			io.WriteString(w, " media") //nolint:errcheck // the comparison reports it
		}
		res.Body.Close()
		want := "PUT /show HTTP/1.1 close"
		if wantWriter {
			want += " media"
		}
		if got := <-received; got != want {
			t.Errorf("after %q, the origin got %q, want %q", response, got, want)
		}
	}
	f("HTTP/1.0 200 OK\r\n\r\n", true)
	f("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nConnection: Close\r\nContent-Length: 0\r\n\r\n", true)
	f("HTTP/1.0 401 Authentication Required\r\n\r\n", false)
	f("HTTP/1.1 201 Created\r\nConnection: close\r\n\r\n", false)
	f("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", false) // it would take the media for a request
}
