package proxy_test

import (
	"bufio"
	"bytes"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"weir/proxy"
)

// upstreamPath returns the path that an origin receives when a viewer requests target.
func upstreamPath(t *testing.T, target string) string {
	t.Helper()
	received, err := http.ReadRequest(
		bufio.NewReader(strings.NewReader("GET " + target + " HTTP/1.1\r\nHost: edge\r\n\r\n")))
	if err != nil {
		t.Fatal(err)
	}
	clean, err := proxy.CleanHTTPPath(received.URL.EscapedPath())
	if err != nil {
		t.Fatalf("%s: %v", target, err)
	}
	out := &http.Request{URL: &url.URL{Scheme: "http", Host: "origin"}}
	proxy.SetPath(out.URL, proxy.OriginalPath(&url.URL{Path: clean, RawPath: proxy.RawPath(received.URL, clean)}))
	var wire bytes.Buffer
	if err := out.Write(&wire); err != nil {
		t.Fatalf("%s: %v", target, err)
	}
	line, _, _ := strings.Cut(wire.String(), " HTTP/1.1\r\n")
	return strings.TrimPrefix(line, "GET ")
}

// An origin receives the path exactly as the viewer wrote it.
func TestPathIsForwardedVerbatim(t *testing.T) {
	f := func(target string) {
		t.Helper()
		if got := upstreamPath(t, target); got != target {
			t.Errorf("the origin receives %s, want %s", got, target)
		}
	}
	f("/")
	f("/a/b.ts")
	f("/C%2B%2B%20now.mp4")
	f("/C%2b%2b+now.mp4")
	f("/caf%E9.mp3")
	f("/F%C3%BC%C3%9Fe")
	f("/%66ilm(1)'*!.mp4")
	f("/movie%281%29.mp4")
	f("/a//b/./c//")
	f("//a/b")
	f("//a//%2B")
	f("/o/movies%2Fa%2fb.mp4")
	f("/a|b\"<c>^`{}[]")
	f("/100%25%3Fx%23y")
	f("/a&b=c;d,e@f:g$h~")
}

// Bytes that are invalid in a URL are escaped, so that no server truncates the path there.
func TestInvalidPathBytesAreEscaped(t *testing.T) {
	f := func(target, want string) {
		t.Helper()
		if got := upstreamPath(t, target); got != want {
			t.Errorf("%s goes upstream as %s, want %s", target, got, want)
		}
	}
	f("/secret#x", "/secret%23x")
	f("/t\xfcr", "/t%FCr")
	f("/tür", "/t%C3%BCr")
}

func FuzzRawPath(f *testing.F) {
	for _, s := range []string{"/", "/a%2Bb", "//a", "/a(b)", "/%E9", "/a|b", "/a/./b/", "/a;b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, target string) {
		received, err := url.ParseRequestURI(target)
		if err != nil || received.Scheme != "" || received.RawQuery != "" {
			return
		}
		clean, err := proxy.CleanHTTPPath(received.EscapedPath())
		if err != nil {
			return
		}
		original := proxy.OriginalPath(&url.URL{Path: clean, RawPath: proxy.RawPath(received, clean)})
		if again, err := proxy.CleanHTTPPath(original); err != nil || again != clean {
			t.Errorf("%q was checked as %q, and goes upstream as %q, which is %q, %v", target, clean,
				original, again, err)
		}
	})
}
