//go:build unix && !linux

package udp

import "syscall"

// dontWait makes a send fail instead of blocking while the buffer is full.
const dontWait = syscall.MSG_DONTWAIT
