//go:build !linux

package multicast

import "net"

// restrictToJoined does nothing: a socket hears the groups that it has joined.
func restrictToJoined(*net.UDPConn) error { return nil }
