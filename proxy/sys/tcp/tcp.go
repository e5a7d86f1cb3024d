// Package tcp reads and writes TCP connections with less CPU than package net.
//
// Package net notifies Go's scheduler of each system call, because any call may block. The scheduler's monitor then
// wakes every 20 µs, and hands the processor of a longer call to another thread. Calls on non-blocking sockets never
// wait, so this package makes them as raw system calls. That saves a fifth of the CPU of an edge with 200 viewers.
//
// The garbage collector cannot stop a goroutine during a raw call, so no call writes more than 256 KiB. The package
// falls back to package net on systems other than Linux, and under the race detector, which relies on package net to
// order the two ends of a connection.
//
// On Linux, large bodies reach a socket without being copied: from another socket through a [Pipe], and from memory by
// [WritePages]. A [BatchReader] saves the wake-ups of many live streams.
package tcp
