//go:build e2e

package bench

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	cacheRounds = 3
	cacheLoad   = "3s" // per server and round
	cacheConns  = "32"
)

// A cacheServer is a server whose CPU time is measured across all its processes.
type cacheServer struct {
	name, url string
	pids      []int
	costs     []float64 // by round
}

// BenchmarkCacheHit measures the server's CPU time per memory hit, with 32 connections requesting one object as fast as
// possible. It alternates with nginx (with and without tcp_nopush), Varnish, and a plain net/http server, which is the
// lower bound for anything built on net/http. It reports medians.
func BenchmarkCacheHit(b *testing.B) {
	harness.FindProgram(b, "wrk", "wrk")
	binary := harness.ReleaseBinary(b)
	f := func(name string, size int) {
		b.Run("size="+name, func(b *testing.B) {
			origin := harness.NewCacheOrigin(b, cachedObject(make([]byte, size)))
			servers := []*cacheServer{
				serveCache(b, "weir", harness.WeirCache(binary, origin.URL, "-cache.memory", "512MiB")),
				serveCache(b, "bare", baselineServer(b, size)),
				serveNginx(b, "nginx", origin.URL, "on"),
				serveNginx(b, "nginx-push", origin.URL, "off"),
				serveCache(b, "varnish", func(addr string) *exec.Cmd {
					return harness.VarnishCache(b, addr, origin.URL)
				}),
			}
			for _, s := range servers {
				warmObject(b, s.url+"/object.ts")
			}
			requested := len(origin.Requests("/object.ts"))
			for b.Loop() {
				for range cacheRounds {
					for _, s := range servers {
						n, _, spent := s.load(b, s.url+"/object.ts")
						s.costs = append(s.costs, float64(spent.Microseconds())/n)
					}
				}
			}
			if n := len(origin.Requests("/object.ts")); n != requested {
				b.Errorf("%d requests at the origin, want none: these are no hits", n-requested)
			}
			report(b, "µs/req", servers)
		})
	}
	f("2KB", 2_000)
	f("200KB", 200_000)
	f("2MB", 2_000_000)
}

// BenchmarkCacheDiskHit measures hits on 1 MiB objects that Weir and nginx read from disk, with all files in the page
// cache. It reports MB per CPU second, so higher is better.
func BenchmarkCacheDiskHit(b *testing.B) {
	const objects = 200
	harness.FindProgram(b, "wrk", "wrk")
	origin := harness.NewCacheOrigin(b, cachedObject(make([]byte, 1<<20)))
	servers := []*cacheServer{
		serveCache(b, "weir", harness.WeirCache(harness.ReleaseBinary(b), origin.URL, "-cache.memory", "16MiB",
			"-cache.dir", b.TempDir(), "-cache.disk", "1GiB")),
		serveNginx(b, "nginx", origin.URL, "on"),
		serveNginx(b, "nginx-push", origin.URL, "off"),
	}
	script := filepath.Join(b.TempDir(), "objects.lua")
	text := fmt.Sprintf("local n = 0\nfunction request()\n  n = n %% %d + 1\n  return wrk.format('GET', '/' .. n "+
		".. '.ts')\nend\n", objects)
	if err := os.WriteFile(script, []byte(text), 0o600); err != nil {
		b.Fatal(err)
	}
	for _, s := range servers {
		for range 2 {
			for n := range objects {
				warmObject(b, fmt.Sprintf("%s/%d.ts", s.url, n+1))
			}
		}
	}
	requested := len(origin.Requests("/1.ts"))
	for b.Loop() {
		for range cacheRounds {
			for _, s := range servers {
				_, mb, spent := s.load(b, s.url, "-s", script)
				s.costs = append(s.costs, mb/spent.Seconds())
			}
		}
	}
	if n := len(origin.Requests("/1.ts")); n != requested {
		b.Errorf("%d requests at the origin for one object, want none: these are no hits", n-requested)
	}
	report(b, "MB/CPU-s", servers)
}

// report reports each server's median, and the first server's ratio to each of the others.
func report(b *testing.B, unit string, servers []*cacheServer) {
	b.ReportMetric(0, "ns/op") // ns/op would only be the length of the rounds
	for i, s := range servers {
		b.ReportMetric(harness.Median(s.costs), s.name+"-"+unit)
		if i > 0 {
			b.ReportMetric(harness.Median(servers[0].costs)/harness.Median(s.costs), servers[0].name+"/"+s.name)
		}
	}
}

// cachedObject returns a handler that serves body with max-age=3600.
func cachedObject(body []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "video/mp2t")
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Etag", `"v1"`)
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		w.Write(body) //nolint:errcheck // the client sees the failure
	}
}

// warmObject requests url twice, so that every server has cached it.
func warmObject(b *testing.B, url string) {
	for range 2 {
		res, err := http.Get(url)
		if err != nil {
			b.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != http.StatusOK {
			b.Fatalf("%s: %d, %v", url, res.StatusCode, err)
		}
		res.Body.Close()
	}
}

// serveCache runs a server until the benchmark ends.
func serveCache(b *testing.B, name string, command func(addr string) *exec.Cmd) *cacheServer {
	addr := proxytest.ClosedAddr(b)
	cmd := command(addr)
	cmd.Stdout = nil
	r := startMeasured(b, name, addr, cmd)
	return &cacheServer{name: name, url: "http://" + r.addr, pids: append(children(r.pid), r.pid)}
}

func serveNginx(b *testing.B, name, origin, noPush string) *cacheServer {
	return serveCache(b, name, func(addr string) *exec.Cmd {
		return harness.NginxCache(b, addr, harness.NginxOptions{Origin: origin, Dir: b.TempDir(), NoPush: noPush})
	})
}

// children returns the PIDs of a process's children.
func children(pid int) (pids []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // fails only on a bad pattern
	for _, list := range lists {
		text, _ := os.ReadFile(list) //nolint:errcheck // the thread may have exited
		for _, f := range strings.Fields(string(text)) {
			if child, err := strconv.Atoi(f); err == nil {
				pids = append(pids, child)
			}
		}
	}
	return pids
}

// load runs wrk, and returns the number of responses, their size in MB and the server's CPU time.
func (s *cacheServer) load(b *testing.B, url string, args ...string) (n, mb float64, spent time.Duration) {
	before := s.cpuTime(b)
	args = append([]string{"-t1", "-c" + cacheConns, "-d" + cacheLoad, "--latency", "--timeout", "10s"},
		append(args, url)...)
	out, err := exec.Command("wrk", args...).CombinedOutput()
	spent = s.cpuTime(b) - before
	if err != nil || bytes.Contains(out, []byte("Socket errors")) || bytes.Contains(out, []byte("Non-2xx")) {
		b.Fatalf("wrk on %s: %v\n%s", s.name, err, out)
	}
	n, mb, p99 := readWrk(b, string(out))
	b.Logf("%s: %.1f µs/req, %.0f MB per CPU second, %.0f req, %.0f MB, p99 %s, %d MB of RSS",
		s.name, float64(spent.Microseconds())/n, mb/spent.Seconds(), n, mb, p99, s.rss(b)>>20)
	return n, mb, spent
}

// readWrk parses wrk's lines "1234 requests in 3.00s, 5.67GB read" and "99% 1.23ms". wrk's units are binary.
func readWrk(b *testing.B, out string) (n, mb float64, p99 string) {
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) == 2 && f[0] == "99%" {
			p99 = f[1]
		}
		if len(f) != 6 || f[1] != "requests" {
			continue
		}
		var unit string
		if _, err := fmt.Sscanf(f[0]+" "+f[4], "%f %f%s", &n, &mb, &unit); err != nil {
			b.Fatalf("cannot parse wrk's output %q: %v", line, err)
		}
		mb *= map[string]float64{"KB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30}[unit] / 1e6
	}
	if n == 0 || mb == 0 {
		b.Fatalf("no requests in wrk's output:\n%s", out)
	}
	return n, mb, p99
}

func (s *cacheServer) cpuTime(b *testing.B) (sum time.Duration) {
	for _, pid := range s.pids {
		sum += cpuTime(b, pid)
	}
	return sum
}

func (s *cacheServer) rss(b testing.TB) (sum int64) {
	for _, pid := range s.pids {
		sum += harness.RSS(b, pid)
	}
	return sum
}

// baselineServer returns the command for a net/http server that serves one object from memory.
func baselineServer(b *testing.B, size int) func(addr string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	return func(addr string) *exec.Cmd {
		cmd := exec.Command(self, "-test.run=^TestBaselineServerProcess$")
		cmd.Env = append(os.Environ(), fmt.Sprintf("CACHE_BARE=%s %d", addr, size))
		return cmd
	}
}

// TestBaselineServerProcess is not a test, but the main function of baselineServer's process.
func TestBaselineServerProcess(t *testing.T) {
	addr, size, ok := strings.Cut(os.Getenv("CACHE_BARE"), " ")
	if !ok {
		t.Skip("helper process of BenchmarkCacheHit")
	}
	n, err := strconv.Atoi(size)
	proxytest.Must(t, err)
	l, err := net.Listen("tcp", addr)
	proxytest.Must(t, err)
	t.Error(http.Serve(l, cachedObject(make([]byte, n))))
}
