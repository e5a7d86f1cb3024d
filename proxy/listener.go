package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
)

// A ListenerSpec declares a listener for a protocol other than HTTP and RTSP. Package front gives it a flag, which is
// empty by default, and treats its clients like those of its own listeners.
type ListenerSpec struct {
	Name     string // of the flag, and in the status and the metrics, such as "rtmps"
	Protocol string // selects the ProtocolServer, and becomes Viewer.Protocol, such as "rtmp"
	Usage    string // of the flag
	TLS      bool   // TCP connections use TLS, with the node's certificates
	UDP      bool
	AlsoTCP  bool // with UDP: a TCP listener has the same address, and the name Name-tcp
}

// A ProtocolServer serves the listeners of one protocol. It needs only the function for the kind that it has declared.
type ProtocolServer struct {
	// ServeConn serves a TCP connection that has passed Admitter.Accept. ctx carries a Stopper. The caller closes c
	// when ServeConn returns, and also when ctx is done.
	ServeConn func(ctx context.Context, c *ClientConn)
	// ServePackets serves a UDP socket until ctx is done, which is after the drain. The socket stays open until
	// ServePackets returns, so that it can notify its clients. In an upgrade it must stop reading the socket when
	// PacketListener.HandedOver is closed, and its sessions drain on sockets of their own; see udp.Divert.
	ServePackets func(ctx context.Context, l *PacketListener)
}

// A ClientConn is a TCP connection at the listener of a ListenerSpec, after its PROXY header and TLS handshake. It
// arrives with the deadline of -request-timeout, which the server clears once admission control has accepted a request.
type ClientConn struct {
	net.Conn
	Client Viewer // has no request yet; see Viewer.ForTarget

	Socket     *net.TCPConn // for raw reads and writes; nil under TLS
	OnSent     func(n int)  // counts the bytes of raw writes
	OnReceived func(n int)  // counts the bytes of raw reads; may be nil
}

// TCP returns c.Socket.
func (c *ClientConn) TCP() *net.TCPConn { return c.Socket }

// Sent calls c.OnSent.
func (c *ClientConn) Sent(n int) { c.OnSent(n) }

// Received calls c.OnReceived.
func (c *ClientConn) Received(n int) {
	if c.OnReceived != nil {
		c.OnReceived(n)
	}
}

// A PacketListener is the UDP socket of a ListenerSpec. Its functions are safe for concurrent use, and do not block.
type PacketListener struct {
	*net.UDPConn
	TCPPort int // of the listener that ListenerSpec.AlsoTCP adds; it differs only if the flag has port 0
	// Accept applies bans and connection limits to a new session. Call it once the client has proven its address. ctx
	// carries a Stopper, and is done when the session must end. The drain waits until leave has been called. The error
	// is a *Refusal.
	Accept func(client netip.AddrPort) (ctx context.Context, leave func(), err error)
	// Count adds to the bytes that the listener has received and sent.
	Count func(received, sent int)
	// HandedOver is closed when the new process of an upgrade reads the socket, and also when the server must stop.
	HandedOver <-chan struct{}
}

// queryEscaper encodes the printable characters that would end a query in the request to an origin or another edge.
var queryEscaper = strings.NewReplacer(" ", "%20", "#", "%23")

// ForTarget returns a Viewer for a request of the same client, which must then pass Admitter.Check. target is a
// percent-encoded path with an optional query. Its errors are *Refusal.
func (v Viewer) ForTarget(method, target string) (*Viewer, error) {
	escaped, query, _ := strings.Cut(target, "?")
	path, err := CleanPath(escaped)
	if err != nil {
		return nil, &Refusal{Reason: BadRequest, Err: err}
	}
	if strings.ContainsFunc(query, isControl) {
		return nil, &Refusal{Reason: BadRequest, Err: errors.New("control character in the query")}
	}
	v.Method, v.Target, v.Path, v.Query = method, target, path, queryEscaper.Replace(query)
	return &v, nil
}
