//go:build e2e && unix

package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// An upgradeTestbed is an edge under a fake systemd, with origins for every kind of viewer.
type upgradeTestbed struct {
	t        *testing.T
	host     string
	program  string // symbolic link to the binary
	log      string
	camera   *origintest.Origin
	edge     *proxytest.Process
	systemd  *net.UnixConn
	finished chan struct{} // closed to let the slow download finish
	finish   func()
}

func newUpgradeTestbed(t *testing.T, more ...string) *upgradeTestbed {
	return newUpgradeTestbedOf(t, harness.Binary(t), more...)
}

func newUpgradeTestbedOf(t *testing.T, binary string, more ...string) *upgradeTestbed {
	r := &upgradeTestbed{t: t, host: proxytest.Host(), finished: make(chan struct{})}
	r.finish = sync.OnceFunc(func() { close(r.finished) })
	dir := t.TempDir()
	r.program, r.log = filepath.Join(dir, "weir"), filepath.Join(dir, "log")
	r.install(binary)
	r.camera = edgetest.Origin(t, origintest.Options{})
	files := http.NewServeMux()
	stream := harness.NewLiveHLSOrigin(time.Second, 20*time.Minute)
	stream.Window = 60 // so large that a slow player misses no segment
	files.Handle("/live/", stream)
	files.HandleFunc("/slow", r.serveSlowFile)
	server := httptest.NewServer(files)
	t.Cleanup(server.Close)
	t.Cleanup(r.finish)
	socket := &net.UnixAddr{Net: "unixgram", Name: filepath.Join(dir, "notify")}
	var err error
	r.systemd, err = net.ListenUnixgram("unixgram", socket)
	proxytest.Must(t, err)
	t.Cleanup(func() { r.systemd.Close() })
	proxytest.Must(t, os.WriteFile(filepath.Join(dir, "weir.yaml"), []byte("splitter.linger: 10s\n"), 0o600))
	udp, err := harness.EvenUDP(r.host)
	proxytest.Must(t, err)
	proxytest.Must(t, udp.Close())
	cmd := exec.Command("sh", "-c", `exec "$0" "$@" >log 2>&1`, r.program, "-config", "weir.yaml",
		"-origin", r.camera.URL(), "-origin", server.URL, "-rtsp", r.host+harness.RTSPPort, "-http",
		r.host+harness.HTTPPort, "-admin", r.host+harness.AdminPort,
		"-splitter.udp", udp.LocalAddr().String(), "-cache.dir", filepath.Join(dir, "cache"), "-cache.disk", "64MiB",
		"-cluster.listen", r.host+harness.GossipPort, "-cluster.name", "edge1", "-publish", "/pushed")
	cmd.Args = append(cmd.Args, more...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "NOTIFY_SOCKET="+socket.Name, "PATH="+dir+":"+os.Getenv("PATH"))
	r.edge = proxytest.Start(t, cmd)
	t.Cleanup(r.checkLog)
	if got := r.nextNotification(); got != "READY=1" {
		t.Fatalf("systemd received %q", got)
	}
	return r
}

// install atomically replaces the edge's executable, as a package manager does.
func (r *upgradeTestbed) install(target string) {
	proxytest.Must(r.t, os.Symlink(target, r.program+".new"))
	proxytest.Must(r.t, os.Rename(r.program+".new", r.program))
}

// checkLog fails the test if a process logged a data race or a panic, and prints the log if the test has failed.
func (r *upgradeTestbed) checkLog() {
	b, err := os.ReadFile(r.log)
	proxytest.Must(r.t, err)
	if regexp.MustCompile(`DATA RACE|(?m)^panic|^fatal error`).Match(b) {
		r.t.Error("a process logged a data race or a panic")
	}
	if r.t.Failed() {
		r.t.Logf("log of the processes:\n%s", b)
	}
}

func (r *upgradeTestbed) countInLog(message string) int {
	b, err := os.ReadFile(r.log)
	proxytest.Must(r.t, err)
	return bytes.Count(b, []byte(message))
}

// nextNotification returns the next message sent to systemd.
func (r *upgradeTestbed) nextNotification() string {
	r.t.Helper()
	r.systemd.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	b := make([]byte, 200)
	n, err := r.systemd.Read(b)
	proxytest.Must(r.t, err)
	return string(b[:n])
}

// serveSlowFile sends half of a file, and the rest after finish is called.
func (r *upgradeTestbed) serveSlowFile(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", "2000")
	w.Write(bytes.Repeat([]byte("a"), 1000)) //nolint:errcheck // the client sees the failure
	w.(http.Flusher).Flush()
	<-r.finished
	w.Write(bytes.Repeat([]byte("b"), 1000)) //nolint:errcheck // the client sees the failure
}

// stopAtCleanup stops a process that is not the test's child when the test ends.
func (r *upgradeTestbed) stopAtCleanup(pid int) {
	r.t.Cleanup(func() {
		syscall.Kill(pid, syscall.SIGINT) //nolint:errcheck // it may have exited
		proxytest.WaitFor(r.t, "the last process to exit", func() bool { return syscall.Kill(pid, 0) != nil })
	})
}

// watch starts an RTSP viewer and waits for media.
func (r *upgradeTestbed) watch(transport string) *edgetest.Watcher {
	r.t.Helper()
	w := edgetest.Watch(r.t, "rtsp://"+r.host+harness.RTSPPort+"/live/clock", transport)
	r.waitForPackets(w)
	return w
}

// waitForPackets waits for more packets than could have been in flight.
func (r *upgradeTestbed) waitForPackets(all ...*edgetest.Watcher) {
	r.t.Helper()
	edgetest.WaitForPackets(r.t, all, 0, 100)
}

// leave disconnects viewers, and checks that they saw no error and lost no packet.
func (r *upgradeTestbed) leave(all ...*edgetest.Watcher) {
	r.t.Helper()
	for i, w := range all {
		w.Leave()
		if err, lost := w.Err(), w.Stats().Lost; err != nil || lost > 0 {
			r.t.Errorf("viewer %d lost %d packets, and ended with %v", i+1, lost, err)
		}
	}
}

// A requestLoop repeats a request in the background, and counts the successes.
type requestLoop struct {
	n    atomic.Int64
	stop func()
}

// startLoop calls request repeatedly until stop is called. An error fails the test.
func startLoop(t *testing.T, what string, request func(context.Context) error) *requestLoop {
	c := &requestLoop{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := request(ctx); err != nil {
				t.Errorf("%s: %v", what, err)
				return
			}
			c.n.Add(1)
		}
	})
	c.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(c.stop)
	return c
}

func (c *requestLoop) waitFor(t *testing.T, what string, n int64) {
	t.Helper()
	until := c.n.Load() + n
	proxytest.WaitFor(t, what, func() bool { return t.Failed() || c.n.Load() >= until })
}

// upgrade runs weir upgrade.
func (r *upgradeTestbed) upgrade() (output string, err error) {
	out, err := exec.Command(harness.Binary(r.t), "upgrade", "-admin", r.host+harness.AdminPort).CombinedOutput()
	return string(out), err
}

// connectOnce makes one HTTP and one RTSP request, each on a new connection.
func (r *upgradeTestbed) connectOnce() error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: proxytest.Timeout}
	res, err := client.Get("http://" + r.host + harness.HTTPPort + "/live/index.m3u8")
	if err != nil {
		return err
	}
	res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("HTTP status %s", res.Status)
	}
	c, err := net.Dial("tcp", r.host+harness.RTSPPort)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the next read or write fails too
	fmt.Fprintf(c, "DESCRIBE rtsp://%s/live/clock RTSP/1.0\r\nCSeq: 1\r\n\r\n", r.host+harness.RTSPPort)
	b := make([]byte, 12)
	if _, err := io.ReadFull(c, b); err != nil || string(b) != "RTSP/1.0 200" {
		return fmt.Errorf("RTSP response %q, %w", b, err)
	}
	return nil
}

// hlsPlayer returns a function that waits for the next HLS segment and fetches it. It fails if a segment was skipped.
func (r *upgradeTestbed) hlsPlayer() func(context.Context) error {
	next := 0
	get := func(name string) (string, error) {
		res, err := http.Get("http://" + r.host + harness.HTTPPort + "/live/" + name)
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		if err == nil && res.StatusCode != http.StatusOK {
			err = errors.New(res.Status)
		}
		return string(b), err
	}
	return func(ctx context.Context) error {
		for ctx.Err() == nil {
			list, err := get("index.m3u8")
			if err != nil {
				return err
			}
			for line := range strings.Lines(list) {
				i, err := strconv.Atoi(strings.TrimSuffix(strings.TrimSpace(line), ".ts"))
				if err != nil || i < next {
					continue
				}
				if next > 0 && i > next {
					return fmt.Errorf("segment %d follows %d", i, next-1)
				}
				next = i + 1
				_, err = get(strings.TrimSpace(line))
				return err
			}
			time.Sleep(100 * time.Millisecond) // playlist reload interval
		}
		return nil
	}
}

// An upgrade does not disturb RTSP viewers over TCP and UDP, an HLS player or a download, and new viewers are served
// throughout. A failed upgrade changes nothing and reports its cause.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	defer harness.AcquirePlayerSlot()()
	r := newUpgradeTestbed(t)
	tcp, udp := r.watch("tcp"), r.watch("udp")
	res, err := http.Get("http://" + r.host + harness.HTTPPort + "/slow")
	proxytest.Must(t, err)
	defer res.Body.Close()
	hls := startLoop(t, "HLS", r.hlsPlayer())
	hls.waitFor(t, "HLS", 2)
	newcomers := startLoop(t, "a new viewer", func(context.Context) error { return r.connectOnce() })
	newcomers.waitFor(t, "new viewers", 2)

	broken := filepath.Join(t.TempDir(), "broken")
	proxytest.Must(t, os.WriteFile(broken, []byte("#!/bin/sh\nexit 7\n"), 0o700))
	r.install(broken)
	if out, err := r.upgrade(); err == nil || !strings.Contains(out, "exit status 7") {
		t.Errorf("upgrade to an executable that exits: %v, %s", err, out)
	}
	r.install(harness.Binary(t))
	config := filepath.Join(filepath.Dir(r.program), "weir.yaml")
	proxytest.Must(t, os.WriteFile(config, []byte("splitter.linger: often\n"), 0o600))
	if out, err := r.upgrade(); err == nil || !strings.Contains(out, "splitter.linger") {
		t.Errorf("upgrade with an invalid configuration: %v, %s", err, out)
	}
	newcomers.waitFor(t, "new viewers after that", 2)

	// Under systemd, SIGHUP upgrades if a changed flag needs a restart.
	proxytest.Must(t, os.WriteFile(config, []byte("splitter.linger: 11s\n"), 0o600))
	r.edge.Signal(syscall.SIGHUP)
	pid := 0
	if _, err := fmt.Sscanf(r.nextNotification(), "MAINPID=%d", &pid); err != nil {
		t.Fatalf("systemd received no MAINPID: %v", err)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the new configuration", func() bool {
		is, _ := harness.ResponseContains("http://"+r.host+harness.AdminPort+"/api/v1/config", "200",
			`"name":"splitter.linger","value":"11s"`)
		return is
	})
	newcomers.waitFor(t, "new viewers at the new process", 5)
	hls.waitFor(t, "HLS from the new process", 3)
	r.waitForPackets(tcp, udp)
	late := r.watch("tcp")
	if n := r.camera.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls from the camera while both processes run, want 1", n)
	}
	if r.edge.HasExited() {
		t.Error("the old process exited before its viewers left")
	}
	r.finish()
	if body, err := io.ReadAll(res.Body); len(body) != 2000 || err != nil {
		t.Errorf("the download has %d bytes, %v", len(body), err)
	}
	r.leave(tcp, udp)
	if err := r.edge.Wait(); err != nil {
		t.Errorf("the old process: %v", err)
	}
	newcomers.waitFor(t, "new viewers after the old process", 2)
	r.waitForPackets(late)
	if n := r.camera.Counts().Pulls; n != 2 {
		t.Errorf("%d pulls from the camera, want 2: one per process", n)
	}
	r.leave(late)

	// The new process can be upgraded in turn.
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("the next process: %v, %s", err, out)
	}
	r.stopAtCleanup(pid)
	newcomers.waitFor(t, "new viewers at the next process", 2)
	hls.waitFor(t, "HLS from the next process", 2)
	newcomers.stop()
	hls.stop()
}

// If the new process crashes while the old one still has viewers, the old one starts another. SIGHUP and SIGUSR2 do not
// kill the old process.
func TestUpgradeRestartsCrashedSuccessor(t *testing.T) {
	t.Parallel()
	defer harness.AcquirePlayerSlot()()
	r := newUpgradeTestbed(t)
	here := r.watch("tcp")
	var died, pid int
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &died); err != nil || scanErr != nil {
		t.Fatalf("%v, %s", err, out)
	}
	proxytest.WaitFor(t, "the MAINPID of the new process", func() bool {
		return strings.HasPrefix(r.nextNotification(), "MAINPID=")
	})
	r.edge.Signal(syscall.SIGHUP)
	r.edge.Signal(syscall.SIGUSR2)
	proxytest.Must(t, syscall.Kill(died, syscall.SIGKILL))
	proxytest.WaitFor(t, "the MAINPID of its replacement", func() bool {
		_, err := fmt.Sscanf(r.nextNotification(), "MAINPID=%d", &pid)
		return err == nil
	})
	r.stopAtCleanup(pid)
	proxytest.Must(t, r.connectOnce())
	r.waitForPackets(here)
	r.leave(here)
	if err := r.edge.Wait(); err != nil {
		t.Errorf("the old process: %v", err)
	}
}

// A publisher stays connected through two upgrades. The newest process serves its stream, and can replace it.
func TestUpgradeKeepsPublishers(t *testing.T) {
	t.Parallel()
	r := newUpgradeTestbed(t)
	url := "rtsp://" + r.host + harness.RTSPPort + "/pushed/a"
	encoder := edgetest.Publish(t, url, 'p')
	first := edgetest.Watch(t, url, "tcp")
	var pids [2]int
	for i := range pids {
		out, err := r.upgrade()
		if _, scanErr := fmt.Sscanf(out, "process %d serves", &pids[i]); err != nil || scanErr != nil {
			t.Fatalf("upgrade: %v, %s", err, out)
		}
		r.stopAtCleanup(pids[i])
		r.nextNotification()
		proxytest.WaitFor(t, "the old process has closed its admin API", func() bool {
			return r.countInLog("configuration reloaded") >= 2*(i+1) // before and after
		})
	}
	proxytest.WaitFor(t, "the second process to exit", func() bool { return syscall.Kill(pids[0], 0) != nil })
	late := edgetest.Watch(t, url, "tcp")
	edgetest.WaitForMark(t, 'p', first, late)
	first.Leave()
	encoder.Conn.Close()
	proxytest.Must(t, r.edge.Wait())
	edgetest.Publish(t, url, 'q')
	edgetest.WaitForMark(t, 'q', late)
}

// The new process opens its own session for a ladder's member before the old one exits. The ladder would otherwise
// fail over.
func TestUpgradeMovesLadderMembers(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	source := camera.URL() + "/live/clock"
	r := newUpgradeTestbed(t, "-source", "/main="+source, "-source", "/sub="+source, "-abr", "/door=/main,/sub")
	url := "rtsp://" + r.host + harness.RTSPPort + "/door"
	early := edgetest.Watch(t, url, "tcp")
	var pid int
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("upgrade: %v, %s", err, out)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(t, "the old process has closed its listeners", func() bool {
		return r.countInLog("configuration reloaded") >= 2 // before and after
	})
	late := edgetest.Watch(t, url, "tcp")
	r.waitForPackets(late)
	r.leave(early)
	proxytest.Must(t, r.edge.Wait())
	r.waitForPackets(late)
	r.leave(late)
	if moves, losses := r.countInLog("source moved"), r.countInLog("source disconnected"); moves == 0 || losses > 0 {
		t.Errorf("%d sources moved, and %d were lost", moves, losses)
	}
}
