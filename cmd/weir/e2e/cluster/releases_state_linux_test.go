//go:build e2e

package cluster

import (
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// A storingEdge is an edge whose sources come through the admin API.
type storingEdge struct {
	harness.AdminClient
	flags   []string
	process *proxytest.Process
}

func newStoringEdge(t *testing.T, flags ...string) *storingEdge {
	host := proxytest.Host()
	return &storingEdge{AdminClient: harness.AdminClient{T: t, Host: host}, flags: append(flags,
		"-rtsp", host+harness.RTSPPort, "-http", "", "-admin", host+harness.AdminPort, "-splitter.udp", "",
		"-passthrough.udp", "", "-origin.optional", "-origin.health-interval", "0", "-drain.delay", "0s")}
}

// withCluster adds the flags of a cluster with keys.
func (e *storingEdge) withCluster(name string) *storingEdge {
	keys := proxytest.File(e.T, "keys", []byte(strings.Repeat("5a", 32)))
	e.flags = append(e.flags, "-cluster.listen", e.Host+harness.GossipPort, "-cluster.name", name,
		"-cluster.key-file", keys)
	return e
}

// start kills the edge if it runs, and starts it with a binary.
func (e *storingEdge) start(program string) {
	e.T.Helper()
	if e.process != nil {
		e.process.Kill()
	}
	e.process = proxytest.Start(e.T, exec.Command(program, e.flags...))
	proxytest.WaitFor(e.T, "the admin API", func() bool { _, _, err := e.Try("GET", "/node", ""); return err == nil })
}

func (e *storingEdge) sources() []string {
	return e.List("/sources", "path", "server", "username", "has_password", "name", "logo", "group", "tvg_id", "always",
		"fallback", "transport", "max", "program", "probe", "interface", "ca", "fingerprint", "backups", "editable")
}

func (e *storingEdge) state() []string {
	return append(e.sources(), e.List("/bans?scope=node", "address")...)
}

// addSources adds sources that use every option between them, and deletes another.
func (e *storingEdge) addSources() {
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := proxytest.File(e.T, "ca", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	closed := proxytest.ClosedAddr(e.T)
	e.Do("PUT", "/sources/cam/front%20door", fmt.Sprintf(`{"url": "rtsps://%s/1?a=b&c", "username": "ann",
		"password": "p@ss#1,2", "name": "Tür, #1", "logo": "https://example.org/a.png", "group": "A;B", "tvg_id": "d.1",
		"always": true, "transport": "tcp", "max": 2, "probe": "tcp", "ca": %q,
		"backups": [{"url": "https://%[1]s/2.ts", "fingerprint": %[3]q, "headers": ["X-Key: a, b"], "program": 3}]}`,
		closed, ca, strings.Repeat("ab", 32)))
	e.Do("PUT", "/sources/tv", `{"url": "udp://@239.1.1.1:5004", "interface": "lo", "program": 7, "fallback": true}`)
	e.Do("PUT", "/sources/gone", `{"url": "rtsp://`+closed+`/"}`)
	e.Do("DELETE", "/sources/gone", "")
}

func wantEqual(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s has\n%q, want\n%q", what, got, want)
	}
}

// The current binary reads the sources file of a release, and the release reads it again after a change and a ban.
func TestReadsOlderSourcesFile(t *testing.T) {
	harness.ForEachReleaseSince(t, 3, func(t *testing.T, older string) {
		e := newStoringEdge(t, "-source-file", filepath.Join(t.TempDir(), "sources"))
		e.start(older)
		e.addSources()
		want := e.sources()
		e.start(harness.Binary(t))
		wantEqual(t, "the current edge", e.sources(), want)
		e.Do("PATCH", "/sources/tv", `{"name": "TV"}`)
		e.Do("PUT", "/bans/192.0.2.1", "")
		want = e.sources()
		e.start(older)
		wantEqual(t, "the release", e.sources(), want)
	})
}

// Likewise for the cluster's sources and bans.
func TestReadsOlderClusterFile(t *testing.T) {
	harness.ForEachReleaseSince(t, 3, func(t *testing.T, older string) {
		e := newStoringEdge(t, "-source-file", filepath.Join(t.TempDir(), "sources")).withCluster("a")
		e.start(older)
		e.addSources()
		e.Do("PUT", "/bans/192.0.2.0/24", "")
		e.Do("PUT", "/bans/2001:db8::1?for=1h", "")
		want := e.state()
		e.start(harness.Binary(t))
		wantEqual(t, "the current edge", e.state(), want)
		e.Do("DELETE", "/sources/tv", "")
		e.Do("DELETE", "/bans/192.0.2.0/24", "")
		want = e.state()
		e.start(older)
		wantEqual(t, "the release", e.state(), want)
	})
}

// A new edge copies the sources and bans of a release, and each edge gets the other's changes.
func TestMixedClusterSharesSourcesAndBans(t *testing.T) {
	harness.WithLastRelease(t, func(t *testing.T, older string) {
		a := newStoringEdge(t).withCluster("older")
		b := newStoringEdge(t, "-cluster.join", a.Host+harness.GossipPort).withCluster("today")
		agree := func(entries int) {
			t.Helper()
			proxytest.WaitFor(t, fmt.Sprint(entries, " sources and bans on both edges"), func() bool {
				state := a.state()
				return len(state) == entries && slices.Equal(b.state(), state)
			})
		}
		a.start(older)
		a.addSources()
		a.Do("PUT", "/bans/192.0.2.1", "")
		b.start(harness.Binary(t))
		agree(3)
		b.Do("PUT", "/bans/192.0.2.2", "")
		b.Do("PATCH", "/sources/tv", `{"name": "TV"}`)
		agree(4)
		a.Do("DELETE", "/sources/tv", "")
		b.Do("DELETE", "/bans/192.0.2.1", "")
		agree(2)
	})
}
