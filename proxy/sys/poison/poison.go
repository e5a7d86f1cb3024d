// Package poison overwrites released buffers in race builds. A use after the release then shows as damaged media, and
// as a data race if it is on another goroutine. Otherwise it would show only once another stream has reused the buffer.
package poison

// Fill overwrites b up to its capacity. It does nothing unless the build has the tag race or poison.
func Fill(b []byte) {
	if !isEnabled {
		return
	}
	b = b[:cap(b)]
	for n := copy(b, "\xdd"); n < len(b); { // copy is far faster than a loop under the race detector
		n += copy(b[n:], b[:n])
	}
}
