//go:build e2e

package edge

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/node/state"
	"weir/passthrough/origin"
	"weir/proxy/proxytest"
	"weir/proxy/sys/textfile"
)

func TestStartRemovesTempSourceFiles(t *testing.T) {
	dir := t.TempDir()
	stored := state.TextHeader + "/cam=rtsp://me:secret@127.0.0.1:1/\n"
	removed := map[string]string{"sources.tmp7": stored, "sources.2596996162": stored, "sources.4039455774": ""}
	kept := map[string]string{
		"sources": stored, "sources.1": stored, "sources.bak": stored, "sources.20250131": stored,
		fmt.Sprint("sources.", time.Now().Unix()): stored, "sources.2854263694": "other", "other.2596996162": stored,
	}
	for _, files := range []map[string]string{removed, kept} {
		for name, text := range files {
			proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	newTestReloader(t, "source-file: "+filepath.Join(dir, "sources"))
	left, err := fs.Glob(os.DirFS(dir), "*")
	if want := slices.Sorted(maps.Keys(kept)); err != nil || !slices.Equal(left, want) {
		t.Errorf("files after the start: %q, %v; want %q", left, err, want)
	}
}

func TestSourceFileStaysWithinItsReadLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sources")
	target := "rtsp://127.0.0.1:1/" + strings.Repeat("a", 8000)
	var text strings.Builder
	for i := 0; text.Len()+len(target)+100 < textfile.SmallLimit; i++ {
		fmt.Fprintf(&text, "/%d=%s\n", i, target)
	}
	proxytest.Must(t, os.WriteFile(file, []byte(text.String()), 0o600))
	r, _ := newTestReloader(t, "source-file: "+file)
	if err := r.changeSource("/more", target+strings.Repeat("a", 100), false); !errors.Is(err, errSourceFileFull) {
		t.Errorf("adding a source to a full file: %v, want %v", err, errSourceFileFull)
	}
	proxytest.Must(t, r.changeSource("/0", "", false))
	proxytest.Must(t, r.changeSource("/more", target, false))
}

// callAdmin sends a request to the admin API of an edge, and returns the response.
func callAdmin(n *Node, method, target, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	n.Admin.ServeHTTP(w, httptest.NewRequest(method, "http://127.0.0.1"+target, strings.NewReader(body)))
	return w
}

func wantResponse(t *testing.T, w *httptest.ResponseRecorder, code int, text string) {
	t.Helper()
	if w.Code != code || !strings.Contains(w.Body.String(), text) {
		t.Errorf("got %d %s, want %d with %s", w.Code, w.Body, code, text)
	}
}

func TestBrokenSourceDisablesOnlyItself(t *testing.T) {
	const description = "v=0\no=- 1 1 IN IP4 127.0.0.1\ns=x\nc=IN IP4 127.0.0.1\nt=0 0\nm=video 5004 RTP/AVP 33\n"
	keys := proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32)))
	for _, cluster := range []string{"", "\ncluster.listen: 127.0.0.1:0\ncluster.key-file: " + keys} {
		sdp, fixed := proxytest.File(t, "a.sdp", []byte(description)), proxytest.File(t, "b.sdp", []byte(description))
		config := "source-file: " + filepath.Join(t.TempDir(), "sources") + cluster
		n, _ := newReloadableNode(t, config+"\nsource: /fixed="+fixed)
		const camera = `{"url": "rtsp://127.0.0.1:1/"}`
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/tv", `{"url": "`+sdp+`"}`), 201, "")
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/old", camera), 201, "")
		proxytest.Must(t, errors.Join(os.Remove(sdp), os.Remove(fixed)))
		wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/new", camera), 201, "")
		wantResponse(t, callAdmin(n, "DELETE", "/api/v1/sources/old", ""), 204, "")
		wantResponse(t, callAdmin(n, "GET", "/api/v1/alerts", ""), 200, `"/fixed","message":"the source is disabled"`)

		restarted, _ := newReloadableNode(t, config)
		for _, n := range []*Node{n, restarted} {
			if got := n.reloader.origins.Sources(); !slices.Equal(got, []string{"/new"}) {
				t.Errorf("the sources in effect are %q", got)
			}
			wantResponse(t, callAdmin(n, "GET", "/api/v1/alerts", ""), 200, "a.sdp: no such file")
			wantResponse(t, callAdmin(n, "GET", "/api/v1/sources?state=failed", ""), 200, `"path":"/tv"`)
			wantResponse(t, callAdmin(n, "GET", "/api/v1/sources/tv", ""), 200, `"state":"failed"`)
		}
		wantResponse(t, callAdmin(n, "DELETE", "/api/v1/sources/tv", ""), 204, "")
		wantResponse(t, callAdmin(n, "GET", "/api/v1/sources/tv", ""), 404, "")

		proxytest.Must(t, os.WriteFile(sdp, []byte(description), 0o600))
		wantResponse(t, callAdmin(restarted, "PUT", "/api/v1/sources/old", camera), 201, "")
		wantResponse(t, callAdmin(restarted, "GET", "/api/v1/sources/tv", ""), 200, `"state":"idle"`)
	}
}

func TestWriteDoesNotReprocessOtherSources(t *testing.T) {
	allocations := func(sources int) float64 {
		config := "source:"
		for i := range sources {
			config += fmt.Sprintf("\n  /z%d: rtsp://127.0.0.1:1/", i)
		}
		r, _ := newTestReloader(t, config)
		n := testing.AllocsPerRun(3, func() {
			proxytest.Must(t, r.changeSource("/b", "rtsp://127.0.0.1:1/", false))
			proxytest.Must(t, r.changeSource("/a", "", false))
			proxytest.Must(t, r.changeSource("/a", "rtsp://127.0.0.1:1/", false))
		})
		added := r.origins.Status().(origin.Status).Origins[sources:]
		if len(added) != 2 || added[0].Path != "/a" || added[1].Path != "/b" {
			t.Errorf("the last sources are %+v", added)
		}
		return n
	}
	if few, many := allocations(1), allocations(200); many > 2*few {
		t.Errorf("%.0f allocations beside 200 sources, and %.0f beside one", many, few)
	}
}

// An edge's own file does not restore what the cluster has deleted since, but may add it again later.
func TestOwnFileYieldsToLaterDeletion(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sources")
	config := "source-file: " + file + "\ncluster.listen: 127.0.0.1:0\ncluster.key-file: " +
		proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32)))
	n, _ := newReloadableNode(t, config)
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/cam", `{"url": "rtsp://127.0.0.1:1/"}`), 201, "")
	wantResponse(t, callAdmin(n, "DELETE", "/api/v1/sources/cam", ""), 204, "")
	proxytest.Must(t, os.WriteFile(file, []byte("/cam=rtsp://127.0.0.1:1/"), 0o600))
	proxytest.Must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)))
	n, _ = newReloadableNode(t, config)
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/cam?scope=node", `{"url": "rtsp://127.0.0.1:1/"}`), 201, "")
	if n.shared.Has(sharedKey("source", "/cam")) {
		t.Error("a source with scope=node is stored in the cluster")
	}
	n, _ = newReloadableNode(t, config)
	wantResponse(t, callAdmin(n, "GET", "/api/v1/sources/cam", ""), 200, "")
}
