package icecast

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"weir/proxy"
)

// serve returns what a viewer of an edge with four shared listeners at /radio/a gets for an origin's page.
func serve(target, server, page string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://edge:81"+target, nil)
	origin := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Server", server)
		io.WriteString(w, page) //nolint:errcheck // a recorder does not fail
	})
	r = r.WithContext(proxy.WithViewer(r.Context(), &proxy.Viewer{Target: target}))
	Serve(origin, w, r, func(mount string) int { return map[string]int{"/radio/a": 3}[mount] })
	return w
}

const statusOfA = `{"icestats":{"source":{"listeners":2,"listenurl":"http://o:8000/a","title":7}}}`

func TestServe(t *testing.T) {
	f := func(target, server, page, want string) {
		t.Helper()
		if got := serve(target, server, page).Body.String(); got != want {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
	f("/radio/a%20b.m3u?t=1", "Icecast 2", "http://o:8000/a b\r\n", "http://edge:81/radio/a%20b?t=1\r\n")
	f("/a.xspf?t&u", "Icecast 2", "<location>http://o/a</location>", "<location>http://edge:81/a?t&amp;u</location>")
	f("/all.m3u", "Icecast 2", "http://other/a", "http://other/a")
	f("/a.m3u", "nginx", "http://other/a", "http://other/a")
	f("/status-json.xsl", "Icecast 2", `{"icestats":{"a": - ,"b":"\":-,","c":-1,"d":3.}}`,
		`{"icestats":{"a":" - ","b":"\":-,","c":-1,"d":"3.","host":"edge"}}`)
	f("/radio/status-json.xsl", "Icecast 2", statusOfA, `{"icestats":{"host":"edge","source":`+
		`{"listener_peak":5,"listeners":5,"listenurl":"http://edge:81/radio/a","title":7}}}`)

	long := statusOfA + strings.Repeat(" ", MaxPage)
	if w := serve("/status-json.xsl", "Icecast 2", long); w.Body.String() != long || w.Header()["Weir-Warning"] == nil {
		t.Errorf("a long page has %d of %d bytes, and the header %v", w.Body.Len(), len(long), w.Header())
	}
}

func TestMerge(t *testing.T) {
	const other = `{"icestats":{"source":[{"listenurl":"http://p/b"},{"listeners":1,"listenurl":"http://p/a"}]}}`
	const want = `{"icestats":{"source":[{"listeners":3,"listenurl":"http://o:8000/a","title":7},` +
		`{"listenurl":"http://p/b"}]}}`
	if got := Status.Merge([]byte(statusOfA), []byte(other), nil); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestInvalidStatusIsReported(t *testing.T) {
	const invalid = `{"icestats":{,}}`
	w := serve("/status-json.xsl", "Icecast 2", invalid)
	if w.Body.String() != invalid || w.Header()["Weir-Warning"] == nil {
		t.Errorf("got %s with %v", w.Body, w.Header())
	}
	for first, second := range map[string]string{invalid: statusOfA, statusOfA: invalid} {
		h := http.Header{}
		if got := Status.Merge([]byte(first), []byte(second), h); string(got) != statusOfA || h["Weir-Warning"] == nil {
			t.Errorf("%s and %s: got %s with %v", first, second, got, h)
		}
	}
}

func FuzzPages(f *testing.F) {
	f.Add(statusOfA)
	f.Add(`{"icestats":{"source":[null,1]}}`)
	f.Fuzz(func(t *testing.T, page string) {
		serve("/a.m3u", "Icecast", page)
		serve("/a.xspf", "Icecast", page)
		merged := Status.Merge([]byte(statusOfA), []byte(page), http.Header{})
		if got := serve("/status-json.xsl", "Icecast", string(merged)).Body; !json.Valid(got.Bytes()) {
			t.Errorf("the status is %s", got)
		}
	})
}
