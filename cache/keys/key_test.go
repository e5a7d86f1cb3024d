package keys

import (
	"crypto/tls"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// A key keeps the client's spelling of the path and query, without the ignored parameters.
func TestKey(t *testing.T) {
	rules := Config{Ignore: DefaultIgnore}
	f := func(path, raw, query, wantID, wantQuery string) {
		t.Helper()
		got := rules.Of(&http.Request{Host: "a", URL: &url.URL{Path: path, RawPath: raw, RawQuery: query}})
		if want := (Key{wantID, wantQuery}); got != want {
			t.Errorf("of(%q, %q, %q) = %q, want %q", path, raw, query, got, want)
		}
	}
	f("/a/b.ts", "", "", "/a/b.ts", "")
	f("/", "", "", "/", "")
	f("/a", "", "b=1", "/a?b=1", "b=1")
	f("/a", "", "c=2&b=1&b=0", "/a?c=2&b=1&b=0", "c=2&b=1&b=0")
	f("/a", "", "b&&=b&=;%zz&%7e", "/a?b&&=b&=;%zz&%7e", "b&&=b&=;%zz&%7e")
	f("/a.m3u8", "", "_HLS_part=1&_HLS_msn=7&token=x", "/a.m3u8?_HLS_part=1&_HLS_msn=7", "_HLS_part=1&_HLS_msn=7")
	f("/a+b", "", "", "/a+b", "")
	f("/a+b", "/a%2Bb", "c", "%/a%2Bb?c", "c")
	f("/a/b", "/a//b", "", "%/a//b", "")

	// A "?" in the path must not collide with the start of a query (RFC 3986 §3.3).
	f("/a?b=1", "", "", "/a%3Fb=1", "")
	f("/a%3Fb=1", "", "", "/a%253Fb=1", "")
	f("/a?b", "", "c", "/a%3Fb?c", "c")
}

// Equivalent queries normalize to the same string (RFC 3986 §6.2.2).
func TestNormalizeQuery(t *testing.T) {
	f := func(query, want string) {
		t.Helper()
		if got := NormalizeQuery(query); got != want {
			t.Errorf("NormalizeQuery(%q) = %q, want %q", query, got, want)
		}
	}
	f("c=2&b=1", "b=1&c=2")
	f("b=2&a=0&b=1&b=3", "a=0&b=2&b=1&b=3")
	f("&&", "")
	f("%61=%62", "a=b")
	f("a=%2d%2E%5f%7e", "a=-._~")
	f("a=%c3%bc", "a=%C3%BC")
	f("a=%26b%3d%2523", "a=%26b%3D%2523")
	f("a%3db=c", "a%3Db=c")
	f("a=b+c&d=b%20c", "a=b+c&d=b%20c") // origins differ on whether these are equal
	f("c&%62", "b&c")

	// Parameters that url.ParseQuery rejects stay unchanged.
	f("c=1;b=%2d&a", "a&c=1;b=%2d")
	f("b=%2&a=%zz&c=%&d=%61%4", "a=%zz&b=%2&c=%&d=%61%4")
}

func TestEquivalent(t *testing.T) {
	f := func(a, b string, want bool) {
		t.Helper()
		if got := Equivalent(a, b); got != want {
			t.Errorf("Equivalent(%q, %q) = %v", a, b, got)
		}
	}
	f("/a+b?c&d", "%/a%2Bb?d&c", true)
	f("h\x00/a+b", "h\x00%/a%2Bb", true)
	f("/a+b", "%/a%20b", false)
	f("h\x00/a", "/a", false)
	f("/a?b", "/a?c", false)
	f("/a%3Fb", "%/%61%3fb", true)
}

func TestKeyIgnore(t *testing.T) {
	f := func(ignore, query, want string) {
		t.Helper()
		rules := Config{Ignore: strings.Fields(ignore)}
		if got := rules.From("", "/a.ts", query).Query; got != want {
			t.Errorf("ignoring %q: query %q = %q, want %q", ignore, query, got, want)
		}
	}
	f("token", "token=1&a=2&token", "a=2")
	f("token", "b=%7e&token=1&a=2", "b=%7e&a=2")
	f("token", "Token=1&TOKEN=1", "")
	f("token", "%74oken=1&tok%45n=2", "")
	f("token", "tokens=1&toke=2&to%6ben%20=3", "tokens=1&toke=2&to%6ben%20=3")
	f("token", "a=token", "a=token")
	f("token", "token=1;a=2&b;token=1", "b;token=1")
	f("token", "to%6ben=%zz", "")
	f("utm_*", "utm_source=1&UTM_=2&utm=3&autm_x=4", "utm=3&autm_x=4")
	f("a+b", "a%2Bb=1&a+b=2", "a+b=2") // "+" decodes to a space
	f("*", "a=1&b", "")
	f("", "token=1", "token=1")

	// The defaults drop per-viewer parameters, and keep those that select content.
	all := strings.Join(DefaultIgnore, " ")
	f(all, "Policy=x&Signature=y&Key-Pair-Id=z&hdnea=st=1~exp=2&CMCD=br%3D1&_=17&gclid=1&utm_medium=m&"+
		"wowzatokenhash=h", "")
	f(all, "v=1&t=2&start=3&end=4&id=5&key=6&st=7&q=8&_t=9&hash=0",
		"v=1&t=2&start=3&end=4&id=5&key=6&st=7&q=8&_t=9&hash=0")
}

func TestKeyHost(t *testing.T) {
	rules := Config{Host: true}
	f := func(host string, state *tls.ConnectionState, want string) {
		t.Helper()
		got := rules.Of(&http.Request{Host: host, TLS: state, URL: &url.URL{Path: "/a", RawQuery: "b"}})
		if got.ID != want || got.Query != "b" {
			t.Errorf("of(%q) = %q, want %q", host, got, want)
		}
	}
	f("Example.COM", nil, "example.com\x00/a?b")
	f("example.com:80", nil, "example.com\x00/a?b")
	f("example.com:443", nil, "example.com:443\x00/a?b")
	f("example.com:443", &tls.ConnectionState{}, "example.com\x00/a?b")
	f("example.com:8080", nil, "example.com:8080\x00/a?b")
	f("[::1]:80", nil, "[::1]\x00/a?b")
	f("", nil, "\x00/a?b")
}

// Different paths and queries always give different IDs.
func TestKeyIsUnambiguous(t *testing.T) {
	rules := Config{}
	seen := map[string][2]string{}
	names := []string{
		"/a", "/a?", "/a?b", "/a%3Fb", "/a%253Fb", "/a%", "/a%25", "/a?b?c", "%/%61", "%/a%3fb", "%/a%3Fb", "%/a//b",
	}
	for _, path := range names {
		for _, query := range []string{"", "b", "b?c", "?", "b=", "c?b"} {
			k := rules.From("", path, query)
			if other, ok := seen[k.ID]; ok {
				t.Errorf("%q and %q have the same id %q", [2]string{path, query}, other, k.ID)
			}
			seen[k.ID] = [2]string{path, query}
		}
	}
}

func TestKeyAllocatesNothing(t *testing.T) {
	rules := &Config{Ignore: DefaultIgnore}
	req := &http.Request{Host: "a", URL: &url.URL{Path: "/vod/film/segment-17.m4s"}}
	if got := testing.AllocsPerRun(100, func() { rules.Of(req) }); got != 0 {
		t.Errorf("of allocates %v times, want none without a query", got)
	}
}

func FuzzKey(f *testing.F) {
	f.Add("/a.m3u8", "_HLS_msn=1&_HLS_part=2&token=x", uint64(1))
	f.Add("/a?b%", "b=%2d&a=1;c&utm_x=%zz&a=2&=&b", uint64(2))
	f.Add("/ü", "to%6Ben=1&%54OKEN&%5fHLS_x=%C3%bc+%20&%3d=%26", uint64(3))
	f.Fuzz(func(t *testing.T, path, query string, seed uint64) {
		if !strings.HasPrefix(path, "/") || strings.Contains(path+query, "\x00") { // the front refuses those
			return
		}
		rules := &Config{Ignore: DefaultIgnore}
		k := rules.From("", path, query)
		if again := rules.From("", path, k.Query); again != k {
			t.Errorf("%q?%q: %q, and again %q", path, query, k, again)
		}
		if mixed := rules.From("", path, shuffled(query, seed)); !Equivalent(mixed.ID, k.ID) {
			t.Errorf("%q?%q: %q, which is not like %q", path, query, k, mixed)
		}
		for name := range strings.SplitSeq(k.Query, "&") {
			name, _, _ = strings.Cut(name, "=")
			if plain, err := url.QueryUnescape(name); err == nil {
				name = plain
			}
			if k.Query != "" && isIgnoredReference(strings.ToLower(name)) {
				t.Errorf("%q?%q: %q is ignored, but in %q", path, query, name, k)
			}
		}
		if p, q, _ := strings.Cut(k.ID, "?"); q != k.Query || unescaped(p) != path {
			t.Errorf("%q?%q: the id %q is of %q, %q", path, query, k.ID, p, q)
		}
	})
}

func isIgnoredReference(name string) bool {
	return slices.Contains(DefaultIgnore, name) || strings.HasPrefix(name, "utm_") ||
		strings.HasPrefix(name, "wowzatoken")
}

func unescaped(path string) string {
	return strings.NewReplacer("%25", "%", "%3F", "?").Replace(path)
}

// shuffled reorders the parameters of a query, but keeps the order of those with the same name.
func shuffled(query string, seed uint64) string {
	pairs := strings.Split(query, "&")
	rnd := rand.New(rand.NewPCG(seed, seed))
	byName := map[string][]string{}
	order := make([]string, len(pairs))
	for i, p := range pairs {
		order[i] = paramName(normalizeParam(p))
		byName[order[i]] = append(byName[order[i]], p)
	}
	rnd.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for i, name := range order {
		pairs[i], byName[name] = byName[name][0], byName[name][1:]
	}
	return strings.Join(pairs, "&")
}

func BenchmarkKey(b *testing.B) {
	f := func(name, path, query string) {
		b.Run(name, func(b *testing.B) {
			rules := &Config{Ignore: DefaultIgnore}
			req := &http.Request{URL: &url.URL{Path: path, RawQuery: query}}
			b.ReportAllocs()
			for b.Loop() {
				rules.Of(req)
			}
		})
	}
	f("plain", "/vod/film/segment-17.m4s", "")
	f("reload", "/live/cam.m3u8", "_HLS_part=2&_HLS_msn=1234")
	f("token", "/live/17.ts", "token=0123456789abcdef&utm_source=a")
}
