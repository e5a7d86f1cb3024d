package cache

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cache/internal/sharing"
)

// requireHeader serves media if the named request header contains value, and otherwise responds with the status no.
func requireHeader(name, value string, no int) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		if !strings.Contains(strings.Join(req.Header[name], " "), value) {
			w.Header().Set("Location", "/login")
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			w.WriteHeader(no)
			io.WriteString(w, "no") //nolint:errcheck // the cache sees a failed write
			return
		}
		w.Header().Set("Etag", `"a"`)
		http.ServeContent(w, req, "a.mp4", time.Time{}, strings.NewReader("media for "+value))
	}
}

// Only viewers that send the header that the origin requires get the object, regardless of the order of their requests.
func TestRequiredHeaderGrantsAccess(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(name, value string, no int) {
			t.Helper()
			r := startCache(t, requireHeader(name, value, no)).public()
			want := "media for " + value
			for n, first := range []string{"has", "has not"} {
				path := fmt.Sprintf("/%d/film.mp4", n)
				if first == "has not" {
					r.expect(r.get(path), no, "no", "")
				}
				r.expect(r.get(path, name, value), 200, want, "")
				r.expect(r.get(path, name, "another"), no, "no", "")
				r.expect(r.get(path), no, "no", "")
				if no != 401 && no != 403 { // the first was a probe, which is not stored
					r.expect(r.get(path, name, value), 200, want, "stored")
				}
				r.expect(r.get(path, name, value), 200, want, "; hit")
			}
		}
		f("Referer", "https://site.example/watch", 403)
		f("Referer", "https://site.example/watch", 302)
		f("Referer", "https://site.example/watch", 404)
		f("Origin", "https://site.example", 403)
		f("Referer", "https://site.example/watch", 200) // an HTML page instead of the video
		f("User-Agent", "VLC/3", 403)
		f("Cookie", "CloudFront-Signature=s", 403)
		f("Cookie", "session=1", 401)
		f("X-Emby-Token", "k", 401)
		f("X-Api-Key", "k", 404)
	})
}

// After a denial, a viewer with an unrecognized header is proxied with its own request.
func TestUnknownHeaderIsForwardedAfterDenial(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("X-Device", "tv", 403))
		r.expect(r.get("/film.mp4", "X-Device", "tv"), 200, "media for tv", "")
		r.expect(r.get("/film.mp4"), 403, "no", "")
	})
}

// Viewers with the same required header share fills. Once the header is known for a directory, each file takes one
// origin request.
func TestEqualRequiredHeadersShareFills(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("Referer", "https://site.example/", 403)).public()
		r.get("/vod/0.mp4", "Referer", "https://site.example/")
		before := len(r.origin.requests(""))
		var viewers sync.WaitGroup
		for n := range 40 {
			viewers.Go(func() {
				r.expect(r.get(fmt.Sprintf("/vod/%d.mp4", 1+n%4), "Referer", "https://site.example/", "Cookie",
					fmt.Sprint("id=", n)), 200, "media for https://site.example/", "")
			})
		}
		viewers.Wait()
		if n := len(r.origin.requests("")) - before; n != 4 {
			t.Errorf("4 files for 40 viewers took %d requests, want 4", n)
		}
	})
}

// If the leader of a fill is denied, the waiters that have the required header share a new fill.
func TestWaitersCoalesceAfterDeniedLeader(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(100 * time.Millisecond)
			if req.Header.Get("Referer") != "https://site.example/" {
				http.Error(w, "no", http.StatusForbidden)
				return
			}
			serveText("media", "Cache-Control", "max-age=600")(w, req)
		})
		for n, first := range []string{"", "https://other.example/"} {
			path := fmt.Sprintf("/%d/film.mp4", n)
			var viewers sync.WaitGroup
			viewers.Go(func() { r.expect(r.get(path, "Referer", first), 403, "no\n", "") })
			time.Sleep(time.Millisecond)
			for range 30 {
				viewers.Go(func() { r.expect(r.get(path, "Referer", "https://site.example/"), 200, "media", "") })
			}
			viewers.Wait()
			if n := len(r.origin.requests(path)); n > 8 {
				t.Errorf("first %q: 31 viewers took %d requests", first, n)
			}
		}
	})
}

// An origin that accepts every request never sees the viewer's own headers.
func TestViewerHeadersAreWithheldByDefault(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, serveText("x", "Cache-Control", "max-age=600")).public()
		r.get("/a.ts", "Referer", "r", "Origin", "o", "Cookie", "c", "X-Api-Key", "k", "User-Agent", "VLC/3")
		h := r.origin.requests("")[0].Header
		for _, name := range []string{"Referer", "Origin", "Cookie", "X-Api-Key"} {
			if h[name] != nil {
				t.Errorf("the origin got %s %q", name, h[name])
			}
		}
		if h.Get("User-Agent") == "VLC/3" {
			t.Error("the origin got the viewer's User-Agent")
		}
	})
}

// Every slice request for a protected file carries the required header.
func TestSlicesCarryRequiredHeader(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(5 << 20)
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Cookie") != "c=1" {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			serveFile(body, `"a"`)(w, req)
		})
		for _, from := range []int{4_000_000, 100, 2_500_000} {
			r.expect(r.get("/film.mp4", "Cookie", "c=1", "Range", fmt.Sprintf("bytes=%d-%d", from, from+99)), 206,
				body[from:from+100], "")
		}
		r.expect(r.get("/film.mp4", "Range", "bytes=100-199"), 403, "", "")
		for _, req := range r.origin.requests("") {
			if req.Header.Get("Range") == "" {
				t.Error("the whole file was requested")
			}
		}
	})
}

// A redirect to another media URL is not treated as a denial.
func TestRedirectToMedia(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			http.Redirect(w, req, "/node1"+req.URL.Path, http.StatusFound)
		})
		r.expect(r.get("/vod/1.mp4", "Referer", "https://site.example/", "Cookie", "id=1"), 302, "*", "")
		r.expectOriginRequests("", 1)
	})
}

// A response to a request with a credential header is shared only if the origin marks it public.
func TestCredentialHeaderMakesVariant(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		f := func(control string, anonymous string) {
			t.Helper()
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				serveText("for "+req.Header.Get("X-Api-Key"), "Cache-Control", control)(w, req)
			})
			r.expect(r.get("/user.json", "X-Api-Key", "alice"), 200, "for alice", "stored")
			r.expect(r.get("/user.json", "X-Api-Key", "alice"), 200, "for alice", "; hit")
			r.expect(r.get("/user.json"), 200, anonymous, "")
		}
		f("max-age=600", "for ")
		f("max-age=600, public", "for alice")
	})
}

// A 404 is not retried for every viewer that has a Referer.
func TestNotFoundIsNotRetriedPerViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/live/1.ts" {
				serveText("x", "Cache-Control", "max-age=600")(w, req)
				return
			}
			http.NotFound(w, req)
		})
		r.get("/live/1.ts")
		for n := range 20 {
			r.expect(r.get("/live/2.ts", "Referer", fmt.Sprint("https://site.example/", n)), 404,
				"404 page not found\n", "")
		}
		r.expectOriginRequests("/live/2.ts", 2) // the first viewer's own, and the shared one
		before := len(r.origin.requests(""))
		for n := range 20 {
			r.get(fmt.Sprintf("/made/up/%d.ts", n), "Referer", "https://site.example/")
		}
		if n := len(r.origin.requests("")) - before; n > 20+2*sharing.MinRun {
			t.Errorf("%d origin requests for 20 missing files", n)
		}
	})
}

// When the remembered required headers expire, fills are tried without them again.
func TestRequiredHeadersExpire(t *testing.T) {
	inBubble(t, func(t bubble) {
		wants := "https://site.example/"
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Referer") != wants {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			serveText("x", "Cache-Control", "max-age=600")(w, req)
		}).public()
		r.expect(r.get("/vod/1.mp4", "Referer", wants), 200, "x", "stored")
		time.Sleep(sharing.GroupTTL + time.Second)
		wants = ""
		r.expect(r.get("/vod/2.mp4", "Referer", "https://site.example/"), 200, "x", "stored")
		r.expect(r.get("/vod/2.mp4", "Referer", "https://other.example/"), 200, "x", "; hit")
	})
}

// Credentials that select a variant appear neither in the admin API nor on disk.
func TestCredentialsAreNotListedOrWritten(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("X-Emby-Token", "secret", 403), func(o *Options) {
			o.Dir, o.Disk = t.TempDir(), 64<<20
		}).public()
		r.expect(r.get("/film.mp4", "X-Emby-Token", "secret"), 200, "media for secret", "stored")
		objects, _ := r.ListObjects("/", 10)
		for _, o := range objects {
			if strings.Contains(o.Variant, "secret") || !strings.Contains(o.Variant, "X-Emby-Token") {
				t.Errorf("variant %q", o.Variant)
			}
		}
		for _, o := range r.store.table.variants("/film.mp4") {
			if o.meta.Load().Status == 200 && o.Durable() {
				t.Error("it is written to disk")
			}
		}
	})
}

// After repeated denials in a directory, each denial costs two origin requests instead of one per retry step. A later
// success does not split the cache by all headers.
func TestRepeatedDenialsSkipSteps(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("Referer", "https://site.example/", 403)).public()
		get := func(path, from string, n int) testResponse {
			return r.get(path, "Referer", from, "Cookie", fmt.Sprint("id=", n), "User-Agent", fmt.Sprint("VLC/", n))
		}
		for n := range 20 {
			r.expect(get(fmt.Sprintf("/vod/%d.mp4", n), "https://other.example/", n), 403, "no", "")
		}
		if n := len(r.origin.requests("")); n > 20*2+sharing.MinRun*4 {
			t.Errorf("20 refusals took %d requests", n)
		}
		for n := range 3 {
			r.expect(get("/vod/film"+fmt.Sprint(n)+".mp4", "https://site.example/", n), 200,
				"media for https://site.example/", "stored")
		}
		r.expect(get("/vod/film2.mp4", "https://site.example/", 7), 200, "media for https://site.example/", "; hit")
	})
}

// A viewer's no-cache directive is kept when a denied request is retried.
func TestRetriesKeepNoCache(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("Cookie", "id=1", 403))
		r.expect(r.get("/film.mp4", "Cookie", "id=1", "Cache-Control", "no-cache"), 200, "media for id=1", "")
		for n, req := range r.origin.requests("") {
			if req.Header.Get("Cache-Control") != "no-cache" {
				t.Errorf("request %d lacks no-cache", n+1)
			}
		}
	})
}

// A retry first sends only the scheme and host of the Referer, so that viewers on different pages of a site share the
// object.
func TestRefererIsTruncatedToOrigin(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		r := startCache(t, requireHeader("Referer", "https://site.example/", 403)).public()
		for n := range 10 {
			r.expect(r.get("/film.mp4", "Referer", fmt.Sprint("https://site.example/watch?v=", n)), 200,
				"media for https://site.example/", "")
		}
		r.expectOriginRequests("", 2)
		for _, req := range r.origin.requests("") {
			if from := req.Header.Get("Referer"); strings.Contains(from, "watch") {
				t.Errorf("the origin got the full Referer %s", from)
			}
		}
	})
}

// nginx's valid_referers is often combined with a redirect to a placeholder, which only the playlist shows as a denial.
func TestSegmentsGetTheHeadersOfTheirPlaylist(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.Header.Get("Referer") == "" {
				http.Redirect(w, req, "/no.ts", http.StatusFound)
				return
			}
			serveText("media")(w, req)
		})
		for _, path := range []string{"/live/i.m3u8", "/live/1.ts"} {
			r.expect(r.get(path, browser(0)...), 200, "media", "")
		}
	})
}

func TestProtectedFilesAreFoundBesideAPublicOne(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/free.ts" {
				serveText("free")(w, req)
				return
			}
			requireHeader("Cookie", "id=1", 404)(w, req)
		})
		r.expect(r.get("/free.ts"), 200, "free", "")
		for n := range sharing.MinRun - 1 { // they could be missing
			r.get(fmt.Sprintf("/first%d.ts", n), "Cookie", "id=1")
		}
		for n := range 3 {
			r.expect(r.get(fmt.Sprintf("/%d.ts", n), "Cookie", "id=1"), 200, "media for id=1", "")
		}
	})
}

func TestWaitingBrowsersShareANotFound(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, http.NotFound)
		const viewers, seconds = 5, 40
		together(viewers, func(i int) {
			for range seconds {
				r.expect(r.get("/off/i.m3u8", browser(i)...), 404, "*", "")
				pass(time.Second)
			}
		})
		if n := len(r.origin.requests("")); n > 1+seconds+viewers*seconds/10 {
			t.Errorf("%d requests of viewers became %d", viewers*seconds, n)
		}
	})
}
