package h2

import (
	"crypto/tls"
	"math"
	"strings"
	"time"
)

// Sizes that RFC 9113 and RFC 7541 define.
const (
	frameHeaderSize = 9
	maxFrameSize    = 16 << 10 // in both directions; also the plaintext of a TLS record
	defaultWindow   = 65535
	maxWindow       = math.MaxInt32
	maxStreamID     = math.MaxInt32
	headerTableSize = 4096
)

// Limits on a client. None is looser than that of net/http.
const (
	// maxStreams bounds the open streams of a connection, and also its handlers. A stream that either side has reset
	// keeps its handler's place until that has returned (CVE-2023-44487, CVE-2025-8671).
	maxStreams = 250
	// maxHeaderList bounds a decoded header or trailer (CVE-2019-9516).
	maxHeaderList = 64 << 10
	// maxHeaderReads bounds the frames and TLS records of a header block. The Framer bounds only their bytes, which
	// empty CONTINUATION frames do not have (CVE-2023-45288).
	maxHeaderReads = 256
	// maxSettings bounds the entries of a SETTINGS frame.
	maxSettings = 100
	// maxControlBytes bounds the control frames that wait for the client to read (CVE-2019-9512, 9514 and 9515).
	maxControlBytes = 32 << 10

	// connUploadWindow bounds the unread request bodies of a connection. The window of a stream is smaller, so that
	// one unread body does not stop the others.
	connUploadWindow   = 1 << 20
	streamUploadWindow = 960 << 10

	// minProgress is the number of bytes that a response must send within Config.WriteTimeout (CVE-2019-9511, 9517).
	minProgress = 64 << 10

	maxPrefaceTimeout = 10 * time.Second
	settingsTimeout   = 2 * time.Second // from the preface to the first SETTINGS
)

const (
	overheadBurst     = 1000
	overheadPerSecond = 500
)

// An overheadBudget is a token bucket for frames that neither begin a request nor move a body: PING, SETTINGS,
// PRIORITY, resets by either side, and empty and unknown frames (CVE-2019-9513, 9518). Time and responses refill it, so
// a client may send such frames in proportion to what it receives. The zero value is full.
type overheadBudget struct {
	spent      int
	refilledAt time.Time
	unreturned int64 // bytes of the stream's and the connection's window that WINDOW_UPDATE frames may still return
}

// spend takes one token, and reports whether there was one.
func (b *overheadBudget) spend() bool {
	const interval = time.Second / overheadPerSecond
	now := time.Now()
	if tokens := min(now.Sub(b.refilledAt)/interval, overheadBurst); tokens > 0 {
		b.spent = max(b.spent-int(tokens), 0)
		b.refilledAt = now
	}
	b.spent++
	return b.spent <= overheadBurst
}

// earn notes a write with n bytes of a body. Some clients answer each DATA frame with a PING, or with a reset once they
// have canceled its stream.
func (b *overheadBudget) earn(n int) {
	b.spent = max(b.spent-2*(1+n/maxFrameSize), 0)
	b.unreturned += 2 * int64(n)
}

// returnWindow notes a WINDOW_UPDATE, and reports whether it answers bytes that were sent.
func (b *overheadBudget) returnWindow(n int64) bool {
	isAnswer := b.unreturned > 0
	b.unreturned = max(b.unreturned-min(n, maxFrameSize), 0) // a large one may only widen the window
	return isAnswer
}

// isAdequate reports whether HTTP/2 may use a TLS connection (§9.2). TLS 1.2 needs ECDHE and an AEAD cipher.
func isAdequate(state *tls.ConnectionState) bool {
	if state.Version != tls.VersionTLS12 {
		return state.Version > tls.VersionTLS12
	}
	suite := tls.CipherSuiteName(state.CipherSuite)
	isAEAD := strings.Contains(suite, "_GCM_") || strings.Contains(suite, "_CHACHA20_")
	return isAEAD && strings.HasPrefix(suite, "TLS_ECDHE_")
}
