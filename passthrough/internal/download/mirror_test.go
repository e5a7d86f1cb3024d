package download

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/zap"
)

func record(t *Tracker, path, etag, origin string) {
	res := &http.Response{StatusCode: http.StatusOK, ContentLength: 8, Header: http.Header{"Etag": {etag}}}
	t.Record(httptest.NewRequest(http.MethodGet, path, nil), res, origin)
}

func TestMirrorOf(t *testing.T) {
	tracker := NewTracker(zap.NewNop())
	f := func(etag, want string) {
		t.Helper()
		req := httptest.NewRequest(http.MethodGet, "/movie.mp4", nil)
		req.Header.Set("If-Range", etag)
		if got := tracker.MirrorOf(req, nil); got != want {
			t.Errorf("version %s is at %q, want %q", etag, got, want)
		}
	}
	record(tracker, "/movie.mp4", `"1"`, "a")
	record(tracker, "/movie.mp4", `"2"`, "b")
	f(`"1"`, "a")
	f(`"2"`, "b")
	f(`"3"`, "")
	record(tracker, "/movie.mp4", `"1"`, "b")
	f(`"1"`, "") // both have it
}

// Segment requests do not evict tracked downloads.
func TestSegmentsAreNotTracked(t *testing.T) {
	tracker := NewTracker(zap.NewNop())
	record(tracker, "/live/seg7.ts", `"1"`, "a")
	if n := tracker.mirrors.Len(); n != 0 {
		t.Errorf("%d are remembered", n)
	}
}

func TestMirrorsAreBounded(t *testing.T) {
	tracker := NewTracker(zap.NewNop())
	for i := range maxMirrors + 1 {
		record(tracker, fmt.Sprint("/file", i), `"1"`, "a")
	}
	if n := tracker.mirrors.Len(); n != maxMirrors {
		t.Errorf("%d are remembered, want %d", n, maxMirrors)
	}
}
