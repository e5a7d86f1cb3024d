//go:build e2e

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
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// mixedPaths is the number of streams and of files in the test. Ownership is hashed from the edges' names, and with
// this many each edge owns some.
const mixedPaths = 6

// banThreshold is the number of offenses that bans an address. Half as many suffice if another edge has banned it.
const banThreshold = 4

// A mixedEdge is one of two edges in a cluster. Each has its own origins with identical content, so an origin's
// counters show what its edge fetched.
type mixedEdge struct {
	t      testing.TB
	name   string
	host   string
	camera *origintest.Origin
	files  *countingOrigin
}

// A countingOrigin is an HTTP origin that serves any path and counts requests.
type countingOrigin struct {
	requests atomic.Int64
	shared   *requestCounts
}

// requestCounts counts the requests of both edges together for each file.
type requestCounts struct {
	mu    sync.Mutex
	times map[string]int // by path
}

func (a *requestCounts) add(path string, n int) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.times[path] += n
	return a.times[path]
}

// ServeHTTP responds with the path and the number of requests for it so far, apart from checks.
func (f *countingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/live/") { // a file there would take precedence over a stream's playlist
		http.NotFound(w, r)
		return
	}
	fetches := 0
	if !harness.IsCheck(r) {
		fetches = 1
	}
	f.requests.Add(int64(fetches))
	w.Header().Set("Cache-Control", "max-age=3600")
	w.Header().Set("Surrogate-Key", "tag"+strings.ReplaceAll(r.URL.Path, "/", "-"))
	fmt.Fprintf(w, "%s for the %d. time", r.URL.Path, f.shared.add(r.URL.Path, fetches))
}

// An edge of the last release and a current edge share pulls, fills, purges, bans and limits like edges of one version.
func TestMixedCluster(t *testing.T) { harness.WithLastRelease(t, runMixedCluster) }

func runMixedCluster(t *testing.T, older string) {
	edges := newMixedCluster(t, []string{older, harness.Binary(t)}, "-cluster.require-tls") // as the chart sets it
	checkOnePull(t, edges)
	checkTSSegments(t, edges[1])
	checkOneFill(t, edges)
	checkPurgesPropagate(t, edges)
	checkBansPropagate(t, edges)
	checkViewersAreCounted(t, edges)
}

// checkViewersAreCounted checks that each edge knows the viewers of checkOnePull on the other, although the current
// edge has no limit that needs them.
func checkViewersAreCounted(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	for _, e := range edges {
		proxytest.WaitFor(t, e.name+" to count the other edge's viewers", func() bool {
			return e.status().Admission.Others.Viewers >= mixedPaths
		})
	}
}

// newMixedCluster starts one edge per binary, and waits until they have joined. Only the second gets flags.
func newMixedCluster(t testing.TB, programs []string, flags ...string) (edges []*mixedEdge) {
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
		cmd := exec.Command(programs[i], "-origin", e.camera.URL(), "-origin", server.URL,
			"-rtsp", e.host+harness.RTSPPort, "-http", e.host+harness.HTTPPort, "-admin", e.host+harness.AdminPort,
			"-splitter.udp", "", "-passthrough.udp", "",
			"-cluster.name", e.name, "-cluster.key-file", key, "-cluster.listen", e.host+harness.GossipPort,
			"-cluster.join", edges[1-i].host+harness.GossipPort,
			"-admission.cluster", "sum", "-admission.ban", fmt.Sprint(banThreshold), "-splitter.write-timeout", "1m",
			"-drain.delay", "0s")
		if i == 0 {
			cmd.Args = append(cmd.Args, "-admission.max-viewers", "1000") // edges report viewers only if a limit needs them
		} else {
			cmd.Args = append(cmd.Args, flags...)
		}
		proxytest.Start(t, cmd)
	}
	for _, e := range edges {
		proxytest.WaitFor(t, e.name+" to see both edges", func() bool {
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

// A mixedStatus is the part of /status.json that the test reads.
type mixedStatus struct {
	Cluster struct {
		Nodes []struct{ Name, State string }
	}
	Admission struct {
		Banned int                   `json:"banned_addresses"`
		Others struct{ Viewers int } `json:"other_edges"`
		Tables map[string]struct{ Entries int }
	}
}

func (e *mixedEdge) status() (s mixedStatus) {
	res, err := http.Get("http://" + e.host + harness.AdminPort + "/status.json")
	if err != nil {
		return s // not started yet
	}
	defer res.Body.Close()
	json.NewDecoder(res.Body).Decode(&struct{ Parts *mixedStatus }{&s}) //nolint:errcheck // the caller polls
	return s
}

// get returns the body that the edge serves for path.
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

// checkOnePull checks that viewers on both edges cause one pull per path, and that each edge pulls some paths.
func checkOnePull(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	var all sync.WaitGroup
	for i := range mixedPaths {
		for _, e := range edges {
			all.Go(func() {
				w, err := edgetest.Open(
					rtspclient.Options{URL: fmt.Sprintf("rtsp://%s/live/%d", e.host+harness.RTSPPort, i)})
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

// checkTSSegments checks that the current edge serves ts.m3u8, whichever edge packages the stream.
func checkTSSegments(t testing.TB, e *mixedEdge) {
	t.Helper()
	for i := range mixedPaths {
		dir := fmt.Sprintf("/live/%d/", i)
		lastFile := func(playlist string) string {
			lines := strings.Fields(playlist)
			return e.get(dir + lines[len(lines)-1])
		}
		if ts := lastFile(lastFile(e.get(dir + "ts.m3u8"))); !strings.HasPrefix(ts, "\x47\x40\x00") {
			t.Errorf("%s has the segment %.40q, want MPEG-TS", dir, ts)
		}
	}
}

// checkOneFill checks that requests to both edges cause one fill per file, and that each edge fills some files.
func checkOneFill(t testing.TB, edges []*mixedEdge) {
	t.Helper()
	for i := range mixedPaths {
		path := fmt.Sprint("/movie/", i, ".mp4")
		for _, e := range append(edges, edges...) {
			if got, want := e.get(path), path+" for the 1. time"; got != want {
				t.Errorf("%s gives %q, want %q", e.name, got, want)
			}
		}
	}
	for _, e := range edges {
		if e.files.requests.Load() == 0 {
			t.Errorf("%s made no fill, want some on each edge", e.name)
		}
	}
}

// A cachedFile is a path and the body that an edge has cached for it.
type cachedFile struct {
	edge       *mixedEdge
	path, text string
}

// checkPurgesPropagate checks that purges by URL, prefix and tag reach the other edge, and remove nothing else.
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
		proxytest.WaitFor(t, f.edge.name+" fetches "+f.path+" again", func() bool {
			return f.edge.get(f.path) != f.text
		})
	}
	for _, f := range kept {
		if got := f.edge.get(f.path); got != f.text {
			t.Errorf("%s gives %q after a purge of something else, want %q", f.edge.name, got, f.text)
		}
	}
}

// purge calls the admin API's purge endpoint.
func (e *mixedEdge) purge(runAgent string) {
	e.t.Helper()
	res, err := http.Post("http://"+e.host+harness.AdminPort+"/api/v1/cache/purge", "application/json",
		strings.NewReader(runAgent))
	proxytest.Must(e.t, err)
	defer res.Body.Close()
	if text := proxytest.ReadAll(e.t, res.Body); res.StatusCode != http.StatusOK {
		e.t.Errorf("purge %s at %s: %s %s", runAgent, e.name, res.Status, text)
	}
}

// checkBansPropagate checks that after one edge bans an address, the other bans it at half the threshold.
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
		proxytest.WaitFor(t, e.name+" to learn of the other edge's ban", func() bool {
			return e.status().Admission.Tables["banned elsewhere"].Entries == 1
		})
		e.sendMalformed(offenders[1-i], banThreshold/2)
		if n := e.status().Admission.Banned; n != 2 {
			t.Errorf("%s has banned %d addresses, want 2", e.name, n)
		}
	}
}

// sendMalformed sends malformed RTSP requests from the given source address.
func (e *mixedEdge) sendMalformed(from string, times int) {
	e.t.Helper()
	for range times {
		proxytest.Dial(e.t, "rtsp://"+e.host+harness.RTSPPort+"/a/../b", from).Request(400, "DESCRIBE", "")
	}
}
