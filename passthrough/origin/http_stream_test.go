package origin

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
)

// A responder returns the response of the origin at addr and its delay. The text is a body, a status line such as "404
// Not Found", or hangUp.
type responder func(addr string, r *http.Request) (text string, after time.Duration)

const hangUp = "hang up"

// servePipes connects b to in-memory origins that are driven by a responder.
func servePipes(b *Balancer, a responder) {
	b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		near, far := net.Pipe()
		go serveConn(far, addr, a)
		return near, nil
	}
}

// serveConn serves requests on c until the peer closes it.
func serveConn(c net.Conn, addr string, a responder) {
	defer c.Close()
	in := bufio.NewReader(c)
	for {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		gone := make(chan struct{})
		go func() {
			_, _ = in.Peek(1) // wait for the next request or EOF
			close(gone)
		}()
		text, after := a(addr, r)
		select {
		case <-gone:
		case <-time.After(after):
			status := "200 OK"
			if text == hangUp {
				return
			} else if len(text) > 3 &&
				http.StatusText(int(text[0]-'0')*100+int(text[1]-'0')*10+int(text[2]-'0')) != "" {
				status = text
			}
			if head, body, ok := strings.Cut(text, "\r\n\r\n"); ok {
				status, text = head, body
			}
			fmt.Fprintf(c, "HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s", status, len(text), text)
		}
		<-gone
	}
}
