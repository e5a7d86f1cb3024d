//go:build e2e

package bench

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	audienceSecret  = "a-secret-for-this-benchmark-only-0123456789"
	audienceKeys    = "k1 " + audienceSecret + "\n"
	audienceProxies = "127.64.0.0/16" // contains every viewerAddr
)

// An audienceEdge is a running server of BenchmarkAudience.
type audienceEdge struct {
	name, addr string
	pids       []int
	playlist   func(viewer, channel int) string // returns the path and query of the multivariant playlist
	stop       func()
	played     atomic.Int64 // the time.Duration of the media that all viewers have received
}

func (r audienceRow) startEdges(b *testing.B, binaries map[string]string) (edges []*audienceEdge) {
	if r.splitter != "" {
		for name, binary := range binaries {
			edges = append(edges, r.startSplitter(b, name, binary))
		}
		<-time.After(2 * liveGOP) // for the first segments
		return edges
	}
	origin := httptest.NewServer(newModelOrigin(r.stream))
	b.Cleanup(origin.Close)
	dir := b.TempDir()
	proxytest.Must(b, harness.WriteKeyPair(dir, "edge"))
	f := &httpFixture{
		b: b, dir: dir, cert: dir + "/cert.pem", key: dir + "/key.pem", origin: origin.Listener.Addr().String(),
	}
	for name, binary := range binaries {
		edges = append(edges, r.startCache(f, name, binary))
	}
	if r.isRelayed {
		edges = append(edges, startHAProxyEdge(f))
	} else {
		edges = append(edges, r.startNginx(f))
	}
	<-time.After(time.Second) // so that the memory of the startup is not charged to the viewers
	return edges
}

// startWeir runs a build that does not refuse viewers while the machine is busy.
func (r audienceRow) startWeir(b *testing.B, name, binary string, flags ...string) *audienceEdge {
	addr := proxytest.ClosedAddr(b)
	flags = append(flags, "-rtsp=", "-splitter.udp=", "-admin=127.0.0.1:0", "-admission.shed-cpu=0", "-log.level=error")
	if r.transport == overProxy {
		flags = append(flags, "-http", addr, "-trusted-proxies", audienceProxies+"#x-forwarded-for")
	} else {
		flags = append(flags, "-http=", "-https", addr)
	}
	if name == "weir" && *http2Server != "" { // an older build may lack the flag
		flags = append(flags, "-https.http2-server", *http2Server)
	}
	p := startMeasured(b, name, addr, exec.Command(binary, flags...))
	return &audienceEdge{name: name, addr: addr, pids: []int{p.pid}, stop: p.stop}
}

func (r audienceRow) startSplitter(b *testing.B, name, binary string) *audienceEdge {
	clip, rtmp := liveClip(b), proxytest.ClosedAddr(b)
	e := r.startWeir(b, name, binary, "-rtmp", rtmp, "-publish", "/live/")
	e.playlist = func(int, int) string { return "/live/s0/" + r.splitter }
	proxytest.WaitFor(b, name+" listens for RTMP", func() bool { return harness.Connect(rtmp) == nil })
	load := newLiveLoad(b.Context())
	b.Cleanup(load.stop)
	proxytest.Must(b, load.publishRTMP("rtmp://"+rtmp+"/live/s%d", 1, clip))
	return e
}

func (r audienceRow) startCache(f *httpFixture, name, binary string) *audienceEdge {
	flags := []string{"-origin", "http://" + f.origin}
	if r.transport != overProxy {
		flags = append(flags, "-tls.cert", f.cert, "-tls.key", f.key)
	}
	if r.stream.isVOD {
		flags = append(flags, "-cache.memory=32MiB", "-cache.disk=1GiB", "-cache.dir", f.b.TempDir())
	}
	if r.isRelayed {
		flags = append(flags, "-mode=passthrough")
	}
	if r.manifest != "" { // otherwise each refresh would include the fill of a segment, which nginx does not fetch
		flags = append(flags, "-cache.prefetch=0")
	}
	playlist := unsignedPlaylist
	if r.isSigned {
		transport, format := "query", "%[1]s?token=%[2]s"
		if r.isInPath {
			transport, format = "path", "/token=%[2]s%[1]s"
		}
		playlist = func(viewer, channel int) string {
			return fmt.Sprintf(format, modelPlaylist(channel), signForWeir(f.b, viewer, channel))
		}
		flags = append(flags, "-admission.keys", f.write(name+".keys", audienceKeys),
			"-admission.token-transport="+transport, "-log.access", f.dir+"/"+name+".log")
	}
	e := r.startWeir(f.b, name, binary, flags...)
	e.playlist = playlist
	return e
}

func startHAProxyEdge(f *httpFixture) *audienceEdge {
	addr := proxytest.ClosedAddr(f.b)
	p := startMeasured(f.b, "haproxy", addr, f.haproxyCommand(addr, "option splice-response\n\toption forwardfor"))
	return &audienceEdge{name: "haproxy", addr: addr, pids: []int{p.pid}, playlist: unsignedPlaylist, stop: p.stop}
}

// startNginx runs nginx with the TLS cipher that Weir selects. It caches live streams in RAM.
func (r audienceRow) startNginx(f *httpFixture) *audienceEdge {
	parent := "/dev/shm"
	if r.stream.isVOD {
		parent = f.dir
	}
	store, err := os.MkdirTemp(parent, "nginx")
	proxytest.Must(f.b, err)
	f.b.Cleanup(func() { os.RemoveAll(store) })
	e := &audienceEdge{name: "nginx", addr: proxytest.ClosedAddr(f.b), playlist: unsignedPlaylist}
	listen := " ssl http2"
	if r.transport == overProxy {
		listen = "; set_real_ip_from " + audienceProxies + "; real_ip_header X-Forwarded-For"
	}
	location, guard := "/", ""
	if r.isSigned {
		e.playlist = signForNginx
		location = `~ ^/(?<sum>[^/]+)/(?<until>\d+)(?<stream>/[^/]+)(?<file>/.*)`
		guard = `secure_link $sum,$until;
			secure_link_md5 "$until$stream ` + audienceSecret + `";
			if ($secure_link != 1) { return 403; }
			rewrite ^ $stream$file break;
			access_log nginx.log combined buffer=64k flush=1s;`
	}
	e.pids = f.startNginx(e.name, e.addr, runtime.NumCPU(), fmt.Sprintf(`tcp_nopush on;
	open_file_cache max=4000;
	ssl_certificate %s;
	ssl_certificate_key %s;
	ssl_protocols TLSv1.3;
	ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
	proxy_cache_path %s keys_zone=c:16m max_size=1g use_temp_path=off;
	proxy_buffers 16 64k;
	proxy_cache c;
	proxy_cache_key $uri$is_args$args;
	proxy_cache_lock on;
	proxy_cache_use_stale updating;
	proxy_cache_revalidate on;
	proxy_http_version 1.1;
	proxy_set_header Connection "";
	upstream o { server %s; keepalive 64; keepalive_requests 1000000; }
	server {
		listen %s reuseport backlog=4096%s;
		location %s { %s proxy_pass http://o; }
	}`, f.cert, f.key, store, f.origin, e.addr, listen, location, guard)).pids
	master, err := os.ReadFile(f.dir + "/nginx.pid")
	proxytest.Must(f.b, err)
	var pid int
	_, err = fmt.Sscan(string(master), &pid)
	proxytest.Must(f.b, err)
	e.stop = func() { proxytest.Must(f.b, syscall.Kill(pid, syscall.SIGTERM)) }
	return e
}

func unsignedPlaylist(_, channel int) string { return modelPlaylist(channel) }

// signForWeir puts a token in the query, which Weir adds to the URLs in its playlists.
func signForWeir(b *testing.B, viewer, channel int) string {
	token, err := admission.Sign([]byte(audienceKeys), "", admission.Claim{
		Path: modelFolder(channel), Until: time.Now().Add(2 * time.Hour), Subject: fmt.Sprint("user", viewer),
	})
	if err != nil {
		b.Error(err)
	}
	return token
}

// signForNginx puts the signature in a path prefix, which relative URLs inherit.
func signForNginx(viewer, channel int) string {
	until := time.Now().Unix() + 7200 + int64(viewer)
	sum := md5.Sum(fmt.Appendf(nil, "%d%s %s", until, modelFolder(channel), audienceSecret))
	return fmt.Sprintf("/%s/%d%s", base64.RawURLEncoding.EncodeToString(sum[:]), until, modelPlaylist(channel))
}

// An edgeSample holds an edge's counters at one moment.
type edgeSample struct {
	at          time.Time
	cpu, played time.Duration
	kibibytes   float64 // of anonymous and shared resident memory
}

func sampleEdges(b *testing.B, edges []*audienceEdge) (samples []edgeSample) {
	for _, e := range edges {
		s := edgeSample{at: time.Now(), played: time.Duration(e.played.Load())}
		for _, pid := range e.pids {
			memory, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
			proxytest.Must(b, err)
			s.kibibytes += numberAfter(string(memory), "Pss_Anon:") + numberAfter(string(memory), "Pss_Shmem:")
			s.cpu += cpuTime(b, pid)
		}
		samples = append(samples, s)
	}
	return samples
}
