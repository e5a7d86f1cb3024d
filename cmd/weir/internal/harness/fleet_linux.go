package harness

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"weir/proxy/proxytest"
)

// Loopback returns the test's own host, for its viewers and requests.
func Loopback(t testing.TB) *Host {
	return &Host{LAN: &LAN{T: t}, Name: "localhost", HTTP: &http.Client{Timeout: proxytest.Timeout}}
}

// A Fleet is a cluster of processes, each on a loopback address of its own.
type Fleet struct {
	Edges []*FleetEdge

	t       testing.TB
	keyFile string
}

// A FleetEdge is an edge of a Fleet.
type FleetEdge struct {
	*proxytest.Process
	AdminClient
	RTSP, HTTP string // base URLs
	Successor  int    // the PID of the last upgrade
}

// StartFleet starts n edges with the given flags, and waits until they have met.
func StartFleet(t testing.TB, n int, flags ...string) *Fleet {
	key := make([]byte, 32)
	rand.Read(key) //nolint:errcheck // never fails
	f := &Fleet{t: t, keyFile: proxytest.File(t, "keys", []byte(hex.EncodeToString(key)))}
	for range n {
		f.Add(proxytest.Host(), flags...)
	}
	f.WaitForMembers()
	return f
}

// KeyFile returns the file with the cluster's key.
func (f *Fleet) KeyFile() string { return f.keyFile }

// Add starts another edge.
func (f *Fleet) Add(host string, flags ...string) { f.AddProgram(Binary(f.t), host, flags...) }

// AddProgram is Add for another binary, such as that of a release.
func (f *Fleet) AddProgram(program, host string, flags ...string) {
	e := &FleetEdge{AdminClient: AdminClient{f.t, host}, RTSP: "rtsp://" + host + RTSPPort}
	e.HTTP = "http://" + host + HTTPPort
	args := []string{
		"-rtsp", host + RTSPPort, "-http", host + HTTPPort, "-admin", host + AdminPort, "-splitter.udp=",
		"-passthrough.udp=", "-cluster.listen", host + GossipPort, "-cluster.name", host,
		"-cluster.key-file", f.keyFile,
	}
	if len(f.Edges) > 0 {
		args = append(args, "-cluster.join", f.Edges[0].Host+GossipPort)
	}
	e.Process = proxytest.Start(f.t, exec.Command(program, append(args, flags...)...))
	f.t.Cleanup(e.Kill) // leaving the cluster takes each edge seconds
	f.Edges = append(f.Edges, e)
	proxytest.WaitFor(f.t, host+" listens", func() bool { return Connect(host+AdminPort) == nil })
}

// WaitForMembers waits until every edge is ready, and knows all others.
func (f *Fleet) WaitForMembers() {
	for _, e := range f.Edges {
		proxytest.WaitFor(f.t, e.Host+" has joined", func() bool {
			isReady, _ := ResponseContains("http://"+e.Host+AdminPort+"/readyz", "200", "")
			return isReady && len(e.Status().Cluster.Nodes) == len(f.Edges)
		})
	}
}

// Status returns the edge's /status.json.
func (e *FleetEdge) Status() (s nodeStatus) {
	_, body, err := Loopback(e.T).Get("http://" + e.Host + AdminPort + "/status.json")
	proxytest.Must(e.T, err)
	proxytest.Must(e.T, json.Unmarshal(body, &struct{ Parts *nodeStatus }{&s}))
	return s
}

// Pullers returns the edges that have a stream from an origin, and not from another edge.
func (f *Fleet) Pullers() (all []*FleetEdge) {
	for _, e := range f.Edges {
		for _, feed := range e.Status().Splitter.Feeds {
			if feed.State == "up" && !strings.HasPrefix(feed.Origin, "edge ") {
				all = append(all, e)
			}
		}
	}
	return all
}

// Upgrade replaces the edge's newest process.
func (e *FleetEdge) Upgrade() {
	var successor struct{ PID int }
	proxytest.WaitFor(e.T, "an upgrade", func() bool {
		res, err := http.Post("http://"+e.Host+AdminPort+"/upgrade", "", nil)
		if err != nil { // the process before may still have the port
			return false
		}
		defer res.Body.Close()
		return res.StatusCode == http.StatusOK && json.NewDecoder(res.Body).Decode(&successor) == nil
	})
	e.Successor = successor.PID
	e.T.Cleanup(func() { syscall.Kill(successor.PID, syscall.SIGKILL) }) //nolint:errcheck // it may have exited
}
