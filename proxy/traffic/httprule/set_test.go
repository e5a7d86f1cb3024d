package httprule

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

func setOf(t testing.TB, rules ...string) *Set {
	t.Helper()
	s := &Set{}
	for _, rule := range rules {
		if err := s.Set(rule); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestInvalidRules(t *testing.T) {
	for rule, want := range map[string]string{
		"/a":                                      "no options",
		"vod#ttl=1h":                              "must be PATH#options",
		"http://edge/a#ttl=1h":                    "no host",
		"/a?b#ttl=1h":                             "no host or query",
		"/a/../b#ttl=1h":                          "must be PATH#options",
		"/*/a#ttl=1h":                             "/vod/*.ts",
		"/a/*.*#ttl=1h":                           "only one",
		"/a#ttl=30":                               "such as 10m or 30d",
		"/a#ttl=-1h":                              "at least 1s",
		"/a#ttl":                                  "at least 1s",
		"/a#ttl=1h /a/#ttl=2h":                    "another rule for this path",
		"/a#tll=1h":                               "unknown option",
		"/a#unkeyed":                              "name of one parameter",
		"/a#credential":                           "name of one parameter",
		"/a#credential=token=abc":                 "name of one parameter",
		"/a#credential=query:token":               "cookie:NAME or header:NAME",
		"/a#credential=cookie:":                   "one name after the colon",
		"/a#credential=header:Range":              "needs Range itself",
		"/a#credential=a,credential=off":          "cannot be combined",
		"/a#drop-request-header=X-*":              "name of one header",
		"/a#drop-request-header=host":             "needs Host itself",
		"/a#read-only=maybe":                      "true or false",
		"/a#cors=example.com":                     "such as https://example.com",
		"/a#cors=https://example.com/page":        "without a path",
		"/a#cors=https://*.example.com":           "wildcard",
		"/a#response-header=X-A":                  `"Name: value"`,
		"/a#response-header=X A: 1":               "invalid header name",
		"/a#response-header=X-A: 1%0D%0AX-B: 2":   "control character",
		"/a#response-header=X-A: one, two":        "%2C",
		"/a#response-header=content-length: 1":    "Content-Length frames",
		"/a#response-header=Transfer-Encoding: x": "frames",
		"/a#hide-header=content-*":                "frames",
		"/a#status":                               "400 to 599",
		"/a#status=301":                           "use redirect or https-only",
		"/a#status=600":                           "400 to 599",
		"/a#status=403 /a#redirect=/b":            "keep one of the two",
		"/a#redirect=b":                           "a path such as /new",
		"/a#redirect=//example.com":               "a path such as /new",
		"/a#redirect=/%5Cexample.com":             "a path such as /new",
		"/a#redirect=/b%0D%0AX: 1":                "a path such as /new",
		"/a#redirect=https://u:p@example.com":     "without a password",
		"/a#redirect=$scheme://example.com":       "no variables",
		"/a#redirect=/a/":                         "same path",
		"/a#https-only=maybe":                     "true or false",
		"/a#referer":                              "one host",
		"/a#referer=https://example.com":          "without a scheme",
		"/a#referer=example.*":                    "*.example.com",
		"/a#referer=none example.com":             "repeat the option",
		"/a#referer=none,referer=off":             "cannot be combined",
		`~ \.ts$#ttl=1h`:                          "no regular expressions",
		"/{a,b}/*.{c,d}#ttl=1h":                   "one list",
		"/a/{..,b}#ttl=1h":                        "one list",
		"/a#hide-header=*":                        "frames",
	} {
		if err := new(Set).Set(rule); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, err, want)
		}
	}
}

func TestInheritance(t *testing.T) {
	s := setOf(t, "/vod/new/#ttl=origin,read-only=false", "/#ttl=1m,read-only", "*.m3u8#ttl=0",
		"/vod#ttl=30d /vod#unkeyed=a", "/vod/*.vtt#ttl=1h,unkeyed=b", "/my%20films#ttl=2h")
	for path, want := range map[string]string{
		"/":              "1m0s true [] false",
		"/vodka":         "1m0s true [] false",
		"/tv/a.m3u8":     "0s true [] false",
		"/tv/a.m3u8/":    "0s true [] false",
		"/vod/a.m3u8":    "720h0m0s true [a] false",
		"/vod/x/a.vtt":   "1h0m0s true [b] false",
		"/vod/new/a.ts":  "0s false [a] true",
		"/my films/a.ts": "2h0m0s true [] false",
	} {
		c := s.AppendMatches(nil, path)
		ttl, isSet := c.TTL()
		if got := fmt.Sprint(ttl, isSet, c.Unkeyed(), c.Allows(http.MethodPut)); got != want {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestDescribe(t *testing.T) {
	c := setOf(t, "/#ttl=1d,response-header=A: 1,response-header=B: 2,read-only", "/a#ttl=0,hide-header=b").
		AppendMatches(nil, "/a")
	effective, overridden := c.Describe()
	if !slices.Equal(effective, []string{"response-header=A: 1", "read-only"}) ||
		!slices.Equal(overridden, []string{"ttl=1d", "response-header=B: 2"}) {
		t.Errorf("effective %q, overridden %q", effective, overridden)
	}
}

func FuzzSet(f *testing.F) {
	f.Add("/a b/*.ts#ttl=30d,unkeyed=*,response-header=X: a%2Cb,hide-header=x-*,cors=https://a:443/ /#read-only=false")
	f.Add("/*.{ts,m4s}#status=off,referer=*.example.com,https-only /old#redirect=https://example.com/new?a=b")
	f.Fuzz(func(t *testing.T, text string) {
		s := &Set{}
		if s.Set(text) != nil {
			return
		}
		if again := setOf(t, s.String()); again.String() != s.String() {
			t.Errorf("%q became %q", s, again)
		}
	})
}

func BenchmarkLoad(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				s := &Set{}
				for i := range n {
					if err := s.Set(fmt.Sprintf("/vod/%d/*.ts#ttl=%v,hide-header=x-amz-*", i, time.Hour)); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
