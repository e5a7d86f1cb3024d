package tcp

import "net"

// Deprecated: Use [BodyWriter].
func SharedWriter(body net.Buffers, _ bool) func(net.Conn, *net.Buffers) (int64, error) {
	return BodyWriter(body)
}
