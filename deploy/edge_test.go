//go:build e2e

package deploy

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

func TestMain(m *testing.M) {
	proxytest.Main(m, func() {
		if binary != "" {
			os.RemoveAll(filepath.Dir(binary)) //nolint:errcheck // it is only a temporary directory
		}
	})
}

var testsInstall = flag.Bool("install", false, "also install Weir from a clone and from a package")

func needInstallFlag(t *testing.T) {
	t.Helper()
	if !*testsInstall {
		t.Skip("needs -install")
	}
}

// binary is the path of the weir binary, set by build.
var binary string

// build builds the binary once. It uses the race detector if the tests do, so that it reuses their compiled packages.
var build = sync.OnceValue(func() error {
	dir, err := os.MkdirTemp("", "weir-deploy")
	if err != nil {
		return err
	}
	binary = filepath.Join(dir, "weir")
	if out, err := exec.Command("go", "build", fmt.Sprintf("-race=%v", isRace), "-ldflags=-s -w", "-o", binary,
		"../cmd/weir").CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w: %s", err, out)
	}
	// Go's test cache sees only the files that this process reads. Listing the sources makes it depend on them.
	return filepath.WalkDir("..", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && (e.Name() == ".git" || e.Name() == "build") {
			return fs.SkipDir
		}
		return err
	})
})

// An edge is a running weir process.
type edge struct {
	*proxytest.Process
	rtsp, http, admin string // addresses
}

// startEdge starts an edge with the flags from the comment in a load balancer's configuration file, followed by more.
func startEdge(t *testing.T, origin, notice, file string, more ...string) *edge {
	t.Helper()
	e := &edge{rtsp: proxytest.ClosedAddr(t), http: proxytest.ClosedAddr(t), admin: proxytest.ClosedAddr(t)}
	flags := append(namedFlags(t, file), "-origin", origin, "-rtsp", e.rtsp, "-http", e.http, "-admin", e.admin,
		"-drain.delay", notice, "-drain.timeout", "1h", "-admission.session-timeout", "1h")
	e.Process = proxytest.Start(t, exec.Command(binary, append(flags, more...)...))
	e.waitUntilReady(t)
	return e
}

func (e *edge) waitUntilReady(t *testing.T) {
	t.Helper()
	proxytest.WaitFor(t, "edge ready", func() bool {
		res, err := http.Get("http://" + e.admin + "/readyz")
		if err == nil {
			res.Body.Close()
		}
		return err == nil && res.StatusCode == http.StatusOK
	})
}

// replacements returns the old/new pairs that put e in place of the edge at a shipped IP address.
func (e *edge) replacements(shipped string) []string {
	host, port, _ := net.SplitHostPort(e.admin)
	check := " check addr " + host + " port " + port
	return []string{
		shipped + ":8554 check port 9090", e.rtsp + check, shipped + ":8080 check port 9090", e.http + check,
		shipped + ":8554", e.rtsp, shipped + ":8080", e.http,
	}
}

// namedFlags extracts the edge flags from the comment in a load balancer's configuration file, with 127.0.0.1 as the
// load balancer's address.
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
	for flag := range strings.FieldsSeq(strings.NewReplacer("\\\n#", " ", "10.0.0.5", "127.0.0.1").Replace(
		string(m[1]))) {
		flags = append(flags, strings.Trim(flag, "'"))
	}
	return flags
}

// viewerCounts is the number of an edge's viewers and of their addresses.
type viewerCounts struct {
	viewers int // live RTSP viewers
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

// A viewerGroup is a set of RTSP viewers that play until the test ends.
type viewerGroup struct {
	url     string
	members []*edgetest.Watcher
}

// join adds a viewer with its own source address, and waits for media.
func (a *viewerGroup) join(t *testing.T) {
	t.Helper()
	w, err := edgetest.Open(rtspclient.Options{
		URL: a.url, Transport: "tcp", Timeout: proxytest.Timeout, Dial: dialFromNewAddress(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Leave)
	a.members = append(a.members, w)
	a.waitForPackets(t)
}

// dialFromNewAddress returns a dial function with a new loopback source address.
func dialFromNewAddress() func(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxytest.Host())}}).DialContext
}

// waitForPackets waits until every viewer has received more packets, and checks that none was lost.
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
