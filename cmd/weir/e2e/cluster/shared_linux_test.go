//go:build e2e

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/server/cluster"
)

// A pod is an edge without any storage.
type pod struct {
	*edge.Node
	t    *testing.T
	stop func()
}

// startPod starts an edge that joins seed, unless that is nil, and waits until it is ready.
func startPod(t *testing.T, name string, seed *pod, flags ...string) *pod {
	t.Helper()
	key := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
	flags = append(flags, "-mode", "cache", "-rtsp", "", "-http", "127.0.0.1:0", "-admin", "127.0.0.1:0",
		"-cluster.listen", "127.0.0.1:0", "-cluster.name", name, "-cluster.key-file", key, "-cluster.require-tls",
		"-origin.optional", "-drain.delay", "0s", "-admission.session-timeout", "1h")
	if seed != nil {
		flags = append(flags, "-cluster.join", seed.node(seed.Peers.Name()).Gossip.String())
	}
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(flags))
	n, err := edge.New(c, proxytest.Logger(t).Named(name), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	p := &pod{n, t, proxytest.Background(t, func(ctx context.Context) error { return n.Run(ctx, nil) })}
	proxytest.WaitFor(t, name+" to be ready", func() bool {
		return p.call("GET", "/readyz", "", nil) == http.StatusOK &&
			(seed == nil || seed.node(name).State == cluster.Alive)
	})
	return p
}

func (p *pod) node(name string) cluster.Node {
	for _, n := range p.Peers.Nodes() {
		if n.Name == name {
			return n
		}
	}
	return cluster.Node{}
}

// call sends a request to the admin API, and returns the status.
func (p *pod) call(method, path, body string, result any) int {
	rec := httptest.NewRecorder()
	p.Admin.ServeHTTP(rec, httptest.NewRequest(method, "http://127.0.0.1"+path, strings.NewReader(body)))
	if result != nil {
		json.Unmarshal(rec.Body.Bytes(), result) //nolint:errcheck // the caller checks the result
	}
	return rec.Code
}

func (p *pod) change(method, path, body string) {
	p.t.Helper()
	if code := p.call(method, api.Prefix+path, body, nil); code/100 != 2 {
		p.t.Fatalf("%s %s: status %d", method, path, code)
	}
}

// play requests a path as a viewer, and returns the status.
func (p *pod) play(path string) int {
	p.t.Helper()
	res, err := http.Get(fmt.Sprint("http://", p.Front.HTTPAddr(), path))
	proxytest.Must(p.t, err)
	defer res.Body.Close()
	proxytest.ReadAll(p.t, res.Body)
	return res.StatusCode
}

// shared describes the sources and bans that are in effect on the edge.
func (p *pod) shared() (text string) {
	var sources api.ListPage[api.Source]
	var bans api.ListPage[api.Ban]
	p.call("GET", api.Prefix+"/sources", "", &sources)
	p.call("GET", api.Prefix+"/bans?scope=node", "", &bans)
	for _, s := range sources.Items {
		text += fmt.Sprint(s.Path, " ", s.Username, " ", s.HasPassword, "; ")
	}
	for _, b := range bans.Items {
		text += b.Address + "; "
	}
	return text
}

func TestSourcesAndBansSurviveRollingUpdate(t *testing.T) {
	t.Parallel()
	a := startPod(t, "a", nil)
	b := startPod(t, "b", a)
	waitFor := func(want string, pods ...*pod) {
		t.Helper()
		for _, p := range pods {
			proxytest.WaitFor(t, p.Peers.Name()+" to have "+want, func() bool { return p.shared() == want })
		}
	}
	camera := `{"url": "rtsp://` + proxytest.ClosedAddr(t) + `/1", "username": "ann", "password": "p@ss#1"}`
	a.change("PUT", "/sources/door", camera)
	b.change("PUT", "/sources/yard", camera)
	a.change("PUT", "/bans/192.0.2.1", "")
	b.change("PUT", "/bans/198.51.100.0/24?for=1h", "")
	waitFor("/door ann true; /yard ann true; 192.0.2.1; 198.51.100.0/24; ", a, b)
	b.change("PATCH", "/sources/door", `{"username": "bob"}`)
	a.change("DELETE", "/sources/yard", "")
	b.change("DELETE", "/bans/192.0.2.1", "")
	const want = "/door bob true; 198.51.100.0/24; "
	waitFor(want, a, b)

	file := filepath.Join(t.TempDir(), "sources")
	c := startPod(t, "c", b, "-source-file", file)
	if got := c.shared(); got != want {
		t.Errorf("a new edge is ready with %q, want %q", got, want)
	}
	a.stop()
	b.stop()
	waitFor(want, c)
	c.stop()
	waitFor(want, startPod(t, "c", nil, "-source-file", file))
}

func TestViewersOfWholeCluster(t *testing.T) {
	t.Parallel()
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
	}))
	t.Cleanup(origin.Close)
	a := startPod(t, "a", nil, "-origin", origin.URL)
	b := startPod(t, "b", a, "-origin", origin.URL)
	b.play("/one/1.ts")
	a.play("/two/1.ts")
	b.play("/three/1.ts")
	var listed []api.Viewer
	proxytest.WaitFor(t, "three viewers on pages of two", func() bool {
		var first, second api.ListPage[api.Viewer]
		a.call("GET", api.Prefix+"/viewers?limit=2", "", &first)
		b.call("GET", api.Prefix+"/viewers?limit=2&cursor="+first.NextCursor, "", &second)
		listed = append(first.Items, second.Items...)
		return first.Total == 3 && second.NextCursor == "" && len(listed) == 3 &&
			listed[0].Path == "/three" && listed[1].Edge == "a" && listed[2].Path == "/one"
	})
	a.change("DELETE", "/viewers/"+listed[2].ID+"?for=1h", "")
	for _, p := range []*pod{a, b} {
		if code := p.play("/one/2.ts"); code != http.StatusForbidden {
			t.Errorf("the kicked viewer gets %d at %s", code, p.Peers.Name())
		}
	}
	for path, want := range map[string]int{"/viewers/1@b": 404, "/viewers/1@nobody": 404, "/bans/192.0.2.9": 404,
		"/bans/nonsense": 400, "/bans/192.0.2.9?scope=site": 400} {
		if code := a.call("DELETE", api.Prefix+path, "", nil); code != want {
			t.Errorf("DELETE %s: status %d, want %d", path, code, want)
		}
	}
	proxytest.WaitFor(t, "the load of both edges", func() bool {
		var c api.Cluster
		a.call("GET", api.Prefix+"/cluster", "", &c)
		return len(c.Nodes) == 2 && c.Nodes[0].Load != nil && c.Nodes[1].Load != nil
	})
}

func TestNewOwnerFillsFromPreviousOwner(t *testing.T) {
	t.Parallel()
	files := &countingOrigin{shared: &requestCounts{times: map[string]int{}}}
	origin := httptest.NewServer(files)
	t.Cleanup(origin.Close)
	a := startPod(t, "a", nil, "-origin", origin.URL)
	const objects = 40
	for i := range objects {
		a.play(fmt.Sprint("/movie/", i, ".mp4"))
	}
	b := startPod(t, "b", a, "-origin", origin.URL)
	next := 0
	proxytest.WaitFor(t, "an object that b owns to come from a", func() bool { // a pause sends one to the origin
		if status, _ := json.Marshal(b.Peers.Status()); strings.Contains(string(status), "edges_passed_over") {
			return false
		}
		path, before := fmt.Sprint("/movie/", next%objects, ".mp4"), files.requests.Load()
		next++
		_, isOwner := b.Peers.Owner("cache:" + path)
		return next <= objects && isOwner && b.play(path) == http.StatusOK && files.requests.Load() == before
	})
}
