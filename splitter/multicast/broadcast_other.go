//go:build !unix

package multicast

import "net"

// disableBroadcast does nothing: what goes to everybody is only found by its address.
func disableBroadcast(*net.UDPConn) error { return nil }
