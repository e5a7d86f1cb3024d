package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// A LAN is a set of hosts in network namespaces, connected by one bridge for media and one for gossip. It has no route
// to the outside, and is removed when the test ends.
type LAN struct {
	T       testing.TB
	hub     string // namespace of the bridges
	Hosts   map[string]*Host
	keyFile string // the cluster's key
}

// A Host is one network namespace of a LAN.
type Host struct {
	LAN        *LAN
	Name       string
	Namespace  string
	Addr       string // IP address on the media network
	gossipAddr string // IP address on the gossip network
	HTTP       *http.Client
}

var lanCount atomic.Int64

// NewLAN creates the named hosts. Host n has the addresses 10.77.0.n and 10.78.0.n. It needs root.
func NewLAN(t testing.TB, names ...string) *LAN {
	t.Helper()
	proxytest.Need(t, "ip", "iproute2")
	l := &LAN{T: t, hub: fmt.Sprintf("weir%d-%d", os.Getpid(), lanCount.Add(1)), Hosts: map[string]*Host{}}
	if out, err := exec.Command("ip", "netns", "add", l.hub).CombinedOutput(); err != nil {
		proxytest.Missing(t, "root, to create a network namespace: "+string(out), "")
	}
	t.Cleanup(func() { l.IP("netns", "del", l.hub) })
	var script strings.Builder
	for _, bridge := range []string{"media", "gossip", "apart"} {
		fmt.Fprintf(&script, "link add %s type bridge\nlink set %[1]s up\n", bridge)
	}
	for i, name := range names {
		l.add(name, i+1)
		addVeth(&script, name, "media", l.Hosts[name].Namespace)
		addVeth(&script, name+"-talk", "gossip", l.Hosts[name].Namespace)
	}
	l.Batch(l.hub, script.String())
	for _, h := range l.Hosts {
		l.Batch(h.Namespace, "link set lo up\nlink set media up\nlink set gossip up\naddr add "+h.Addr+
			"/24 dev media\naddr add "+h.gossipAddr+"/24 dev gossip\n")
	}
	l.keyFile = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(l.keyFile, []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *LAN) add(name string, i int) {
	h := &Host{
		LAN: l, Name: name, Namespace: l.hub + "-" + name, Addr: fmt.Sprintf("10.77.0.%d", i),
		gossipAddr: fmt.Sprintf("10.78.0.%d", i),
	}
	l.IP("netns", "add", h.Namespace)
	l.T.Cleanup(func() { l.IP("netns", "del", h.Namespace) })
	transport := &http.Transport{DialContext: h.Dial}
	l.T.Cleanup(transport.CloseIdleConnections)
	h.HTTP = &http.Client{Transport: transport, Timeout: 5 * proxytest.Timeout}
	l.Hosts[name] = h
}

// addVeth appends the ip(8) commands that connect a namespace to a bridge.
func addVeth(script *strings.Builder, line, bridge, namespace string) {
	fmt.Fprintf(script, "link add %s type veth peer name %s netns %s\nlink set %[1]s master %[2]s up\n", line,
		bridge, namespace)
}

// Batch runs ip(8) commands in a namespace, all in one process.
func (l *LAN) Batch(namespace, lines string) {
	l.T.Helper()
	cmd := exec.Command("ip", "-n", namespace, "-batch", "-")
	cmd.Stdin = strings.NewReader(lines)
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("ip -n %s: %s\n%s", namespace, out, lines)
	}
}

// IP runs ip(8), and fails the test if that fails.
func (l *LAN) IP(args ...string) {
	l.T.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.T.Fatalf("ip %s: %s", strings.Join(args, " "), out)
	}
}

// MoveGossipTo connects the host's gossip interface to the named bridge. The bridge "apart" creates a network
// partition, and "gossip" heals it.
func (h *Host) MoveGossipTo(bridge string) {
	h.LAN.IP("-n", h.LAN.hub, "link", "set", h.Name+"-talk", "master", bridge)
}

// Run calls f on a thread in the host's namespace, so that the sockets it creates are the host's.
func (h *Host) Run(f func()) {
	if h.Namespace == "" { // see Loopback
		f()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so that the thread exits with the goroutine
		file, err := os.Open("/var/run/netns/" + h.Namespace)
		if err == nil {
			defer file.Close()
			err = unix.Setns(int(file.Fd()), unix.CLONE_NEWNET)
		}
		if err != nil {
			h.LAN.T.Errorf("%s: %v", h.Namespace, err)
			return
		}
		f()
	}()
	<-done
}

// Dial is like net.Dialer.DialContext, from the host.
func (h *Host) Dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	h.Run(func() { c, err = (&net.Dialer{}).DialContext(ctx, network, addr) })
	return c, err
}

// WaitForListeners waits until the host can connect to every address.
func (h *Host) WaitForListeners(addrs ...string) {
	t := h.LAN.T
	t.Helper()
	for _, addr := range addrs {
		proxytest.WaitFor(t, addr+" serves", func() bool {
			c, err := h.Dial(t.Context(), "tcp", addr)
			if err == nil {
				c.Close()
			}
			return err == nil
		})
	}
}

// Start runs a command on the host until it is killed or the test ends.
func (h *Host) Start(args ...string) *proxytest.Process {
	t := h.LAN.T
	t.Helper()
	// ip execs the command
	p := proxytest.Start(t, exec.Command("ip", append([]string{"netns", "exec", h.Namespace}, args...)...))
	// Kill the process, because a graceful stop would wait for viewers to drain.
	t.Cleanup(p.Kill)
	return p
}

// StartEdge starts an edge on the host. If join is not nil, the edge joins that host's cluster. Without -strict, long
// timeouts keep a busy machine from disconnecting viewers.
func (h *Host) StartEdge(join *Host, flags ...string) *proxytest.Process {
	args := []string{Binary(h.LAN.T), "-cluster.listen", h.gossipAddr + ":7946", "-cluster.name", h.Name,
		"-cluster.key-file", h.LAN.keyFile,
		"-admin", "127.0.0.1:9090", "-rtsp", h.Addr + ":8554", "-http", h.Addr + ":8080", "-splitter.udp", "",
		"-passthrough.udp", ""}
	if !*Strict {
		args = append(args, "-splitter.write-timeout", "1m", "-passthrough.write-timeout", "1m", "-request-timeout", "10m",
			"-idle-timeout", "10m")
	}
	if join != nil {
		args = append(args, "-cluster.join", join.gossipAddr+":7946")
	}
	return h.Start(append(args, flags...)...)
}

// StartAgent starts an agent for the host's RTSP origin.
func (h *Host) StartAgent(join *Host, flags ...string) *proxytest.Process {
	return h.Start(append([]string{Binary(h.LAN.T), "agent", "-rtsp", h.Addr + ":554", "-probe",
		"rtsp=describe:/live/clock", "-cluster.listen", h.gossipAddr + ":7946",
		"-cluster.name", h.Name, "-cluster.key-file", h.LAN.keyFile, "-cluster.join", join.gossipAddr + ":7946",
		"-drain.delay", "2s"}, flags...)...)
}

// OriginStates returns the origins as the host's edge sees them, such as "10.77.0.1:554 up ready".
func (h *Host) OriginStates() string {
	var s []string
	for _, o := range h.Status().Origins.Origins {
		s = append(s, strings.TrimSpace(o.Name+" "+o.State+" "+o.Word))
	}
	slices.Sort(s)
	return strings.Join(s, ", ")
}

// Get fetches url from the host.
func (h *Host) Get(url string) (code int, body []byte, err error) {
	res, err := h.HTTP.Get(url)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

// A nodeStatus is the part of /status.json that tests read.
type nodeStatus struct {
	Cluster struct {
		Nodes   []struct{ Name, Role, State string }
		Sharing struct {
			Fallbacks  int `json:"edges_failed_total"`
			Exclusions int `json:"edges_excluded_total"`
		}
	}
	Origins struct {
		Origins []struct{ Name, State, Word string }
	}
	Splitter struct {
		Feeds  []feedStatus
		Pushes []struct {
			To   string
			Sent int `json:"sent_bytes"`
		}
	}
	Admission struct{ Viewers int }
}

type feedStatus struct {
	Path, State, Origin string
	Pulls, Watching     int
	InBytes             int `json:"in_bytes"`
	Spares              []string
}

// Status returns the status of the host's node. It sleeps 100 ms first, because tests poll it.
func (h *Host) Status() (v nodeStatus) {
	<-time.After(100 * time.Millisecond)
	_, b, err := h.Get("http://127.0.0.1:9090/status.json")
	if err == nil {
		whole := struct{ Parts *nodeStatus }{&v}
		err = json.Unmarshal(b, &whole)
	}
	if err != nil {
		v = nodeStatus{} // not running
	}
	return v
}

// NodeStates returns the cluster as the host's node sees it, such as "a:alive b:draining".
func (h *Host) NodeStates() string {
	var s []string
	for _, n := range h.Status().Cluster.Nodes {
		s = append(s, n.Name+":"+n.State)
	}
	return strings.Join(s, " ")
}

// WaitForNodes waits until NodeStates returns want.
func (h *Host) WaitForNodes(want string) {
	h.LAN.T.Helper()
	proxytest.WaitFor(h.LAN.T, h.Name+" to see "+want, func() bool { return h.NodeStates() == want })
}

// NewHTTPClient returns a client without a timeout that dials from the host.
func (h *Host) NewHTTPClient() *http.Client {
	transport := &http.Transport{DialContext: h.Dial, MaxIdleConnsPerHost: 100, DisableCompression: true}
	h.LAN.T.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// EnableMulticast turns on IGMP snooping on the media bridge, and adds a multicast route to every host.
func (l *LAN) EnableMulticast() {
	l.IP("-n", l.hub, "link", "set", "media", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1",
		"mcast_query_interval", "100",
		// with IGMPv2, a host suppresses its report when it sees another's
		"mcast_startup_query_interval", "100", "mcast_igmp_version", "3")
	for _, h := range l.Hosts {
		l.IP("-n", h.Namespace, "route", "add", "224.0.0.0/4", "dev", "media")
	}
}

// GroupMembers returns the sorted names of the hosts that have joined group, separated by spaces.
func (l *LAN) GroupMembers(group string) string {
	out, err := exec.Command("bridge", "-n", l.hub, "mdb", "show").Output()
	if err != nil {
		l.T.Fatal("bridge mdb show:", err)
	}
	var all []string
	for name := range l.Hosts {
		if regexp.MustCompile(`port ` + name + ` grp ` + regexp.QuoteMeta(group) + ` `).Match(out) {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// SentBytes returns the number of bytes that the host has sent on the media network.
func (h *Host) SentBytes() int {
	out, err := exec.Command("ip", "netns", "exec", h.Namespace, "cat",
		"/sys/class/net/media/statistics/tx_bytes").Output()
	n, aerr := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || aerr != nil {
		h.LAN.T.Fatal("bytes sent:", err, aerr)
	}
	return n
}

// StartEncoder runs ffmpeg on the host to send live H.264 and AAC to target, in the given ffmpeg format.
func (h *Host) StartEncoder(format, target string) *proxytest.Process {
	return h.Start("ffmpeg", "-loglevel", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25", "-f",
		"lavfi", "-i", "sine",
		"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "aac",
		"-f", format, target)
}
