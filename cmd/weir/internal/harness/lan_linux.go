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
type Lan struct {
	T     testing.TB
	hub   string // the namespace of the bridges
	Hosts map[string]*Host
	key   string // a file with a key of the cluster
}

// A host is one of a lan.
type Host struct {
	Lan   *Lan
	Name  string
	Space string // of network
	Addr  string // its IP address
	talk  string // the one for gossip
	Web   *http.Client
}

var lans atomic.Int64

// newLAN makes hosts of these names, 10.77.0.1 and 10.78.0.1 and so on. It skips where that cannot
// be done.
func NewLAN(t testing.TB, names ...string) *Lan {
	t.Helper()
	proxytest.Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("namespaces of the network are for root only")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("no ip(8) here:", err)
	}
	l := &Lan{T: t, hub: fmt.Sprintf("weir%d-%d", os.Getpid(), lans.Add(1)), Hosts: map[string]*Host{}}
	if out, err := exec.Command("ip", "netns", "add", l.hub).CombinedOutput(); err != nil {
		t.Skipf("no namespaces of the network here: %s", out)
	}
	t.Cleanup(func() { l.Ip("netns", "del", l.hub) })
	var wires strings.Builder
	for _, bridge := range []string{"media", "gossip", "apart"} {
		fmt.Fprintf(&wires, "link add %s type bridge\nlink set %[1]s up\n", bridge)
	}
	for i, name := range names {
		l.add(name, i+1)
		plug(&wires, name, "media", l.Hosts[name].Space)
		plug(&wires, name+"-talk", "gossip", l.Hosts[name].Space)
	}
	l.Batch(l.hub, wires.String())
	for _, h := range l.Hosts {
		l.Batch(h.Space, "link set lo up\nlink set media up\nlink set gossip up\naddr add "+h.Addr+"/24 dev media\naddr add "+h.talk+"/24 dev gossip\n")
	}
	l.key = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(l.key, []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *Lan) add(name string, i int) {
	h := &Host{Lan: l, Name: name, Space: l.hub + "-" + name, Addr: fmt.Sprintf("10.77.0.%d", i), talk: fmt.Sprintf("10.78.0.%d", i)}
	l.Ip("netns", "add", h.Space)
	l.T.Cleanup(func() { l.Ip("netns", "del", h.Space) })
	transport := &http.Transport{DialContext: h.Dial}
	l.T.Cleanup(transport.CloseIdleConnections)
	h.Web = &http.Client{Transport: transport, Timeout: 5 * proxytest.Timeout}
	l.Hosts[name] = h
}

// plug writes what gives a host a line to a bridge.
func plug(wires *strings.Builder, line, bridge, space string) {
	fmt.Fprintf(wires, "link add %s type veth peer name %s netns %s\nlink set %[1]s master %[2]s up\n", line, bridge, space)
}

// batch runs commands of ip(8) in a namespace, all in one process.
func (l *Lan) Batch(space, lines string) {
	l.T.Helper()
	cmd := exec.Command("ip", "-n", space, "-batch", "-")
	cmd.Stdin = strings.NewReader(lines)
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("ip -n %s: %s\n%s", space, out, lines)
	}
}

func (l *Lan) Ip(args ...string) {
	l.T.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.T.Fatalf("ip %s: %s", strings.Join(args, " "), out)
	}
}

// hears puts a host's line for gossip into another network, "gossip" or "apart".
func (h *Host) Hears(bridge string) {
	h.Lan.Ip("-n", h.Lan.hub, "link", "set", h.Name+"-talk", "master", bridge)
}

// in runs f where sockets that it makes are this host's.
func (h *Host) In(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and not unlocked: the thread ends with the goroutine
		file, err := os.Open("/var/run/netns/" + h.Space)
		if err == nil {
			defer file.Close()
			err = unix.Setns(int(file.Fd()), unix.CLONE_NEWNET)
		}
		if err != nil {
			h.Lan.T.Errorf("%s: %v", h.Space, err)
			return
		}
		f()
	}()
	<-done
}

// dial is a net.Dialer's DialContext from this host.
func (h *Host) Dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	h.In(func() { c, err = (&net.Dialer{}).DialContext(ctx, network, addr) })
	return c, err
}

// awaits waits until addresses can be dialled from this host.
func (h *Host) Awaits(addrs ...string) {
	t := h.Lan.T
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
	t := h.Lan.T
	t.Helper()
	p := proxytest.Start(t, exec.Command("ip", append([]string{"netns", "exec", h.Space}, args...)...)) // becomes the command
	t.Cleanup(p.Kill)                                                                                   // it need not say goodbye
	return p
}

// edge starts an edge of the cluster on a host. Viewers who are slow on a busy machine stay.
func (h *Host) Edge(join *Host, flags ...string) *proxytest.Process {
	args := []string{Weir(h.Lan.T), "-cluster.listen", h.talk + ":7946", "-cluster.name", h.Name, "-cluster.key-file", h.Lan.key,
		"-admin", "127.0.0.1:9090", "-rtsp", h.Addr + ":8554", "-http", h.Addr + ":8080", "-splitter.udp", "", "-passthrough.udp", ""}
	if !*Strict {
		args = append(args, "-splitter.lag", "1m", "-passthrough.lag", "1m", "-front.first-byte", "10m", "-front.idle", "10m")
	}
	if join != nil {
		args = append(args, "-cluster.join", join.talk+":7946")
	}
	return h.Start(append(args, flags...)...)
}

// agent starts an agent beside the RTSP server of a host.
func (h *Host) Agent(join *Host, flags ...string) *proxytest.Process {
	return h.Start(append([]string{Weir(h.Lan.T), "agent", "-rtsp", h.Addr + ":554", "-probe", "rtsp=describe:/live/clock", "-cluster.listen", h.talk + ":7946",
		"-cluster.name", h.Name, "-cluster.key-file", h.Lan.key, "-cluster.join", join.talk + ":7946", "-drain.notice", "2s"}, flags...)...)
}

// origins are the origins as an edge sees them, "10.77.0.1:554 up ready".
func (h *Host) Origins() string {
	var s []string
	for _, o := range h.View().Origins.Origins {
		s = append(s, strings.TrimSpace(o.Name+" "+o.State+" "+o.Word))
	}
	slices.Sort(s)
	return strings.Join(s, ", ")
}

// ask gets a URL and reads the answer.
func (h *Host) Ask(url string) (code int, body []byte, err error) {
	res, err := h.Web.Get(url)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

// A clusterView is what a node's status says of the cluster and more.
type clusterView struct {
	Cluster struct {
		Nodes []struct{ Name, Role, State string }
	}
	Origins struct {
		Origins []struct{ Name, State, Word string }
	}
	Splitter struct {
		Feeds  []feedView
		Pushes []struct {
			To   string
			Sent int `json:"sent_bytes"`
		}
	}
	Admission struct{ Viewers int }
}

type feedView struct {
	Path, State, Origin string
	Pulls, Watching     int
	InBytes             int `json:"in_bytes"`
}

// view is a node's status, ten times a second at most: tests ask for it until it has changed.
func (h *Host) View() (v clusterView) {
	<-time.After(100 * time.Millisecond)
	_, b, err := h.Ask("http://127.0.0.1:9090/status.json")
	if err == nil {
		whole := struct{ Parts *clusterView }{&v}
		err = json.Unmarshal(b, &whole)
	}
	if err != nil {
		v = clusterView{} // not there yet, or any more
	}
	return v
}

// states are the nodes as a node sees them, "a:alive b:draining".
func (h *Host) States() string {
	var s []string
	for _, n := range h.View().Cluster.Nodes {
		s = append(s, n.Name+":"+n.State)
	}
	return strings.Join(s, " ")
}

// sees waits until a node sees exactly these.
func (h *Host) Sees(want string) {
	h.Lan.T.Helper()
	proxytest.WaitFor(h.Lan.T, h.Name+" sees "+want, func() bool { return h.States() == want })
}

// browse returns a client whose connections are a host's.
func (h *Host) Browse() *http.Client {
	transport := &http.Transport{DialContext: h.Dial, MaxIdleConnsPerHost: 100, DisableCompression: true}
	h.Lan.T.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// multicasts has a lan's bridge send groups to their members only, and its hosts know the way to them.
func (l *Lan) Multicasts() {
	l.Ip("-n", l.hub, "link", "set", "media", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1", "mcast_query_interval", "100",
		"mcast_startup_query_interval", "100", "mcast_igmp_version", "3") // with version 2 a host is silent when it hears another one's report
	for _, h := range l.Hosts {
		l.Ip("-n", h.Space, "route", "add", "224.0.0.0/4", "dev", "media")
	}
}

// members are the hosts whose lines a group is sent to.
func (l *Lan) Members(group string) string {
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
func (h *Host) Sent() int {
	out, err := exec.Command("ip", "netns", "exec", h.Space, "cat", "/sys/class/net/media/statistics/tx_bytes").Output()
	n, aerr := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || aerr != nil {
		h.Lan.T.Fatal("bytes sent:", err, aerr)
	}
	return n
}

// sends has a host send pictures and sound to a group, as MPEG-TS, with the format and target that ffmpeg knows.
func (h *Host) Sends(format, target string) *proxytest.Process {
	return h.Start("ffmpeg", "-loglevel", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25", "-f", "lavfi", "-i", "sine",
		"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "aac", "-f", format, target)
}
