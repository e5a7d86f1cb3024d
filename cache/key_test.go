package cache

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy/format/playlist"
)

// objectStore responds with the decoded path. Like some object stores, it decodes "+" as a space.
func objectStore(w http.ResponseWriter, req *http.Request) {
	path, _, _ := strings.Cut(req.RequestURI, "?")
	name, _ := url.QueryUnescape(path)
	serveText(name, "Cache-Control", "max-age=600", "Etag", `"1"`)(w, req)
}

// Different spellings of a path are cached separately, because the origin may treat them as different files.
func TestPathSpellingsAreSeparateKeys(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, objectStore)
		f := func(target, want string) {
			t.Helper()
			r.expect(r.get(target), 200, want, "stored")
			r.expect(r.get(target), 200, want, "; hit")
			if requested := r.origin.requests(""); requested[len(requested)-1].RequestURI != target {
				t.Errorf("the origin got a request for %s, the viewer wrote %s",
					requested[len(requested)-1].RequestURI, target)
			}
		}
		f("/C%2B%2B.mp4", "/C++.mp4")
		f("/C++.mp4", "/C  .mp4")
		f("/C%20%20.mp4", "/C  .mp4")
		f("/caf%E9.mp4", "/caf\xe9.mp4")
		f("/caf%E8.mp4", "/caf\xe8.mp4")
		f("/o/a%2Fb.mp4", "/o/a/b.mp4")
		f("/o/a/b.mp4", "/o/a/b.mp4")
		f("/film(1).mp4?b=%7e&a=1&&b=0", "/film(1).mp4")
		f("/film(1).mp4?a=1&b=%7e", "/film(1).mp4")
		f("/film.mp4?", "/film.mp4")
		f("/film.mp4", "/film.mp4")
	})
}

// Purges and unsafe requests invalidate every spelling of a URL.
func TestPurgeCoversAllSpellings(t *testing.T) {
	t.Parallel()
	r := startCache(t, objectStore)
	f := func(what string, forget func()) {
		t.Helper()
		spellings := []string{"/a+b.mp4?x=1&y=2", "/a%2Bb.mp4?x=1&y=2", "/a%2bb.mp4?y=2&x=1"}
		for _, target := range spellings {
			r.get(target)
		}
		other := r.get("/a+c.mp4?x=1&y=2")
		before := len(r.origin.requests(""))
		forget()
		for _, target := range spellings {
			r.expect(r.get(target), 200, "*", "stored")
		}
		r.expect(r.get("/a+c.mp4?x=1&y=2"), 200, other.body, "; hit")
		if n := len(r.origin.requests("")) - before; n < len(spellings) {
			t.Errorf("%s: %d of %d were refetched", what, n, len(spellings))
		}
	}
	f("purge", func() {
		if n := r.purge(purge.Order{URL: "/a+b.mp4?y=2&x=1"}); n != 3 {
			t.Errorf("%d purged, want 3", n)
		}
	})
	f("prefix", func() {
		if n := r.purge(purge.Order{Prefix: "/a+b"}); n != 3 {
			t.Errorf("%d purged by prefix, want 3", n)
		}
	})
	f("PUT", func() { r.do(http.MethodPut, "/a%2Bb.mp4?x=1&y=2") })
}

// Playlist URIs resolve to the same keys as the requests that players send for them.
func TestPlaylistURIsMatchRequestKeys(t *testing.T) {
	t.Parallel()
	f := func(base, uri, requested string) {
		t.Helper()
		if playlist.Of(base) != playlist.Playlist {
			t.Fatalf("%s is no playlist", base)
		}
		u, err := url.ParseRequestURI(requested)
		if err != nil {
			t.Fatal(err)
		}
		name, err := keys.NameFromURL(u)
		m := media.Parse(base, media.LivePlaylist, []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\n"+uri+"\n"))
		if err != nil || m == nil || m.Segments[0] != (keys.RequestTarget{Path: name, Query: u.RawQuery}) {
			t.Errorf("%q in %q: %+v, but players request %s: %q", uri, base, m, requested, name)
		}
	}
	f("/a/i.m3u8", "seg 1(2).ts", "/a/seg%201(2).ts")
	f("/a/i.m3u8", "C%2B%2B.ts?t=%2b", "/a/C%2B%2B.ts?t=%2b")
	f("/a/i.m3u8", "tür.ts", "/a/t%C3%BCr.ts")
	f("%/C%2B%2B/i.m3u8", "1.ts", "/C%2B%2B/1.ts")
	f("%/a//i.m3u8", "../1.ts", "/a/1.ts")
	f("%/o/a%2Fi.m3u8", "a%2F1.ts", "/o/a%2F1.ts")
}
