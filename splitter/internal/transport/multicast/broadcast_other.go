//go:build !unix

package multicast

import "net"

// disableBroadcast does nothing: on this system, broadcasts are recognized only by their address.
func disableBroadcast(*net.UDPConn) error { return nil }
