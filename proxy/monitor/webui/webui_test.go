package webui_test

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"

	"weir/proxy/monitor/webui"
)

func TestFileServer(t *testing.T) {
	server := webui.FileServer(fstest.MapFS{"static/index.html": {Data: []byte("<p>")}})
	get := func(path, header, value string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
		r.Header.Set(header, value)
		server.ServeHTTP(w, r)
		return w
	}
	for path, want := range map[string]string{
		"/": "text/html", "/a/b/ui.css": "text/css", "/ui.js": "text/javascript", "/webui.go": "text/plain",
	} {
		if got := get(path, "Accept", "*/*").Header().Get("Content-Type"); !strings.HasPrefix(got, want) {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
	w := get("/", "Accept-Encoding", "gzip, br")
	zr, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	if body, _ := io.ReadAll(zr); string(body) != "<p>" {
		t.Errorf("body %q", body)
	}
	if policy := w.Header().Get("Content-Security-Policy"); policy == "" || strings.Contains(policy, "unsafe") {
		t.Errorf("policy %q", policy)
	}
	if code := get("/", "If-None-Match", w.Header().Get("ETag")).Code; code != http.StatusNotModified {
		t.Errorf("revalidation: status %d", code)
	}
}
