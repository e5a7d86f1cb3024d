//go:build e2e

package bench

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	model "weir/proxy/proxytest/audience"
)

// BenchmarkOffload plays a VOD library that is about eleven times the size of the cache to a modeled audience, and
// checks every body. It reports the traffic to the origin, between edges and to disk, as shares of the bytes served.
func BenchmarkOffload(b *testing.B) {
	f := func(name string, mib, rate int, m model.Model) {
		run := func(cache string, start func(*offloadRun)) {
			b.Run(name+"-"+cache, func(b *testing.B) {
				r := newOffloadRun(b, m.Trace(), mib, rate)
				start(r)
				r.measure()
			})
		}
		size := fmt.Sprint(mib, "MiB")
		for suffix, policy := range map[string]string{"": "popularity", "-lru": "lru"} {
			policy = "-cache.policy=" + policy
			run("ram"+suffix, func(r *offloadRun) { r.startEdge(policy, "-cache.memory", size) })
			run("disk"+suffix, func(r *offloadRun) {
				r.startEdge(policy, "-cache.memory", "32MiB", "-cache.dir", r.b.TempDir(), "-cache.disk", size)
			})
			run("cluster"+suffix, func(r *offloadRun) { r.startCluster(4, policy) })
		}
		run("ats", (*offloadRun).startTrafficServer)
	}
	f("small", 512, 2500,
		model.Model{Seed: 1, Titles: 400, Segment: 100_000, Sessions: 3000, Viewers: 100, Skew: 1, Churn: 150})
	f("large", 2048, 300,
		model.Model{Seed: 1, Titles: 100, Segment: 1_500_000, Sessions: 500, Viewers: 30, Skew: 1, Churn: 50})
}

// An offloadRun is the origin and the audience of one cache.
type offloadRun struct {
	b         *testing.B
	trace     *model.Trace
	mib, rate int // the cache's capacity, and requests per second
	noise     []byte
	origin    string
	fetched   atomic.Int64 // bytes of segments
	servers   []*cacheServer
	admins    []string // URLs, of Weir's edges
}

func newOffloadRun(b *testing.B, t *model.Trace, mib, rate int) *offloadRun {
	r := &offloadRun{b: b, trace: t, mib: mib, rate: rate, noise: make([]byte, 2*t.Segment+1<<16)}
	rand.NewChaCha8([32]byte{}).Read(r.noise) //nolint:errcheck // never fails
	origin := httptest.NewServer(r)
	b.Cleanup(origin.Close)
	r.origin = origin.URL
	return r
}

func (r *offloadRun) startEdge(flags ...string) {
	admin := proxytest.ClosedAddr(r.b)
	flags = append(flags, "-admin", admin, "-admission.shed-cpu", "0", "-log.level", "error")
	r.b.Setenv("XDG_STATE_HOME", r.b.TempDir())
	command := harness.WeirCache(harness.ReleaseBinary(r.b), r.origin, flags...)
	r.servers = append(r.servers, serveCache(r.b, "weir", command))
	r.admins = append(r.admins, "http://"+admin)
}

// startCluster starts n edges that have the capacity together.
func (r *offloadRun) startCluster(n int, flags ...string) {
	key := filepath.Join(r.b.TempDir(), "key") // without one, edges do not fill from each other
	proxytest.Must(r.b, os.WriteFile(key, base64.StdEncoding.AppendEncode(nil, r.noise[:32]), 0o600))
	flags = append(flags, "-cluster.key-file", key)
	for i := range n {
		addr := proxytest.ClosedAddr(r.b)
		r.startEdge(append(flags, "-cache.memory", fmt.Sprint(r.mib/n, "MiB"), "-cluster.name", fmt.Sprint("e", i),
			"-cluster.listen", addr)...)
		flags = append(flags, "-cluster.join", addr)
	}
}

// startTrafficServer runs Traffic Server with Debian's configuration, and the same RAM and disk as Weir.
func (r *offloadRun) startTrafficServer() {
	b, dir := r.b, r.b.TempDir()
	program := harness.FindProgram(b, "traffic_server", "trafficserver")
	proxytest.Must(b, os.CopyFS(dir, os.DirFS("/etc/trafficserver")))
	proxytest.Must(b, os.Chmod(filepath.Dir(dir), 0o755)) // it drops its privileges
	proxytest.Must(b, os.Chmod(dir, 0o777))
	r.servers = append(r.servers, serveCache(b, "ats", func(addr string) *exec.Cmd {
		proxytest.Must(b, os.WriteFile(dir+"/storage.config", fmt.Appendf(nil, "%s %dM\n", dir, r.mib), 0o644))
		remap := fmt.Appendf(nil, "map http://%s/ %s/\n", addr, r.origin)
		proxytest.Must(b, os.WriteFile(dir+"/remap.config", remap, 0o644))
		host, port, _ := net.SplitHostPort(addr)
		cmd := exec.Command(program)
		for _, setting := range []string{
			"CONFIG_DIR=" + dir, "LOCAL_STATE_DIR=" + dir, "LOG_LOGFILE_DIR=" + dir, "LOG_LOGGING_ENABLED=0",
			"HTTP_SERVER_PORTS=" + port + ":ip-in=" + host, "CACHE_RAM_CACHE_SIZE=33554432", "HTTP_WAIT_FOR_CACHE=2",
		} {
			cmd.Env = append(cmd.Env, "PROXY_CONFIG_"+setting)
		}
		return cmd
	}))
}

const offloadSegmentPath = "/vod/t%d/r%d/s%d.m4s"

func (r *offloadRun) body(o model.Object) []byte {
	if o.Segment != model.Playlist {
		return r.noise[(o.Title*8191+o.Rendition*127+o.Segment*31)%(1<<16):][:r.trace.Size(o)]
	}
	text := []byte("#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:4\n#EXT-X-PLAYLIST-TYPE:VOD\n")
	for i := range r.trace.Lengths[o.Title] {
		text = fmt.Appendf(text, "#EXTINF:4.000,\ns%d.m4s\n", i)
	}
	return append(text, "#EXT-X-ENDLIST\n"...)
}

// ServeHTTP is the origin.
func (r *offloadRun) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	o := model.Object{Segment: model.Playlist}
	fmt.Sscanf(req.URL.Path, offloadSegmentPath, &o.Title, &o.Rendition, &o.Segment) //nolint:errcheck // a playlist
	w.Header().Set("Cache-Control", "public, max-age=86400")
	w.Header().Set("Etag", `"1"`)
	w.Header().Set("Content-Type", "application/vnd.apple.mpegurl")
	if o.Segment != model.Playlist {
		w.Header().Set("Content-Type", "video/mp4")
		defer func() { r.fetched.Add(int64(numberAfter(w.Header().Get("Content-Length"), ""))) }()
	}
	http.ServeContent(w, req, "", time.Unix(1.7e9, 0), bytes.NewReader(r.body(o)))
}

// numberAfter returns the number that follows prefix in text, or 0.
func numberAfter(text, prefix string) (n float64) {
	_, rest, _ := strings.Cut(text, prefix)
	fmt.Sscan(rest, &n) //nolint:errcheck // n stays 0
	return n
}

// get sends a request to the viewer's edge, and checks the body.
func (r *offloadRun) get(client *http.Client, q model.Request, body *bytes.Buffer) error {
	path := fmt.Sprintf(offloadSegmentPath, q.Title, q.Rendition, q.Segment)
	if q.Segment == model.Playlist {
		path = filepath.Dir(path) + "/index.m3u8"
	}
	res, err := client.Get(r.servers[q.Viewer%len(r.servers)].url + path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body.Reset()
	if _, err := body.ReadFrom(res.Body); err != nil || !bytes.Equal(body.Bytes(), r.body(q.Object)) {
		return fmt.Errorf("%s: %s with %d bytes that are not the origin's (%v)", path, res.Status, body.Len(), err)
	}
	return nil
}

func (r *offloadRun) play(trace []model.Request) {
	requests := make(chan model.Request)
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			client := &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: proxytest.Timeout}
			defer client.CloseIdleConnections()
			var body bytes.Buffer
			for q := range requests {
				if err := r.get(client, q, &body); err != nil {
					r.b.Error(err)
				}
			}
		})
	}
	start := time.Now()
	for i := 0; i < len(trace) && !r.b.Failed(); i++ {
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(r.rate))))
		requests <- trace[i]
	}
	close(requests)
	workers.Wait()
}

// offloadUsage is what all servers have used so far, in bytes and seconds.
type offloadUsage struct{ fetched, filled, written, cpu float64 }

func (r *offloadRun) usage() offloadUsage {
	u := offloadUsage{fetched: float64(r.fetched.Load())}
	for _, s := range r.servers {
		u.cpu += s.cpuTime(r.b).Seconds()
		for _, pid := range s.pids {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
			proxytest.Must(r.b, err)
			u.written += numberAfter(string(text), "\nwrite_bytes: ")
		}
	}
	for _, admin := range r.admins {
		u.filled += numberAfter(string(bodyOf(r.b, admin+"/metrics")), "\nweir_cache_filled_bytes_total ")
	}
	return u
}

func (r *offloadRun) measure() {
	b := r.b
	for viewer := range r.servers {
		proxytest.WaitFor(b, "the cache serves", func() bool {
			return r.get(http.DefaultClient, model.Request{Viewer: viewer}, new(bytes.Buffer)) == nil
		})
	}
	r.play(r.trace.WarmUp)
	before := r.usage()
	r.play(r.trace.Measured)
	after := r.usage()
	served := float64(r.trace.Missed(func(model.Request) bool { return true }))
	fetched := after.fetched - before.fetched
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(fetched/served, "origin/served")
	b.ReportMetric(fetched/float64(r.trace.MissedByLRU(int64(r.mib)<<20)), "origin/LRU")
	b.ReportMetric((after.written-before.written)/served, "written/served")
	b.ReportMetric((after.cpu-before.cpu)/served*1e9, "CPU-s/GB")
	if len(r.servers) > 1 {
		b.ReportMetric((after.filled-before.filled-fetched)/served, "peers/served")
	}
}
