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

// A lan is two networks of hosts, each a namespace of its own: one for media and one
// for gossip. It is made and removed by a test, and reaches nothing else.
type LAN struct {
	T       testing.TB
	hub     string // the namespace of the bridges
	Hosts   map[string]*Host
	keyFile string // a file with a key of the cluster
}

// A host is one of a lan.
type Host struct {
	LAN        *LAN
	Name       string
	Namespace  string // of network
	Addr       string // its IP address
	gossipAddr string // the one for gossip
	HTTP       *http.Client
}

var lanCount atomic.Int64

// newLAN makes hosts of these names, 10.77.0.1 and 10.78.0.1 and so on. It skips where that cannot
// be done.
func NewLAN(t testing.TB, names ...string) *LAN {
	t.Helper()
	proxytest.Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("namespaces of the network are for root only")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("no ip(8) here:", err)
	}
	l := &LAN{T: t, hub: fmt.Sprintf("weir%d-%d", os.Getpid(), lanCount.Add(1)), Hosts: map[string]*Host{}}
	if out, err := exec.Command("ip", "netns", "add", l.hub).CombinedOutput(); err != nil {
		t.Skipf("no namespaces of the network here: %s", out)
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
		l.Batch(h.Namespace, "link set lo up\nlink set media up\nlink set gossip up\naddr add "+h.Addr+"/24 dev media\naddr add "+h.gossipAddr+"/24 dev gossip\n")
	}
	l.keyFile = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(l.keyFile, []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *LAN) add(name string, i int) {
	h := &Host{LAN: l, Name: name, Namespace: l.hub + "-" + name, Addr: fmt.Sprintf("10.77.0.%d", i), gossipAddr: fmt.Sprintf("10.78.0.%d", i)}
	l.IP("netns", "add", h.Namespace)
	l.T.Cleanup(func() { l.IP("netns", "del", h.Namespace) })
	transport := &http.Transport{DialContext: h.Dial}
	l.T.Cleanup(transport.CloseIdleConnections)
	h.HTTP = &http.Client{Transport: transport, Timeout: 5 * proxytest.Timeout}
	l.Hosts[name] = h
}

// plug writes what gives a host a line to a bridge.
func addVeth(script *strings.Builder, line, bridge, namespace string) {
	fmt.Fprintf(script, "link add %s type veth peer name %s netns %s\nlink set %[1]s master %[2]s up\n", line, bridge, namespace)
}

// batch runs commands of ip(8) in a namespace, all in one process.
func (l *LAN) Batch(namespace, lines string) {
	l.T.Helper()
	cmd := exec.Command("ip", "-n", namespace, "-batch", "-")
	cmd.Stdin = strings.NewReader(lines)
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("ip -n %s: %s\n%s", namespace, out, lines)
	}
}

func (l *LAN) IP(args ...string) {
	l.T.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.T.Fatalf("ip %s: %s", strings.Join(args, " "), out)
	}
}

// hears puts a host's line for gossip into another network, "gossip" or "apart".
func (h *Host) MoveGossipTo(bridge string) {
	h.LAN.IP("-n", h.LAN.hub, "link", "set", h.Name+"-talk", "master", bridge)
}

// in runs f where sockets that it makes are this host's.
func (h *Host) Run(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and not unlocked: the thread ends with the goroutine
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

// dial is a net.Dialer's DialContext from this host.
func (h *Host) Dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	h.Run(func() { c, err = (&net.Dialer{}).DialContext(ctx, network, addr) })
	return c, err
}

// awaits waits until addresses can be dialled from this host.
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

// start runs a command until it is killed, or the test ends.
func (h *Host) Start(args ...string) *proxytest.Process {
	t := h.LAN.T
	t.Helper()
	p := proxytest.Start(t, exec.Command("ip", append([]string{"netns", "exec", h.Namespace}, args...)...)) // becomes the command
	t.Cleanup(p.Kill)                                                                                       // it need not say goodbye
	return p
}

// edge starts an edge of the cluster on a host. Viewers who are slow on a busy machine stay.
func (h *Host) StartEdge(join *Host, flags ...string) *proxytest.Process {
	args := []string{Binary(h.LAN.T), "-cluster.listen", h.gossipAddr + ":7946", "-cluster.name", h.Name, "-cluster.key-file", h.LAN.keyFile,
		"-admin", "127.0.0.1:9090", "-rtsp", h.Addr + ":8554", "-http", h.Addr + ":8080", "-splitter.udp", "", "-passthrough.udp", ""}
	if !*Strict {
		args = append(args, "-splitter.lag", "1m", "-passthrough.lag", "1m", "-front.first-byte", "10m", "-front.idle", "10m")
	}
	if join != nil {
		args = append(args, "-cluster.join", join.gossipAddr+":7946")
	}
	return h.Start(append(args, flags...)...)
}

// agent starts an agent beside the RTSP server of a host.
func (h *Host) StartAgent(join *Host, flags ...string) *proxytest.Process {
	return h.Start(append([]string{Binary(h.LAN.T), "agent", "-rtsp", h.Addr + ":554", "-probe", "rtsp=describe:/live/clock", "-cluster.listen", h.gossipAddr + ":7946",
		"-cluster.name", h.Name, "-cluster.key-file", h.LAN.keyFile, "-cluster.join", join.gossipAddr + ":7946", "-drain.notice", "2s"}, flags...)...)
}

// origins are the origins as an edge sees them, "10.77.0.1:554 up ready".
func (h *Host) OriginStates() string {
	var s []string
	for _, o := range h.Status().Origins.Origins {
		s = append(s, strings.TrimSpace(o.Name+" "+o.State+" "+o.Word))
	}
	slices.Sort(s)
	return strings.Join(s, ", ")
}

// ask gets a URL and reads the answer.
func (h *Host) Get(url string) (code int, body []byte, err error) {
	res, err := h.HTTP.Get(url)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

// A clusterView is what a node's status says of the cluster and more.
type nodeStatus struct {
	Cluster struct {
		Nodes []struct{ Name, Role, State string }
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
}

// view is a node's status, ten times a second at most: tests ask for it until it has changed.
func (h *Host) Status() (v nodeStatus) {
	<-time.After(100 * time.Millisecond)
	_, b, err := h.Get("http://127.0.0.1:9090/status.json")
	if err == nil {
		whole := struct{ Parts *nodeStatus }{&v}
		err = json.Unmarshal(b, &whole)
	}
	if err != nil {
		v = nodeStatus{} // not there yet, or any more
	}
	return v
}

// states are the nodes as a node sees them, "a:alive b:draining".
func (h *Host) NodeStates() string {
	var s []string
	for _, n := range h.Status().Cluster.Nodes {
		s = append(s, n.Name+":"+n.State)
	}
	return strings.Join(s, " ")
}

// sees waits until a node sees exactly these.
func (h *Host) WaitForNodes(want string) {
	h.LAN.T.Helper()
	proxytest.WaitFor(h.LAN.T, h.Name+" sees "+want, func() bool { return h.NodeStates() == want })
}

// browse returns a client whose connections are a host's.
func (h *Host) NewHTTPClient() *http.Client {
	transport := &http.Transport{DialContext: h.Dial, MaxIdleConnsPerHost: 100, DisableCompression: true}
	h.LAN.T.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// multicasts has a lan's bridge send groups to their members only, and its hosts know the way to them.
func (l *LAN) EnableMulticast() {
	l.IP("-n", l.hub, "link", "set", "media", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1", "mcast_query_interval", "100",
		"mcast_startup_query_interval", "100", "mcast_igmp_version", "3") // with version 2 a host is silent when it hears another one's report
	for _, h := range l.Hosts {
		l.IP("-n", h.Namespace, "route", "add", "224.0.0.0/4", "dev", "media")
	}
}

// members are the hosts whose lines a group is sent to.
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

// sent is how many bytes have left a host by its line for media.
func (h *Host) SentBytes() int {
	out, err := exec.Command("ip", "netns", "exec", h.Namespace, "cat", "/sys/class/net/media/statistics/tx_bytes").Output()
	n, aerr := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || aerr != nil {
		h.LAN.T.Fatal("bytes sent:", err, aerr)
	}
	return n
}

// sends has a host send pictures and sound to a group, as MPEG-TS, with the format and target that ffmpeg knows.
func (h *Host) StartEncoder(format, target string) *proxytest.Process {
	return h.Start("ffmpeg", "-loglevel", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25", "-f", "lavfi", "-i", "sine",
		"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "aac", "-f", format, target)
}
