package admission

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/proxy"
)

// A viewer that may only play recordings gets only files that have a length and are no longer being written.
func TestVODOnlyViewers(t *testing.T) {
	f := func(path string, code, want int, fields ...string) {
		t.Helper()
		next := newMiddleware(handlerFunc{func(w http.ResponseWriter, _ *http.Request) {
			for i := 0; i < len(fields); i += 2 {
				w.Header().Set(fields[i], fields[i+1])
			}
			w.WriteHeader(code)
			fmt.Fprint(w, "movie") //nolint:errcheck // the test checks what the client receives
		}}, &Options{}, newStreamIndex(), neverPlaying)
		r := httptest.NewRequest("GET", path, nil)
		w := httptest.NewRecorder()
		next.ServeHTTP(w,
			r.WithContext(proxy.WithViewer(r.Context(), &proxy.Viewer{Protocol: "http", Path: path, Recorded: true})))
		body, _ := io.ReadAll(w.Result().Body)
		if w.Code != want || strings.Contains(string(body), "movie") != (want != 403) {
			t.Errorf("%s, %d with %q: got %d %q, want %d", path, code, fields, w.Code, body, want)
		}
	}
	at := func(ago time.Duration) string { return time.Now().Add(-ago).UTC().Format(http.TimeFormat) }
	f("/movie.mp4", 200, 200, "Content-Length", "4")
	f("/movie.mp4", 200, 403)
	f("/movie.mp4", 206, 206, "Content-Length", "4", "Content-Range", "bytes 0-3/9")
	f("/movie.mp4", 404, 404)
	f("/cam-7.mp4", 200, 200, "Content-Length", "4", "Last-Modified", at(time.Hour))
	f("/cam-7.mp4", 200, 403, "Content-Length", "4", "Last-Modified", at(2*time.Second))
	f("/cam-7.mp4", 200, 403, "Content-Length", "4")
}
