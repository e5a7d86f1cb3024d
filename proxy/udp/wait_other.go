//go:build !unix

package udp

// dontWait is 0 because these systems have no MSG_DONTWAIT: a send blocks while the buffer is full.
const dontWait = 0
