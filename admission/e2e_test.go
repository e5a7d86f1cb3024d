//go:build e2e

package admission

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
)

// One-time visitors cannot grow the slot table beyond maxHTTPSlots.
func TestHTTPSlotsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock stands still, so no slot expires
		g := newTestGate(t)
		for n := range maxHTTPSlots + 1000 {
			ticket, err := g.Admit(t.Context(), proxytest.NewViewer("http", "/x/index.m3u8", n))
			if err != nil {
				t.Fatal(n, err)
			}
			ticket.Close()
		}
		if s := g.slots.status(); s.Viewers != maxHTTPSlots || s.Clients != maxHTTPSlots {
			t.Errorf("%d viewers, %d clients, want %d", s.Viewers, s.Clients, maxHTTPSlots)
		}
	})
}

// A paced download takes the expected time, and pacing does not use up the write deadline: here a write takes up to
// five seconds and has a deadline of 10 ms.
func TestPaceDownload(t *testing.T) {
	f := func(http2 bool, burst, write int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			done := make(chan error, 1)
			o := Options{DownloadRate: 8 * 200_000, DownloadBurst: proxy.Bytes(burst)}
			c := pipeClient(t, wrapFunc(downloadHandler(burst+4_000_000, write, 10*time.Millisecond, done), o), http2)
			start := time.Now()
			n, err := io.Copy(io.Discard, getFrom(t, c, "/movie.mp4").Body)
			took := time.Since(start).Seconds()
			if n != int64(burst+4_000_000) || err != nil || took < 19 || took > 20 {
				t.Errorf("http2 %v, burst %d, writes of %d: %d bytes, %v after %.2f s, want 20 s", http2, burst,
					write, n, err, took)
			}
			if err := <-done; err != nil {
				t.Errorf("handler got %v", err)
			}
		})
	}
	for _, http2 := range []bool{false, true} {
		f(http2, 3_000_000, 1_000_000)
		f(http2, 0, 64<<10)
		f(http2, 1000, 777)
	}
}

// Pacing works with the write deadlines of proxy/protocol/forward, which sets one for every write of up to 64 KiB, and
// clears it afterward on HTTP/2.
func TestPaceThroughForward(t *testing.T) {
	// This test runs in real time, because net/http/httputil holds a mutex while writing, which stalls the synctest
	// clock. One write takes 5 s of pacing, and its deadline is 4 s.
	const size, perSecond, lag = 60_000, 10_000, 4 * time.Second
	up := func(r *http.Request) (*http.Response, error) {
		h := http.Header{"Content-Length": {strconv.Itoa(size)}, "Content-Type": {"video/mp4"}}
		return &http.Response{StatusCode: 200, ProtoMajor: 1, ProtoMinor: 1, Header: h, ContentLength: size,
			Body: io.NopCloser(bytes.NewReader(make([]byte, size))), Request: r}, nil
	}
	f := func(http2 bool) {
		t.Run(fmt.Sprintf("http2=%v", http2), func(t *testing.T) {
			t.Parallel()
			fwd := forward.New(forward.Options{
				Upstream: &proxytest.Upstream{RoundTripFunc: up}, ID: "edge", Lag: lag, Log: zap.NewNop(),
			})
			c := pipeClient(t, wrapFunc(fwd.ServeHTTP, Options{DownloadRate: 8 * perSecond}), http2)
			start := time.Now()
			n, err := io.Copy(io.Discard, getFrom(t, c, "/movie").Body)
			if took := time.Since(start).Seconds(); n != size || err != nil || took < 4.5 {
				t.Errorf("http2 %v: %d bytes, %v after %.2f s, want 5 s", http2, n, err, took)
			}
		})
	}
	f(false)
	f(true)
}

// Whole files and ranges arrive intact over TCP, and no faster than the pace.
func TestPaceFile(t *testing.T) {
	t.Parallel()
	const size, burst, perSecond = 3 << 20, 1 << 20, 4 << 20
	content := make([]byte, size)
	for i := range content {
		content[i] = byte(i * i >> 8)
	}
	name := t.TempDir() + "/movie.mp4"
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	h := wrapFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, name) },
		Options{DownloadRate: 8 * perSecond, DownloadBurst: burst})
	url := serveTCP(t, h) + "/movie.mp4"
	f := func(ranges string, from, to int) {
		t.Helper()
		req, _ := http.NewRequest("GET", url, nil)
		if ranges != "" {
			req.Header.Set("Range", ranges)
		}
		start := time.Now()
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		took := time.Since(start).Seconds()
		if sha256.Sum256(b) != sha256.Sum256(content[from:to]) || err != nil {
			t.Errorf("Range %q: %d bytes, %v", ranges, len(b), err)
		}
		if want := float64(max(0, to-from-burst)) / perSecond; took < 0.95*want-paceInterval.Seconds() {
			t.Errorf("Range %q: in %.2f s, want %.2f s", ranges, took, want)
		}
	}
	f("", 0, size)
	f("bytes=1000000-", 1000000, size)
	f("bytes=5-1004", 5, 1005)
}
