package httprule

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"weir/proxy"
)

// flvResolver takes NAME.flv for an output of the stream NAME.
type flvResolver struct{ proxy.LadderResolver }

func (flvResolver) Resolve(_, path string) (r proxy.Route) {
	if stream, ok := strings.CutSuffix(path, ".flv"); ok {
		r.Stream = stream
	}
	return r
}

func requestFor(target string) (q *Request, err error) {
	q = &Request{Host: "edge.test:8080", Resolver: flvResolver{}}
	q.Escaped, q.Query, _ = strings.Cut(target, "?")
	q.Path, err = proxy.CleanHTTPPath(q.Escaped)
	return q, err
}

func TestAnswers(t *testing.T) {
	f := func(rules, want, targets string) {
		t.Helper()
		for target := range strings.FieldsSeq(targets) {
			q, err := requestFor(target)
			if err != nil {
				t.Fatal(target, err)
			}
			a := setOf(t, rules).Answer(q)
			got, ok := map[Action]string{Serve: "served", CheckHealth: "health"}[a.Action]
			if !ok {
				got = strings.TrimSpace(fmt.Sprint(a.Status, " ", a.Location))
			}
			if got != want {
				t.Errorf("%s: %s: %s, want %s", rules, target, got, want)
			}
		}
	}
	deny := "/admin#status=403 /admin/open#status=off /*.key#status=403 /My%20Caf%C3%A9/s#status=403"
	f(deny, "403", `/admin /admin/ /admin/x /ADMIN/x /%61dmin /%2561dmin /%25u0061dmin //admin /./admin /admin;a/x
		/admin%3Ba/x /admin%2Fx /admin%252Fx /admin%255Cx /a/%252e%252e/admin /;a%2Fb/admin /admin./x /admin%20/x
		//host/admin /admin%3F /admin%23 /admin%2500 /a.KEY /a.key;b /a.key;/b /a.key/ /a.key::$DATA /admin/OPEN
		/admin/open;a /admin/open/%252e%252e/x /my+cafe%CC%81/%C5%BF /admin.flv /Admin.FLV /admin.flv;a /;a/admin`)
	f(deny, "served", "/ /administrator /a/admin /admin/open/X;a /a.keys /100%25.ts /a?/admin")
	f(deny, "400", "/%"+strings.Repeat("25", maxReadings+1))
	f("/tv/a#status=403 /tv/a-2#status=off", "403", "/tv/a-0.key /tv/A-31.TS /tv/a-4000.m4v /tv/a-1.ts;b /tv/a%2D1.ts")
	f("/tv/a#status=403 /tv/a-2#status=off", "served", "/tv/a-2.ts /tv/a-1.flv /tv/a-1-0.ts /tv/a1.ts /tv/a-b.ts /-1.ts")
	f("/#status=403 /tv/a#status=off /tv/a.*#status=off", "served", "/tv/a/index.m3u8 /tv/a.flv")
	f("/a/index.html#status=403", "403", "/a/ /A/")
	f("/a#status=403 /A#status=off", "403", "/a /A")

	allow := "/#status=404 /*.{ts,%20m4s,flv}#status=off /Pub#status=off /up#status=ready /old#redirect=/new " +
		"/old/kept#redirect=off /old/secret#status=404 /ping#status=204"
	f(allow, "served", "/a.ts /TV/a%20b.m4s /Pub/x /a.flv /12:00:00.ts /a%2Fb.ts /a-1.ts")
	f(allow, "404", "/ /a /a.TS /a;.ts /a%3F.ts /a.txt;/b.ts /pub/x /Pub%2Fx /up/x /UP /old/kept /old/SECRET /OLD")
	f(allow, "health", "/up /up/ /up?a")
	f(allow, "204", "/ping")
	f(allow, "302 /new", "/old")
	f(allow, "302 /new/", "/old/")
	f(allow, "302 /new/a%20b%3F.ts?c=%2F", "/old/a%20b%3F.ts?c=%2F")

	f("/old#redirect=/", "302 /example.org", "/old//example.org /old/%2Fexample.org")
	f("/old#redirect=https://example.com", "302 https://example.com/@example.org", "/old/@example.org")
	f("/old/*.ts#redirect=/new/?a=1", "302 /new/b/c.ts?a=1&d=2", "/old/b/c.ts?d=2")
	f("/tv/old#redirect=/tv", "302 /tv/a", "/tv/old/a")
	f("/#redirect=/watch/", "served", "/watch/ /watch/a")
	f("/#redirect=/a.html /*#redirect=off", "302 /a.html", "/")
	f("/#redirect=/a.html /*#redirect=off", "served", "/b")
	f("/#status=ready", "served", "/a")

	secure := "/#https-only /up#status=ready /open#https-only=false"
	f(secure, "308", "/ /a /OPEN")
	f(secure, "health", "/up")
	f(secure, "served", "/open/a")
	f("/a#referer=example.com /a/b#referer=off", "403", "/a/1.ts /A/1.ts /a.flv")
	f("/a#referer=example.com /a/b#referer=off", "served", "/a/b/1.ts")
}

func TestOtherNamesOfAStream(t *testing.T) {
	s := setOf(t, "/#status=404 /*.ts#status=off /live#status=off /live/a#status=403 /b%20c.d#status=off")
	for path, want := range map[string]int{
		"/live/a.flv": 403, "/live/a.x.flv": 403, "/live/ a": 403, "/li ve/a": 404, "/live/ /a .f lv": 403,
		"/live/ab.flv": 0, "/live/b.a": 0, "/b c.d": 0,
	} {
		if got := s.Denial(path).Status; got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
	f := func(r proxy.Resolver, want int, paths ...string) {
		t.Helper()
		for _, path := range paths {
			if got := s.Answer(&Request{Path: path, Resolver: r}).Status; got != want {
				t.Errorf("%s: %d, want %d", path, got, want)
			}
		}
	}
	f(flvResolver{}, 403, "/live/a.flv.flv", "/live/ a.flv")
	f(nil, 403, "/live/a.flv", "/live/a.M3U8", "/live/ a.x.ts")
	f(nil, 0, "/live/a.html", "/tv/a b.1.ts", "/live/.ts")
}

func TestReferer(t *testing.T) {
	s := setOf(t, "/#referer=Example.com,referer=*.example.net,referer=none")
	for referer, want := range map[string]Action{
		"": Serve, "https://example.com": Serve, "http://EXAMPLE.com.:81/a?b": Serve, "https://a.b.example.net/": Serve,
		"http://edge.test:8080/cam/": Serve, "http://edge.test:81/": Refuse, "https://www.example.com/": Refuse,
		"https://example.net/": Refuse, "https://badexample.net/": Refuse, "https://example.com.test/": Refuse,
		"https://example.com:1@a.test/": Refuse, "https://a.test/.example.net": Refuse, "example.com": Refuse,
		"https://a.test?.example.net": Refuse, "http://none/": Refuse,
	} {
		a := s.Answer(&Request{Path: "/a", Host: "edge.test:8080", Referer: referer})
		if a.Action != want || !a.DependsOnReferer {
			t.Errorf("%q: %+v, want action %d", referer, a, want)
		}
	}
}

func TestListOfReferersNamesTheRemedy(t *testing.T) {
	if err := new(Set).Set("/#referer=a.com,b.com"); !strings.Contains(fmt.Sprint(err), "repeat the option") {
		t.Error(err)
	}
}

func TestOnlyDenialsApplyToOtherProtocols(t *testing.T) {
	s := setOf(t, "/#status=404 /up#status=ready /old#redirect=/a /a#status=off,https-only,referer=b /a/b#status=403")
	for path, want := range map[string]int{"/up": 404, "/old": 404, "/a/c": 0, "/a/B;c": 403} {
		if got := s.Denial(path).Status; got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
}

func TestOtherOptionsMatchOneReading(t *testing.T) {
	s := setOf(t, "/a#ttl=1h,status=off /{b}#ttl=1h /*.{ts,m4s}#ttl=1h")
	for path, want := range map[string]bool{"/A": false, "/a;b": false, "/b": false, "/{b}": true, "/c.m4s": true} {
		if _, got := s.AppendMatches(nil, path).TTL(); got != want {
			t.Errorf("%s has a TTL: %v", path, got)
		}
	}
}

func TestServedRequestAllocatesNothing(t *testing.T) {
	s := setOf(t, "/#status=404,referer=*.example.com /*.flv#status=off")
	serve := func() {
		s.Answer(&Request{Path: "/tv/a.flv", Referer: "https://a.example.com/", Resolver: flvResolver{}})
	}
	if n := testing.AllocsPerRun(100, serve); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestWarnings(t *testing.T) {
	f := func(want string, rules ...string) {
		t.Helper()
		for _, rule := range rules {
			got := strings.Join(setOf(t, rule).Warnings(), "\n")
			if !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s: %q, want %q", rule, got, want)
			}
		}
	}
	f("*.{ts,m4s}", "/*.(ts|m4s)#ttl=0", "/*.ts$#ttl=0", "/= /a#ttl=0", "/~ .ts#ttl=0", "/^~ /a#ttl=0", "/a/(.*)#ttl=0",
		"/a/.*.ts#ttl=0", "/[0-9]+#ttl=0", "/*.{ts#ttl=0")
	f("Cache-Status", "/#response-header=X-Cache: $upstream_cache_status")
	f("cors", "/#response-header=Access-Control-Allow-Origin: $http_origin")
	f("always", "/#response-header=X-A: 1 always;")
	f("https-only", "/#redirect=https://$host$request_uri", "/a#redirect=/b/$1", "/a#redirect=/b/{path}")
	f("start with a dot", "/a/.*#ttl=0")
	f("always sends 302", "/a#redirect=/b permanent", "/a#redirect=/b;", "/old/*#redirect=/new/*")
	f("plain name", "/#credential=$arg_token")
	f("in a loop", "/a#redirect=/b /b#redirect=/a", "/a#redirect=/b/c /b#redirect=/a",
		"/a/*.ts#redirect=/b /b/*.ts#redirect=/a")
	f("", "/a#redirect=/b /b#redirect=/c", "/#redirect=/a", "/a#redirect=/b /b#redirect=https://example.com/a")
	f("use 403", "/#status=444")
	f("remove them", "/#referer=blocked")
	f("", "/*.{ts,m4s}#ttl=0", "/Alien (1979)#ttl=0", "/~ann#ttl=0", "/.*#status=404", `/#response-header=Nel: {"a":1}`)
}

// No request chooses the host of a redirect, or gets past a denial of its canonical path.
func FuzzAnswer(f *testing.F) {
	f.Add("/old/%2Fa;b/%252e%252e/c. ?d", "https://example.com/")
	s := setOf(f, "/old#redirect=/ /admin#status=403 /site#referer=*.example.com")
	f.Fuzz(func(t *testing.T, target, referer string) {
		q, err := requestFor(target)
		if err != nil {
			return
		}
		q.Referer = referer
		a := s.Answer(q)
		if to, err := url.Parse(cutAt(a.Location, "?")); err != nil || to.Host != "" {
			t.Errorf("redirect to %q", a.Location)
		}
		if strings.HasPrefix(q.Path, "/admin/") && a.Action != Refuse {
			t.Errorf("%+v", a)
		}
	})
}

// oneLadder has the ladder /tv with the members /in/hi and /in/lo.
type oneLadder struct{}

func (oneLadder) ResolveLadder(path string) *proxy.LadderGroup {
	if path != "/tv" && path != "/in/hi" && path != "/in/lo" {
		return nil
	}
	return &proxy.LadderGroup{Ladders: []string{"/tv"}, Members: []string{"/in/hi", "/in/lo"}}
}

func TestMembersInheritFromTheirLadder(t *testing.T) {
	for rules, want := range map[string][3]int{
		"/tv#status=404":                                     {404, 404, 0},
		"/tv#status=404 /in/lo#https-only":                   {404, 404, 0},
		"/tv#status=404,https-only /in/lo#status=off":        {404, 308, 0},
		"/tv#https-only,referer=a.b /in/lo#https-only=false": {308, 403, 0},
		"/tv#referer=a.b /in/lo#referer=none":                {403, 0, 0},
		"/#status=403 /in#status=off /tv#status=404":         {404, 404, 0},
		"/#status=403 /in#status=off":                        {},
		"/in/hi#status=404":                                  {404, 0, 0},
		"/tv#redirect=/new":                                  {},
	} {
		s := setOf(t, rules)
		s.Ladders = oneLadder{}
		for i, stream := range []string{"/in/hi", "/in/lo", "/in/other"} {
			got := s.Answer(&Request{Path: stream + ".flv"}).Status
			if denial := s.Denial(stream).Status; got != want[i] || (denial == 404) != (got == 404) {
				t.Errorf("%s: %s gets %d, and %d over RTSP; want %d", rules, stream, got, denial, want[i])
			}
		}
	}
}
