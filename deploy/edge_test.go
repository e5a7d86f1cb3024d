package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtspclient"
)

func TestMain(m *testing.M) {
	proxytest.Main(m, func() {
		if binary != "" {
			os.RemoveAll(filepath.Dir(binary)) //nolint:errcheck // it is in the system's folder for such files
		}
	})
}

// binary is the edge; build sets it.
var binary string

// build makes the edge once, with the race detector if the tests have it: what was compiled for
// tests is used again.
var build = sync.OnceValue(func() error {
	dir, err := os.MkdirTemp("", "weir-deploy")
	if err != nil {
		return err
	}
	binary = filepath.Join(dir, "weir")
	if out, err := exec.Command("go", "build", fmt.Sprintf("-race=%v", isRace), "-ldflags=-s -w", "-o", binary, "../cmd/weir").CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w: %s", err, out)
	}
	return nil
})

// An edge is a process of ours.
type edge struct {
	*proxytest.Process
	rtsp, http, admin string // addresses
}

// startEdge starts an edge with the flags that a balancer's file names in its comment, and with more.
func startEdge(t *testing.T, origin, notice, file string, more ...string) *edge {
	t.Helper()
	e := &edge{rtsp: proxytest.ClosedAddr(t), http: proxytest.ClosedAddr(t), admin: proxytest.ClosedAddr(t)}
	flags := append(namedFlags(t, file), "-origin", origin, "-rtsp", e.rtsp, "-http", e.http, "-admin", e.admin,
		"-drain.notice", notice, "-drain.timeout", "1h", "-admission.window", "1h")
	e.Process = proxytest.Start(t, exec.Command(binary, append(flags, more...)...))
	proxytest.WaitFor(t, "edge ready", func() bool {
		res, err := http.Get("http://" + e.admin + "/readyz")
		if err == nil {
			res.Body.Close()
		}
		return err == nil && res.StatusCode == http.StatusOK
	})
	return e
}

// namedFlags are the edges' flags in the comment of a balancer's file. The balancer of a test has the
// address 127.0.0.1.
func namedFlags(t *testing.T, file string) (flags []string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`edges: weir -origin … ((?:.*\\\n#)*.*)`).FindSubmatch(b)
	if m == nil {
		t.Fatalf("%s names no flags for the edges", file)
	}
	for flag := range strings.FieldsSeq(strings.NewReplacer("\\\n#", " ", "10.0.0.5", "127.0.0.1").Replace(string(m[1]))) {
		flags = append(flags, strings.Trim(flag, "'"))
	}
	return flags
}

// A crowd is the number of an edge's viewers.
type viewerCounts struct {
	viewers int // over RTSP, of live streams
	clients int // distinct addresses, over RTSP and HTTP
}

func (e *edge) counts(t *testing.T) viewerCounts {
	t.Helper()
	res, err := http.Get("http://" + e.admin + "/status.json")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var status struct {
		Parts struct {
			Splitter  struct{ Viewers int }
			Admission struct{ Clients int }
		}
	}
	if err := json.NewDecoder(res.Body).Decode(&status); err != nil {
		t.Fatal(err)
	}
	return viewerCounts{status.Parts.Splitter.Viewers, status.Parts.Admission.Clients}
}

// An audience watches until the test ends.
type viewerGroup struct {
	url     string
	members []*edgetest.Watcher
}

// join lets one more in, from an address of its own, and waits until media has come.
func (a *viewerGroup) join(t *testing.T) {
	t.Helper()
	w, err := edgetest.Open(rtspclient.Options{URL: a.url, Transport: "tcp", Timeout: proxytest.Timeout, Dial: dialFromNewAddress()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Leave)
	a.members = append(a.members, w)
	a.waitForPackets(t)
}

// stranger dials from an address of its own.
func dialFromNewAddress() func(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxytest.Host())}}).DialContext
}

// goOn waits until everybody has got more, and nobody has missed anything.
func (a *viewerGroup) waitForPackets(t *testing.T) {
	t.Helper()
	edgetest.WaitForPackets(t, a.members, 0, 10)
	for i, v := range a.members {
		if lost := v.Stats().Lost; lost > 0 {
			t.Errorf("viewer %d has missed %d packets", i, lost)
		}
	}
}

func isRefusing(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err == nil {
		c.Close()
	}
	return err != nil
}
