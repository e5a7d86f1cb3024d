package admission

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

// sleep blocks for d, on the synctest clock.
func sleep(d time.Duration) { <-time.After(d) }

func TestPacerFor(t *testing.T) {
	f := func(path string, code int, length, contentType string, want bool) {
		t.Helper()
		h := http.Header{"Content-Type": {contentType}}
		if length != "" {
			h.Set("Content-Length", length)
		}
		if got := pacerFor(playlist.Of(path), code, h, 1e6, 1000) != nil; got != want {
			t.Errorf("%s, %d, %s bytes of %s: paced %v", path, code, length, contentType, got)
		}
	}
	f("/a.mp4", 200, "1001", "", true)
	f("/a.mp4", 206, "1001", "multipart/byteranges", true)
	f("/a.mp4", 200, "1000", "video/mp4", false)
	f("/a.mp4", 200, "", "video/mp4", false) // no length, so a live stream
	f("/a.mp4", 200, "x", "video/mp4", false)
	f("/a.mp4", 404, "1001", "video/mp4", false)
	f("/movie", 200, "1001", "Video/MP4; codecs=x", true)
	f("/movie", 200, "1001", "audio/mpeg", true)
	f("/movie.xyz", 200, "1001", "application/octet-stream", true)
	f("/movie", 200, "1001", "text/html", false)
	f("/movie", 200, "1001", "", false)
	f("/a.ts", 200, "1001", "video/mp2t", false)
	f("/a.m4s", 200, "1001", "video/mp4", false)
	f("/seg7.mp4", 200, "1001", "video/mp4", false)
	f("/cam_segment-7.m4v", 200, "1001", "video/mp4", false)
	f("/chunk7.m2ts", 200, "1001", "video/mp2t", false)
	f("/a.m3u8", 200, "1001", "audio/mpegurl", false)
	f("/a.js", 200, "1001", "application/octet-stream", false)
}

// A numbered media file is paced as a download, unless the viewer plays the stream of its folder.
func TestPaceNumbered(t *testing.T) {
	f := func(path string, watches, want bool) {
		t.Helper()
		w := newMiddleware(handlerFunc{}, &Options{DownloadRate: 1e6}, newStreamIndex(),
			playingFunc(func(*proxy.Viewer) bool { return watches }))
		if got := w.canPace(&proxy.Viewer{}, playlist.Of(path)); got != want {
			t.Errorf("%s, watches %v: paced %v", path, watches, got)
		}
	}
	f("/live/index_1_12.mp4", true, false)
	f("/live/index_1_12.mp4", false, true)
	f("/live/movie.mp4", true, true)
	f("/live/index.m3u8", false, false)
}

// The pacer holds any rate to within 5% over ten seconds.
// A chunk reaches the viewer before the pause that follows it, however small it is.
func TestPacedChunksAreFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMiddleware(handlerFunc{}, &Options{DownloadRate: 100e3, DownloadBurst: 1}, newStreamIndex(), neverPlaying)
		rec := httptest.NewRecorder()
		plan := m.planFor(&proxy.Viewer{}, http.MethodGet, "/movie.mp4", playlist.Download)
		w := m.newWriter(rec, httptest.NewRequest(http.MethodGet, "/movie.mp4", nil), &plan)
		w.Header().Set("Content-Length", strconv.Itoa(3*minChunk))
		if _, err := w.Write(make([]byte, 3*minChunk)); err != nil || !rec.Flushed {
			t.Errorf("error %v, flushed %v", err, rec.Flushed)
		}
	})
}

func TestPacerRate(t *testing.T) {
	f := func(r proxy.BitRate, write int64) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			perSecond := int64(r) / 8
			p := newDownloadPacer(r, 1<<20, 1<<40)
			start, sent := time.Now(), int64(0)
			for sent < 1<<20+10*perSecond {
				n, wait := p.take(write)
				if sent >= 1<<20 && n > maxChunk {
					t.Fatalf("a piece of %d bytes", n)
				}
				if wait > 0 {
					sleep(wait + 100*time.Microsecond) // simulate timer latency
				}
				sent += n
			}
			took := time.Since(start).Seconds()
			if got := float64(sent-1<<20) / took; got > 1.05*float64(perSecond) || got < 0.95*float64(perSecond) {
				t.Errorf("%v in writes of %d: %.0f bytes/s, want %d", r, write, got, perSecond)
			}
		})
	}
	for _, write := range []int64{1 << 10, 64 << 10, 10 << 20} {
		f(256e3, write)
		f(4e6, write)
		f(100e6, write)
	}
	f(2e9, 64<<10)
}

// pipeClient serves h over in-memory pipes until the test ends, and returns a client for it.
func pipeClient(t *testing.T, h http.Handler, http2 bool) *http.Client {
	l := proxytest.NewPipeListener()
	p := new(http.Protocols)
	p.SetHTTP1(!http2)
	p.SetUnencryptedHTTP2(http2)
	srv := &http.Server{Handler: h, Protocols: p}
	tr := &http.Transport{Protocols: p, DisableCompression: true, DialContext: l.DialContext}
	var wg sync.WaitGroup
	wg.Go(func() { srv.Serve(l) }) //nolint:errcheck // returns when the server is closed
	t.Cleanup(func() {
		tr.CloseIdleConnections()
		srv.Close()
		wg.Wait()
	})
	return &http.Client{Transport: tr}
}

// wrapFunc returns f with the admission middleware around it.
func wrapFunc(f http.HandlerFunc, o Options) proxy.Handler {
	return newMiddleware(handlerFunc{f}, &o, newStreamIndex(), neverPlaying)
}

type handlerFunc struct{ http.HandlerFunc }

func (handlerFunc) ServeRTSP(context.Context, *proxy.RTSPConn) {}

// downloadHandler serves n bytes in writes of the given size, each with a deadline of lag. It sends the final write
// error to done.
func downloadHandler(n, write int, lag time.Duration, done chan<- error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "video/mp4")
		w.Header().Set("Content-Length", strconv.Itoa(n))
		rc, b := http.NewResponseController(w), make([]byte, write)
		var err error
		for sent := 0; sent < n && err == nil; sent += write {
			rc.SetWriteDeadline(time.Now().Add(lag)) //nolint:errcheck // as the modes do before each write
			_, err = w.Write(b[:min(write, n-sent)])
		}
		done <- err
	}
}

func getFrom(t *testing.T, c *http.Client, path string) *http.Response {
	t.Helper()
	res, err := c.Get("http://edge.example" + path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { res.Body.Close() })
	return res
}

// A client that pauses gets no second burst, and one that stops reading still hits the write deadline.
func TestPacePausedViewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 1_000_000
		done := make(chan error, 1)
		c := pipeClient(t, wrapFunc(downloadHandler(100*perSecond, 256<<10, time.Minute, done),
			Options{DownloadRate: 8 * perSecond, DownloadBurst: 1 << 20}), false)
		body := getFrom(t, c, "/movie.mp4").Body
		read := func(n int64) time.Duration {
			start := time.Now()
			if _, err := io.CopyN(io.Discard, body, n); err != nil {
				t.Fatal(err)
			}
			return time.Since(start)
		}
		read(1<<20 + perSecond)
		for range 3 {
			sleep(20 * time.Second)
			if took := read(2 * perSecond); took < 1900*time.Millisecond || took > 2100*time.Millisecond {
				t.Errorf("after a pause: two seconds' worth in %v", took)
			}
		}
		start := time.Now()
		err := <-done
		if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took < 50*time.Second ||
			took > 70*time.Second {
			t.Errorf("stalled client: %v after %v, want a minute", err, took)
		}
	})
}

// A client disconnect interrupts the pacing delay.
func TestPaceViewerLeaves(t *testing.T) {
	f := func(http2 bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			done := make(chan error, 1)
			c := pipeClient(t, wrapFunc(downloadHandler(100_000, 64<<10, time.Minute, done), Options{DownloadRate: 8 * 10}),
				http2)
			body := getFrom(t, c, "/movie.mp4").Body
			if _, err := io.CopyN(io.Discard, body, 1000); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			body.Close()
			if err := <-done; err == nil || time.Since(start) > time.Second {
				t.Errorf("http2 %v: handler got %v after %v", http2, err, time.Since(start))
			}
		})
	}
	f(false)
	f(true)
}

// Live streams, segments, playlists, page assets and peer requests are not paced.
func TestOnlyDownloadsArePaced(t *testing.T) {
	f := func(what, method, path string, length int, peer bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			h := wrapFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "video/mp4")
				if length > 0 {
					w.Header().Set("Content-Length", strconv.Itoa(length))
				}
				w.Write(make([]byte, 1_000_000)) //nolint:errcheck // the test checks what the client receives
			}, Options{DownloadRate: 8000, DownloadBurst: 1000})
			c := pipeClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				h.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), &proxy.Viewer{Peer: peer})))
			}), false)
			req, _ := http.NewRequest(method, "http://edge.example"+path, nil)
			start := time.Now()
			res, err := c.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			n, err := io.Copy(io.Discard, res.Body)
			if took := time.Since(start); took > time.Millisecond || err != nil || method != "HEAD" && n != 1_000_000 {
				t.Errorf("%s: %d bytes in %v, %v", what, n, took, err)
			}
		})
	}
	f("live", "GET", "/live.mp3", 0, false)
	f("segment", "GET", "/1.m4s", 1_000_000, false)
	f("playlist", "GET", "/x.m3u8", 1_000_000, false)
	f("asset", "GET", "/x.js", 1_000_000, false)
	f("POST", "POST", "/x.mp4", 1_000_000, false)
	f("HEAD", "HEAD", "/x.mp4", 1_000_000, false)
	f("peer", "GET", "/x.mp4", 1_000_000, true)
}

func serveTCP(t testing.TB, h http.Handler) (url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	var wg sync.WaitGroup
	wg.Go(func() { srv.Serve(l) }) //nolint:errcheck // returns when the server is closed
	t.Cleanup(func() {
		srv.Close()
		wg.Wait()
	})
	return "http://" + l.Addr().String()
}

// Pacing must keep the file inside a single io.LimitedReader, or package net cannot use sendfile.
func TestPaceKeepsSendfile(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "movie")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}
	out := &sendfileRecorder{header: http.Header{}}
	h := wrapFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(1<<20))
		if n, err := io.CopyN(w, f, 1<<20); n != 1<<20 || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
	}, Options{DownloadRate: 8e12, DownloadBurst: 100 << 10})
	req, _ := http.NewRequest("GET", "/movie.mp4", nil)
	h.ServeHTTP(out, req)
	if out.bytes != 1<<20 || out.writes != 0 || out.pieces < 10 || out.largest > 100<<10 {
		t.Errorf("%+v", *out)
	}
}

// A body that arrives in many calls of ReadFrom, as a spliced one does, gets the whole burst and then the rate.
func TestPaceShortReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const part, burst, perSecond = 1000, 500_000, 100_000
		const size = burst + 10*perSecond
		h := wrapFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", strconv.Itoa(size))
			for sent, start := part, time.Now(); sent <= size; sent += part {
				_, err := w.(io.ReaderFrom).ReadFrom(bytes.NewReader(make([]byte, part)))
				proxytest.Must(t, err)
				want := time.Duration(max(sent-burst, 0)) * time.Second / perSecond
				if took := time.Since(start); (took - want).Abs() > 2*paceInterval {
					t.Fatalf("%d bytes in %v, want %v", sent, took, want)
				}
			}
		}, Options{DownloadRate: 8 * perSecond, DownloadBurst: burst})
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/movie.mp4", nil))
	})
}

// A sendfileRecorder is an http.ResponseWriter that counts calls of Write and ReadFrom.
type sendfileRecorder struct {
	header         http.Header
	pieces, writes int
	bytes, largest int64
}

func (f *sendfileRecorder) Header() http.Header { return f.header }
func (f *sendfileRecorder) WriteHeader(int)     {}
func (f *sendfileRecorder) Write(b []byte) (int, error) {
	f.writes++
	return len(b), nil
}
func (f *sendfileRecorder) ReadFrom(r io.Reader) (int64, error) {
	limit := r.(*io.LimitedReader)
	n, err := io.CopyN(io.Discard, limit.R.(*os.File), limit.N)
	f.pieces++
	f.bytes += n
	f.largest = max(f.largest, n)
	return n, err
}
