package origin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy/proxytest"
	"weir/proxy/sys/tcp"
)

func TestKilledOriginIsNotSeen(t *testing.T) {
	file := content(10 << 20)
	dies := &fileOrigin{file: file, header: etag(`"v1"`), dieAt: 3 << 20}
	b := fileBalancer(t, dies, &fileOrigin{file: file, header: etag(`"v1"`)})
	res, err := b.RoundTrip(newRequest(t, "GET", "/movie.mp4", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	sum := sha256.New()
	if n, err := io.Copy(sum, res.Body); err != nil || n != 10<<20 || [32]byte(sum.Sum(nil)) != sha256.Sum256(file) {
		t.Errorf("%d bytes, %v, or another hash", n, err)
	}
	if failed := failureCounts(b); b.router.downloads.Resumed.Load() != 1 || failed[0] != 1 || failed[1] != 0 {
		t.Errorf("%d resumed, %v failed, want 1, [1 0]", b.router.downloads.Resumed.Load(), failed)
	}
	wantSessionsReleased(t, b)
}

func TestResume(t *testing.T) {
	file := content(1 << 20)
	f := func(what string, header http.Header, wantRange string, want []byte, ask ...string) {
		t.Helper()
		second := &fileOrigin{file: file, header: header}
		b := fileBalancer(t, &fileOrigin{file: file, header: header, dieAt: 300_000}, second)
		if n, err := fetch(t, b, want, ask...); err != nil {
			t.Errorf("%s: %d bytes, %v", what, n, err)
			return
		}
		h := *second.last.Load()
		var first int
		if _, err := fmt.Sscanf(h.Get("Range"), "bytes=%d-", &first); err != nil ||
			!strings.HasSuffix(h.Get("Range"), wantRange) {
			t.Errorf("%s: the second got a request for %q", what, h.Get("Range"))
		}
		if v := header.Get("Etag"); v != "" && h.Get("If-Range") != v || h.Get("If-Range") == "" ||
			h.Get("If-None-Match") != "" {
			t.Errorf("%s: the second received with %v", what, h)
		}
	}
	f("whole file", etag(`"v1"`), "-1048575", file)
	f("range", etag(`"v1"`), "-899999", file[100:900_000], "Range", "bytes=100-899999")
	f("open range", etag(`"v1"`), "-1048575", file[100:], "Range", "bytes=100-", "If-Range", `"v1"`)
	f("suffix", etag(`"v1"`), "-1048575", file[1<<20-500_000:], "Range", "bytes=-500000")
	f("condition", etag(`"v1"`), "-1048575", file, "If-None-Match", `"v0"`)
	f("date only", http.Header{"Content-Type": {"x/y"}}, "-1048575", file)
}

// If the rest of a body might come from a different file, the viewer gets an error instead.
func TestUnsafeResumeFails(t *testing.T) {
	file := content(1 << 20)
	f := func(what string, first http.Header, second *fileOrigin, ask ...string) {
		t.Helper()
		if second.file == nil {
			second.file = file
		}
		if second.header == nil {
			second.header = first
		}
		b := fileBalancer(t, &fileOrigin{file: file, header: first, dieAt: 300_000}, second)
		n, err := fetch(t, dialOnce(b, b.table.all()[0].addr), file, ask...)
		if err == nil {
			t.Errorf("%s: %d bytes and a clean end", what, n)
		}
		if b.router.downloads.Resumed.Load() != 0 {
			t.Errorf("%s: resumed", what)
		}
		wantSessionsReleased(t, b)
	}
	v1 := etag(`"v1"`)
	f("another etag", v1, &fileOrigin{header: etag(`"v2"`)})
	f("weak etags", etag(`W/"v1"`), &fileOrigin{})
	f("no etag there", v1, &fileOrigin{header: etag("")})
	f("shorter", v1, &fileOrigin{file: file[:1<<19]})
	f("longer", v1, &fileOrigin{file: append(bytes.Clone(file), 'x')})
	f("whole file again", v1, &fileOrigin{hook: rangeHandler(file, 200, 0, 0, "")})
	f("wrong start", v1, &fileOrigin{hook: rangeHandler(file, 206, 1, 0, "/1048576")})
	f("wrong end", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, -1, "/1048576")})
	f("wrong total", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, 0, "/1048577")})
	f("total unknown", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, 0, "/*")})
	f("no Content-Range", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, 0, "")})
	f("other coding", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, 0, "/1048576", "Content-Encoding", "br")})
	f("length unknown", v1, &fileOrigin{hook: rangeHandler(file, 206, 0, 0, "/1048576", "Content-Length", "")})
	f("not found", v1, &fileOrigin{hook: rangeHandler(file, 404, 0, 0, "")})
	f("range not satisfiable", v1, &fileOrigin{hook: rangeHandler(file, 416, 0, 0, "/1048576")})
	f("bad", v1, &fileOrigin{hook: rangeHandler(file, 503, 0, 0, "/1048576")})
	young := &fileOrigin{file: file, header: etag(""), date: time.Now(), dieAt: 300_000}
	b := fileBalancer(t, young, &fileOrigin{file: file, header: etag(""), date: young.date})
	if n, err := fetch(t, b, file); err == nil {
		t.Errorf("date too young: %d bytes and a clean end", n)
	}
}

// rangeHandler returns a handler for range requests that falsifies Content-Range: it shifts the first and last offsets
// and reports the given total.
func rangeHandler(
	file []byte, code int, first, last int64, total string, header ...string,
) func(http.ResponseWriter, *http.Request) {
	return func(w http.ResponseWriter, r *http.Request) {
		var from, to int64
		_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to)
		w.Header().Set("Content-Length", fmt.Sprint(to-from+1))
		if total != "" {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d%s", from+first, to+last, total))
		}
		for i := 0; i < len(header); i += 2 {
			if w.Header().Set(header[i], header[i+1]); header[i+1] == "" {
				w.Header().Del(header[i])
			}
		}
		w.WriteHeader(code)
		_, _ = w.Write(file[from : to+1])
	}
}

// An unmodified response from rangeHandler is accepted. This is the control for TestUnsafeResumeFails.
func TestResumeByHand(t *testing.T) {
	file := content(1 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`), dieAt: 300_000},
		&fileOrigin{header: etag(`"v1"`), hook: rangeHandler(file, 206, 0, 0, "/1048576")})
	if n, err := fetch(t, b, file); err != nil || b.router.downloads.Resumed.Load() != 1 {
		t.Errorf("%d bytes, %v, %d resumed", n, err, b.router.downloads.Resumed.Load())
	}
}

// dialOnce makes all dials to the origin fail after the first.
func dialOnce(b *Balancer, origin string) *Balancer {
	var dials atomic.Int32
	dial := new(net.Dialer).DialContext
	b.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == origin && dials.Add(1) > 1 {
			return nil, errors.New("dead")
		}
		return dial(ctx, network, addr)
	}
	return b
}

// A body can be resumed on the only origin if that restarts immediately.
func TestResumeAtTheSameOrigin(t *testing.T) {
	file := content(1 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`), dieAt: 300_000})
	if n, err := fetch(t, b, file); err != nil {
		t.Errorf("%d bytes, %v", n, err)
	}
}

// The number of resume attempts is limited.
func TestResumeGivesUp(t *testing.T) {
	file := content(1 << 20)
	s := &fileOrigin{file: file, header: etag(`"v1"`)}
	s.hook = func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(&resettingWriter{ResponseWriter: w, left: 100}, r, "x", filesDate, bytes.NewReader(file))
	}
	b := fileBalancer(t, s)
	if n, err := fetch(t, b, file); !errors.Is(err, io.ErrUnexpectedEOF) || n > 100*(download.MaxResumeAttempts+1) {
		t.Errorf("%d bytes, %v", n, err)
	}
	if got := s.asked.Load(); got != download.MaxResumeAttempts+1 {
		t.Errorf("%d requests, want %d", got, download.MaxResumeAttempts+1)
	}
}

// A body that ends cleanly before its declared length is resumed.
func TestResumeAfterEarlyEnd(t *testing.T) {
	file := content(1 << 20)
	short := &fileOrigin{file: file, hook: func(w http.ResponseWriter, r *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nEtag: \"v1\"\r\nContent-Length: %d\r\n\r\n%s", len(file), file[:1000])
	}}
	b := fileBalancer(t, short, &fileOrigin{file: file, header: etag(`"v1"`)})
	if n, err := fetch(t, b, file); err != nil || b.router.downloads.Resumed.Load() != 1 {
		t.Errorf("%d bytes, %v, %d resumed", n, err, b.router.downloads.Resumed.Load())
	}
	if n, err := fetch(t, fileBalancer(t, short), file); err == nil {
		t.Errorf("single origin: %d bytes and a clean end", n)
	}
}

func TestViewerLeavingHurtsNoOrigin(t *testing.T) {
	file := content(8 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`)}, &fileOrigin{file: file, header: etag(`"v1"`)})
	ctx, cancel := context.WithCancel(t.Context())
	res, err := b.RoundTrip(newRequest(t, "GET", "/movie.mp4", nil).WithContext(ctx))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if _, err := io.ReadFull(res.Body, make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	cancel()
	if _, err := io.Copy(io.Discard, res.Body); !errors.Is(err, context.Canceled) {
		t.Errorf("read: %v, want context.Canceled", err)
	}
	if failed := failureCounts(b); failed[0] != 0 || failed[1] != 0 || b.router.downloads.Resumed.Load() != 0 {
		t.Errorf("%v failed, %d resumed", failed, b.router.downloads.Resumed.Load())
	}
	wantSessionsReleased(t, b)
}

// stallingOrigin serves one piped connection. Origin a sends the first half of the file and stalls. Origin b sends the
// rest, and origin slow sends it after a delay. Other origins never respond.
func stallingOrigin(t testing.TB, addr string, c net.Conn) {
	defer c.Close()
	buf := make([]byte, 4096)
	n, _ := c.Read(buf)
	req := string(buf[:n])
	if strings.HasPrefix(addr, "slow:") {
		time.Sleep(2 * httpclient.MinHedgeDelay)
	}
	switch {
	case strings.HasPrefix(addr, "mute"):
	case strings.HasPrefix(addr, "a:"):
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nEtag: \"v1\"\r\nContent-Length: 10\r\n\r\n01234")
	case strings.Contains(req, "Range: bytes=5-9\r\n"):
		_, _ = io.WriteString(c, "HTTP/1.1 206 Partial Content\r\nEtag: \"v1\"\r\nContent-Range: bytes "+
			"5-9/10\r\nContent-Length: 5\r\n\r\n56789")
	default:
		t.Errorf("%s received %q", addr, req)
	}
	_, _ = c.Read(buf) // stall until the peer closes
}

func TestSilentOriginIsReplaced(t *testing.T) {
	f := func(want string, after time.Duration, origins ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b := rankedBalancer(t, origins...)
			b.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
				near, far := net.Pipe()
				go stallingOrigin(t, addr, far)
				return near, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			res, err := b.RoundTrip(newRequest(t, "GET", "/movie.mp4", nil).WithContext(ctx))
			if err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			got, _ := io.ReadAll(res.Body)
			elapsed := time.Since(start)
			if string(got) != want || elapsed < httpclient.MinStallTimeout || elapsed > after {
				t.Errorf("%v: read %q after %v, want %q after %v", origins, got, time.Since(start), want, after)
			}
			res.Body.Close()
			for _, o := range b.table.all() {
				o.http.CloseIdleConnections()
			}
		})
	}
	const stall, hedge = httpclient.MinStallTimeout, httpclient.MinHedgeDelay
	f("0123456789", stall, "-origin", "http://a", "-origin", "http://b")
	f("0123456789", stall+hedge, "-origin", "http://a", "-origin", "http://mute",
		"-origin", "http://b")
	f("0123456789", stall+2*hedge, "-origin", "http://a", "-origin", "http://mute1", "-origin",
		"http://mute2", "-origin", "http://b")
	f("0123456789", stall+5*hedge, "-origin", "http://a", "-origin", "http://slow")
	f("01234", time.Minute, "-origin", "http://a") // with no other origin, the read keeps waiting
}

// Closing a body during a read neither counts against the origin nor triggers a resume.
func TestClosedWhileRead(t *testing.T) {
	file := content(1 << 20)
	begun := make(chan struct{})
	half := &fileOrigin{file: file, hook: func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Etag", `"v1"`)
		w.Header().Set("Content-Length", fmt.Sprint(len(file)))
		_, _ = w.Write(file[:1000])
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}}
	other := &fileOrigin{file: file, header: etag(`"v1"`)}
	b := fileBalancer(t, half, other)
	res, err := b.RoundTrip(newRequest(t, "GET", "/movie.mp4", nil))
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan error, 1)
	go func() {
		_, err := io.ReadFull(res.Body, make([]byte, 1000))
		close(begun)
		if err == nil {
			_, err = res.Body.Read(make([]byte, 1))
		}
		read <- err
	}()
	<-begun
	res.Body.Close()
	if err := <-read; err == nil {
		t.Error("a closed body is still readable")
	}
	if failed := failureCounts(b); failed[0] != 0 || other.asked.Load() != 0 {
		t.Errorf("%v failed, the other got %d requests, want none", failed, other.asked.Load())
	}
	wantSessionsReleased(t, b)
}

// Abandoning a body aborts its request, even if the request had no timeout and thus no cancelable context.
func TestBodyIsGivenUp(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "2")
		io.WriteString(w, "a")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer origin.Close()
	b := httpBalancer(t, "-origin", origin.URL)
	origins, err := b.table.candidates(selectionCriteria{protocol: httpProtocol, path: "/a"})
	if err != nil {
		t.Fatal(err)
	}
	out := b.router.originRequest(t.Context(), newRequest(t, "GET", "/a", nil), origins[0])
	res, err := b.router.send(origins[0], out, httpclient.Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(res.Body, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(10*time.Millisecond, res.Body.(*httpclient.Body).TimeOut)
	if _, err := res.Body.Read(make([]byte, 1)); !errors.Is(err, httpclient.ErrStalled) {
		t.Errorf("the read that waits ends with %v, want %v", err, httpclient.ErrStalled)
	}
	wantSessionsReleased(t, b)
}

// A body that is spliced is resumed like one that is copied.
func TestSplicedBodyIsResumed(t *testing.T) {
	pipe := tcp.GetPipe()
	if pipe == nil {
		t.Skip("no splice on this system")
	}
	defer pipe.Release()
	file := content(2 << 20)
	b := fileBalancer(t, &fileOrigin{file: file, header: etag(`"v1"`), dieAt: 300_000},
		&fileOrigin{file: file, header: etag(`"v1"`)})
	res, err := b.RoundTrip(newRequest(t, "GET", "/movie.mp4", nil))
	proxytest.Must(t, err)
	defer res.Body.Close()
	var got bytes.Buffer
	var spliced int64
	for err == nil {
		if _, err = pipe.Fill(res.Body); err == errors.ErrUnsupported {
			_, err = io.CopyN(&got, res.Body, 1)
		}
		n, _ := got.ReadFrom(pipe)
		spliced += n
	}
	if err != io.EOF || !bytes.Equal(got.Bytes(), file) || b.router.downloads.Resumed.Load() != 1 ||
		spliced < 2<<20-8<<10 {
		t.Errorf("%d bytes, %d spliced, %d resumed, %v", got.Len(), spliced, b.router.downloads.Resumed.Load(), err)
	}
	wantSessionsReleased(t, b)
}
