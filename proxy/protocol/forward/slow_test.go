package forward_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// infiniteBody writes until a write fails, and then sends the byte count to done.
func infiniteBody(done chan<- int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		chunk := make([]byte, 64<<10)
		var n int64
		for {
			m, err := w.Write(chunk)
			if n += int64(m); err != nil {
				done <- n
				return
			}
		}
	}
}

// A viewer that stops reading is disconnected after the write timeout, which also frees the origin connection.
func TestStalledViewerIsClosed(t *testing.T) {
	t.Parallel()
	done := make(chan int64, 1)
	e := startProxy(t, newHandler(t, upstream(t, infiniteBody(done)), 100*time.Millisecond), false)
	c := e.raw(t)
	fmt.Fprint(c, "GET /x HTTP/1.1\r\nHost: x\r\n\r\n")
	taken := int64(<-e.sent)
	t.Logf("took %d bytes, the origin gave %d", taken, <-done)
}

// A pause of the origin does not disconnect the viewer, even in HTTP/2, where an expired deadline resets the stream
// between writes.
func TestIdleOriginDoesNotTripWriteDeadline(t *testing.T) {
	f := func(http2 bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			const timeout = 10 * time.Second
			body, origin := io.Pipe()
			up := &proxytest.Upstream{RoundTripFunc: func(r *http.Request) (*http.Response, error) {
				_, err := io.Copy(io.Discard, r.Body)
				return &http.Response{
					StatusCode: 200, ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, ContentLength: -1, Body: body,
				}, err
			}}
			e := servePipes(t, newHandler(t, up, timeout), http2)
			res := e.do(t, "POST", "/x", bytes.NewReader([]byte("body")))
			go func() {
				io.WriteString(origin, "a") //nolint:errcheck // the viewer checks the body
				<-time.After(4 * timeout)
				io.WriteString(origin, "b") //nolint:errcheck // the viewer checks the body
				origin.Close()
			}()
			if got := proxytest.ReadAll(t, res.Body); got != "ab" {
				t.Errorf("HTTP/2 %v: read %q", http2, got)
			}
		})
	}
	f(false)
	f(true)
}

// If the origin rejects a request and the viewer never sends the rest of its body, the connection is closed.
func TestRejectedUploadClosesConnection(t *testing.T) {
	t.Parallel()
	e := startProxy(t, newHandler(t, upstream(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	}), 50*time.Millisecond), false)
	c := e.raw(t)
	fmt.Fprint(c, "POST /x HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
	if b, err := io.ReadAll(c); err != nil {
		t.Errorf("read %.80q, %v, want the end", b, err)
	}
}

func TestUploadThatStopsIsClosed(t *testing.T) {
	t.Parallel()
	e := startProxy(t, newHandler(t, upstream(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}), 50*time.Millisecond), false)
	c := e.raw(t)
	fmt.Fprint(c, "POST /x HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf")
	b, err := io.ReadAll(c) // the response may be lost when the request is aborted
	if err != nil || len(b) > 0 && !bytes.HasPrefix(b, []byte("HTTP/1.1 400 ")) {
		t.Errorf("read %.80q, %v, want at most 400 and the end", b, err)
	}
}

// A request body below the minimum rate is aborted, although no single read times out.
func TestUploadThatTricklesIsClosed(t *testing.T) {
	t.Parallel()
	e := startProxy(t, newHandler(t, upstream(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}), 200*time.Millisecond), false)
	c := e.raw(t)
	fmt.Fprint(c, "POST /x HTTP/1.1\r\nHost: x\r\nContent-Length: 10000\r\n\r\n")
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var err error
	for ; err == nil; <-tick.C {
		_, err = c.Write([]byte("x"))
	}
	if proxytest.TimedOut(err) {
		t.Error("a body below the minimum rate was not aborted")
	}
}

func TestSlowViewersHoldABuffer(t *testing.T) {
	const viewers = 15
	done := make(chan int64, viewers)
	e := startProxy(t, newHandler(t, upstream(t, infiniteBody(done)), time.Second), false)
	before := heap()
	for range viewers {
		fmt.Fprint(e.raw(t), "GET /x HTTP/1.1\r\nHost: x\r\n\r\n")
	}
	var most uint64
	for range viewers {
		most = max(most, heap())
		<-e.sent
		<-done
	}
	// The heap also includes the origin's and the client's buffers.
	if per := int64(most-min(most, before)) / viewers; per > 256<<10 {
		t.Errorf("%d KiB for each slow viewer, want at most 256", per>>10)
	} else {
		t.Logf("%d KiB for each slow viewer", per>>10)
	}
}

func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// The origin request is canceled when the viewer disconnects.
func TestViewerLeaves(t *testing.T) {
	t.Parallel()
	canceled := make(chan struct{})
	requested := make(chan struct{})
	e := newTestProxy(t, func(w http.ResponseWriter, r *http.Request) {
		close(requested)
		<-r.Context().Done()
		close(canceled)
	})
	c := e.raw(t)
	fmt.Fprint(c, "GET /x HTTP/1.1\r\nHost: x\r\n\r\n")
	<-requested
	c.Close()
	<-canceled
}

// One Handler serves concurrent requests; run with -race.
func TestManyViewers(t *testing.T) {
	t.Parallel()
	body := bytes.Repeat([]byte("x"), 300<<10)
	e := newTestProxy(t, func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write(body) })
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 5 {
				res := e.do(t, "GET", "/x", nil)
				if b, err := io.ReadAll(res.Body); err != nil || !bytes.Equal(b, body) {
					t.Errorf("read %d bytes, %v", len(b), err)
				}
			}
		})
	}
	all.Wait()
}

// BenchmarkForward measures the per-request overhead with a tiny response.
func BenchmarkForward(b *testing.B) {
	up := &proxytest.Upstream{RoundTripFunc: func(*http.Request) (*http.Response, error) {
		return &http.Response{
			StatusCode: 200, ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{"Content-Type": {"video/mp2t"}},
			ContentLength: 3, Body: io.NopCloser(bytes.NewReader([]byte("abc"))),
		}, nil
	}}
	h := newHandler(b, up, 0)
	req, err := http.NewRequest("GET", "/x", nil)
	if err != nil {
		b.Fatal(err)
	}
	req.ProtoMajor, req.ProtoMinor = 1, 1
	b.ReportAllocs()
	for b.Loop() {
		h.ServeHTTP(&discard{header: http.Header{}}, req)
	}
}

type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) WriteHeader(int)             {}
func (d *discard) Write(b []byte) (int, error) { return len(b), nil }
