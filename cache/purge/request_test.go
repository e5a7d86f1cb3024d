package purge

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestRequestOrders(t *testing.T) {
	f := func(r Request, want ...Order) {
		t.Helper()
		if got, err := r.Orders(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: %+v, %v, want %+v", r, got, err, want)
		}
	}
	f(Request{URL: "/live/a.m3u8"}, Order{URL: "/live/a.m3u8"})
	f(Request{Prefix: "/live/", Soft: true}, Order{Prefix: "/live/", Soft: true})
	f(Request{Tag: "title-7"}, Order{Tag: "title-7"})
	f(Request{URLs: []string{"/a", "/b"}, Soft: true}, Order{URL: "/a", Soft: true}, Order{URL: "/b", Soft: true})
	f(Request{URLs: []string{"/a"}, URL: "/b?x=1"}, Order{URL: "/a"}, Order{URL: "/b?x=1"})
	f(Request{Tag: "x", Soft: true}, Order{Tag: "x", Soft: true})
	f(Request{Prefix: "/"}, Order{Prefix: "/"})

	// URLs are normalized like viewers' requests, ignoring the scheme and host.
	f(Request{URL: "https://cdn.example/live//./a.ts?b=2&a=1#top"}, Order{URL: "/live/a.ts?b=2&a=1"})
	f(Request{URL: "http://cdn.example"}, Order{URL: "/"})
	f(Request{URL: "/a%20b/%C3%A9.ts"}, Order{URL: "/a b/é.ts"})
	f(Request{URL: "/folder/"}, Order{URL: "/folder/"})
	f(Request{URL: "/why%3F/a.ts?x"}, Order{URL: "/why%3F/a.ts?x"})
	f(Request{Prefix: "/why%3F/"}, Order{Prefix: "/why%3F/"})
	f(Request{Prefix: "http://cdn.example/live/seg"}, Order{Prefix: "/live/seg"})
	f(Request{Prefix: "http://cdn.example/a%20b"}, Order{Prefix: "/a b"})
}

func TestInvalidRequests(t *testing.T) {
	f := func(r Request, want string) {
		t.Helper()
		if _, err := r.Orders(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80v: %v, want %s", r, err, want)
		}
	}
	f(Request{}, "one of url, urls, prefix and tag")
	f(Request{URL: "/a", Tag: "b"}, "one of")
	f(Request{URL: "/a", Prefix: "/a"}, "one of")
	f(Request{URL: "live/a.ts"}, "begins with /")
	f(Request{URL: "-soft"}, "begins with /")
	f(Request{URL: "rtsp://cdn.example/cam"}, "http or https")
	f(Request{URL: "/live/../secret"}, "invalid path")
	f(Request{URL: "/a%5cb"}, "invalid path")
	f(Request{Prefix: "/live/?a=1"}, "no query")
	f(Request{Tag: "a b"}, "a tag has")
	f(Request{Tag: strings.Repeat("t", 257)}, "a tag has")
	f(Request{URLs: []string{"/a", "b"}}, "begins with /")
	f(Request{URLs: slices.Repeat([]string{"/a"}, 1001)}, "at most 1000 URLs")
}

// Any accepted request yields purges of exactly one kind, with canonical paths.
func FuzzRequestOrders(f *testing.F) {
	f.Add("/a?b=c", "", "")
	f.Add("http://x/a%2fb", "", "")
	f.Add("", "/a/", "")
	f.Add("", "", "t")
	f.Fuzz(func(t *testing.T, url, prefix, tag string) {
		r := Request{URL: url, Prefix: prefix, Tag: tag}
		purges, err := r.Orders()
		if err != nil {
			return
		}
		for _, p := range purges {
			path := p.path()
			if (p.Tag == "") == (path == "") || p.Prefix != "" && p.URL != "" || path != "" && path[0] != '/' {
				t.Fatalf("%+v: %+v", r, p)
			}
			if p.Tag == "" && (strings.Contains(path, "//") || strings.Contains(path, "/../")) {
				t.Fatalf("%+v: %+v is not canonical", r, p)
			}
		}
	})
}
