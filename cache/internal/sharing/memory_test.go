package sharing

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/cache/keys"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

func browse(m *Memory, header ...string) *Request {
	req := httptest.NewRequest(http.MethodGet, "/vod/a.mp4", nil)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	r := m.NewRequest(req, Edge{Keys: &keys.Config{}, IsMedia: true})
	return &r
}

var forbidden, ok = &http.Response{StatusCode: http.StatusForbidden}, &http.Response{StatusCode: http.StatusOK}

func TestRequiredHeaderNamesAreBounded(t *testing.T) {
	for size, want := range map[int]int{maxRequiredBytes: 1, maxRequiredBytes + 1: 0} {
		m, name := NewMemory(manifest.NewIndex()), "Token"+strings.Repeat("x", size-len("Token"))
		m.Learn(m.Repeat(browse(m, name, "1"), forbidden, nil), ok)
		if got := browse(m, name, "1").AddedHeaders(); got != want {
			t.Errorf("a name of %d bytes: %d names are remembered, want %d", size, got, want)
		}
	}
}

// However few attempts are left, the last repeat has all headers, and one attempt remains for the viewer's own request.
func TestRepeatsFitTheBudget(t *testing.T) {
	for spent, wantRepeats := range []int{4, 4, 4, 3, 2, 1} {
		m, attempts, repeats := NewMemory(manifest.NewIndex()), new(search.Attempts), 0
		for range spent {
			attempts.Spend()
		}
		r := browse(m, "Referer", "https://tv.example/a", "User-Agent", "VLC", "Cookie", "id=1")
		for next := m.Repeat(r, forbidden, attempts); next != nil; next = m.Repeat(r, forbidden, attempts) {
			r = next
			repeats++
			attempts.Spend()
		}
		if repeats != wantRepeats || !r.IsOwn() || attempts.Left() == 0 {
			t.Errorf("after %d attempts: %d repeats, %d left, header %v", spent, repeats, attempts.Left(), r.Header)
		}
	}
}

// When another fill ends the doubt about a 404, a search is worth its attempts only with the headers that it has found.
func TestNoSearchWithoutRequiredHeader(t *testing.T) {
	for required, wantRepeat := range map[string]bool{"Cookie": false, "User-Agent": true} {
		m := NewMemory(manifest.NewIndex())
		r := browse(m, "Cookie", "id=1")
		m.update(r.Key, r.Path, func(g *group) { g.hidesDenials = true })
		m.Prepare(r, new(search.Attempts))
		m.Learn(m.Repeat(browse(m, required, "id=2"), forbidden, nil), ok)
		next := m.Repeat(r, &http.Response{StatusCode: http.StatusNotFound}, nil)
		if isRepeated := next != nil; isRepeated != wantRepeat {
			t.Errorf("%s is required: repeated is %v, want %v", required, isRepeated, wantRepeat)
		}
	}
}

func TestRefusalOutlastsCacheBuster(t *testing.T) {
	for query, want := range map[string]bool{"token=a&_=2": true, "token=b&_=1": false} {
		m := NewMemory(manifest.NewIndex())
		r := browse(m)
		r.ViewerQuery = "token=a&_=1"
		m.RecordRefusal(r)
		r.ViewerQuery = query
		if got := m.IsRefused(r, time.Time{}); got != want {
			t.Errorf("%s: refused is %v, want %v", query, got, want)
		}
	}
}
