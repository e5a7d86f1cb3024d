package admission

import (
	"fmt"
	"strings"
	"testing"

	"weir/proxy"
)

// hasToken reports whether a manifest gets the token of v, both at its first request and from its template.
func hasToken(t *testing.T, c *templateCache, viewer *proxy.Viewer, text string) bool {
	t.Helper()
	v := tokenAudience{Viewer: viewer}
	isMPD := strings.HasPrefix(text, "<")
	got := string(addToken([]byte(text), isMPD, v, "token", "SECRET"))
	for range 2 {
		if shared := string(c.appendWithToken(nil, []byte(text), isMPD, v, "SECRET")); shared != got {
			t.Errorf("the template gives %q instead of %q", shared, got)
		}
	}
	rewriter := tokenRewriter{templates: c, viewer: v, isMPD: isMPD}
	if canKeep := rewriter.canKeep([][]byte{[]byte(text)}, ""); v.PathToken != "" && canKeep != (got == text) {
		t.Errorf("%q becomes %q; it can be kept: %t", text, got, canKeep)
	}
	return strings.Contains(got, "SECRET")
}

func TestAbsoluteURLGetsTheTokenOnlyAtItsOwnHost(t *testing.T) {
	c := newTemplateCache("token")
	plain := &proxy.Viewer{Host: "edge.example"}
	proxied := &proxy.Viewer{Host: "10.0.0.1:8080", Forwarded: proxy.ForwardedURL{Scheme: "https", Host: "edge.example"}}
	f := func(text string, wantPlain, wantProxied bool) {
		t.Helper()
		wants := map[*proxy.Viewer]bool{plain: wantPlain, proxied: wantProxied, {Host: "other"}: false, {}: false}
		for v, want := range wants {
			if got := hasToken(t, c, v, text); got != want {
				t.Errorf("%q for %s: %t", text, v.Host, got)
			}
		}
	}
	f("http://edge.example/1.ts\n", true, false)
	f("HTTP://Edge.Example:80/1.ts?a=b\n", true, false)
	f("https://edge.example:443/1.ts\n", false, true)
	f("//edge.example/1.ts\n", true, true)
	f(`<BaseURL>http://edge.example/a/</BaseURL><S media="1.m4s?a&amp;b"/>`, true, false)
	f(`<S media="https://edge.example/$Number$.m4s"/>`, false, true)
	for _, foreign := range []string{
		"http://edge.example:8080/1.ts", "http://10.0.0.1:8080/1.ts", "http://edge.example:443/1.ts",
		"http://edge.example.evil/1.ts", "http://edge.example@evil/1.ts", "http://edge.example:80@evil/1.ts",
		`http://edge.example\@evil/1.ts`, "http://edge.example{$x}/1.ts", "http://edge.example?/1.ts",
		"ftp://edge.example/1.ts", "x:http://edge.example/1.ts", "http:///edge.example/1.ts", " //edge.example/1.ts",
		`<BaseURL>http://edge.example/</BaseURL><BaseURL>http://cdn.example/</BaseURL><S media="1.m4s"/>`,
		`<Period><S media="http://edge.example/1.m4s"/><Period><BaseURL>http://cdn.example/</BaseURL><S media="1.m4s"/>`,
	} {
		f(foreign+"\n", false, false)
	}
}

func TestTokenInPathIsAddedOnlyWhereItWouldBeLost(t *testing.T) {
	c := newTemplateCache("token")
	f := func(target, text string, want bool) {
		t.Helper()
		if got := hasToken(t, c, &proxy.Viewer{Host: "edge", Target: target, PathToken: "SECRET"}, text); got != want {
			t.Errorf("%q at %s: %t", text, target, got)
		}
	}
	f("/a/b/i.m3u8", "1.ts\nc/2.ts\n../../3.ts\nc/../../../4.ts\nhttp://cdn/5.ts\n", false)
	f("/a/i.m3u8?x=/", "1.ts\nc/2.ts\n../../3.ts\nc/../../../4.ts\nhttp://cdn/5.ts\n", true)
	f("/a/i.m3u8", "%2E%2e/.%2e/1.ts\n", true)
	f("/a/i.m3u8", "1.ts?from=../../..\n", false)
	f("/a/i.m3u8", "#EXT-X-KEY:METHOD=AES-128,URI=\"/keys/1\"\n1.ts\n", true)
	f("/a/i.m3u8", "http://edge/a/1.ts\n", true)
	f("/a/i.mpd", `<BaseURL>v/</BaseURL><S media="../1.m4s"/>`, false)
	f("/a/i.mpd", `<BaseURL>../</BaseURL><S media="../1.m4s"/>`, true)
	f("/a/i.mpd", `<BaseURL>/b/</BaseURL><S media="1.m4s"/>`, true)
	f("/a/i.mpd", `<BaseURL>http://cdn/</BaseURL><S media="/1.m4s"/>`, false)
}

func TestScansAreBounded(t *testing.T) {
	c := newTemplateCache("token")
	var sharded strings.Builder
	for n := range 2 * maxScans {
		uri := fmt.Sprintf("http://cdn%d/1.ts\n", n)
		c.needsOf([][]byte{[]byte(uri)}, "", false)
		sharded.WriteString(uri)
	}
	text := sharded.String() + "http://edge/1.ts\n"
	if needs := c.needsOf([][]byte{[]byte(text)}, "", false); c.needs.Len() > maxScans || len(needs) > maxNeeds+1 {
		t.Errorf("%d manifests, one with %d needs", c.needs.Len(), len(needs))
	}
	if !hasToken(t, c, &proxy.Viewer{Host: "edge", Target: "/i.m3u8", PathToken: "SECRET"}, text) {
		t.Error("a URL beyond the limit gets no token")
	}
}
