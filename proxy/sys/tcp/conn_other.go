//go:build !linux || race || portable

package tcp

import "net"

// Of returns c unchanged. Raw system calls are used only on Linux, and not under the race detector, which relies on
// package net to see that a write happens before the matching read.
func Of(c net.Conn) net.Conn { return c }

// WriteBuffers writes v to c, and removes the written bytes from v.
func WriteBuffers(c net.Conn, v *net.Buffers) (int64, error) { return v.WriteTo(c) }

// WriteAhead writes nothing, and returns 0.
func WriteAhead(net.Conn, []byte) int { return 0 }
