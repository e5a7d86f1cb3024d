package main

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
type lan struct {
	t     testing.TB
	hub   string // the namespace of the bridges
	hosts map[string]*host
	key   string // a file with a key of the cluster
}

// A host is one of a lan.
type host struct {
	lan   *lan
	name  string
	space string // of network
	addr  string // its IP address
	talk  string // the one for gossip
	web   *http.Client
}

var lans atomic.Int64

// newLAN makes hosts of these names, 10.77.0.1 and 10.78.0.1 and so on. It skips where that cannot
// be done.
func newLAN(t testing.TB, names ...string) *lan {
	t.Helper()
	proxytest.Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("namespaces of the network are for root only")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("no ip(8) here:", err)
	}
	l := &lan{t: t, hub: fmt.Sprintf("weir%d-%d", os.Getpid(), lans.Add(1)), hosts: map[string]*host{}}
	if out, err := exec.Command("ip", "netns", "add", l.hub).CombinedOutput(); err != nil {
		t.Skipf("no namespaces of the network here: %s", out)
	}
	t.Cleanup(func() { l.ip("netns", "del", l.hub) })
	var wires strings.Builder
	for _, bridge := range []string{"media", "gossip", "apart"} {
		fmt.Fprintf(&wires, "link add %s type bridge\nlink set %[1]s up\n", bridge)
	}
	for i, name := range names {
		l.add(name, i+1)
		plug(&wires, name, "media", l.hosts[name].space)
		plug(&wires, name+"-talk", "gossip", l.hosts[name].space)
	}
	l.batch(l.hub, wires.String())
	for _, h := range l.hosts {
		l.batch(h.space, "link set lo up\nlink set media up\nlink set gossip up\naddr add "+h.addr+"/24 dev media\naddr add "+h.talk+"/24 dev gossip\n")
	}
	l.key = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(l.key, []byte(strings.Repeat("5a", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *lan) add(name string, i int) {
	h := &host{lan: l, name: name, space: l.hub + "-" + name, addr: fmt.Sprintf("10.77.0.%d", i), talk: fmt.Sprintf("10.78.0.%d", i)}
	l.ip("netns", "add", h.space)
	l.t.Cleanup(func() { l.ip("netns", "del", h.space) })
	transport := &http.Transport{DialContext: h.dial}
	l.t.Cleanup(transport.CloseIdleConnections)
	h.web = &http.Client{Transport: transport, Timeout: 5 * proxytest.Patience}
	l.hosts[name] = h
}

// plug writes what gives a host a line to a bridge.
func plug(wires *strings.Builder, line, bridge, space string) {
	fmt.Fprintf(wires, "link add %s type veth peer name %s netns %s\nlink set %[1]s master %[2]s up\n", line, bridge, space)
}

// batch runs commands of ip(8) in a namespace, all in one process.
func (l *lan) batch(space, lines string) {
	l.t.Helper()
	cmd := exec.Command("ip", "-n", space, "-batch", "-")
	cmd.Stdin = strings.NewReader(lines)
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("ip -n %s: %s\n%s", space, out, lines)
	}
}

func (l *lan) ip(args ...string) {
	l.t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.t.Fatalf("ip %s: %s", strings.Join(args, " "), out)
	}
}

// hears puts a host's line for gossip into another network, "gossip" or "apart".
func (h *host) hears(bridge string) {
	h.lan.ip("-n", h.lan.hub, "link", "set", h.name+"-talk", "master", bridge)
}

// in runs f where sockets that it makes are this host's.
func (h *host) in(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // and not unlocked: the thread ends with the goroutine
		file, err := os.Open("/var/run/netns/" + h.space)
		if err == nil {
			defer file.Close()
			err = unix.Setns(int(file.Fd()), unix.CLONE_NEWNET)
		}
		if err != nil {
			h.lan.t.Errorf("%s: %v", h.space, err)
			return
		}
		f()
	}()
	<-done
}

// dial is a net.Dialer's DialContext from this host.
func (h *host) dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	h.in(func() { c, err = (&net.Dialer{}).DialContext(ctx, network, addr) })
	return c, err
}

// awaits waits until addresses can be dialled from this host.
func (h *host) awaits(addrs ...string) {
	t := h.lan.t
	t.Helper()
	for _, addr := range addrs {
		proxytest.WaitFor(t, addr+" serves", func() bool {
			c, err := h.dial(t.Context(), "tcp", addr)
			if err == nil {
				c.Close()
			}
			return err == nil
		})
	}
}

// start runs a command until it is killed, or the test ends.
func (h *host) start(args ...string) *proxytest.Process {
	t := h.lan.t
	t.Helper()
	p := proxytest.Start(t, exec.Command("ip", append([]string{"netns", "exec", h.space}, args...)...)) // becomes the command
	t.Cleanup(p.Kill)                                                                                   // it need not say goodbye
	return p
}

// edge starts an edge of the cluster on a host. Viewers who are slow on a busy machine stay.
func (h *host) edge(join *host, flags ...string) *proxytest.Process {
	args := []string{weir(h.lan.t), "-cluster.listen", h.talk + ":7946", "-cluster.name", h.name, "-cluster.key-file", h.lan.key,
		"-admin", "127.0.0.1:9090", "-rtsp", h.addr + ":8554", "-http", h.addr + ":8080", "-splitter.udp", "", "-passthrough.udp", ""}
	if !*strict {
		args = append(args, "-splitter.lag", "1m", "-passthrough.lag", "1m", "-front.first-byte", "10m", "-front.idle", "10m")
	}
	if join != nil {
		args = append(args, "-cluster.join", join.talk+":7946")
	}
	return h.start(append(args, flags...)...)
}

// agent starts an agent beside the RTSP server of a host.
func (h *host) agent(join *host, flags ...string) *proxytest.Process {
	return h.start(append([]string{weir(h.lan.t), "agent", "-rtsp", h.addr + ":554", "-probe", "rtsp=describe:/live/clock", "-cluster.listen", h.talk + ":7946",
		"-cluster.name", h.name, "-cluster.key-file", h.lan.key, "-cluster.join", join.talk + ":7946", "-drain.notice", "2s"}, flags...)...)
}

// origins are the origins as an edge sees them, "10.77.0.1:554 up ready".
func (h *host) origins() string {
	var s []string
	for _, o := range h.view().Origins.Origins {
		s = append(s, strings.TrimSpace(o.Name+" "+o.State+" "+o.Word))
	}
	slices.Sort(s)
	return strings.Join(s, ", ")
}

// ask gets a URL and reads the answer.
func (h *host) ask(url string) (code int, body []byte, err error) {
	res, err := h.web.Get(url)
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
func (h *host) view() (v clusterView) {
	<-time.After(100 * time.Millisecond)
	_, b, err := h.ask("http://127.0.0.1:9090/status.json")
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
func (h *host) states() string {
	var s []string
	for _, n := range h.view().Cluster.Nodes {
		s = append(s, n.Name+":"+n.State)
	}
	return strings.Join(s, " ")
}

// sees waits until a node sees exactly these.
func (h *host) sees(want string) {
	h.lan.t.Helper()
	proxytest.WaitFor(h.lan.t, h.name+" sees "+want, func() bool { return h.states() == want })
}

// browse returns a client whose connections are a host's.
func (h *host) browse() *http.Client {
	transport := &http.Transport{DialContext: h.dial, MaxIdleConnsPerHost: 100, DisableCompression: true}
	h.lan.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// multicasts has a lan's bridge send groups to their members only, and its hosts know the way to them.
func (l *lan) multicasts() {
	l.ip("-n", l.hub, "link", "set", "media", "type", "bridge", "mcast_snooping", "1", "mcast_querier", "1", "mcast_query_interval", "100",
		"mcast_startup_query_interval", "100", "mcast_igmp_version", "3") // with version 2 a host is silent when it hears another one's report
	for _, h := range l.hosts {
		l.ip("-n", h.space, "route", "add", "224.0.0.0/4", "dev", "media")
	}
}

// members are the hosts whose lines a group is sent to.
func (l *lan) members(group string) string {
	out, err := exec.Command("bridge", "-n", l.hub, "mdb", "show").Output()
	if err != nil {
		l.t.Fatal("bridge mdb show:", err)
	}
	var all []string
	for name := range l.hosts {
		if regexp.MustCompile(`port ` + name + ` grp ` + regexp.QuoteMeta(group) + ` `).Match(out) {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// sent is how many bytes have left a host by its line for media.
func (h *host) sent() int {
	out, err := exec.Command("ip", "netns", "exec", h.space, "cat", "/sys/class/net/media/statistics/tx_bytes").Output()
	n, aerr := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil || aerr != nil {
		h.lan.t.Fatal("bytes sent:", err, aerr)
	}
	return n
}

// sends has a host send pictures and sound to a group, as MPEG-TS, with the format and target that ffmpeg knows.
func (h *host) sends(format, target string) *proxytest.Process {
	return h.start("ffmpeg", "-loglevel", "error", "-re", "-f", "lavfi", "-i", "testsrc=size=320x240:rate=25", "-f", "lavfi", "-i", "sine",
		"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "aac", "-f", format, target)
}
