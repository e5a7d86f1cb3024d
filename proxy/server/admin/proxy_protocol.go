package admin

import (
	"bufio"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/pires/go-proxyproto"
)

// A proxyProtocolListener accepts an optional PROXY protocol header from trusted load balancers, some of which send one
// even with health checks. It discards the header, because the admin API grants nothing by the client's address.
type proxyProtocolListener struct {
	deadlineListener
	trusted []netip.Prefix
}

// Accept implements [net.Listener].
func (l proxyProtocolListener) Accept() (net.Conn, error) {
	c, err := l.deadlineListener.Accept()
	if err != nil || !l.isTrusted(c.RemoteAddr()) {
		return c, err
	}
	return &proxyProtocolConn{deadlineConn: c.(deadlineConn)}, nil
}

func (l proxyProtocolListener) isTrusted(remote net.Addr) bool {
	a, ok := remote.(*net.TCPAddr)
	return ok && slices.ContainsFunc(l.trusted, func(p netip.Prefix) bool {
		return p.Contains(a.AddrPort().Addr().Unmap())
	})
}

// A proxyProtocolConn skips the header in its first Read, so that the server's timeout for a request applies to it.
type proxyProtocolConn struct {
	deadlineConn
	r *bufio.Reader // nil before the first Read
}

// Read implements [net.Conn].
func (c *proxyProtocolConn) Read(b []byte) (int, error) {
	if c.r == nil {
		c.r = bufio.NewReader(c.deadlineConn)
		if _, err := proxyproto.Read(c.r); err != nil && !errors.Is(err, proxyproto.ErrNoProxyProtocol) {
			return 0, err
		}
	}
	return c.r.Read(b)
}
