//go:build !linux || race

package tcp

import "net"

// Of returns c unchanged. The race detector relies on package net to order the two ends of a connection.
func Of(c net.Conn) net.Conn { return c }

// WriteBuffers writes v to c, and removes the written bytes from v.
func WriteBuffers(c net.Conn, v *net.Buffers) (int64, error) { return v.WriteTo(c) }
