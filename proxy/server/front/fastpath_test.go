package front

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// An echoHandler responds with a description of the request. All but a few paths are hits.
type echoHandler struct {
	fakeHandler
	size int // minimum body size

	hits, done atomic.Int64 // fast-path responses, and their body bytes sent
}

// Hit implements proxy.FastHandler.
func (e *echoHandler) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	switch {
	case strings.Contains(p.Path, "miss"), p.Path == "/hijack", p.Path == "/unread", p.Path == "/later":
		return nil
	}
	e.hits.Add(1)
	body := e.body(p.Head, p.Host, p.Path, p.Query, p.Viewer)
	h := &proxy.FastResponse{Done: func(n int64) { e.done.Add(n) }}
	h.Header = fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\nContent-Type: text/plain\r\n\r\n", len(body))
	if !p.Head {
		h.Body = net.Buffers{[]byte(body[:1]), nil, []byte(body[1:])}
	}
	return h
}

func (e *echoHandler) body(head bool, host, path, query string, v *proxy.Viewer) string {
	s := fmt.Sprintf("%v %s %s %q %+v\n", head, host, path, query, *v)
	return s + strings.Repeat("x", max(0, e.size-len(s)))
}

func (e *echoHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v := proxy.ViewerFrom(r.Context())
	var body string
	if r.URL.Path == "/later" {
		advanceClock(time.Second)
	}
	switch {
	case r.URL.Path == "/hijack":
		echoHijacked(w, e.body(false, r.Host, r.URL.Path, r.URL.RawQuery, v))
		return
	case r.URL.Path == "/unread":
		body = "read nothing"
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		body = e.body(r.Method == http.MethodHead, r.Host, r.URL.Path, r.URL.RawQuery, v)
	default:
		read := make(chan string) // read on another goroutine, as http.Transport does
		go func() {
			b, err := io.ReadAll(r.Body)
			read <- fmt.Sprintf("%s %q %v", r.Method, b, err)
		}()
		body = <-read
	}
	w.Header()["Date"] = nil
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Header().Set("Content-Type", "text/plain")
	io.WriteString(w, body) //nolint:errcheck
}

// echoHijacked hijacks the connection and echoes its input.
func echoHijacked(w http.ResponseWriter, first string) {
	c, rw, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer c.Close()
	io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\n\r\n"+first) //nolint:errcheck
	io.Copy(c, rw)                                                      //nolint:errcheck
}

// A nonHitter hides the Hit method, which disables the fast path.
type nonHitter struct{ *echoHandler }

func (nonHitter) Hit() {}

// exchange sends each chunk after the server has finished with the previous one, and returns all output. It must run in
// a synctest bubble.
func (d *testFront) exchange(t *testing.T, chunks ...string) string {
	t.Helper()
	c, err := d.dialHTTP()
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	var wg sync.WaitGroup
	wg.Go(func() { io.Copy(&got, c) }) //nolint:errcheck // the output is checked
	for _, p := range chunks {
		if p == "" { // a pipe would deliver an empty read
			continue
		}
		if _, err := io.WriteString(c, p); err != nil {
			break
		}
		synctest.Wait()
	}
	c.Close()
	wg.Wait()
	synctest.Wait()
	return fieldLines.ReplaceAllStringFunc(dateHeader.ReplaceAllString(got.String(), ""), func(lines string) string {
		return strings.Join(slices.Sorted(strings.Lines(lines)), "")
	})
}

var (
	dateHeader = regexp.MustCompile("Date: .*GMT\r\n")
	fieldLines = regexp.MustCompile("(?m)(^[A-Za-z-]+: .*\r\n)+")
)

// compareWithNetHTTP runs one front with the fast path and one without. The function passed to test sends chunks to
// both, checks that the output is equal, and returns it with the number of fast-path responses.
func compareWithNetHTTP(t *testing.T, test func(same func(chunks ...string) (responses string, hits int))) {
	synctest.Test(t, func(t *testing.T) {
		e := &echoHandler{}
		withHits, without := startFrontOnPipes(t, fakeHandler{}, withHandler(e)),
			startFrontOnPipes(t, fakeHandler{}, withHandler(nonHitter{e}))
		test(func(chunks ...string) (string, int) {
			e.hits.Store(0)
			fast := withHits.exchange(t, chunks...)
			hits := int(e.hits.Load())
			if slow := without.exchange(t, chunks...); fast != slow {
				t.Errorf("%.200q\nfast: %.400q\n slow: %.400q", chunks, fast, slow)
			}
			if q, s := withHits.gate.Count(), without.gate.Count(); q != s {
				t.Fatalf("%.200q: gate calls: %+v with fast-path responses, %+v without", chunks, q, s)
			}
			if q, s := withHits.http.out.Load(), without.http.out.Load(); q != s {
				t.Fatalf("%.200q: %d bytes counted with fast-path responses, %d without", chunks, q, s)
			}
			return fast, hits
		})
	})
}

func withHandler(h proxy.Handler) func(*Config) { return func(c *Config) { c.Handler = h } }

// httpRequest formats an HTTP/1.1 request.
func httpRequest(line string, headers ...string) string {
	return message(append([]string{line + " HTTP/1.1", "Host: edge"}, headers...)...)
}

// This test lists which requests take the fast path. Each is sent second, because the first request always goes to
// net/http, and is followed by a fast-path request.
func TestFastPathMatchesNetHTTP(t *testing.T) {
	compareWithNetHTTP(t, func(same func(...string) (string, int)) {
		f := func(want int, request string) {
			t.Helper()
			if s, hits := same(get, request, get); hits != want {
				t.Errorf("%.200q: %d fast-path responses, want %d; got %.300q", request, hits, want, s)
			}
		}
		f(2, get)
		f(2, httpRequest("GET /"))
		f(2, httpRequest("HEAD /a/b.ts?x=1&y=%2f"))
		f(2, httpRequest("GET /a/"))
		f(2, httpRequest("GET /a//b/./c//"))
		f(2, httpRequest("GET //a"))
		f(2, httpRequest("GET /a%2Fb"))
		f(2, httpRequest("GET /.hidden/..a"))
		f(2, httpRequest("GET /a\"b<>|^"))
		f(2, httpRequest("GET /door%20cam/%C3%A4/?"))
		f(2, httpRequest("GET /a??b?c"))
		f(2, httpRequest("GET /a", "User-Agent: VLC/3 ", "authorization:Bearer abc", "Accept: */*", "X-Empty:",
			"Cookie: a=b; c=d"))
		f(2, httpRequest("GET /a", "connection: Keep-Alive", "Keep-Alive: 300", "X-Utf8: ä"))
		f(2, get+get[:0])
		f(2, httpRequest("GET /a", "X: "+strings.Repeat("y", 3900)))
		f(3, get+get)
		f(4, get+httpRequest("HEAD /x")+get)
		f(2, httpRequest("GET /miss")+get)
		f(3, get+httpRequest("GET /miss")+get)

		// These go to ServeHTTP, and only the next request is a hit.
		f(1, httpRequest("GET /miss"))
		f(2, httpRequest("GET /a?b\"c"))
		f(1, httpRequest("GET /%2e%2e/a"))
		f(1, httpRequest("GET /a%2f..%2fb"))
		f(1, httpRequest("GET /a%5cb"))
		f(1, httpRequest("GET /a/../b"))
		f(1, httpRequest("GET /a#b"))
		f(1, httpRequest("GET /a?b#c"))
		f(1, httpRequest("GET http://edge/a"))
		f(1, httpRequest("GET http:a"))
		f(1, httpRequest("OPTIONS *"))
		f(1, httpRequest("OPTIONS /a"))
		f(1, httpRequest("CONNECT edge:1"))
		f(1, httpRequest("DELETE /a"))
		f(1, httpRequest("POST /a", "Content-Length: 0"))
		for _, header := range []string{"Range: bytes=0-", "If-None-Match: *", "if-modified-since: x",
			"Cache-Control: no-cache", "TE: trailers", "Via: 1.1 x"} {
			f(2, httpRequest("GET /a", header))
		}
		for _, header := range []string{"IF-RANGE: x", "pragma: x", "Content-Length: 0", "Trailer: X",
			"Max-Forwards: 1", "Weir-Peer: x",
			"HTTP2-Settings: x", "Proxy-Connection: keep-alive", "Proxy-Authorization: x", "Connection: keep-alive, x",
			"Connection: x",
			"Connection:", "Upgrade: x", "Tab:\tx", "X: a\tb", "X: a\r\n folded", "X: a\r\n\tfolded",
			"Authorization: a\r\nAuthorization: b",
			"User-Agent:\r\nUser-Agent: b"} {
			f(1, httpRequest("GET /a", header))
		}
		f(1, strings.ReplaceAll(get, "\r\n", "\n"))
		f(1, strings.Replace(get, "\r\n\r\n", "\r\n\n", 1))
		f(1, "GET /a HTTP/1.1\nHost: edge\r\n\r\n")
		f(1, "GET /a HTTP/1.0\r\nHost: edge\r\nConnection: keep-alive\r\n\r\n")
		f(1, "GET /a HTTP/1.1\r\nHost: edge_1.x:80%\r\n\r\n")
		f(1, "GET /a HTTP/1.1\r\nHost:\r\n\r\n")
		f(1, httpRequest("GET /"+strings.Repeat("x", 1023)+"/"))
		f(1, httpRequest("GET /a", "X: "+strings.Repeat("y", 5000)))

		// These close the connection, or disable the fast path because net/http reads ahead.
		for _, line := range []string{
			"GET /a%", "GET /a%zz", "GET /a b", "GET  /a", "GET a", "GET", "GET /a\x00", "G\x01T /a", "get /a\r",
		} {
			f(0, line+" HTTP/1.1\r\nHost: edge\r\n\r\n")
		}
		for _, header := range []string{"Connection: close", "Host: edge", "Host: other", "X", ": x", "X : y",
			"X: a\x00", "X: a\x7f", " X: y",
			"X: a\r b", "X\xff: a", "Content-Length: x", "Content-Length: 5", "Transfer-Encoding: chunked",
			"Transfer-Encoding: x", "Expect: x", "\rX: y"} {
			f(0, httpRequest("GET /a", header))
		}
		f(0, "\r\n"+get)
		f(0, "GET /a HTTP/1.1\r\n\r\n")
		f(0, "GET /a HTTP/1.1\r\nX: y\r\n\r\n")
		f(0, "GET /a HTTP/1.1\r\nHost: ed ge\r\n\r\n")
		f(0, "GET /a HTTP/2.0\r\nHost: edge\r\n\r\n")
		f(0, "GET /a HTTP/1.10\r\nHost: edge\r\n\r\n")
		f(0, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
		f(0, httpRequest("GET /a", strings.Repeat("X: y\r\n", 20000)+"X: y"))
		f(0, strings.Repeat("x", 100<<10))
		f(0, httpRequest("POST /a", "Content-Length: 5")+"hello")
		f(0, httpRequest("POST /a", "Content-Length: 60")+get+get) // a body that looks like requests
		f(0, httpRequest("POST /a", "Transfer-Encoding: chunked")+"5\r\nhello\r\n0\r\n\r\n")
		f(0, httpRequest("GET /hijack", "Upgrade: x", "Connection: upgrade")+get)
	})
}

// A request gets the same response wherever it is split, and the fast path resumes unless net/http has read ahead.
func TestFastPathSplitRequests(t *testing.T) {
	compareWithNetHTTP(t, func(same func(...string) (string, int)) {
		f := func(request string, want int) {
			t.Helper()
			for i := 1; i < len(request); i++ {
				if s, hits := same(get, request[:i], request[i:], get); hits != want {
					t.Errorf("%q and %q: %d fast-path responses, want %d; got %.300q", request[:i],
						request[i:], hits, want, s)
				}
				same(request[:i], request[i:], get, get, request[:i], request[i:])
			}
		}
		f(httpRequest("GET /a", "User-Agent: x"), 1)
		f(httpRequest("HEAD /miss"), 1)
		f("GET /a HTTP/1.1\nHost: edge\n\n", 1)
		f(httpRequest("GET /a", "X: y\n\nz"), 0)
		f(httpRequest("POST /a", "Content-Length: 5")+"hello", 0)
		// Split a pipelined request, too.
		for i, two := 1, get+httpRequest("GET /b"); i < len(two); i++ {
			same(get, two[:i], two[i:], get)
			same(two[:i], two[i:], get)
		}
		// Send one byte at a time.
		bytewise := append([]string{get},
			strings.Split(httpRequest("GET /b")+httpRequest("POST /c", "Content-Length: 2")+"hi"+get, "")...)
		same(append(bytewise, get)...)
	})
}

// A connection can switch between the two paths at every request.
func TestFastPathAlternatesWithNetHTTP(t *testing.T) {
	miss, later, post := httpRequest("GET /miss"), httpRequest("GET /later"),
		httpRequest("POST /a", "Content-Length: 5")
	compareWithNetHTTP(t, func(same func(...string) (string, int)) {
		f := func(want int, chunks ...string) {
			t.Helper()
			if s, hits := same(chunks...); hits != want {
				t.Errorf("%.60q: %d fast-path responses, want %d; got %.300q", chunks, hits, want, s)
			}
		}
		f(0)
		f(0, get)
		f(0, get+get+get)
		f(0, "GET")
		f(4, get, get, miss, get, miss, miss, get, httpRequest("HEAD /a"))
		f(2, get, get, get, post, "hello", get, get)
		f(1, get, get, httpRequest("POST /unread", "Content-Length: 5"), "hello", get)
		f(1, get, get, httpRequest("POST /unread", "Content-Length: 999999"), get, get)
		f(1, get, get, httpRequest("POST /a", "Content-Length: 5", "Expect: 100-continue"), "hello", get)
		f(1, get, get, httpRequest("POST /unread", "Content-Length: 5", "Expect: 100-continue"), get)
		f(1, get, get, httpRequest("GET /hijack"), "hello", get, get)
		f(0, httpRequest("GET /hijack"), get, get)
		f(1, httpRequest("POST /a", "Content-Length: 0"), "\r\n"+get, get)
		// While a handler runs, net/http reads one byte of the next request.
		f(1, later, get, get)
		f(1, get, later, get, later, get, get)
		f(1, get, later, "G", get[1:], get)
		f(1, get, later, "X"+get, get) // the method is XGET
		f(0, get, later, "\r\n"+get, get)
		f(0, get, later, get+get, get)
		f(0, get, httpRequest("POST /later", "Content-Length: 5"), "hello", get, get)
		f(0, get, httpRequest("POST /later", "Content-Length: 5"), "h", "e", "llo", get, get)
		f(2, get, get, get+"GE", "T /a HTTP/1.1\r\nHost: edge\r\n\r\n"+miss, get)
	})
}

func TestWhichExtendedRequestsAreHits(t *testing.T) {
	isHit := func(header string) bool {
		f, x := &Front{cfg: Config{Gate: proxy.Open}, fastHandler: &echoHandler{}}, &exchange{}
		if x.parse([]byte(httpRequest("GET /a", header))) == 0 {
			return false
		}
		x.viewer = f.newViewer(x, x.method())
		return f.findHit(t.Context(), x, nil) != nil
	}
	for _, header := range []string{
		"If-None-Match: *", "if-modified-since: x", "Range: bytes=0-", "Cache-Control: no-cache", "Via: 1.1 cdn",
		"TE: trailers",
	} {
		if !isHit(header) {
			t.Errorf("%q is no hit", header)
		}
	}
	for _, header := range []string{
		"If-Match: *", "If-Range: x", "If-None-Match:", "Range: bytes=0-\r\nRange: bytes=1-", "TE: gzip",
		"Via: 1.1 weir-abc, 1.1 cdn",
	} {
		if isHit(header) {
			t.Errorf("%q is a hit", header)
		}
	}
}
