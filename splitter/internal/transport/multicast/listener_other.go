//go:build !linux

package multicast

import "net"

// restrictToJoined does nothing: on this system, a socket receives only the groups that it has joined.
func restrictToJoined(*net.UDPConn) error { return nil }
