package front

import (
	"bufio"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/traffic/httprule"
)

// Every request that the fast path accepts is parsed identically by net/http, and has no feature that needs net/http.
func FuzzParseFastRequest(f *testing.F) {
	f.Add(get)
	f.Add(get + get)
	f.Add(httpRequest("HEAD /a//b/?x=%2f&y", "User-Agent:  x y ", "Authorization: Bearer x", "Connection: keep-alive"))
	f.Add(httpRequest("GET /a%20b/", "X-Y: \xff"))
	f.Add(httpRequest("GET /a\"b??", "Accept: */*"))
	f.Add(httpRequest("GET /a%2Bb(1)//c%E9"))
	f.Add("GET /a HTTP/1.1\r\nHOST: [::1]:80\r\nX: y\n\r\n")
	f.Add(httpRequest("GET /a", "X-Forwarded-For: 198.51.100.1, 192.0.2.8", "Cookie: a=b; c=d"))
	f.Add(httpRequest("GET /a", "X-forwarded-for: ", "Forwarded: for=198.51.100.1"))
	f.Add(httpRequest("GET /a", "Forwarded: for=\"[2001:db8::9]:80\"; by=x"))
	f.Add(httpRequest("GET /a", "range: bytes=0-", "If-None-Match: *", "Referer: x", "Via: 1.1 cdn", "te: trailers"))
	f.Add(httpRequest("GET /a", "If-Range: x", "Cache-Control: no-cache", "If-Modified-Since: y", "Origin: z"))
	f.Add(httpRequest("GET /a", "weir-a-name-of-more-than-thirty-one-bytes: x"))
	front := &Front{cfg: Config{Options: Options{TrustedProxies: Prefixes{netip.MustParsePrefix("192.0.2.0/24")}}}}
	f.Fuzz(func(t *testing.T, in string) {
		r := &exchange{remote: netip.MustParseAddrPort("192.0.2.7:50000")}
		n := r.parse([]byte(in))
		if n == 0 {
			return
		}
		br := bufio.NewReader(strings.NewReader(in[:n]))
		h, err := http.ReadRequest(br)
		if err != nil {
			t.Fatalf("%q: net/http has %v", in[:n], err)
		}
		viewerPath, path, err := cleanPath(h.URL.EscapedPath())
		if err != nil || h.URL.Opaque != "" || h.URL.Host != "" {
			t.Fatalf("%q: path %v", in[:n], err)
		}
		var got proxy.FastRequest
		r.describe(&got, front.newViewer(r, r.method()))
		viewer := front.viewerAt(r.remote, h.Header)
		viewer.Method, viewer.Host = h.Method, h.Host
		viewer.Target, viewer.Path = h.RequestURI, viewerPath
		viewer.Query, viewer.UserAgent = h.URL.RawQuery, h.UserAgent()
		viewer.Authorization, viewer.Cookie = h.Header.Get("Authorization"), h.Header.Get("Cookie")
		want := proxy.FastRequest{
			Head: h.Method == http.MethodHead, Host: h.Host, Path: path, Raw: proxy.RawPath(h.URL, path) != "",
			Query: h.URL.RawQuery, Viewer: got.Viewer, AcceptEncoding: h.Header.Get("Accept-Encoding"),
			Origin: h.Header.Get("Origin"), Referer: h.Referer(), IsExtended: r.header.class > plainRequest,
			IfNoneMatch: h.Header.Get("If-None-Match"), IfModifiedSince: h.Header.Get("If-Modified-Since"),
			Range: h.Header.Get("Range"), CacheControl: h.Header.Get("Cache-Control"),
			CustomHeaders: uint64(httprule.CustomHeadersOf(h.Header)),
		}
		isOffered := r.header.class <= extendedRequest
		if (isOffered && got != want) || *got.Viewer != *viewer {
			t.Errorf("%q: %+v of %+v, net/http has %+v of %+v", in[:n], got, *got.Viewer, want, *viewer)
		}
		if got, want := got.RawPath(), proxy.RawPath(h.URL, path); got != want {
			t.Errorf("%q: raw path %q, net/http has %q", in[:n], got, want)
		}
		if h.Close || h.ContentLength != 0 || h.Proto != "HTTP/1.1" || br.Buffered() > 0 ||
			!strings.HasSuffix(in[:n], "\r\n\r\n") {
			t.Errorf("%q: %+v", in[:n], h)
		}
		if got := (*headerLines)(&r.fields).Clone(); !reflect.DeepEqual(got, h.Header) {
			t.Errorf("%q: header %q, net/http has %q", in[:n], got, h.Header)
		}
		for name := range h.Header {
			if want := classOfHeader(name); r.header.class < want || want == netHTTPRequest {
				t.Errorf("%q has the class %d with %s", in[:n], r.header.class, name)
			}
		}
		if c, ok := h.Header["Connection"]; ok &&
			!strings.EqualFold(strings.Join(c, ""), strings.Repeat("keep-alive", len(c))) {
			t.Errorf("%q: Connection %q", in[:n], c)
		}
	})
}

// classOfHeader returns the lowest class of a request with a header, whose name is canonical.
func classOfHeader(name string) requestClass {
	switch name {
	case "If-None-Match", "If-Modified-Since", "Range", "Cache-Control", "Via", "Te":
		return extendedRequest
	case "Max-Forwards":
		return handlerRequest
	case "Upgrade", "Expect", "Content-Length", "Transfer-Encoding", "Trailer", "Pragma", "Http2-Settings",
		tunnelCookieHeader:
		return netHTTPRequest
	}
	switch prefix, rest, _ := strings.Cut(name, "-"); {
	case prefix == "If" && rest != "":
		return handlerRequest
	case (prefix == "Proxy" || prefix == "Weir") && rest != "":
		return netHTTPRequest
	}
	return plainRequest
}

// The isCanonical shortcut gives the same result as cleaning the path.
func FuzzCleanPath(f *testing.F) {
	for _, s := range []string{
		"/", "/a", "/a/", "//", "/a//b", "/.", "/a/.b", "/a.b/c.", "/..", "a/b", "", "/%41", "/a\\b", "/\xff",
		"/" + strings.Repeat("x", 1024), "/*;=:@",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, escaped string) {
		want, wantErr := proxy.CleanPath(escaped)
		viewer, requested, err := cleanPath(escaped)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("cleanPath(%q): %v, want %v", escaped, err, wantErr)
		}
		if err != nil {
			return
		}
		wantRequested := want
		if want != "/" && strings.HasSuffix(escaped, "/") {
			wantRequested += "/"
		}
		if viewer != want || requested != wantRequested {
			t.Errorf("cleanPath(%q) = %q, %q, want %q, %q", escaped, viewer, requested, want, wantRequested)
		}
	})
}

// Any input, in any segmentation, gets the same responses with and without the fast path.
func FuzzFastPath(f *testing.F) {
	f.Add(get+get, uint16(5), uint16(40))
	f.Add(httpRequest("GET /miss")+get, uint16(0), uint16(0))
	f.Add(httpRequest("POST /a", "Content-Length: 5")+"hello"+get, uint16(50), uint16(58))
	f.Add(httpRequest("POST /a", "Transfer-Encoding: chunked")+"5\r\nhello\r\n0\r\n\r\n"+get, uint16(9), uint16(70))
	f.Add(httpRequest("GET /hijack")+get, uint16(9), uint16(50))
	f.Add("GET /a HTTP/1.1\nHost: edge\n\n"+get, uint16(28), uint16(29))
	f.Add(httpRequest("GET /later")+get+get, uint16(36), uint16(70))
	f.Add(httpRequest("GET /a", "Range: bytes=0-", "X: y\r\n z")+"\r\n"+get, uint16(36), uint16(70))
	f.Fuzz(func(t *testing.T, in string, i, j uint16) {
		compareWithNetHTTP(t, func(same func(...string) (string, int)) {
			a := min(int(i), len(in))
			b := min(a+int(j), len(in))
			same(get, in[:a], in[a:b], in[b:], get, get)
		})
	})
}
