package cache

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A badCase is an answer of an origin, and what is right then.
type malformedCase struct {
	path, ranges string
	stalls       bool // the origin stops to speak, and the edge has to notice
	origin       func(net.Conn)
	// right tells whether the viewer has got what he should.
	isCorrect func(response) bool
	// is says what that is.
	want string
}

// cut reports whether the edge has broken an answer off, be it before its first byte. A
// viewer who lost his patience was not told anything.
func (a response) isTruncated() bool {
	return a.err != nil && !errors.Is(a.err, context.DeadlineExceeded) && (a.status == http.StatusOK || a.status == 0)
}

func (a response) hasStatus(code int) bool { return a.err == nil && a.status == code }

func isBadGateway(a response) bool { return a.hasStatus(http.StatusBadGateway) }

// lame are answers that cannot be right as they stand, whatever they were meant to be. The
// viewer learns that it is not his fault (502, 504: RFC 9110 §15.6.3, §15.6.5), or, if he
// has got some of it already, by a connection that ends too early (RFC 9112 §8).
var malformedCases = []malformedCase{
	{path: "/long.ts", origin: respond(cacheableHeader+"\nContent-Length: 1000", "half of it"), // closed then
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "cut off, or 502: it is less than it says"},
	{path: "/chunk.ts", origin: respond(cacheableHeader+"\nTransfer-Encoding: chunked", "5\r\nwhole\r\n"), // no last chunk
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "cut off, or 502: it has no end"},
	{path: "/chunks.ts", origin: respond(cacheableHeader+"\nTransfer-Encoding: chunked", "5\r\nwhole\r\nbanana\r\n"),
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "cut off, or 502: a chunk has no size"},
	{path: "/lengths.ts", origin: respond(cacheableHeader+"\nContent-Length: 5\nContent-Length: 10", "0123456789"),
		isCorrect: isBadGateway, want: "502: nobody knows where it ends (RFC 9112 §6.3)"},
	{path: "/partial.ts", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: max-age=3600\nEtag: \"bad\"\nContent-Range: bytes 0-4/1000\nContent-Length: 5", "piece"),
		isCorrect: isBadGateway, want: "502: nobody asked for a range, and a piece must never pass for the whole (RFC 9110 §15.3.7)"},
	{path: "/banana.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: max-age=3600\nEtag: \"bad\"\nContent-Range: bytes banana\nContent-Length: 100", strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: nobody knows which bytes these are"},
	{path: "/backwards.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: max-age=3600\nEtag: \"bad\"\nContent-Range: bytes 900-100/1000\nContent-Length: 100", strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: there is no such range"},
	{path: "/elsewhere.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: max-age=3600\nEtag: \"bad\"\nContent-Range: bytes 500-599/1000\nContent-Length: 100", strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: these are not the bytes that were asked for"},
	{path: "/unasked.ts", origin: respond("HTTP/1.1 304 Not Modified\nEtag: \"bad\"", ""),
		isCorrect: isBadGateway, want: "502: nothing was there that could be as it was"},
	{path: "/endless.ts", origin: writeInfiniteHeader,
		isCorrect: isBadGateway, want: "502: a header that is too long to be one"},
	{path: "/nothing.ts", origin: func(net.Conn) {},
		isCorrect: isBadGateway, want: "502: no answer at all"},
	{path: "/noise.ts", origin: respond("SSH-2.0-OpenSSH_9.2", ""),
		isCorrect: isBadGateway, want: "502: that is not HTTP"},
	{path: "/silent.ts", stalls: true, origin: stall,
		isCorrect: func(a response) bool { return a.hasStatus(http.StatusGatewayTimeout) },
		want:      "504: the origin says nothing for -cache.timeout"},
	{path: "/stalled.ts", stalls: true, origin: func(c net.Conn) {
		respond(cacheableHeader+"\nContent-Length: 100000", strings.Repeat("x", 50000))(c)
		stall(c)
	}, isCorrect: func(a response) bool { return a.isTruncated() || a.hasStatus(http.StatusGatewayTimeout) },
		want: "cut off, or 504: the origin says no more for -cache.timeout"},
}

// endlessBytes is what origins were let say in headers that never end.
var infiniteHeaderBytes atomic.Int64

func writeInfiniteHeader(c net.Conn) {
	line := "X-Filler: " + strings.Repeat("y", 1000) + "\r\n"
	n, err := io.WriteString(c, "HTTP/1.1 200 OK\r\nCache-Control: max-age=3600\r\n")
	for err == nil {
		infiniteHeaderBytes.Add(int64(n))
		n, err = io.WriteString(c, line)
	}
}

// TestCacheBarsLameOrigins: an origin that answers what cannot be. The viewer is told, soon,
// and nothing of it is stored: whoever comes next has the origin asked again.
func TestMalformedResponsesAreNotStored(t *testing.T) {
	t.Parallel()
	responses := map[string]func(net.Conn){}
	for _, c := range malformedCases {
		responses[c.path] = c.origin
	}
	origin := startRawOrigin(t, responses)
	longTimeout := startCache(t, origin.url(), "-cache.memory", "64MiB", "-cache.timeout", "5m")
	shortTimeout := startCache(t, origin.url(), "-cache.memory", "64MiB", "-cache.timeout", "2s")
	for _, c := range malformedCases {
		e := longTimeout
		if c.stalls {
			e = shortTimeout
		}
		t.Run(strings.Trim(c.path, "/"), func(t *testing.T) {
			requests := 0
			for range 2 {
				var headers []string
				if c.ranges != "" {
					headers = []string{"Range", c.ranges}
				}
				a := e.get(t.Context(), c.path, headers...)
				t.Logf("%d, %d bytes, %v, after %v", a.status, len(a.body), a.err, time.Since(a.start).Round(time.Millisecond))
				if !c.isCorrect(a) {
					t.Errorf("%d with %q…, %v; right is: %s", a.status, a.body[:min(20, len(a.body))], a.err, c.want)
				}
				if a.isHit() && *serverUnderTest == "weir" {
					t.Errorf("%q: a hit", a.header["Cache-Status"])
				}
				proxytest.WaitFor(t, "a request at the origin", func() bool { return origin.requests(c.path) > requests })
				requests = origin.requests(c.path)
			}
		})
	}
	if n := infiniteHeaderBytes.Load(); n > 32<<20 {
		t.Errorf("%d MB of header were read", n>>20)
	}
}

// TestCacheBarsSmuggledAnswer: what an origin sends behind the end of an answer belongs
// to no answer. The one before it is whole (RFC 9112 §6.3) and may well be stored: who says
// five bytes and sends five more has said five. It comes in one piece, and the connection
// is given up before the next request: what an origin sends when there is another request
// on it, nobody can tell from the answer to that (net/http looks for it as soon as the
// connection is idle).
func TestSmuggledResponseIsDiscarded(t *testing.T) {
	t.Parallel()
	dropped := make(chan struct{}, 10)
	more := strings.ReplaceAll(cacheableHeader, "\n", "\r\n") + "\r\nContent-Length: 6\r\n\r\npoison"
	origin := startRawOrigin(t, map[string]func(net.Conn){
		"/short.ts": func(c net.Conn) {
			respond(cacheableHeader+"\nContent-Length: 5", "whole"+more)(c)
			stall(c) // the connection stays, and looks like a good one
			dropped <- struct{}{}
		},
		"/next.ts": respond(cacheableHeader+"\nContent-Length: 4", "next"),
	})
	e := startCache(t, origin.url(), "-cache.memory", "64MiB")
	for range 5 {
		e.get(t.Context(), "/short.ts", "Cache-Control", "no-cache").want(t, "short", http.StatusOK, []byte("whole"))
		select {
		case <-dropped:
		case <-time.After(proxytest.Timeout):
			t.Fatal("the connection is kept")
		}
		e.get(t.Context(), "/next.ts", "Cache-Control", "no-cache").want(t, "next", http.StatusOK, []byte("next"))
	}
}

// TestCacheBarsHeaderInjection: a CR, LF or NUL in a field is refused, or made a
// blank (RFC 9110 §5.5): never is it passed on for somebody else to read as the end
// of a line. It is looked for in the answer as it stands on the wire.
func TestHeaderInjectionIsNotForwarded(t *testing.T) {
	t.Parallel()
	bad := map[string]string{
		"/cr.ts":   "X-Bad: a\rX-Evil: 1",
		"/nul.ts":  "X-Bad: a\x00b",
		"/name.ts": "X-\x00Evil: 1",
		"/tail.ts": "X-Bad: a\r\rX-Evil: 1",
	}
	responses := map[string]func(net.Conn){}
	for path, header := range bad {
		responses[path] = func(c net.Conn) {
			head := strings.ReplaceAll(cacheableHeader, "\n", "\r\n") + "\r\n" + header + "\r\nContent-Length: 5\r\n\r\n"
			io.WriteString(c, head+"whole") //nolint:errcheck // the viewer says it
		}
	}
	origin := startRawOrigin(t, responses)
	e := startCache(t, origin.url(), "-cache.memory", "64MiB")
	for path := range bad {
		for _, when := range []string{"", " again"} {
			head := rawHeader(t, strings.TrimPrefix(e.url, "http://"), path)
			t.Logf("%s%s: %q", path, when, head)
			if !strings.HasPrefix(head, "HTTP/1.1 50") && !strings.HasPrefix(head, "HTTP/1.1 200 ") {
				t.Errorf("%s%s: %q, want 502, or 200 without what is bad", path, when, head)
			}
			if plain := strings.ReplaceAll(head, "\r\n", ""); strings.ContainsAny(plain, "\r\n\x00") || strings.Contains(head, "\nX-Evil") {
				t.Errorf("%s%s: it is passed on: %q", path, when, head)
			}
		}
	}
}

// rawHead returns the header of an answer, byte by byte as it comes.
func rawHeader(t testing.TB, addr, path string) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	proxytest.Must(t, err)
	defer c.Close()
	proxytest.Must(t, c.SetDeadline(time.Now().Add(proxytest.Timeout)))
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: edge\r\nConnection: close\r\n\r\n", path)
	all, err := io.ReadAll(c)
	proxytest.Must(t, err)
	head, _, _ := bytes.Cut(all, []byte("\r\n\r\n"))
	return string(head)
}

// TestCacheBarsRedirect: a redirect is the viewer's to follow. Without a lifetime of
// its own it is not stored either (RFC 9110 §15.4.3).
func TestRedirectIsNotFollowed(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/there.ts" {
			t.Error("the edge has followed")
		}
		w.Header().Set("Location", map[string]string{"/near.ts": "/there.ts", "/far.ts": "http://elsewhere.invalid/x?y"}[r.URL.Path])
		w.WriteHeader(http.StatusFound)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	f := func(path, want string) {
		t.Helper()
		for n := range 2 {
			a := e.get(t.Context(), path)
			if !a.hasStatus(http.StatusFound) || a.header.Get("Location") != want {
				t.Errorf("%s: %d, %v, Location %q, want 302 to %q", path, a.status, a.err, a.header.Get("Location"), want)
			}
			origin.WantRequests(t, path, n+1)
		}
	}
	f("/near.ts", "/there.ts")
	f("/far.ts", "http://elsewhere.invalid/x?y")
}

// TestCacheBarsGzipBomb: what is encoded passes as it is. It is a good answer, and may be
// stored; but it is never decoded, so that its size is what came over the wire.
func TestGzipBombIsNotDecoded(t *testing.T) {
	t.Parallel()
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	_, err := io.CopyN(z, zeros{}, 16<<20)
	proxytest.Must(t, err)
	proxytest.Must(t, z.Close())
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set("Content-Type", "application/dash+xml") // which the edge would like to read
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Vary", "Accept-Encoding")
		w.Write(bomb.Bytes()) //nolint:errcheck // the viewer says it
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	f := func(headers ...string) {
		t.Helper()
		a := e.get(t.Context(), "/bomb.mpd", headers...)
		a.want(t, "the bomb", http.StatusOK, bomb.Bytes())
		if got := a.header.Get("Content-Encoding"); got != "gzip" {
			t.Errorf("Content-Encoding: %q, want gzip", got)
		}
	}
	f("Accept-Encoding", "gzip")
	f("Accept-Encoding", "gzip")
	f() // not asked for, and the origin sends it all the same
}

// zeros are without end.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
