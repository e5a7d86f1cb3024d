package proxy_test

import (
	"net"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// proxiedConn is a connection whose client address came from a PROXY protocol header.
type proxiedConn struct{ net.Conn }

func (proxiedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 4711} }

func TestDialedAddr(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	proxytest.Must(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)
	defer client.Close()
	c, err := l.AcceptTCP()
	proxytest.Must(t, err)
	defer c.Close()
	if got := proxy.NewRTSPConn(c, nil, nil, c, nil).DialedAddr(); got.String() != "127.0.0.1" {
		t.Errorf("direct connection: got %v, want 127.0.0.1", got)
	}
	if got := proxy.NewRTSPConn(proxiedConn{c}, nil, nil, c, nil).DialedAddr(); got.IsValid() {
		t.Errorf("through a load balancer: got %v, want none", got)
	}
}
