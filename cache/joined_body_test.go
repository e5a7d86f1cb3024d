package cache

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"weir/cache/internal/rules"
)

// servePartial responds with 206 and at most 1,000,000 bytes of body, as many small video servers do. Requests without
// Range go to whole, or get the first part if whole is nil.
func servePartial(body string, whole http.HandlerFunc, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		from := 0
		if n, _ := fmt.Sscanf(req.Header.Get("Range"), "bytes=%d-", &from); n == 0 && whole != nil {
			whole(w, req)
			return
		}
		to := min(from+1e6, len(body)) // ignores the requested end
		for i := 0; i < len(headers); i += 2 {
			w.Header().Set(headers[i], headers[i+1])
		}
		w.Header().Set("Content-Type", "video/mp4")
		w.Header().Set("Content-Range", rules.ContentRange(rules.ByteRange{From: int64(from), To: int64(to)},
			int64(len(body))))
		w.Header().Set("Content-Length", strconv.Itoa(to-from))
		w.WriteHeader(http.StatusPartialContent)
		io.WriteString(w, body[from:to]) //nolint:errcheck // the cache may close early
	}
}

// A video plays through the cache even if the origin returns shorter ranges than requested.
func TestShortPartialResponsesAreJoined(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(3500000)
		f := func(what string, serve http.HandlerFunc) {
			t.Helper()
			r := startCache(t, serve)
			for range 2 {
				got := ""
				for len(got) < len(body) { // browsers continue from the last byte received
					part := r.get("/film.mp4", "Range", fmt.Sprintf("bytes=%d-", len(got)))
					if part.StatusCode != http.StatusPartialContent || part.err != nil || part.body == "" {
						t.Fatalf("%s: from %d: %d, %d bytes, %v", what, len(got), part.StatusCode,
							len(part.body), part.err)
					}
					got += part.body
				}
				if got != body {
					t.Errorf("%s: the wrong bytes", what)
				}
			}
			if got := r.get("/film.mp4", "Range", "bytes=1500000-1500009"); !strings.HasPrefix(got.body,
				body[1500000:1500010]) {
				t.Errorf("%s: a range in the middle: %d, %d bytes", what, got.StatusCode, len(got.body))
			}
		}
		refuse := func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "Requires Range header", http.StatusBadRequest)
		}
		f("with an ETag", servePartial(body, nil, "Etag", `"a"`))
		f("with an ETag, for ranges only", servePartial(body, refuse, "Etag", `"a"`))
		f("without a validator",
			servePartial(body, serveText(body, "Content-Type", "video/mp4", "Content-Length", "3500000")))
		f("without a validator, always in parts", servePartial(body, nil))
		f("without a validator, for ranges only", servePartial(body, refuse))
		f("not to be stored", servePartial(body, refuse, "Cache-Control", "no-store"))
	})
}

// If the origin returns a 206 to a request without Range, the viewer still gets the whole object.
func TestUnrequestedPartialIsCompleted(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		body := randomBytes(2500000)
		f := func(status string, headers ...string) {
			t.Helper()
			r := startCache(t, servePartial(body, nil, headers...))
			r.expect(r.get("/film.mp4"), 200, body, "fwd=uri-miss")
			r.expect(r.get("/film.mp4"), 200, body, status)
		}
		f("; hit", "Etag", `"a"`)
		f("; hit")
		f("fwd=", "Cache-Control", "no-store")
	})
}

func TestPartialsOfTwoVersionsAreNotJoined(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t bubble) {
		var n atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			v := string('a' + n.Add(1))
			servePartial(strings.Repeat(v, 2500000), nil, "Etag", `"`+v+`"`)(w, req)
		})
		if got := r.get("/film.mp4"); got.err == nil && got.StatusCode == http.StatusOK &&
			strings.Count(got.body, got.body[:1]) != len(got.body) {
			t.Errorf("%d bytes from several versions, without an error", len(got.body))
		}
	})
}
