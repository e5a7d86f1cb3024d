//go:build e2e

package bench

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

const (
	outageToken = "an-admin-token-of-32-characters!"
	// outagePaths is the number of paths that each stream has, so that the first edge owns one of them.
	outagePaths = 30
)

// An outageSite is the deployment of BenchmarkFleetOutage: two nginx origins with ffmpeg's live HLS and an RTSP origin,
// each with an agent; three hosts with an edge and an nginx cache; and an HAProxy each for the edges and the caches.
type outageSite struct {
	b                       *testing.B
	lan                     *harness.LAN
	dir                     string
	origins, edges, viewers []*harness.Host      // viewers[i] is balanced to edges[i]
	weir, nginx             *harness.Host        // the load balancers
	failing                 []*proxytest.Process // the edge and the cache on the first host
	live, proxied           string               // paths that the first edge owns
	segments                *stallMeter          // of Weir's HLS
}

func startOutageSite(b *testing.B) *outageSite {
	names := strings.Fields("web1 web2 camera edge1 edge2 edge3 viewer1 viewer2 viewer3 weir nginx")
	s := &outageSite{b: b, lan: harness.NewLAN(b, names...), dir: b.TempDir()}
	var hosts []*harness.Host
	for _, name := range names {
		hosts = append(hosts, s.lan.Hosts[name])
	}
	s.origins, s.edges, s.viewers, s.weir, s.nginx = hosts[:3], hosts[3:6], hosts[6:9], hosts[9], hosts[10]
	binaries := strings.Split(*outageBinaries, ",")
	binaries[0] = outageBinary(b)
	s.write("cluster.keys", strings.Repeat("5a", 32))
	s.startOrigins(binaries[len(binaries)-1])
	for i, h := range s.edges {
		processes := []*proxytest.Process{s.startEdge(h, binaries[min(i, len(binaries)-1)]), s.startCache(h)}
		if i == 0 {
			s.failing = processes
		}
	}
	s.waitForCluster()
	s.startBalancer(s.weir, strings.NewReplacer())
	s.startBalancer(s.nginx, strings.NewReplacer(":8080 check", ":8081 check", "port 9090", "port 8081"))
	s.assignViewers()
	s.live, s.proxied = s.findLivePath(), s.findProxiedPath()
	return s
}

func (s *outageSite) write(name, text string) (path string) {
	path = filepath.Join(s.dir, name)
	proxytest.Must(s.b, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (s *outageSite) read(path string) string {
	text, err := os.ReadFile(path)
	proxytest.Must(s.b, err)
	return string(text)
}

// clusterFlags make a node on h join the edges, over the gossip network.
func (s *outageSite) clusterFlags(h *harness.Host) []string {
	gossip := func(h *harness.Host) string { return strings.Replace(h.Addr, "10.77.", "10.78.", 1) + ":7946" }
	flags := []string{
		"-cluster.listen", gossip(h), "-cluster.name", h.Name, "-cluster.key-file", s.dir + "/cluster.keys",
	}
	for _, e := range s.edges {
		flags = append(flags, "-cluster.join", gossip(e))
	}
	return flags
}

func (s *outageSite) writeClip() {
	proxytest.Need(s.b, "ffmpeg", "ffmpeg")
	harness.RunFFmpeg(s.b, s.dir, "-i", harness.ClipPath(), "-c", "copy", "-bsf:a", "aac_adtstoasc", "clip.mp4")
}

func (s *outageSite) startOrigins(binary string) {
	s.writeClip()
	s.origins[0].Start("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1", "-i", s.dir+"/clip.mp4",
		"-c", "copy", "-f", "hls", "-hls_time", "2", "-hls_list_size", "6", "-hls_flags", "temp_file",
		s.dir+"/index.m3u8")
	startAgent := func(h *harness.Host, flags ...string) {
		h.Start(slices.Concat([]string{binary, "agent"}, flags, s.clusterFlags(h))...)
	}
	for _, h := range s.origins[:2] {
		s.startNginx(h, fmt.Sprintf(`
			types { application/vnd.apple.mpegurl m3u8; video/mp2t ts; }
			server {
				listen 80;
				access_log %[1]s/access.log;
				add_header Access-Control-Allow-Origin *;
				add_header Cache-Control $lifetime;
				location / { return 200; }
				location ~ ^/tv/\d+/(.+)$ { alias %[1]s/$1; }
			}
			map $uri $lifetime { ~m3u8$ max-age=1; default max-age=60; }`, s.dir))
		h.WaitForListeners(h.Addr + ":80")
		startAgent(h, "-http", h.Addr+":80", "-path", "/tv/")
	}
	camera := s.origins[2]
	options := origintest.Options{Addr: camera.Addr + ":554"}
	for i := range outagePaths {
		options.Live = append(options.Live, fmt.Sprint("/live/", i))
	}
	camera.Run(func() { edgetest.Origin(s.b, options) })
	startAgent(camera, "-rtsp", options.Addr, "-path", "/live/")
}

// startNginx runs nginx as one process, with the given contents of its http block.
func (s *outageSite) startNginx(h *harness.Host, block string) *proxytest.Process {
	dir := s.b.TempDir()
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		block += fmt.Sprintf("\n%s_temp_path %s/%[1]s;", kind, dir)
	}
	config := s.write(h.Name+".conf", "daemon off; master_process off; user root; pid "+dir+"/pid; events {}\n"+
		"error_log stderr crit; http { access_log off;"+block+"}")
	return h.Start(harness.FindProgram(s.b, "nginx", "nginx"), "-e", "stderr", "-p", dir, "-c", config)
}

func (s *outageSite) startCache(h *harness.Host) *proxytest.Process {
	return s.startNginx(h, fmt.Sprintf(`
		proxy_cache_path %s keys_zone=media:1m;
		upstream origins { server %s; server %s; keepalive 8; }
		server {
			listen 8081;
			location = /readyz { return 200; }
			location / {
				proxy_pass http://origins;
				proxy_http_version 1.1;
				proxy_set_header Connection "";
				proxy_connect_timeout 1s;
				proxy_read_timeout 2s;
				proxy_cache media;
				proxy_cache_lock on;
			}
		}`, s.b.TempDir(), s.origins[0].Addr, s.origins[1].Addr))
}

// startEdge starts an edge with the settings of the production guide, except that agents announce its origins. It
// sheds no load, because it shares the CPU with the players.
func (s *outageSite) startEdge(h *harness.Host, binary string) *proxytest.Process {
	_, settings, _ := strings.Cut(s.read(harness.RepoPath("docs/guides/production.md")), "```yaml\n")
	settings, _, _ = strings.Cut(settings, "```")
	settings = strings.NewReplacer("origin: [http://10.0.0.1]\n", "", "10.0.0.5", s.weir.Addr,
		"${file:admin.token}", outageToken, "${file:metrics.token}", strings.ToUpper(outageToken)).Replace(settings)
	args := []string{binary, "-config", s.write(h.Name+".yaml", settings), "-admission.shed-cpu", "0"}
	return h.Start(append(args, s.clusterFlags(h)...)...)
}

// An outageStatus is the part of an edge's /status.json that the benchmark reads.
type outageStatus struct {
	Cluster  struct{ Nodes []struct{} }
	Origins  struct{ Origins []struct{} }
	Splitter struct {
		Feeds []struct{ Path, State, Origin string }
	}
}

// status returns the zero value until the edge responds.
func (s *outageSite) status(h *harness.Host) (status outageStatus) {
	if code, body, _ := h.Get("http://:" + outageToken + "@127.0.0.1:9090/status.json"); code == http.StatusOK {
		proxytest.Must(s.b, json.Unmarshal(body, &struct{ Parts *outageStatus }{&status}))
	}
	return status
}

func (s *outageSite) waitForCluster() {
	for _, h := range s.edges {
		proxytest.WaitFor(s.b, h.Name+" knows all nodes", func() bool {
			status := s.status(h)
			code, _, _ := h.Get("http://127.0.0.1:9090/readyz")
			hasAll := len(status.Cluster.Nodes) == len(s.edges)+len(s.origins)
			return hasAll && len(status.Origins.Origins) == len(s.origins) && code == http.StatusOK
		})
	}
}

// startBalancer runs the shipped HAProxy file with a third edge. So that each viewer's edge is known, it balances RTSP
// by address too, and names the edge in a header.
func (s *outageSite) startBalancer(h *harness.Host, ports *strings.Replacer) {
	config := s.read(harness.RepoPath("deploy/haproxy/haproxy.cfg"))
	config = regexp.MustCompile(`(?m)^    server edge2 10\.0\.0\.12(.*)$`).ReplaceAllString(config,
		"$0\n    server edge3 10.0.0.13$1")
	config = strings.NewReplacer("10.0.0.11", s.edges[0].Addr, "10.0.0.12", s.edges[1].Addr,
		"10.0.0.13", s.edges[2].Addr, "balance leastconn", "balance hash src\n    hash-type consistent",
		"    option forwardfor\n", "    option forwardfor\n    http-response set-header X-Edge %s\n").Replace(config)
	h.Start(harness.FindProgram(s.b, "haproxy", "haproxy"), "-db", "-n", "500", "-f",
		s.write(h.Name+".cfg", ports.Replace(config)))
	h.WaitForListeners(h.Addr + ":8080")
}

// assignViewers gives each viewer's host a source address that both load balancers hash to its edge.
func (s *outageSite) assignViewers() {
	next := 100
	for i, h := range s.viewers {
		for s.edgeOf(h, s.weir) != s.edges[i].Name || s.edgeOf(h, s.nginx) != s.edges[i].Name {
			next++
			s.setSource(h, next)
		}
	}
}

// setSource makes a host send from the address 10.77.0.n.
func (s *outageSite) setSource(h *harness.Host, n int) {
	s.lan.Batch(h.Namespace, fmt.Sprintf("addr add 10.77.0.%d/32 dev media\n"+
		"route replace 10.77.0.0/24 dev media src 10.77.0.%[1]d\n", n))
}

func (s *outageSite) edgeOf(viewer, balancer *harness.Host) string {
	defer viewer.HTTP.CloseIdleConnections()
	res, err := viewer.HTTP.Get("http://" + balancer.Addr + ":8080/tv/")
	proxytest.Must(s.b, err)
	res.Body.Close()
	return res.Header.Get("X-Edge")
}

// findLivePath returns a stream that the first edge pulls from the origin, although another edge asked for it first.
func (s *outageSite) findLivePath() string {
	for i := range outagePaths {
		path := fmt.Sprint("/live/", i)
		res, err := s.viewers[1].HTTP.Get("http://" + s.weir.Addr + ":8080" + path + ".flv")
		proxytest.Must(s.b, err)
		feeds := s.status(s.edges[0]).Splitter.Feeds
		res.Body.Close()
		for _, f := range feeds {
			if f.Path == path && strings.Contains(f.Origin, s.origins[2].Addr+":") {
				return path
			}
		}
	}
	s.b.Fatal("the first edge pulls no stream")
	return ""
}

// findProxiedPath returns a playlist that the first edge fetches for the others, once it has three segments.
func (s *outageSite) findProxiedPath() string {
	proxytest.WaitFor(s.b, "ffmpeg has written three segments", func() bool {
		playlist, _ := os.ReadFile(s.dir + "/index.m3u8")
		return strings.Count(string(playlist), "#EXTINF") >= 3
	})
	for i := range outagePaths {
		path := fmt.Sprintf("/tv/%d/index.m3u8", i)
		_, _, err := s.viewers[1].Get("http://" + s.weir.Addr + ":8080" + path)
		proxytest.Must(s.b, err)
		if regexp.MustCompile(`(?m)^` + s.edges[0].Addr + ` .*GET ` + path).MatchString(s.read(s.dir + "/access.log")) {
			return path
		}
	}
	s.b.Fatal("the first edge fetches no playlist")
	return ""
}

func (s *outageSite) signal(sig syscall.Signal) {
	for _, p := range s.failing {
		p.Signal(sig)
	}
}

// cutOffOrigins sends the first edge's packets for the origins to a MAC address that no host has. Gossip with their
// agents continues.
func (s *outageSite) cutOffOrigins() {
	for _, o := range s.origins {
		s.lan.Batch(s.edges[0].Namespace, "neigh replace "+o.Addr+" lladdr 02:00:00:00:00:01 dev media nud permanent\n")
	}
}

func (s *outageSite) unplug() {
	s.lan.Batch(s.edges[0].Namespace, "link set media down\nlink set gossip down\n")
}
