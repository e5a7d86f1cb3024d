//go:build e2e

package bench

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	relayViewers  = 100
	relayRounds   = 3
	relayWarmUp   = 2 * time.Second
	relayDuration = 6 * time.Second
)

// BenchmarkRelayTCP measures a relay's CPU time per delivered packet for 100 RTSP/TCP sessions of 4 Mbit/s each (see
// rtspSource). It alternates with HAProxy in TCP mode, because machines are noisy.
//
// It reports medians, and also the mean delay, which a relay could trade for CPU time. 5 ms of that delay comes from
// the viewers, which read every 10 ms. With -direct, viewers connect to the source itself, which measures the
// benchmark's own overhead.
func BenchmarkRelayTCP(b *testing.B) {
	source := startHelper(b, "source")
	addr := source.line(b)
	var relays []*measuredProcess
	if *harness.Direct {
		relays = []*measuredProcess{{name: "source", addr: addr, pid: source.pid}}
	} else {
		relays = []*measuredProcess{startHAProxy(b, addr), startWeir(b, addr)}
	}
	for b.Loop() {
		for range relayRounds {
			for _, r := range relays {
				r.round(b)
			}
		}
	}
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for _, r := range relays {
		b.ReportMetric(harness.Median(r.costs), r.name+"-µs/packet")
		b.ReportMetric(harness.Median(r.delays), r.name+"-ms-delay")
	}
	if len(relays) == 2 {
		b.ReportMetric(harness.Median(relays[1].costs)/harness.Median(relays[0].costs), "weir/haproxy")
	}
}

// A measuredProcess is a server whose CPU time a benchmark measures.
type measuredProcess struct {
	name   string
	addr   string
	pid    int
	stop   func()    // ends a process from startMeasured early
	costs  []float64 // µs per packet, by round
	delays []float64 // ms, by round
}

// round starts the viewers and takes one measurement.
func (r *measuredProcess) round(b *testing.B) {
	viewers := startHelper(b, "viewers", "RELAY_URL=rtsp://"+r.addr+"/live")
	defer viewers.end(b)
	if s := viewers.line(b); s != "playing" {
		b.Fatalf("viewers of %s: %s", r.name, s)
	}
	<-time.After(relayWarmUp)
	before, cpu, began := viewers.load(b), cpuTime(b, r.pid), time.Now()
	<-time.After(relayDuration)
	got, spent, took := viewers.load(b), cpuTime(b, r.pid)-cpu, time.Since(began)
	packets := got.Packets - before.Packets
	// If the machine cannot keep up, the result says nothing about the relay.
	rate, want := float64(8*(got.Bytes-before.Bytes))/took.Seconds()/relayViewers, 8.0*sourceRate
	if rate < 0.97*want || got.Lost > 0 {
		b.Fatalf("%s: %.2f Mbit/s for each viewer, want %.2f, and %d packets lost: this machine is too slow", r.name,
			rate/1e6, want/1e6, got.Lost)
	}
	cost := float64(spent.Microseconds()) / float64(packets)
	delay := float64((got.Delay - before.Delay).Microseconds()) / float64(packets) / 1000
	b.Logf("%s: %.2f µs per packet, %.1f ms of delay, %.0f packets/s, %.1f %% of a core",
		r.name, cost, delay, float64(packets)/took.Seconds(), 100*spent.Seconds()/took.Seconds())
	r.costs, r.delays = append(r.costs, cost), append(r.delays, delay)
}

// cpuTime returns a process's user and system time. It reads the process's CPU clock (clock_getcpuclockid(3)), because
// /proc counts only ticks of 10 ms.
func cpuTime(b *testing.B, pid int) time.Duration {
	const schedClock = 2 // CPUCLOCK_SCHED
	var t unix.Timespec
	proxytest.Must(b, unix.ClockGettime(int32(^pid<<3|schedClock), &t))
	return time.Duration(t.Nano())
}

// startHAProxy runs HAProxy as a TCP proxy with default tuning, until the benchmark ends.
func startHAProxy(b *testing.B, origin string) *measuredProcess {
	if _, err := exec.LookPath("haproxy"); err != nil {
		b.Skip("haproxy is not installed (Debian: apt-get install haproxy)")
	}
	addr := proxytest.ClosedAddr(b)
	file := filepath.Join(b.TempDir(), "haproxy.cfg")
	config := fmt.Sprintf(`global
	maxconn 1000
defaults
	mode tcp
	timeout connect 5s
	timeout client 1m
	timeout server 1m
listen rtsp
	bind %s
	server origin %s
`, addr, origin)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		b.Fatal(err)
	}
	return startMeasured(b, "haproxy", addr, exec.Command("haproxy", "-db", "-f", file))
}

// startWeir runs Weir in passthrough mode until the benchmark ends.
func startWeir(b *testing.B, origin string) *measuredProcess {
	binary := harness.ReleaseBinary(b)
	addr := proxytest.ClosedAddr(b)
	return startMeasured(b, "weir", addr, exec.Command(binary, "-mode", "passthrough", "-origin", "rtsp://"+origin,
		"-rtsp", addr, "-http", "", "-admin", "127.0.0.1:0", "-log.level", "warn"))
}

// startMeasured runs cmd until the benchmark ends, and waits until it listens on addr.
func startMeasured(b *testing.B, name, addr string, cmd *exec.Cmd) *measuredProcess {
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	stop := sync.OnceFunc(func() {
		cmd.Process.Kill() //nolint:errcheck // Wait returns the result
		cmd.Wait()         //nolint:errcheck // it was killed
	})
	b.Cleanup(stop)
	proxytest.WaitFor(b, name+" listens", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	return &measuredProcess{name: name, addr: addr, pid: cmd.Process.Pid, stop: stop}
}

// TestHelperProcess is not a test, but the main function of the benchmarks' sources, viewers and baselines. They run as
// separate processes, so that their CPU time is not measured.
func TestHelperProcess(t *testing.T) {
	var err error
	switch os.Getenv("RELAY_HELPER") {
	case "source":
		err = sourceMain(os.Stdin, os.Stdout)
	case "viewers":
		err = loadMain(os.Getenv("RELAY_URL"), envInt("VIEWERS", relayViewers), os.Stdin, os.Stdout)
	case "sinks":
		err = sinksMain(splitViewers, os.Stdin, os.Stdout)
	case "watchers":
		err = httpViewersMain(os.Getenv("WATCHED"), envInt("WATCHERS", splitViewers), os.Stdin, os.Stdout)
	case "bare":
		err = baselineMain(os.Getenv("BARE_TRANSPORT"), os.Getenv("BARE_TO"), splitViewers, os.Stdin, os.Stdout)
	case "hls":
		err = baselineHLSMain(os.Stdin, os.Stdout)
	case "visitors":
		err = churnClientsMain(os.Getenv("VISITED"), os.Stdin, os.Stdout)
	case "gosrt":
		err = gosrtMain(os.Getenv("SRT_ADDR"))
	case "visited":
		err = baselineRTSPMain(os.Stdin, os.Stdout)
	default:
		t.Skip("helper process of the benchmarks")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A helperProcess is a running TestHelperProcess.
type helperProcess struct {
	cmd   *exec.Cmd
	pid   int
	stdin io.WriteCloser
	lines *bufio.Scanner
}

// startHelper runs the named helper until the benchmark ends.
func startHelper(b *testing.B, name string, env ...string) *helperProcess {
	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	cmd := exec.Command(self, "-test.run=^TestHelperProcess$")
	cmd.Env = append(append(os.Environ(), "RELAY_HELPER="+name), env...)
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	h := &helperProcess{cmd, cmd.Process.Pid, stdin, bufio.NewScanner(stdout)}
	b.Cleanup(func() { h.end(b) })
	return h
}

// line returns the next line of the helper's output.
func (h *helperProcess) line(b *testing.B) string {
	if !h.lines.Scan() {
		b.Fatalf("%v closed its output", h.cmd.Args)
	}
	return h.lines.Text()
}

// load returns the statistics of a "viewers" helper.
func (h *helperProcess) load(b *testing.B) (l receiveStats) {
	if _, err := fmt.Fprintln(h.stdin); err != nil {
		b.Fatal(err)
	}
	if err := json.Unmarshal([]byte(h.line(b)), &l); err != nil {
		b.Fatal(err)
	}
	return l
}

// end stops the helper. It may be called repeatedly.
func (h *helperProcess) end(b *testing.B) {
	if h.cmd.ProcessState != nil {
		return
	}
	h.stdin.Close()
	if err := h.cmd.Wait(); err != nil && !b.Failed() {
		b.Errorf("%v: %v", h.cmd.Args, err)
	}
}
