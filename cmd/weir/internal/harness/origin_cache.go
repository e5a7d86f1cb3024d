package harness

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
)

// A RequestLoggingOrigin is an HTTP origin that records its requests.
type RequestLoggingOrigin struct {
	*httptest.Server
	mu       sync.Mutex
	requests []*http.Request
}

// NewCacheOrigin serves h until the test ends.
func NewCacheOrigin(t testing.TB, h http.HandlerFunc) *RequestLoggingOrigin {
	o := &RequestLoggingOrigin{}
	o.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ready" { // the readiness probe for nginx and Varnish
			http.NotFound(w, r)
			return
		}
		o.mu.Lock()
		o.requests = append(o.requests, r.Clone(context.WithoutCancel(r.Context())))
		o.mu.Unlock()
		h(w, r)
	}))
	t.Cleanup(o.Close)
	return o
}

// Requests returns the requests for path so far.
func (o *RequestLoggingOrigin) Requests(path string) (got []*http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.requests {
		if r.URL.Path == path {
			got = append(got, r)
		}
	}
	return got
}

// IsCheck reports whether r asks for one byte, as the edge does to check a viewer or a site.
func IsCheck(r *http.Request) bool { return r.Header.Get("Range") == "bytes=0-0" }

// Fetches is Requests without the checks.
func (o *RequestLoggingOrigin) Fetches(path string) []*http.Request {
	return slices.DeleteFunc(o.Requests(path), IsCheck)
}

// WantRequests fails the test unless path was requested exactly want times, apart from checks.
func (o *RequestLoggingOrigin) WantRequests(t testing.TB, path string, want int) {
	t.Helper()
	got := o.Fetches(path)
	if len(got) == want {
		return
	}
	var what []string
	for _, r := range got {
		what = append(what, fmt.Sprint(r.Method, " ", r.URL.RawQuery, " ", r.Header.Get("Range"),
			r.Header.Get("If-None-Match")))
	}
	t.Errorf("%s: %d requests at the origin, want %d: %q", path, len(got), want, what)
}

// A seededContentReader generates seekable pseudo-random content from a seed, so that truncated, mixed or misplaced
// bytes are detected. It is cheap and stores nothing.
type seededContentReader struct {
	size   int64
	at     int64
	key    cipher.Block
	stream cipher.Stream // nil after a Seek
}

// NewPattern returns a reader of size pseudo-random bytes that depend only on seed.
func NewPattern(seed string, size int64) *seededContentReader {
	sum := sha256.Sum256([]byte(seed))
	key, err := aes.NewCipher(sum[:16])
	if err != nil {
		panic(fmt.Sprintf("BUG: %v", err))
	}
	return &seededContentReader{size: size, key: key}
}

// PatternBytes returns the bytes [from, to) of the pseudo-random test content that seed generates.
func PatternBytes(seed string, from, to int64) []byte {
	p, b := NewPattern(seed, to), make([]byte, to-from)
	p.at = from
	p.Read(b) //nolint:errcheck // the pattern is long enough
	return b
}

// Read implements io.Reader.
func (r *seededContentReader) Read(b []byte) (int, error) {
	if r.at >= r.size {
		return 0, io.EOF
	}
	if r.stream == nil {
		var iv [aes.BlockSize]byte
		binary.BigEndian.PutUint64(iv[8:], uint64(r.at/aes.BlockSize))
		r.stream = cipher.NewCTR(r.key, iv[:])
		skip := make([]byte, r.at%aes.BlockSize)
		r.stream.XORKeyStream(skip, skip)
	}
	b = b[:min(int64(len(b)), r.size-r.at)]
	clear(b)
	r.stream.XORKeyStream(b, b)
	r.at += int64(len(b))
	return len(b), nil
}

// Seek implements io.Seeker.
func (r *seededContentReader) Seek(offset int64, whence int) (int64, error) {
	r.at = offset + map[int]int64{io.SeekCurrent: r.at, io.SeekEnd: r.size}[whence]
	r.stream = nil
	return r.at, nil
}
