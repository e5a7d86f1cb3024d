//go:build !linux

package multicast

import "net"

// onlyJoined does nothing: a socket hears the groups that it has joined.
func onlyJoined(*net.UDPConn) error { return nil }
