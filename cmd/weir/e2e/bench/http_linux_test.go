//go:build e2e

package bench

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const httpRoundSeconds = "2"

var httpSizes = []struct {
	name  string
	bytes int
}{{"2KB", 2_000}, {"200KB", 200_000}, {"2MB", 2_000_000}}

// BenchmarkHTTP measures the server's CPU time per request on each HTTP path, with 32 connections. It alternates with
// nginx as a cache in RAM, or with HAProxy for pass-through, and reports the medians of three rounds. The origin is
// another nginx. h2load repeats the hits with a second client, because the cost of large ones depends on how fast
// the client reads.
func BenchmarkHTTP(b *testing.B) {
	harness.FindProgram(b, "wrk", "wrk")
	harness.FindProgram(b, "h2load", "nghttp2-client")
	f := newHTTPFixture(b)
	cache, secureCache := f.startWeirCache()
	nginx, secureNginx := f.startNginxCache()
	passthrough := serveCache(b, "weir", harness.WeirCache(f.binary, "http://"+f.origin, "-mode", "passthrough"))
	newURLs := f.write("new.lua", `local n, run = 0, ""
function init(args) run = args[1] end
function request() n = n + 1; return wrk.format("GET", wrk.path .. "?v=" .. run .. "-" .. n) end
`)
	wrk := func(b *testing.B, url string) float64 { return runWrk(b, url) }
	h2load := func(b *testing.B, url string) float64 { return runH2load(b, url) }
	h2loadHTTP1 := func(b *testing.B, url string) float64 { return runH2load(b, "--h1", url) }
	wrkNewURLs := func(b *testing.B, url string) float64 { return runWrk(b, "-s", newURLs, url, "--", rand.Text()) }
	for _, w := range []struct {
		name       string
		weir, peer *cacheServer
		load       func(b *testing.B, url string) (requests float64)
	}{
		{"hit", cache, nginx, wrk},
		{"h2load", cache, nginx, h2loadHTTP1},
		{"tls", secureCache, secureNginx, wrk},
		{"http2", secureCache, secureNginx, h2load},
		{"pass", passthrough, f.startHAProxy(), wrk},
		{"miss", cache, nginx, wrkNewURLs},
	} {
		for _, size := range httpSizes {
			b.Run(w.name+"/"+size.name, func(b *testing.B) {
				for _, s := range []*cacheServer{cache, nginx} {
					warmObject(b, s.url+"/"+size.name+".m4s")
				}
				compareCPU(b, [2]*cacheServer{w.weir, w.peer}, func(s *cacheServer) float64 {
					return w.load(b, s.url+"/"+size.name+".m4s")
				})
			})
		}
	}
}

// compareCPU runs load, which returns its number of requests, on the servers in turn, and reports their CPU times. It
// also reports the ratio for the whole machine, because the kernel may do a server's sending on the client's time.
func compareCPU(b *testing.B, servers [2]*cacheServer, load func(*cacheServer) float64) {
	var machine [2][]float64
	servers[0].costs, servers[1].costs = nil, nil
	for b.Loop() {
		for range cacheRounds {
			for i, s := range servers {
				before, ticks := s.cpuTime(b), busyTicks(b)
				n := load(s)
				s.costs = append(s.costs, float64((s.cpuTime(b)-before).Microseconds())/n)
				machine[i] = append(machine[i], (busyTicks(b)-ticks)/n)
			}
		}
	}
	report(b, "µs/req", servers[:])
	b.ReportMetric(harness.Median(machine[0])/harness.Median(machine[1]), "machine-ratio")
}

// busyTicks returns the clock ticks for which the machine's processors have not been idle.
func busyTicks(b *testing.B) float64 {
	stat, err := os.ReadFile("/proc/stat")
	proxytest.Must(b, err)
	var user, nice, system, idle, iowait, irq, softirq float64
	_, err = fmt.Sscanf(string(stat), "cpu %f %f %f %f %f %f %f", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	proxytest.Must(b, err)
	return user + nice + system + irq + softirq
}

func runWrk(b *testing.B, args ...string) (requests float64) {
	cmd := exec.Command("wrk", append([]string{"-t1", "-c" + cacheConns, "-d" + httpRoundSeconds}, args...)...)
	return runLoad(b, cmd, `(\d+) requests in`, `Non-2xx|(connect|read|write) [1-9]`)
}

func runH2load(b *testing.B, args ...string) (requests float64) {
	args = append([]string{"-t1", "-c" + cacheConns, "-m1", "-D" + httpRoundSeconds}, args...)
	return runLoad(b, exec.Command("h2load", args...), `(\d+) succeeded`, `[1-9]\d* (failed|errored)`)
}

// runLoad runs a load generator, and returns the number that the expression count captures from its output.
func runLoad(b *testing.B, cmd *exec.Cmd, count, failure string) float64 {
	out, err := cmd.CombinedOutput()
	match := regexp.MustCompile(count).FindSubmatch(out)
	if err != nil || match == nil || string(match[1]) == "0" || regexp.MustCompile(failure).Match(out) {
		b.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	n, _ := strconv.ParseFloat(string(match[1]), 64) // digits only
	return n
}

// An httpFixture holds the origin and the files that the servers of BenchmarkHTTP share.
type httpFixture struct {
	b                 *testing.B
	dir               string
	binary, cert, key string
	origin            string // address
}

func newHTTPFixture(b *testing.B) *httpFixture {
	f := &httpFixture{b: b, dir: b.TempDir(), binary: harness.ReleaseBinary(b), origin: proxytest.ClosedAddr(b)}
	for _, size := range httpSizes {
		f.write(size.name+".m4s", string(make([]byte, size.bytes)))
	}
	cert := proxytest.Certificate(b)
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	proxytest.Must(b, err)
	f.key = f.write("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	f.cert = filepath.Join(f.dir, "cert.pem")
	proxytest.WriteCertificate(b, f.cert, cert)
	f.startNginx("origin", f.origin, 1,
		fmt.Sprintf(`server { listen %s; root %s; add_header Cache-Control "public, max-age=3600"; }`, f.origin, f.dir))
	return f
}

func (f *httpFixture) write(name, text string) (path string) {
	path = filepath.Join(f.dir, name)
	proxytest.Must(f.b, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// withTLS returns s under its HTTPS address.
func (s cacheServer) withTLS(addr string) *cacheServer {
	s.url = "https://" + addr
	return &s
}

func (f *httpFixture) startWeirCache() (plain, secure *cacheServer) {
	addr := proxytest.ClosedAddr(f.b)
	plain = serveCache(f.b, "weir",
		harness.WeirCache(f.binary, "http://"+f.origin, "-https", addr, "-tls.cert", f.cert, "-tls.key", f.key))
	return plain, plain.withTLS(addr)
}

// startNginxCache runs nginx with its cache in RAM and the TLS cipher that Weir selects.
func (f *httpFixture) startNginxCache() (plain, secure *cacheServer) {
	store, err := os.MkdirTemp("/dev/shm", "nginx")
	proxytest.Must(f.b, err)
	f.b.Cleanup(func() { os.RemoveAll(store) })
	addr, secureAddr := proxytest.ClosedAddr(f.b), proxytest.ClosedAddr(f.b)
	plain = f.startNginx("nginx", addr, 2, fmt.Sprintf(`open_file_cache max=1000;
	proxy_cache_path %s levels=1:2 keys_zone=m:100m max_size=512m use_temp_path=off;
	proxy_buffers 16 64k;
	proxy_buffer_size 64k;
	upstream o { server %s; keepalive 64; keepalive_requests 100000000; }
	server {
		listen %s;
		listen %s ssl http2;
		ssl_certificate %s;
		ssl_certificate_key %s;
		ssl_protocols TLSv1.3;
		ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
		location / {
			proxy_pass http://o;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
			proxy_cache m;
			proxy_cache_lock on;
		}
	}`, store, f.origin, addr, secureAddr, f.cert, f.key))
	return plain, plain.withTLS(secureAddr)
}

// startNginx runs nginx with worker processes, until the benchmark ends. directives go into its http block.
func (f *httpFixture) startNginx(name, addr string, workers int, directives string) *cacheServer {
	config := f.write(name+".conf", fmt.Sprintf(`daemon off;
user root;
worker_processes %d;
worker_rlimit_nofile 16384;
pcre_jit on;
pid %s.pid;
error_log stderr error;
events { worker_connections 4096; }
http {
	access_log off;
	sendfile on;
	keepalive_requests 100000000;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	%s
}
`, workers, name, directives))
	cmd := exec.Command(harness.FindProgram(f.b, "nginx", "nginx"), "-p", f.dir, "-c", config)
	p := startMeasured(f.b, name, addr, cmd)
	f.b.Cleanup(func() { // SIGKILL would leave the workers running
		cmd.Process.Signal(syscall.SIGTERM) //nolint:errcheck // Wait returns the result
		cmd.Wait()                          //nolint:errcheck // it was stopped
	})
	proxytest.WaitFor(f.b, "nginx has its workers", func() bool { return len(children(p.pid)) >= workers })
	return &cacheServer{name: name, url: "http://" + addr, pids: children(p.pid)[:workers]}
}

func (f *httpFixture) startHAProxy() *cacheServer {
	return serveCache(f.b, "haproxy", func(addr string) *exec.Cmd { return f.haproxyCommand(addr, "") })
}

// haproxyCommand returns an HTTP proxy at addr, with more directives for its listener.
func (f *httpFixture) haproxyCommand(addr, directives string) *exec.Cmd {
	return exec.Command(harness.FindProgram(f.b, "haproxy", "haproxy"), "-db", "-f", f.write("haproxy.cfg",
		fmt.Sprintf(`global
	nbthread 2
	maxconn 1000
defaults
	mode http
	http-reuse always
	timeout connect 5s
	timeout client 1m
	timeout server 1m
listen http
	bind %s
	server origin %s
	%s
`, addr, f.origin, directives)))
}
