package origin

import (
	"bytes"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// filesDate is the modification time of the test file.
var filesDate = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// content returns n bytes without a repeating pattern.
func content(n int) []byte {
	b := make([]byte, n)
	x := uint64(1)
	for i := range b {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		b[i] = byte(x)
	}
	return b
}

// A fileOrigin serves one file and can reset the connection at a given offset.
type fileOrigin struct {
	file   []byte
	header http.Header                              // added to every response
	date   time.Time                                // defaults to filesDate
	dieAt  int64                                    // offset at which the connection is reset once; 0 disables it
	hook   func(http.ResponseWriter, *http.Request) // optional; replaces the default handler

	died  atomic.Bool
	asked atomic.Int32
	last  atomic.Pointer[http.Header] // headers of the last request
}

func (s *fileOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.asked.Add(1)
	s.last.Store(&r.Header)
	maps.Copy(w.Header(), s.header)
	if w.Header().Get("Etag") == "" {
		w.Header().Del("Etag")
	}
	date := filesDate
	if !s.date.IsZero() {
		date = s.date
	}
	switch {
	case s.hook != nil:
		s.hook(w, r)
	case s.dieAt > 0 && s.died.CompareAndSwap(false, true):
		http.ServeContent(&resettingWriter{ResponseWriter: w, left: s.dieAt}, r, "x", date, bytes.NewReader(s.file))
	default:
		http.ServeContent(w, r, "x", date, bytes.NewReader(s.file))
	}
}

// A resettingWriter resets the connection after a number of bytes, as the kernel does for a killed process.
type resettingWriter struct {
	http.ResponseWriter
	left int64
}

func (d *resettingWriter) Write(b []byte) (int, error) {
	n, err := d.ResponseWriter.Write(b[:min(int64(len(b)), d.left)])
	if d.left -= int64(n); d.left > 0 || err != nil {
		return n, err
	}
	rc := http.NewResponseController(d.ResponseWriter)
	_ = rc.Flush()
	c, _, err := rc.Hijack()
	if err != nil {
		return n, err
	}
	_ = c.(*net.TCPConn).SetLinger(0)
	c.Close()
	return n, http.ErrHijacked
}

func etag(s string) http.Header { return http.Header{"Etag": {s}, "Content-Type": {"video/mp4"}} }

// fileBalancer starts the origins and returns a Balancer that prefers them in the given order.
func fileBalancer(t testing.TB, all ...*fileOrigin) *Balancer {
	t.Helper()
	var args []string
	for _, s := range all {
		srv := httptest.NewServer(s)
		t.Cleanup(srv.Close)
		args = append(args, "-origin", srv.URL)
	}
	b := withLongTimeouts(httpBalancer(t, args...))
	proxytest.Background(t, b.Run)
	return b
}

// fetch downloads the file, and checks that the received bytes are a prefix of want.
func fetch(t testing.TB, b *Balancer, want []byte, header ...string) (got int, err error) {
	t.Helper()
	resetHealth(b)
	req := newRequest(t, "GET", "/movie.mp4", nil)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if !bytes.HasPrefix(want, body) {
		t.Errorf("%d bytes received, which differ from the file", len(body))
	}
	if err == nil && len(body) != len(want) {
		t.Errorf("%d bytes of got %d, and a clean end", len(body), len(want))
	}
	return len(body), err
}
