package proxytest

import (
	"net"
	"testing"
)

// Listen listens on host, which may include a port. It returns the address and a channel of the accepted connections.
func Listen(t testing.TB, host string) (addr string, accepted <-chan net.Conn) {
	t.Helper()
	if _, _, err := net.SplitHostPort(host); err != nil {
		host = net.JoinHostPort(host, "0")
	}
	l, err := net.Listen("tcp", host)
	if err != nil {
		t.Skipf("no %s here: %v", host, err)
	}
	conns := make(chan net.Conn, 512)
	done := make(chan struct{})
	go acceptAll(l, conns, done)
	t.Cleanup(func() {
		l.Close()
		<-done
		for c := range conns {
			c.Close()
		}
	})
	return l.Addr().String(), conns
}

func acceptAll(l net.Listener, conns chan<- net.Conn, done chan<- struct{}) {
	defer close(done)
	defer close(conns)
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		conns <- c
	}
}
