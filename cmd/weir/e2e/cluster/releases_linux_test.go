package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
)

// mixedPaths is how many streams and files the edges share: of so many each owns some. Who owns what goes by
// the edges' names.
const mixedPaths = 6

// mixedBan is how many offences shut an address out. If another edge has banned it, half are enough.
const banThreshold = 4

// A mixedEdge is one of two of a cluster, and has origins of its own with the same streams and
// files as the other's. So each origin tells what its edge has fetched.
type mixedEdge struct {
	t      testing.TB
	name   string
	host   string
	camera *origintest.Origin
	files  *countingOrigin
}

// countedFiles are all files that can be asked for.
type countingOrigin struct {
	requests atomic.Int64
	shared   *requestCounts
}

// askedFiles is how often both edges together have asked for each file.
type requestCounts struct {
	mu    sync.Mutex
	times map[string]int // by path
}

func (a *requestCounts) increment(path string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.times[path]++
	return a.times[path]
}

// ServeHTTP answers with a text that tells how often the file was asked for.
func (f *countingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.requests.Add(1)
	w.Header().Set("Cache-Control", "max-age=3600")
	w.Header().Set("Surrogate-Key", "tag"+strings.ReplaceAll(r.URL.Path, "/", "-"))
	fmt.Fprintf(w, "%s for the %d. time", r.URL.Path, f.shared.increment(r.URL.Path)) //nolint:errcheck // the edge finds out
}

// TestMixedCluster: an edge of an older commit and one of today do for each other what edges of one
// version do.
func TestMixedCluster(t *testing.T) { harness.ForEachRelease(t, runMixedCluster) }

func runMixedCluster(t *testing.T, older string) {
	edges := newMixedCluster(t, older, harness.Binary(t))
	checkOnePull(t, edges)
	checkOneFill(t, edges)
	checkPurgesPropagate(t, edges)
	checkBansPropagate(t, edges)
}

// newMixedCluster starts two edges of two programs, which see each other.
func newMixedCluster(t testing.TB, programs ...string) (edges []*mixedEdge) {
	t.Helper()
	key := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
	var live []string
	for i := range mixedPaths {
		live = append(live, fmt.Sprint("/live/", i))
	}
	counts := &requestCounts{times: map[string]int{}}
	for _, name := range []string{"older", "today"} {
		edges = append(edges, &mixedEdge{t: t, name: name, host: proxytest.Host(),
			camera: edgetest.Origin(t, origintest.Options{Live: live}), files: &countingOrigin{shared: counts}})
	}
	for i, e := range edges {
		server := httptest.NewServer(e.files)
		t.Cleanup(server.Close)
		proxytest.Start(t, exec.Command(programs[i], "-origin", e.camera.URL(), "-origin", server.URL,
			"-rtsp", e.host+harness.RTSPPort, "-http", e.host+harness.HTTPPort, "-admin", e.host+harness.AdminPort, "-splitter.udp", "", "-passthrough.udp", "",
			"-cluster.name", e.name, "-cluster.key-file", key, "-cluster.listen", e.host+harness.GossipPort, "-cluster.join", edges[1-i].host+harness.GossipPort,
			"-admission.cluster", "sum", "-admission.ban", fmt.Sprint(banThreshold), "-splitter.lag", "1m", "-drain.notice", "0s"))
	}
	for _, e := range edges {
		proxytest.WaitFor(t, e.name+" sees both", func() bool {
			alive := 0
			for _, n := range e.status().Cluster.Nodes {
				if n.State == "alive" {
					alive++
				}
			}
			return alive == 2
		})
	}
	return edges
}

// A mixedStatus is what the test wants to know of a node's.
type mixedStatus struct {
	Cluster struct {
		Nodes []struct{ Name, State string }
	}
	Admission struct {
		Banned int `json:"banned_addresses"`
		Tables map[string]struct{ Entries int }
	}
}

func (e *mixedEdge) status() (s mixedStatus) {
	res, err := http.Get("http://" + e.host + harness.AdminPort + "/status.json")
	if err != nil {
		return s // it has not begun
	}
	defer res.Body.Close()
	json.NewDecoder(res.Body).Decode(&struct{ Parts *mixedStatus }{&s}) //nolint:errcheck // it is asked again
	return s
}

// get returns what a viewer of an edge gets.
func (e *mixedEdge) get(path string) string {
	e.t.Helper()
	res, err := http.Get("http://" + e.host + harness.HTTPPort + path)
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		e.t.Errorf("GET %s at %s: %s", path, e.name, res.Status)
	}
	return proxytest.ReadAll(e.t, res.Body)
}

// onePull: viewers of a live path at both edges are one pull, whichever edge it is that pulls.
func checkOnePull(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	var all sync.WaitGroup
	for i := range mixedPaths {
		for _, e := range edges {
			all.Go(func() {
				w, err := edgetest.Open(rtspclient.Options{URL: fmt.Sprintf("rtsp://%s/live/%d", e.host+harness.RTSPPort, i)})
				if err != nil {
					t.Error(err)
					return
				}
				t.Cleanup(w.Leave)
				edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 1)
			})
		}
	}
	all.Wait()
	first, second := edges[0].camera.Counts().PullsOf, edges[1].camera.Counts().PullsOf
	for i := range mixedPaths {
		path := fmt.Sprint("/live/", i)
		if n := first[path] + second[path]; n != 1 {
			t.Errorf("%s was pulled %d times, want once for both edges", path, n)
		}
	}
	if len(first) == 0 || len(second) == 0 {
		t.Errorf("one edge has pulled %v, the other %v: want some of each", first, second)
	}
}

// oneFill: what both edges are asked for is fetched once, whichever edge it is that fetches.
func checkOneFill(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	for i := range mixedPaths {
		path := fmt.Sprint("/film/", i)
		for _, e := range append(edges, edges...) {
			if got, want := e.get(path), path+" for the 1. time"; got != want {
				t.Errorf("%s gives %q, want %q", e.name, got, want)
			}
		}
	}
	for _, e := range edges {
		if e.files.requests.Load() == 0 {
			t.Errorf("%s has fetched nothing: want some by each", e.name)
		}
	}
}

// A mixedFile is one of an edge, with what it gives for it.
type cachedFile struct {
	edge       *mixedEdge
	path, text string
}

// purgesAreTold: what is purged at one edge is purged at the other, by URL, prefix and tag, and nothing else is.
func checkPurgesPropagate(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	var purged, kept []cachedFile
	for _, by := range edges {
		for _, file := range []string{"/url", "/prefix/file", "/tag"} {
			path := "/by-" + by.name + file
			for _, e := range edges {
				purged = append(purged, cachedFile{e, path, e.get(path)})
				kept = append(kept, cachedFile{e, "/kept" + path, e.get("/kept" + path)})
			}
		}
	}
	for _, e := range edges {
		e.purge(`{"url": "/by-` + e.name + `/url"}`)
		e.purge(`{"prefix": "/by-` + e.name + `/prefix/"}`)
		e.purge(`{"tag": "tag-by-` + e.name + `-tag"}`)
	}
	for _, f := range purged {
		proxytest.WaitFor(t, f.edge.name+" fetches "+f.path+" anew", func() bool { return f.edge.get(f.path) != f.text })
	}
	for _, f := range kept {
		if got := f.edge.get(f.path); got != f.text {
			t.Errorf("%s gives %q after a purge of something else, want %q", f.edge.name, got, f.text)
		}
	}
}

// purge is an operator's call.
func (e *mixedEdge) purge(runAgent string) {
	e.t.Helper()
	res, err := http.Post("http://"+e.host+harness.AdminPort+"/cache/purge", "application/json", strings.NewReader(runAgent))
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	if text := proxytest.ReadAll(e.t, res.Body); res.StatusCode != http.StatusOK {
		e.t.Errorf("purge %s at %s: %s %s", runAgent, e.name, res.Status, text)
	}
}

// bansAreTold: an address that one edge has banned is banned by the other after half as many offences.
func checkBansPropagate(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	offenders := []string{proxytest.Host(), proxytest.Host()}
	for i, e := range edges {
		e.sendMalformed(offenders[i], banThreshold)
		if n := e.status().Admission.Banned; n != 1 {
			t.Errorf("%s has banned %d addresses, want 1", e.name, n)
		}
	}
	for i, e := range edges {
		proxytest.WaitFor(t, e.name+" hears of the other's ban", func() bool { return e.status().Admission.Tables["banned elsewhere"].Entries == 1 })
		e.sendMalformed(offenders[1-i], banThreshold/2)
		if n := e.status().Admission.Banned; n != 2 {
			t.Errorf("%s has banned %d addresses, want the other's, too", e.name, n)
		}
	}
}

// offended sends malformed requests from an address.
func (e *mixedEdge) sendMalformed(from string, times int) {
	e.t.Helper()
	for range times {
		proxytest.Dial(e.t, "rtsp://"+e.host+harness.RTSPPort+"/a/../b", from).Request(400, "DESCRIBE", "")
	}
}
