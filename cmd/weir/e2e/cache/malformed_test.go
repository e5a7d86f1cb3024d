//go:build e2e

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

// A malformedCase is an invalid origin response and the edge's expected reaction.
type malformedCase struct {
	path, ranges string
	stalls       bool // the origin stops sending, so the edge must time out
	origin       func(net.Conn)
	// isCorrect reports whether the client got an acceptable response.
	isCorrect func(response) bool
	// want describes that response.
	want string
}

// isTruncated reports whether the edge aborted the response, possibly before its first byte. A client timeout does not
// count.
func (a response) isTruncated() bool {
	return a.err != nil && !errors.Is(a.err, context.DeadlineExceeded) && (a.status == http.StatusOK || a.status == 0)
}

func (a response) hasStatus(code int) bool { return a.err == nil && a.status == code }

func isBadGateway(a response) bool { return a.hasStatus(http.StatusBadGateway) }

// malformedCases are responses that are invalid under any reading. The client must get 502 or 504 (RFC 9110 §15.6.3,
// §15.6.5) or, if part of the body was already sent, a prematurely closed connection (RFC 9112 §8).
var malformedCases = []malformedCase{
	{path: "/long.ts", origin: respond(cacheableHeader+"\nContent-Length: 1000", "half of it"), // then closes
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "truncated or 502: the body is shorter than Content-Length"},
	// no terminating chunk
	{path: "/chunk.ts", origin: respond(cacheableHeader+"\nTransfer-Encoding: chunked", "5\r\nwhole\r\n"),
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "truncated or 502: the terminating chunk is missing"},
	{path: "/chunks.ts", origin: respond(cacheableHeader+"\nTransfer-Encoding: chunked", "5\r\nwhole\r\nbanana\r\n"),
		isCorrect: func(a response) bool { return a.isTruncated() || isBadGateway(a) },
		want:      "truncated or 502: invalid chunk size"},
	{path: "/lengths.ts", origin: respond(cacheableHeader+"\nContent-Length: 5\nContent-Length: 10", "0123456789"),
		isCorrect: isBadGateway, want: "502: conflicting Content-Length (RFC 9112 §6.3)"},
	{path: "/partial.ts", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: max-age=3600\nEtag: "+
		"\"bad\"\nContent-Range: bytes 0-4/1000\nContent-Length: 5", "piece"),
		isCorrect: isBadGateway,
		want:      "502: a 206 without a range request must not pass as complete (RFC 9110 §15.3.7)"},
	{path: "/banana.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: "+
		"max-age=3600\nEtag: \"bad\"\nContent-Range: bytes banana\nContent-Length: 100", strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: invalid Content-Range"},
	{path: "/backwards.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: "+
		"max-age=3600\nEtag: \"bad\"\nContent-Range: bytes 900-100/1000\nContent-Length: 100",
		strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: the range ends before it starts"},
	{path: "/elsewhere.ts", ranges: "bytes=0-99", origin: respond("HTTP/1.1 206 Partial Content\nCache-Control: "+
		"max-age=3600\nEtag: \"bad\"\nContent-Range: bytes 500-599/1000\nContent-Length: 100",
		strings.Repeat("x", 100)),
		isCorrect: isBadGateway, want: "502: not the requested range"},
	{path: "/unasked.ts", origin: respond("HTTP/1.1 304 Not Modified\nEtag: \"bad\"", ""),
		isCorrect: isBadGateway, want: "502: 304 in response to an unconditional request"},
	{path: "/endless.ts", origin: writeInfiniteHeader,
		isCorrect: isBadGateway, want: "502: the header section is too large"},
	{path: "/nothing.ts", origin: func(net.Conn) {},
		isCorrect: isBadGateway, want: "502: no response"},
	{path: "/noise.ts", origin: respond("SSH-2.0-OpenSSH_9.2", ""),
		isCorrect: isBadGateway, want: "502: that is not HTTP"},
	{path: "/silent.ts", stalls: true, origin: stall,
		isCorrect: func(a response) bool { return a.hasStatus(http.StatusGatewayTimeout) },
		want:      "504: no response within -cache.timeout"},
	{path: "/stalled.ts", stalls: true, origin: func(c net.Conn) {
		respond(cacheableHeader+"\nContent-Length: 100000", strings.Repeat("x", 50000))(c)
		stall(c)
	}, isCorrect: func(a response) bool { return a.isTruncated() || a.hasStatus(http.StatusGatewayTimeout) },
		want: "truncated or 504: the body stalls for -cache.timeout"},
}

// infiniteHeaderBytes counts the bytes that writeInfiniteHeader was able to send.
var infiniteHeaderBytes atomic.Int64

func writeInfiniteHeader(c net.Conn) {
	line := "X-Filler: " + strings.Repeat("y", 1000) + "\r\n"
	n, err := io.WriteString(c, "HTTP/1.1 200 OK\r\nCache-Control: max-age=3600\r\n")
	for err == nil {
		infiniteHeaderBytes.Add(int64(n))
		n, err = io.WriteString(c, line)
	}
}

// A malformed origin response fails promptly and is not stored: the next request reaches the origin again.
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
				t.Logf("%d, %d bytes, %v, after %v", a.status, len(a.body), a.err,
					time.Since(a.start).Round(time.Millisecond))
				if !c.isCorrect(a) {
					t.Errorf("%d with %q…, %v; want %s", a.status, a.body[:min(20, len(a.body))], a.err, c.want)
				}
				if a.isHit() && *serverUnderTest == "weir" {
					t.Errorf("%q: a hit", a.header["Cache-Status"])
				}
				proxytest.WaitFor(t, "a request at the origin", func() bool {
					return origin.requests(c.path) > requests
				})
				requests = origin.requests(c.path)
			}
		})
	}
	if n := infiniteHeaderBytes.Load(); n > 32<<20 {
		t.Errorf("%d MB of header were read", n>>20)
	}
}

// Bytes after the end of a response belong to no response. The response before them is complete (RFC 9112 §6.3) and may
// be stored, but the edge must drop the connection before reusing it. net/http detects such bytes as soon as the
// connection is idle. Bytes that arrive only after the next request cannot be distinguished from its response.
func TestSmuggledResponseIsDiscarded(t *testing.T) {
	t.Parallel()
	dropped := make(chan struct{}, 10)
	more := strings.ReplaceAll(cacheableHeader, "\n", "\r\n") + "\r\nContent-Length: 6\r\n\r\npoison"
	origin := startRawOrigin(t, map[string]func(net.Conn){
		"/short.ts": func(c net.Conn) {
			respond(cacheableHeader+"\nContent-Length: 5", "whole"+more)(c)
			stall(c) // keeps the connection open, so that it looks reusable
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

// A CR, LF or NUL in an origin's header must be rejected or replaced with a space (RFC 9110 §5.5), never forwarded. The
// test inspects the raw bytes.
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
			head := strings.ReplaceAll(cacheableHeader, "\n", "\r\n") + "\r\n" + header +
				"\r\nContent-Length: 5\r\n\r\n"
			io.WriteString(c, head+"whole") //nolint:errcheck // the client sees the failure
		}
	}
	origin := startRawOrigin(t, responses)
	e := startCache(t, origin.url(), "-cache.memory", "64MiB")
	for path := range bad {
		for _, when := range []string{"", " again"} {
			head := rawHeader(t, strings.TrimPrefix(e.url, "http://"), path)
			t.Logf("%s%s: %q", path, when, head)
			if !strings.HasPrefix(head, "HTTP/1.1 50") && !strings.HasPrefix(head, "HTTP/1.1 200 ") {
				t.Errorf("%s%s: %q, want 502, or 200 without the invalid bytes", path, when, head)
			}
			if plain := strings.ReplaceAll(head, "\r\n", ""); strings.ContainsAny(plain, "\r\n\x00") ||
				strings.Contains(head, "\nX-Evil") {
				t.Errorf("%s%s: invalid bytes were forwarded: %q", path, when, head)
			}
		}
	}
}

// rawHeader returns the header section of a response exactly as received.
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

// The client follows a redirect, not the edge. Without explicit freshness it is not stored (RFC 9110 §15.4.3).
func TestRedirectIsNotFollowed(t *testing.T) {
	t.Parallel()
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/there.ts" {
			t.Error("the edge followed the redirect")
		}
		w.Header().Set("Location",
			map[string]string{"/near.ts": "/there.ts", "/far.ts": "http://elsewhere.invalid/x?y"}[r.URL.Path])
		w.WriteHeader(http.StatusFound)
	})
	e := startCache(t, origin.URL, "-cache.memory", "64MiB")
	f := func(path, want string) {
		t.Helper()
		for _, requests := range []int{1, 3, 4} { // the second viewer's own request follows a shared fill
			a := e.get(t.Context(), path)
			if !a.hasStatus(http.StatusFound) || a.header.Get("Location") != want {
				t.Errorf("%s: %d, %v, Location %q, want 302 to %q", path, a.status, a.err,
					a.header.Get("Location"), want)
			}
			origin.WantRequests(t, path, requests)
		}
	}
	f("/near.ts", "/there.ts")
	f("/far.ts", "http://elsewhere.invalid/x?y")
}

// A compressed response is forwarded and may be stored, but is never decompressed, so it costs only its wire size.
func TestGzipBombIsNotDecoded(t *testing.T) {
	t.Parallel()
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	_, err := io.CopyN(z, zeros{}, 16<<20)
	proxytest.Must(t, err)
	proxytest.Must(t, z.Close())
	origin := harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.Header().Set("Content-Type", "application/dash+xml") // a type that the edge normally parses
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Vary", "Accept-Encoding")
		w.Write(bomb.Bytes()) //nolint:errcheck // the client sees the failure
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
	f() // without Accept-Encoding, the origin still sends gzip
}

// zeros is an infinite reader of zero bytes.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}
