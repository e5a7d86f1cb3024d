//go:build e2e

package cache

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"weir/proxy/proxytest"
)

// A rawOrigin writes arbitrary bytes in response to each path, without an HTTP server that would correct them. It
// closes the connection afterwards.
type rawOrigin struct {
	l        net.Listener
	handlers map[string]func(net.Conn)
	wg       sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
	count map[string]int // requests by path
}

func startRawOrigin(t testing.TB, responses map[string]func(net.Conn)) *rawOrigin {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	o := &rawOrigin{l: l, handlers: responses, count: map[string]int{}}
	o.wg.Go(o.accept)
	t.Cleanup(o.close)
	return o
}

func (o *rawOrigin) url() string { return "http://" + o.l.Addr().String() }

func (o *rawOrigin) accept() {
	for {
		c, err := o.l.Accept()
		if err != nil {
			return
		}
		o.mu.Lock()
		o.conns = append(o.conns, c)
		o.mu.Unlock()
		o.wg.Go(func() { o.serve(c) })
	}
}

func (o *rawOrigin) serve(c net.Conn) {
	defer c.Close()
	req, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil {
		return // a health check, or the connection closed
	}
	o.mu.Lock()
	o.count[req.URL.Path]++
	o.mu.Unlock()
	if res := o.handlers[req.URL.Path]; res != nil {
		res(c)
	} else {
		io.WriteString(c, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n") //nolint:errcheck
	}
}

func (o *rawOrigin) requests(path string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.count[path]
}

func (o *rawOrigin) close() {
	o.l.Close()
	o.mu.Lock()
	for _, c := range o.conns {
		c.Close()
	}
	o.mu.Unlock()
	o.wg.Wait()
}

// respond returns a handler that writes a response. It converts \n in head to CRLF.
func respond(head, body string) func(net.Conn) {
	return func(c net.Conn) {
		//nolint:errcheck // the client sees the failure
		io.WriteString(c, strings.ReplaceAll(head, "\n", "\r\n")+"\r\n\r\n"+body)
	}
}

// cacheableHeader starts a response that would be stored if it were valid.
const cacheableHeader = "HTTP/1.1 200 OK\nContent-Type: video/mp2t\nCache-Control: max-age=3600\nEtag: \"bad\""

// stall sends nothing until the edge closes the connection.
func stall(c net.Conn) { io.Copy(io.Discard, c) } //nolint:errcheck // any error means that it closed
