package origin

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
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
			fmt.Fprintf(c, "HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s", status, len(text), text)
		}
		<-gone
	}
}

func TestMoveToFront(t *testing.T) {
	one, two, three := &origin{name: "1"}, &origin{name: "2"}, &origin{name: "3"}
	f := func(name string, usable []*origin, want ...*origin) {
		t.Helper()
		got := moveToFront([]*origin{one, two, three}, usable, name)
		for i := range want {
			if got[i] != want[i] {
				t.Errorf("%s: %d is %s, want %s", name, i, got[i].name, want[i].name)
			}
		}
	}
	f("1", []*origin{one, two}, one, two, three)
	f("2", []*origin{one, two}, two, one, three)
	f("3", []*origin{one, two}, one, two, three)
	f("4", nil, one, two, three)
}
