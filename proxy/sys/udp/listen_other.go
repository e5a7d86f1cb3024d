//go:build !linux || portable

package udp

import "net"

// bind uses package net, which binds a group's port on the wildcard address. Unlike Linux, these systems deliver only
// the groups that the socket has joined.
func (lc ListenConfig) bind() (*net.UDPConn, error) {
	at := net.UDPAddrFromAddrPort(lc.At)
	if on, err := findInterface(lc.Interface); err != nil {
		return nil, err
	} else if on != nil && lc.At.Addr().Is6() {
		at.Zone = on.Name
	}
	return net.ListenUDP("udp", at)
}

// SetReceiveBuffer requests a receive buffer of size bytes.
func SetReceiveBuffer(c *net.UDPConn, size int) {
	c.SetReadBuffer(size) //nolint:errcheck // a smaller buffer works too
}

func bufferSizes(*net.UDPConn) (send, receive int, ok bool) { return 0, 0, false }
