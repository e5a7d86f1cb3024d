//go:build !linux

package udp

import "net"

// bind lets package net choose: of a group's port it takes all addresses, but no group that only others have joined.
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
