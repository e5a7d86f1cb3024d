package front

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"weir/proxy"
)

// viewerAt returns the viewer of a request with the header h.
func (f *Front) viewerAt(remote netip.AddrPort, h http.Header) *proxy.Viewer {
	x := exchange{remote: remote}
	x.header.read(h)
	return f.newViewer(&x, http.MethodGet)
}

// publicURL returns the public URL of "/a b" for a request from remote to an edge that trusts 10.0.0.5.
func publicURL(remote string, h http.Header) *url.URL {
	f := &Front{cfg: Config{Options: Options{TrustedProxies: Prefixes{netip.MustParsePrefix("10.0.0.5/32")}}}}
	r := &http.Request{Host: "edge", Header: h}
	v := f.viewerAt(netip.MustParseAddrPort(remote+":1"), h)
	return proxy.PublicURL(r.WithContext(proxy.WithViewer(r.Context(), v)), "/a b")
}

func TestPublicURL(t *testing.T) {
	f := func(want, name string, values ...string) {
		t.Helper()
		if got := publicURL("10.0.0.5", http.Header{name: values}).String(); got != want+"/a%20b" {
			t.Errorf("%s %q: %s, want %s", name, values, got, want)
		}
		if got := publicURL("10.0.0.6", http.Header{name: values}).String(); got != "http://edge/a%20b" {
			t.Errorf("%s %q from an untrusted client: %s", name, values, got)
		}
	}
	f("https://edge", xForwardedProto, "HTTPS")
	f("https://edge", xForwardedProto, "wss")
	f("https://edge", xForwardedProto, "https, http")
	f("http://tv.example:8443", xForwardedHost, "forged", "tv.example:8443")
	f("http://[2001:db8::1]:81", xForwardedHost, "[2001:db8::1]:81")
	f("http://edge/video", xForwardedPrefix, "/video/")
	f("http://edge/my%20tv/1", xForwardedPrefix, "/forged, /my%20tv/1")
	f("https://tv.example:8443", forwarded, `for=192.0.2.1;proto=https;host="tv.example:8443"`)
	f("http://edge", xForwardedProto, "javascript")
	for _, bad := range []string{"a/b", "a@b", "a b", ":80", "a:", "a:0", "a:65536", "::1", "[a]", "[::1", "ä",
		strings.Repeat("a", 300)} {
		f("http://edge", xForwardedHost, bad)
	}
	for _, bad := range []string{"/", "video", "//other", `/\other`, "/%5Cother", "http://other", "/a/../b", "/%2e%2e",
		"/a;Domain=b", "/a?b", "/a#b", "/a b", "/%0d%0a", "/%zz", `/"><b>`, strings.Repeat("/a", 200)} {
		f("http://edge", xForwardedPrefix, bad)
	}
}

func FuzzPublicURL(f *testing.F) {
	f.Add("https", "[::1]:80", "/video/", "proto=http;host=a")
	f.Fuzz(func(t *testing.T, scheme, host, prefix, element string) {
		u := publicURL("10.0.0.5", http.Header{
			xForwardedProto: {scheme}, xForwardedHost: {host}, xForwardedPrefix: {prefix}, forwarded: {element},
		})
		got, err := url.Parse(u.String())
		if err != nil || got.Host != u.Host || got.Path != u.Path || strings.HasPrefix(got.Path, "//") {
			t.Errorf("%#v is parsed as %#v, %v", u, got, err)
		}
	})
}

func TestPublicWriter(t *testing.T) {
	f := func(prefix, target, name, value, want string) {
		t.Helper()
		shared := []string{value} // as with the cache
		rec := httptest.NewRecorder()
		w := &publicURLResponseWriter{ResponseWriter: rec, editor: publicURLEditor{&proxy.Viewer{
			Target: target, Forwarded: proxy.ForwardedURL{Prefix: prefix},
			Taken: &proxy.ConsumedCredentials{Parameters: []string{"token"}},
		}}}
		w.Header()[name] = shared
		w.WriteHeader(http.StatusFound)
		isPrivate := strings.Contains(rec.Header().Get("Cache-Control"), "no-store")
		if got := rec.Header().Get(name); got != want || shared[0] != value ||
			isPrivate != strings.Contains(want, "token=t") {
			t.Errorf("%s below %q: %s: %s, want %s; private: %t", target, prefix, name, got, want, isPrivate)
		}
	}
	f("", "/cam?a=1&token=t", "Location", "cam/?a=1", "cam/?a=1&token=t")
	f("/v", "/a?token=t", "Location", "/b#c", "/v/b?token=t#c")
	f("/v", "/a?token=t", "Location", "/b?token=own", "/v/b?token=own")
	for _, other := range []string{"http://other/b", "//other/b", "///other/b", "https:other"} {
		f("/v", "/a?token=t", "Location", other, other)
	}
	f("", "/a?token=t", "Location", `/\other`, `/\other`)
	f("/v", "/a", "Location", "/v/b", "/v/b") // the origin has applied the prefix
	f("/v", "/v/a", "Location", "/v/a/", "/v/v/a/")
	f("/v", "/a", "Content-Location", "/video", "/v/video")
	f("/v", "/cam/a", "Set-Cookie", "path=/x; Path=/cam; HttpOnly", "path=/x; Path=/v/cam; HttpOnly")
	f("/v", "/cam/a", "Set-Cookie", "a=b; path=/", "a=b; path=/v")
	f("/v", "/cam/a", "Set-Cookie", "__Host-a=b; Path=/", "__Host-a=b; Path=/")
}

// A cached redirect is adapted for each viewer, so it must leave the fast path.
func TestCachedRedirectKeepsToken(t *testing.T) {
	d := startFront(t, fakeHandler{}, func(c *Config) {
		c.Gate = credentialGate{proxy.Open}
		c.Handler = hitterFunc{fakeHandler{t: t, http: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/b")
			w.WriteHeader(http.StatusMovedPermanently)
			io.WriteString(w, "moved") //nolint:errcheck // the client checks the response
		}}, func(*proxy.FastRequest) *proxy.FastResponse {
			header := message("HTTP/1.1 301 Moved Permanently", "Location: /b", "Content-Length: 0")
			return &proxy.FastResponse{Header: []byte(header), Done: func(int64) {}}
		}}
	})
	c := d.client(t, d.dialHTTP)
	for _, query := range []string{"?token=1", "", "?token=2", "?token=3", ""} {
		c.send(httpRequest("GET /a" + query))
		if res, _ := c.readHTTP(); res.Header.Get("Location") != "/b"+query {
			t.Errorf("/a%s is redirected to %s", query, res.Header.Get("Location"))
		}
	}
}
