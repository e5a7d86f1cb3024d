//go:build e2e

package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sys/host"
)

const (
	crowdCores   = 0.25
	crowdSegment = 2 * time.Second
	crowdBytes   = 1_000_000 // of a segment
)

// BenchmarkCrowd sends an edge with default flags and a CPU quota a multiple of the HLS viewers that it can serve. 60%
// of its capacity play first, and the others come within 5 s. It reports the viewers that play 20 s without a stall,
// and the early ones that never stall. The origin and the players are models.
func BenchmarkCrowd(b *testing.B) {
	var capacity float64
	b.Run("capacity", func(b *testing.B) { // the viewers that take 90% of the quota, measured without one
		c := startCrowd(b, newBinary(b))
		capacity = 300 * crowdCores
		for range 4 {
			c.join(int(capacity)-len(c.viewers), 2*time.Second)
			<-time.After(2 * time.Second)
			before := cpuTime(b, c.pid)
			<-time.After(6 * time.Second)
			capacity = float64(len(c.viewers)) * 0.9 * crowdCores * 6 / (cpuTime(b, c.pid) - before).Seconds()
		}
		b.ReportMetric(capacity, "viewers")
	})
	for _, times := range []float64{1.5, 3, 10} {
		b.Run(fmt.Sprint(times, "x"), func(b *testing.B) {
			startCrowd(b, inGroup(b, newCPUGroup(b), newBinary(b))).rush(b, capacity, times)
		})
	}
	b.Run("3x-hidden-quota", func(b *testing.B) { // Weir looks up its cgroup at startup
		procs := newCPUGroup(b)
		c := startCrowd(b, newBinary(b))
		proxytest.Must(b, os.WriteFile(procs, []byte(strconv.Itoa(c.pid)), 0))
		c.rush(b, capacity, 3)
	})
}

func (c *crowd) rush(b *testing.B, capacity, times float64) {
	early := int(0.6 * capacity)
	c.join(early, 8*time.Second)
	<-time.After(3 * time.Second)
	began := time.Now()
	c.join(int(times*capacity)-early, 5*time.Second)
	settled := <-time.After(12 * time.Second)
	<-time.After(20 * time.Second)
	b.ReportMetric(100*countPlayingSince(c.viewers, settled)/capacity, "%whole/capacity")
	b.ReportMetric(100*countPlayingSince(c.viewers[:early], began)/float64(early), "%early-kept")
}

// newCPUGroup creates a cgroup with a quota of crowdCores, and returns the file that lists its processes. They must end
// before its cleanup.
func newCPUGroup(b *testing.B) (procs string) {
	own := host.CgroupOf("cpu")
	parent, quota := own.Root, "cpu.max" // in version 2, only the root may have both processes and children
	if own.V1 {
		parent, quota = own.Root+own.Path, "cpu.cfs_quota_us"
	}
	dir, err := os.MkdirTemp(cmp.Or(parent, "/sys/fs/cgroup"), "weir-bench-")
	if err != nil {
		b.Skipf("needs root and the CPU controller of cgroups: %v", err)
	}
	b.Cleanup(func() { proxytest.Must(b, os.Remove(dir)) })
	proxytest.Must(b, os.WriteFile(dir+"/"+quota, []byte(strconv.Itoa(crowdCores*100_000)), 0))
	return dir + "/cgroup.procs"
}

// inGroup returns a script that starts a binary in a cgroup, as a container does.
func inGroup(b *testing.B, procs, binary string) (script string) {
	script = b.TempDir() + "/weir"
	text := fmt.Appendf(nil, "#!/bin/sh\necho $$ >'%s' && exec '%s' \"$@\"\n", procs, binary)
	proxytest.Must(b, os.WriteFile(script, text, 0o700))
	return script
}

// A crowd is an edge and its viewers.
type crowd struct {
	ctx     context.Context
	pid     int
	url     string
	viewers []*crowdViewer
	wg      sync.WaitGroup
}

func startCrowd(b *testing.B, binary string) *crowd {
	segment := make([]byte, crowdBytes)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Ext(r.URL.Path) == ".ts" {
			w.Header().Set("Content-Length", strconv.Itoa(len(segment)))
			w.Write(segment) //nolint:errcheck // the viewers notice
			return
		}
		first := time.Now().UnixNano() / int64(crowdSegment)
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		for n := range int64(6) {
			fmt.Fprintf(w, "#EXTINF:2,\n%d.ts\n", first+n)
		}
	}))
	b.Cleanup(origin.Close)
	dir, addr := b.TempDir(), proxytest.ClosedAddr(b)
	proxytest.Must(b, harness.WriteKeyPair(dir, "edge"))
	weir, _ := startBuild(b, binary, "-origin", origin.URL, "-https", addr,
		"-tls.cert", dir+"/cert.pem", "-tls.key", dir+"/key.pem")
	c := &crowd{ctx: b.Context(), pid: weir.pid, url: "https://" + addr + "/live/"}
	b.Cleanup(c.wg.Wait)
	return c
}

// join starts n viewers, each with an address of its own.
func (c *crowd) join(n int, over time.Duration) {
	for range spread(n, over) {
		dialer := net.Dialer{LocalAddr: viewerAddr(len(c.viewers))}
		secure := harness.InsecureTLS()
		secure.ClientSessionCache, secure.CurvePreferences = tls.NewLRUClientSessionCache(1), []tls.CurveID{tls.X25519}
		v := &crowdViewer{url: c.url, client: http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
			DialContext: dialer.DialContext, TLSClientConfig: secure, ForceAttemptHTTP2: true, DisableCompression: true,
			HTTP2: &http.HTTP2Config{MaxReadFrameSize: 16 << 10}, // as in browsers
		}}}
		c.viewers = append(c.viewers, v)
		c.wg.Go(func() { v.run(c.ctx) })
	}
}

// viewerAddr returns a different loopback address for each viewer.
func viewerAddr(id int) *net.TCPAddr {
	return &net.TCPAddr{IP: net.IPv4(127, 64, byte(id/250), byte(1+id%250))}
}

// A crowdViewer starts three segments behind the live edge. After a refusal, it tries again within 5 to 10 s.
type crowdViewer struct {
	url    string
	client http.Client
	last   string // segment; all names have the same length

	mu         sync.Mutex
	since, end time.Time // of the playback without a stall, including the buffer
}

func (v *crowdViewer) run(ctx context.Context) {
	defer v.client.CloseIdleConnections()
	for next := time.Now(); proxy.Sleep(ctx, time.Until(next)); {
		next = time.Now().Add(crowdSegment)
		if err := v.reload(ctx); err != nil && v.last == "" {
			next = time.Now().Add(5*time.Second + rand.N(5*time.Second))
		}
	}
}

func (v *crowdViewer) reload(ctx context.Context) error {
	var text strings.Builder
	if err := v.get(ctx, "index.m3u8", &text); err != nil {
		return err
	}
	names := strings.Split(strings.TrimSpace(text.String()), "\n#EXTINF:2,\n")[1:]
	if v.last < names[0] {
		names = names[len(names)-3:]
	}
	for _, name := range names {
		if name <= v.last {
			continue
		}
		if err := v.get(ctx, name, io.Discard); err != nil {
			return err
		}
		v.last = name
		v.buffer(time.Now())
	}
	return nil
}

func (v *crowdViewer) get(ctx context.Context, name string, to io.Writer) error {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, v.url+name, nil)
	res, err := v.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return errors.New(res.Status)
	}
	_, err = io.Copy(to, res.Body)
	return err
}

// buffer adds a segment to the playback.
func (v *crowdViewer) buffer(now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if now.After(v.end) {
		v.since, v.end = now, now
	}
	v.end = v.end.Add(crowdSegment)
}

func countPlayingSince(all []*crowdViewer, since time.Time) (n float64) {
	for _, v := range all {
		v.mu.Lock()
		if v.since.Before(since) && v.end.After(time.Now()) {
			n++
		}
		v.mu.Unlock()
	}
	return n
}
