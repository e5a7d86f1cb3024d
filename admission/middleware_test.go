package admission

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/manifest"
)

const wrapMaster = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=7\nv/x.m3u8\n"

// The middleware parses a playlist response only if it is complete and can be decoded.
func TestWrapParsesPlaylists(t *testing.T) {
	f := func(what string, want bool, method, path string, h http.HandlerFunc) {
		t.Helper()
		s := newStreamIndex()
		url := serveTCP(t, newMiddleware(handlerFunc{h}, &Options{}, s, neverPlaying))
		req, _ := http.NewRequest(method, url+path, nil)
		if res, err := http.DefaultClient.Do(req); err == nil {
			io.Copy(io.Discard, res.Body) //nolint:errcheck // some responses are aborted
			res.Body.Close()
		}
		http.DefaultClient.CloseIdleConnections()
		learned := func() bool { got := s.Lookup("/a/v/1.ts").Title; return got == "/a" }
		if want {
			proxytest.WaitFor(t, what+": learned", learned)
		} else if learned() {
			t.Errorf("%s: learned", what)
		}
	}
	answer := func(code int, body string, fields ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			for i := 0; i < len(fields); i += 2 {
				w.Header().Set(fields[i], fields[i+1])
			}
			w.WriteHeader(code)
			io.WriteString(w, body) //nolint:errcheck // the test checks what the client receives
		}
	}
	n := strconv.Itoa(len(wrapMaster))
	f("plain", true, "GET", "/a/m.m3u8", answer(200, wrapMaster))
	f("upper case", true, "GET", "/a/m.M3U8", answer(200, wrapMaster))
	f("with a length", true, "GET", "/a/m.m3u8", answer(200, wrapMaster, "Content-Length", n))
	f("identity", true, "GET", "/a/m.m3u8", answer(200, wrapMaster, "Content-Encoding", "identity"))
	f("in pieces", true, "GET", "/a/m.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, wrapMaster[:20])                  //nolint:errcheck // as above
		http.NewResponseController(w).Flush()               //nolint:errcheck // as above
		io.Copy(w, strings.NewReader(wrapMaster[20:30]))    //nolint:errcheck // as above
		io.CopyN(w, strings.NewReader(wrapMaster[30:]), 99) //nolint:errcheck // as above
	})
	f("by a range that is all", true, "GET", "/a/m.m3u8", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Range", "bytes=0-")
		http.ServeContent(w, r, "m.m3u8", time.Time{}, strings.NewReader(wrapMaster))
	})
	f("by another range", false, "GET", "/a/m.m3u8", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Range", "bytes=0-40")
		http.ServeContent(w, r, "m.m3u8", time.Time{}, strings.NewReader(wrapMaster+"# more"))
	})
	f("MPD", true, "GET", "/a/m.mpd",
		answer(200, "<MPD><Representation bandwidth='1'><BaseURL>v/x.mp4</BaseURL></Representation></MPD>"))
	f("segment", false, "GET", "/a/m.ts", answer(200, wrapMaster))
	f("not found", false, "GET", "/a/m.m3u8", answer(404, wrapMaster))
	f("encoded", false, "GET", "/a/m.m3u8", answer(200, wrapMaster, "Content-Encoding", "gzip"))
	f("HEAD", false, "HEAD", "/a/m.m3u8", answer(200, wrapMaster))
	f("POST", false, "POST", "/a/m.m3u8", answer(200, wrapMaster))
	long, tooLong := wrapMaster+strings.Repeat("#\n", smallPlaylist), wrapMaster+strings.Repeat("#", manifest.MaxSize)
	f("long", true, "GET", "/a/m.m3u8", answer(200, long))
	f("too long", false, "GET", "/a/m.m3u8", answer(200, tooLong))
	f("gzip", true, "GET", "/a/m.m3u8", answer(200, gzipped(wrapMaster), "Content-Encoding", "gzip"))
	f("long gzip", true, "GET", "/a/m.m3u8", answer(200, gzipped(long), "Content-Encoding", "gzip"))
	f("too long gzip", false, "GET", "/a/m.m3u8", answer(200, gzipped(tooLong), "Content-Encoding", "gzip"))
	f("too short", false, "GET", "/a/m.m3u8", answer(200, wrapMaster, "Content-Length", "1000"))
	f("cut", false, "GET", "/a/m.m3u8", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, wrapMaster) //nolint:errcheck // as above
		panic(http.ErrAbortHandler)
	})
}

// The token cookie is set on successful playlist and page responses, which are then marked private.
func TestWrapCookie(t *testing.T) {
	g := &credentials.Grant{Token: "a.b", Path: "/live"}
	f := func(what, path string, v proxy.Viewer, wantCookie bool, wantControl string, h http.HandlerFunc) {
		t.Helper()
		next := newMiddleware(handlerFunc{h}, &Options{TokenTransport: "cookie", Cookie: "tok"}, newStreamIndex(),
			neverPlaying)
		url := serveTCP(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), &v)))
		}))
		res, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		set, control := res.Header["Set-Cookie"], strings.Join(res.Header["Cache-Control"], "|")
		if (len(set) == 1 && set[0] == "tok=a.b; Path=/live; HttpOnly; SameSite=Lax") != wantCookie ||
			control != wantControl {
			t.Errorf("%s: Set-Cookie %q, Cache-Control %q", what, set, control)
		}
	}
	answer := func(code int, control string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			if control != "" {
				w.Header().Set("Cache-Control", control)
			}
			if code != 0 {
				w.WriteHeader(code)
			}
		}
	}
	v := proxy.Viewer{Grant: g}
	f("playlist", "/live/x.m3u8", v, true, "private", answer(200, ""))
	f("MPD, part", "/live/x.mpd", v, true, "max-age=3, private", answer(206, "max-age=3"))
	f("page, not modified", "/live/", v, true, "no-store", answer(304, "no-store"))
	f("nothing written", "/live/p.html", v, true, "private", answer(0, ""))
	f("early hints", "/live/p.html", v, true, "private", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusEarlyHints)
		if w.Header()["Set-Cookie"] != nil {
			t.Error("cookie set on an informational response")
		}
		w.Write(nil) //nolint:errcheck // empty body
	})
	f("not found", "/live/x.m3u8", v, false, "", answer(404, ""))
	f("elsewhere", "/live/x.m3u8", v, false, "", answer(302, ""))
	f("segment", "/live/x.ts", v, false, "", answer(200, ""))
	f("has it", "/live/x.m3u8", proxy.Viewer{Grant: g, Cookie: "tok=a.b"}, false, "", answer(200, ""))
	f("nobody", "/live/x.m3u8", proxy.Viewer{}, false, "", answer(200, ""))
}

func TestUnknownNeedIsNoHit(t *testing.T) {
	m := newMiddleware(&fakeFastHandler{}, &Options{}, newStreamIndex(), neverPlaying)
	const unknown responseNeeds = 1 << 20
	for needs, wantsHit := range map[responseNeeds]bool{0: true, needsPageSlot: true, unknown: false} {
		h := m.hit(&proxy.FastRequest{Path: "/a/x.ts", Viewer: &proxy.Viewer{}}, &responsePlan{needs: needs})
		if (h != nil) != wantsHit {
			t.Errorf("needs %b: hit %t", needs, h != nil)
		}
	}
}

// The fast path is declined for responses that need a cookie or pacing.
func TestWrapHit(t *testing.T) {
	hits := &fakeFastHandler{}
	g := &credentials.Grant{Token: "a.b", Path: "/live"}
	f := func(what string, o Options, p proxy.FastRequest, want bool) {
		t.Helper()
		hits.n = 0
		if p.Viewer == nil {
			p.Viewer = &proxy.Viewer{Grant: g}
		}
		h := newMiddleware(hits, &o, newStreamIndex(), neverPlaying).Hit(&p)
		if (h != nil) != want || (hits.n == 1) != want {
			t.Errorf("%s: hit %v, %d requests", what, h != nil, hits.n)
		}
	}
	with, pace := Options{TokenTransport: "cookie", Cookie: "tok"}, Options{DownloadRate: 1}
	f("playlist without a cookie", with, proxy.FastRequest{Path: "/a/x.m3u8"}, false)
	f("page without a cookie", with, proxy.FastRequest{Path: "/a/", Head: true}, false)
	f("playlist with a cookie", with, proxy.FastRequest{
		Path: "/a/x.m3u8", Viewer: &proxy.Viewer{Grant: g, Cookie: "tok=a.b"},
	}, true)
	f("segment", with, proxy.FastRequest{Path: "/a/x.ts"}, true)
	f("no cookies here", Options{}, proxy.FastRequest{Path: "/a/x.m3u8"}, true)
	f("download", pace, proxy.FastRequest{Path: "/a/x.mp4"}, false)
	f("what may be one", pace, proxy.FastRequest{Path: "/a/x"}, false)
	f("its header", pace, proxy.FastRequest{Path: "/a/x.mp4", Head: true}, true)
	f("a peer's", pace, proxy.FastRequest{Path: "/a/x.mp4", Viewer: &proxy.Viewer{Peer: true}}, true)
	f("segment, paced", pace, proxy.FastRequest{Path: "/a/x.m4s"}, true)
	f("playlist, paced", pace, proxy.FastRequest{Path: "/a/x.m3u8"}, true)
	if _, ok := newTestGate(t).Wrap(handlerFunc{}, nil).(proxy.FastHandler); ok {
		t.Error("a Hitter around none")
	}
}

// A manifest that the fast path serves describes its stream, although the request that has fetched it had no body.
func TestHitsAreSampled(t *testing.T) {
	const text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\nx.ts\n#EXT-X-ENDLIST\n"
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	io.WriteString(z, text)
	z.Close()
	f := func(header, body string, route proxy.Route, want bool) {
		t.Helper()
		hits, streams := &fakeFastHandler{}, newStreamIndex()
		m := newMiddleware(hits, &Options{}, streams, neverPlaying)
		for _, hit := range []proxy.FastResponse{
			{Header: []byte("HTTP/1.1 304 Not Modified\r\n\r\n")},
			{Header: []byte("HTTP/1.1 " + header + "\r\n\r\n"), Body: [][]byte{[]byte(body[:5]), []byte(body[5:])}},
		} {
			hits.hit = hit
			if m.Hit(&proxy.FastRequest{Path: "/a/x.m3u8", Viewer: &proxy.Viewer{Route: route}}) == nil {
				t.Errorf("%q is no hit", hit.Header)
			}
		}
		isDescribed := !reflect.ValueOf(streams.declared.Get("/a")).IsZero()
		if isIndexed := streams.Lookup("/a/x.ts").Manifest != ""; isIndexed != want || isDescribed != want {
			t.Errorf("%q: indexed %v, described %v, want %v", header, isIndexed, isDescribed, want)
		}
	}
	size := strconv.Itoa(len(text))
	f("200 OK", text, proxy.Route{}, true)
	f("200 OK\r\nContent-Encoding: gzip", compressed.String(), proxy.Route{}, true)
	f("206 Partial Content\r\nContent-Range: bytes 0-"+strconv.Itoa(len(text)-1)+"/"+size, text, proxy.Route{}, true)
	f("206 Partial Content\r\nContent-Range: bytes 0-44/"+size, text[:45], proxy.Route{}, false)
	f("404 Not Found", text, proxy.Route{}, false)
	f("200 OK", text, proxy.Route{Exists: true}, false) // the splitter describes its own streams
}

type fakeFastHandler struct {
	handlerFunc
	n   int
	hit proxy.FastResponse
}

func (h *fakeFastHandler) Hit(*proxy.FastRequest) *proxy.FastResponse {
	h.n++
	return &h.hit
}

func TestWrapRTSP(t *testing.T) {
	next := &proxytest.NextHandler{}
	_, c := proxytest.RTSPConn(t, "OPTIONS rtsp://edge/a RTSP/1.0\r\nCSeq: 1\r\n\r\n")
	newMiddleware(next, &Options{}, newStreamIndex(), neverPlaying).ServeRTSP(context.Background(), c)
	if got := next.RTSP(); len(got) != 1 {
		t.Errorf("passed on %q", got)
	}
}

// The ResponseWriter is wrapped only when necessary, and a wrapped one can still be hijacked.
func TestWrapWriters(t *testing.T) {
	f := func(path string, wantWrapped bool, o Options) {
		t.Helper()
		rec := httptest.NewRecorder()
		h := newMiddleware(handlerFunc{func(w http.ResponseWriter, _ *http.Request) {
			if _, ok := w.(*responseWriter); ok != wantWrapped {
				t.Errorf("%s: wrapped %v", path, ok)
			}
		}}, &o, newStreamIndex(), neverPlaying)
		h.ServeHTTP(rec, httptest.NewRequest("GET", path, nil))
	}
	f("/a/1.ts", false, Options{DownloadRate: 1, Cookie: "tok"})
	f("/a/x.js", false, Options{DownloadRate: 1, Cookie: "tok"})
	f("/a/x.html", false, Options{DownloadRate: 1, Cookie: "tok"})
	f("/a/x.mp4", false, Options{TokenTransport: "cookie", Cookie: "tok"})
	f("/a/x.mp4", true, Options{DownloadRate: 1})
	f("/a/x.m3u8", true, Options{})

	url := serveTCP(t, wrapFunc(func(w http.ResponseWriter, _ *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		const response = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi"
		io.WriteString(c, response) //nolint:errcheck // the test checks what the client receives
		c.Close()
	}, Options{DownloadRate: 1}))
	res, err := http.Get(url + "/a/x.mp4")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, err := io.ReadAll(res.Body); string(b) != "hi" || err != nil {
		t.Errorf("%q, %v", b, err)
	}
}

// scriptedHandler interprets the request body as a sequence of ResponseWriter operations.
func scriptedHandler(w http.ResponseWriter, r *http.Request) {
	b, _ := io.ReadAll(r.Body)
	next := func() int {
		if len(b) == 0 {
			return 0
		}
		x := b[0]
		b = b[1:]
		return int(x)
	}
	rc := http.NewResponseController(w)
	fill := bytes.Repeat([]byte("0123456789abcde\n"), 5000)
	h := w.Header()
	h.Set("Content-Type", []string{"video/mp4", "text/plain", "application/octet-stream"}[next()%3])
	left := len(fill) // stay within Content-Length; net/http handles an excess inconsistently
	if n := next(); n%2 == 0 {
		left = n * next()
		h.Set("Content-Length", strconv.Itoa(left))
	}
	if next()%4 == 0 {
		h.Set("Cache-Control", "max-age=3")
	}
	for len(b) > 0 {
		n := min(next()*next(), left)
		op := next() % 8
		if op <= 3 {
			left -= n
		}
		switch op {
		case 0:
			w.Write(fill[:n]) //nolint:errcheck // the test compares the responses
		case 1:
			io.Copy(w, io.LimitReader(bytes.NewReader(fill), int64(n))) //nolint:errcheck // as above
		case 2:
			io.CopyN(w, bytes.NewReader(fill), int64(n)) //nolint:errcheck // as above
		case 3:
			io.Copy(w, bytes.NewReader(fill[:n])) //nolint:errcheck // as above
		case 4:
			rc.SetWriteDeadline(time.Now().Add(time.Minute)) //nolint:errcheck // as above
		case 5:
			w.WriteHeader([]int{103, 200, 206, 304, 404, 500}[n%6])
		case 6:
			rc.Flush() //nolint:errcheck // as above
		case 7:
			h.Set("X-Field", strconv.Itoa(n))
		}
	}
}

// The client receives the same response with and without the middleware.
func FuzzWrapIsTransparent(f *testing.F) {
	h := wrapFunc(scriptedHandler, Options{DownloadRate: 1e13, DownloadBurst: 1000})
	bare, wrap := serveQuietly(f, http.HandlerFunc(scriptedHandler)), serveQuietly(f, h)
	tr := &http.Transport{DisableCompression: true}
	f.Cleanup(tr.CloseIdleConnections)
	ask := func(url string, body []byte) string {
		req, _ := http.NewRequest("GET", url, bytes.NewReader(body))
		res, err := tr.RoundTrip(req)
		if err != nil {
			return "no answer"
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		delete(res.Header, "Date")
		return fmt.Sprint(res.StatusCode, res.Header, res.TransferEncoding, res.ContentLength,
			res.Trailer, err, string(b))
	}
	f.Add(byte(0), []byte{0, 200, 200, 0, 200, 200, 0})
	f.Add(byte(1), []byte{0, 100, 100, 1, 50, 100, 2, 50, 100, 6})
	f.Add(byte(2), []byte{1, 1, 0, 200, 200, 6, 1, 1, 1, 20, 20, 3})
	f.Add(byte(3), []byte{2, 2, 250, 0, 1, 2, 5, 0, 0, 4, 2, 250, 0})
	f.Fuzz(func(t *testing.T, path byte, body []byte) {
		if len(body) > 200 {
			return
		}
		p := []string{"/a.mp4", "/a.m3u8", "/a", "/a.mpd", "/a.html"}[path%5]
		if got, want := ask(wrap+p, body), ask(bare+p, body); got != want {
			t.Errorf("%s, %v: %.300q (%d), want %.300q (%d)", p, body, got, len(got), want, len(want))
		}
	})
}

// serveQuietly is serveTCP for handlers that may panic, which net/http would otherwise log.
func serveQuietly(t testing.TB, h http.Handler) (url string) {
	t.Helper()
	return serveTCP(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil {
				panic(http.ErrAbortHandler)
			}
		}()
		h.ServeHTTP(w, r)
	}))
}

// Write errors reach the wrapped handler unchanged.
func TestWrapPassesErrors(t *testing.T) {
	broken := errors.New("broken")
	h := wrapFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		if n, err := w.Write(make([]byte, 1000)); n != 0 || err != broken {
			t.Errorf("Write = %d, %v", n, err)
		}
		if n, err := io.CopyN(w, bytes.NewReader(make([]byte, 1000)), 1000); n != 0 || err != broken {
			t.Errorf("CopyN = %d, %v", n, err)
		}
	}, Options{DownloadRate: 1e6})
	for _, p := range []string{"/a.mp4", "/a.m3u8", "/a"} {
		h.ServeHTTP(&brokenWriter{http.Header{}, broken}, httptest.NewRequest("GET", p, nil))
	}
}

type brokenWriter struct {
	header http.Header
	err    error
}

func (w *brokenWriter) Header() http.Header       { return w.header }
func (w *brokenWriter) WriteHeader(int)           {}
func (w *brokenWriter) Write([]byte) (int, error) { return 0, w.err }

// The middleware should add no measurable cost to a segment request.
func BenchmarkWrapPassthrough(b *testing.B) {
	next := &fakeFastHandler{handlerFunc: handlerFunc{func(http.ResponseWriter, *http.Request) {}}}
	w := newMiddleware(next, &Options{DownloadRate: 1e6, Cookie: "tok"}, newStreamIndex(), neverPlaying)
	v := &proxy.Viewer{Grant: &credentials.Grant{Token: "a.b", Path: "/live"}, Cookie: "tok=a.b"}
	req := httptest.NewRequest("GET", "/live/cam/segment-000123.ts", nil)
	req = req.WithContext(proxy.WithViewer(req.Context(), v))
	f := func(name string, h proxy.Handler) {
		b.Run("http="+name, func(b *testing.B) {
			rec := httptest.NewRecorder()
			b.ReportAllocs()
			for b.Loop() {
				h.ServeHTTP(rec, req)
			}
		})
	}
	f("bare", next)
	f("wrapped", w)
	hit := func(name, path string, h proxy.FastHandler) {
		p := &proxy.FastRequest{Path: path, Viewer: v}
		b.Run("hit="+name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				h.Hit(p)
			}
		})
	}
	hit("bare", "/live/cam/segment-000123.ts", next)
	hit("segment", "/live/cam/segment-000123.ts", w)
	hit("playlist", "/live/cam/index.m3u8", w)
}

// A playingFunc is a viewerTracker that takes no request for a page.
type playingFunc func(*proxy.Viewer) bool

func (f playingFunc) isPlaying(v *proxy.Viewer) bool { return f(v) }

func (playingFunc) beginPage(*proxy.Viewer) *pageRequest { return nil }

func (playingFunc) refusePost(http.ResponseWriter, *http.Request, *proxy.Refusal) {}

func (playingFunc) whepSessions() whepSessions { return whepSessions{} }

var neverPlaying = playingFunc(func(*proxy.Viewer) bool { return false })

func gzipped(text string) string {
	var b strings.Builder
	z := gzip.NewWriter(&b)
	io.WriteString(z, text) //nolint:errcheck // a Builder does not fail
	z.Close()
	return b.String()
}

// The origin stores its playlist compressed, and gives each session a folder of its own.
func TestCompressedPlaylistOfEachSession(t *testing.T) {
	s, session := newStreamIndex(), ""
	m := newMiddleware(handlerFunc{func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		io.WriteString(w, gzipped(strings.Replace(wrapMaster, "v/", session+"/", 1))) //nolint:errcheck // a recorder
	}}, &Options{TokenTransport: "query"}, s, neverPlaying)
	for _, session = range []string{"one", "two"} {
		v := &proxy.Viewer{Path: "/a/m.m3u8", Target: "/a/m.m3u8?token=t", Grant: &credentials.Grant{Token: "t"}}
		rec := httptest.NewRecorder()
		m.ServeHTTP(rec, httptest.NewRequestWithContext(proxy.WithViewer(t.Context(), v), "GET", v.Path, nil))
		if got := s.Lookup("/a/" + session + "/1.ts").Title; got != "/a" {
			t.Errorf("session %s is in the stream %s", session, got)
		}
		if !strings.Contains(rec.Body.String(), session+"/x.m3u8?token=t") || rec.Header()["Content-Encoding"] != nil {
			t.Errorf("got %q with %v", rec.Body, rec.Header())
		}
	}
}

func newStreamIndex() *proxiedStreams { return newProxiedStreams(manifest.NewIndex()) }
