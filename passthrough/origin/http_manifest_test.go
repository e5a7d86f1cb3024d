package origin

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

const hlsHead = "#EXTM3U\n#EXT-X-VERSION:6\n"

// balancerAt returns a balancer that reaches h under every address.
func balancerAt(t *testing.T, h http.HandlerFunc, args ...string) *Balancer {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	b := httpBalancer(t, args...)
	dialOnly(t, b, s)
	return b
}

// exchangeWith sends a request such as "GET /a", and returns the response and its body.
func exchangeWith(t *testing.T, b *Balancer, request string, header ...string) (*http.Response, string) {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	req := newRequest(t, method, target, nil)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := b.RoundTrip(req)
	proxytest.Must(t, err)
	defer res.Body.Close()
	return res, proxytest.ReadAll(t, res.Body)
}

func TestManifestURIsLeadToTheEdge(t *testing.T) {
	texts := make(chan string, 1)
	b := balancerAt(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, <-texts) },
		"-origin", "http://a/hls#path=/tv,strip", "-origin", "http://b:81#path=/ads,path=/tv/local")
	f := func(path, in, want string) {
		t.Helper()
		texts <- in
		if res, got := exchangeWith(t, b, "GET "+path); got != want || res.ContentLength != int64(len(want)) {
			t.Errorf("%q became %q with the length %d, want %q", in, got, res.ContentLength, want)
		}
	}
	for in, want := range map[string]string{
		"http://a/hls/x/1.ts?a=b#c":       "1.ts?a=b#c",
		"HTTP://A:80/hls/y/a%2Bb.ts\r\n":  "/tv/y/a%2Bb.ts\r\n",
		"//a/hls/x/{$name}.ts":            "{$name}.ts",
		"/hls/x/12:00.ts":                 "/tv/x/12:00.ts",
		"../../hls/y/1.ts":                "/tv/y/1.ts",
		"http://b:81/ads/1.ts":            "/ads/1.ts",
		`#EXT-X-MAP:URI="/hls/x/0/i.mp4"`: `#EXT-X-MAP:URI="0/i.mp4"`,
	} {
		f("/tv/x/i.m3u8", hlsHead+in, hlsHead+want)
		f("/tv/x/play.php", hlsHead+in, hlsHead+want)
	}
	for _, same := range []string{
		"1.ts", "../y/1.ts", "http://c/hls/1.ts", "https://a/hls/1.ts", "http://a/hlsx/1.ts", "http://a/hls/../1.ts",
		"http://a/hls/local/1.ts", "http://b:81/1.ts", "skd://a/hls/k", "http://u:p@a/hls/1.ts", "# http://a/hls/1.ts",
	} {
		f("/tv/x/i.m3u8", hlsHead+same, hlsHead+same)
	}
	f("/ads/i.m3u8", hlsHead+"/ads/1.ts\nhttp://a/hls/1.ts", hlsHead+"/ads/1.ts\n/tv/1.ts")
	f("/tv/channels.m3u", "#EXTM3U\nhttp://a/hls/1.ts", "#EXTM3U\nhttp://a/hls/1.ts")

	const inherited = `<S media="/hls/1"/><Representation><BaseURL>//c/</BaseURL>`
	f("/tv/x/i.mpd", "<MPD>"+inherited, "<MPD>"+inherited)
	const ad = `<Period><BaseURL>http://c/</BaseURL><S media="/hls/1.m4s" index="http://a/hls/i"/></Period>`
	for in, want := range map[string]string{
		`<S media="http://a/hls/x/$Number%05d$.m4s?a&amp;b"/>`:      `<S media="$Number%05d$.m4s?a&amp;b"/>`,
		`<BaseURL> http://a/hls/y/ </BaseURL><S media='/hls/x/1'/>`: `<BaseURL>/tv/y/</BaseURL><S media='/tv/x/1'/>`,
		`<Location>http://a/hls/x/i.mpd</Location>`:                 ``,
		`<Location>i.mpd</Location>`:                                `<Location>i.mpd</Location>`,
		`<PatchLocation ttl="9">/hls/x/i.mpp?t=1</PatchLocation>`:   `<PatchLocation ttl="9">i.mpp?t=1</PatchLocation>`,
		ad + `<Period><S media="/hls/1"/>`:                          ad + `<Period><S media="/tv/1"/>`,
	} {
		f("/tv/x/i.mpd", "<MPD>"+in, "<MPD>"+want)
	}
	for _, patch := range []string{
		`<replace sel="/MPD/PatchLocation[1]"><PatchLocation ttl="9">%s</PatchLocation></replace>`,
		`<replace sel="/MPD/PatchLocation[1]/text()">%s</replace>`,
		`<add sel="/MPD"><Period><BaseURL>%s</BaseURL></Period></add>`,
		`<replace sel="/MPD/Period[@id='0']/AdaptationSet[1]/SegmentTemplate/@media">%s</replace>`,
	} {
		f("/tv/patch/i.mpp", fmt.Sprintf("<Patch>"+patch, "/hls/patch/1"), fmt.Sprintf("<Patch>"+patch, "/tv/patch/1"))
	}
}

// Video.js resolves a relative Location against the web page.
func TestLocationOfAnotherMPDIsAbsolute(t *testing.T) {
	b := balancerAt(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public")
		io.WriteString(w, "<MPD><Location>http://a/hls/i.mpd?s=1</Location>")
	}, "-origin", "http://a/hls#path=/tv,strip")
	v := &proxy.Viewer{
		Addr:      netip.MustParseAddrPort("192.0.2.1:1"),
		Forwarded: proxy.ForwardedURL{Scheme: "https", Host: "e", Prefix: "/p"},
		Target:    "/tv/i.mpd?token=t", Taken: &proxy.ConsumedCredentials{Parameters: []string{"token"}},
	}
	res, err := b.RoundTrip(newRequest(t, "GET", "/tv/i.mpd", nil).WithContext(proxy.WithViewer(t.Context(), v)))
	proxytest.Must(t, err)
	defer res.Body.Close()
	const want = "<MPD><Location>https://e/p/tv/i.mpd?s=1&amp;token=t</Location>"
	if got := proxytest.ReadAll(t, res.Body); got != want || res.Header.Get("Cache-Control") != "private" {
		t.Errorf("got %s with %v", got, res.Header)
	}
}

func TestRewrittenManifestIsTheSameForEveryRequest(t *testing.T) {
	const text, want = hlsHead + "http://a/1.ts\n", hlsHead + "1.ts\n"
	serve := func(w http.ResponseWriter, r *http.Request) {
		if coding := r.Header.Get("Accept-Encoding"); coding != "" {
			w.Header().Set("Content-Encoding", coding)
			z := gzip.NewWriter(w)
			io.WriteString(z, text)
			z.Close()
			return
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
	}
	b := balancerAt(t, serve, "-origin", "http://a", "-origin", "http://b")
	for _, byteRange := range []string{"bytes=0-", "bytes=0-9", "bytes=20-"} {
		if res, got := exchangeWith(t, b, "GET /i.m3u8", "Range", byteRange); res.StatusCode != 200 || got != want {
			t.Errorf("%s: status %d, %q", byteRange, res.StatusCode, got)
		}
	}
	if res, got := exchangeWith(t, b, "HEAD /i.m3u8"); res.ContentLength != int64(len(want)) || got != "" {
		t.Errorf("HEAD: length %d, body %q", res.ContentLength, got)
	}
	_, compressed := exchangeWith(t, b, "GET /i.m3u8", "Accept-Encoding", "br, gzip")
	z, err := gzip.NewReader(strings.NewReader(compressed))
	proxytest.Must(t, err)
	if got := proxytest.ReadAll(t, z); got != want {
		t.Errorf("gzip: %q", got)
	}
	b = balancerAt(t, serve, "-origin", "http://b")
	if _, got := exchangeWith(t, b, "GET /i.m3u8", "Range", "bytes=20-"); got != text[20:] {
		t.Errorf("a range of an unchanged manifest: %q", got)
	}
}

func TestPlaylistOfUnknownLengthIsRewritten(t *testing.T) {
	text := hlsHead + "#" + strings.Repeat("/", 40_000) + strings.Repeat("\n#EXTINF:1,\nhttp://a/1.ts", 3000)
	b := balancerAt(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) },
		"-origin", "http://a#path=/tv,strip")
	res, got := exchangeWith(t, b, "GET /tv/i.m3u8")
	if res.ContentLength >= 0 || got != strings.ReplaceAll(text, "http://a/", "") {
		t.Errorf("%d bytes with the length %d", len(got), res.ContentLength)
	}
}

func TestManifestBuffersAreBounded(t *testing.T) {
	b := balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		size := map[string]int{"/long.m3u8": maxShortManifest, "/huge.m3u8": playlist.MaxSize}[r.URL.Path]
		text := hlsHead + r.URL.RawQuery + "\n" + strings.Repeat("#", size)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
	}, "-origin", "http://a")
	b.router.manifestMemory = semaphore.NewWeighted(playlist.MaxSize)
	held, err := b.RoundTrip(newRequest(t, "GET", "/huge.m3u8", nil))
	proxytest.Must(t, err)
	if _, err := b.RoundTrip(newRequest(t, "GET", "/long.m3u8?//a/1.ts", nil)); proxytest.ReasonOf(err) != proxy.Full {
		t.Errorf("without memory: %v", err)
	}
	exchangeWith(t, b, "GET /long.m3u8?1.ts")
	exchangeWith(t, b, "GET /short.m3u8?//a/1.ts")
	held.Body.Close()
	if _, got := exchangeWith(t, b, "GET /long.m3u8?//a/1.ts"); !strings.HasPrefix(got, hlsHead+"1.ts") {
		t.Errorf("with memory: %.50q", got)
	}
	res, got := exchangeWith(t, b, "GET /huge.m3u8?//a/1.ts")
	if res.Header["Weir-Warning"] == nil || len(got) != len(hlsHead+"//a/1.ts\n")+playlist.MaxSize {
		t.Errorf("too long: %d bytes, header %v", len(got), res.Header)
	}
}

func TestForwardedPrefixIsNotAddedAgain(t *testing.T) {
	f := func(origin, written, want string) {
		t.Helper()
		b := balancerAt(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", written)
			io.WriteString(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\n"+written+"\n")
		}, "-origin", origin)
		res, text := exchangeWith(t, b, "GET /tv/x/a.m3u8")
		if got := res.Header.Get("Location"); got != want || !strings.HasSuffix(text, "\n"+want+"\n") {
			t.Errorf("%s: %s became %s and %q, want %s", origin, written, got, text, want)
		}
	}
	const options = "#path=/tv,strip,header=X-Forwarded-Prefix: /tv"
	f("http://a"+options, "/tv/1.ts", "/tv/1.ts")
	f("http://a"+options+"/", "http://a/tv/1.ts", "/tv/1.ts")
	f("http://a/app"+options, "http://a/tv/1.ts", "/tv/1.ts")
	f("http://a"+options, "/1.ts", "/tv/1.ts")
	f("http://a"+options, "/tv2/1.ts", "/tv/tv2/1.ts")
	f("http://a"+options, "../tv/1.ts", "../tv/1.ts")
	f("http://a/tv/hls"+options, "/tv/hls/1.ts", "/tv/1.ts")
	f("http://a#path=/tv,strip", "/tv/1.ts", "/tv/tv/1.ts")

	b := balancerAt(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "a" {
			http.Redirect(w, r, "http://b/tv/1.ts", http.StatusFound)
		}
		io.WriteString(w, r.Host+r.URL.Path)
	}, "-origin", "http://a"+options, "-origin", "http://b"+options+",backup")
	if _, got := exchangeWith(t, b, "GET /tv/1.ts"); got != "b/1.ts" {
		t.Errorf("a redirect between the origins led to %q", got)
	}
}
