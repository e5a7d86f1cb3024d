package cachecontrol

import (
	"bufio"
	"net/http"
	"net/textproto"
	"reflect"
	"strings"
	"testing"
)

// headerOf parses lines that are separated by "|". One without a name is Cache-Control.
func headerOf(lines string) http.Header {
	var text strings.Builder
	for line := range strings.SplitSeq(lines, "|") {
		if line != "" && !strings.Contains(line, ":") {
			line = "Cache-Control: " + line
		}
		text.WriteString(line + "\r\n")
	}
	h, _ := textproto.NewReader(bufio.NewReader(strings.NewReader(text.String() + "\r\n"))).ReadMIMEHeader()
	return http.Header(h)
}

func TestApplyRedirect(t *testing.T) {
	const day, date = "public, max-age=86400", "Date: Mon, 01 Jan 2024 00:00:00 GMT"
	for _, c := range []struct{ redirect, target, want string }{
		{"", "", ""},
		{"", day, "max-age=86400"},
		{"", "s-maxage=60, max-age=600", "max-age=60, proxy-revalidate"},
		{"", "max-age=60, must-revalidate, immutable", "max-age=60, proxy-revalidate"},
		{"private, no-store", day, "max-age=86400, no-store, private"},
		{`public;No-Cache="x"`, day, "max-age=86400, no-cache, public"},
		{"max-age=soon", day, "max-age=0"},
		{"public, max-age=5", day + ", stale-while-revalidate=600", "max-age=5, public"},
		{day, "max-age=0, s-maxage=60", "max-age=0, proxy-revalidate, public, s-maxage=60"},
		{day, "private", "max-age=10, private"},
		{day, "", "max-age=10"},
		{"Expires: 0", day, "max-age=0"},
		{"max-age=600", date + "|Expires: Mon, 01 Jan 2024 00:01:00 GMT", date + "|max-age=60"},
		{"no-store", "Cdn-Cache-Control: public|X-Accel-Expires: 60", "no-store|Cdn-Cache-Control: no-store"},
		{"Cdn-Cache-Control: private", "no-cache", "no-cache|Cdn-Cache-Control: no-cache, private"},
		{"Vary: Cookie|Set-Cookie: a=b", "Vary: Origin", "Vary: Cookie|Vary: Origin|Set-Cookie: a=b"},
	} {
		got := headerOf(c.target)
		ApplyRedirect(got, headerOf(c.redirect))
		if !reflect.DeepEqual(got, headerOf(c.want)) {
			t.Errorf("%q to %q: got %q, want %q", c.redirect, c.target, got, c.want)
		}
	}
}

func FuzzApplyRedirect(f *testing.F) {
	f.Add("max-age=1, private", "public, s-maxage=9")
	f.Fuzz(func(t *testing.T, redirect, target string) {
		h, hop := http.Header{"Cache-Control": {target}}, http.Header{"Cache-Control": {redirect}}
		ApplyRedirect(h, hop)
		for _, directive := range []string{"private", "no-store"} {
			if policyOf(hop, "Cache-Control").has(directive) && !Has(h, directive) {
				t.Errorf("%q to %q gives %q", redirect, target, h)
			}
		}
	})
}
