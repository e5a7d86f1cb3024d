package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// skippedCommands matches the manual's commands that other tests cover, or that build, install or change the host.
var skippedCommands = regexp.MustCompile(
	`^(go build|make (deb|dist|image|test)|apt|docker|skopeo|helm|kubectl|haproxy|sysctl|vlc|xdg-open)\b`)

// TestCommandsOfManual runs every shell command in the README and the manual as written, page by page, in network
// namespaces. The hosts 10.0.0.1 to 10.0.0.4 are origins, and the user is at 10.0.0.5. A YAML block that starts with
// "# weir.yaml" is available to the page's commands as that file.
func TestCommandsOfManual(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffplay")
	site := originFiles(t)
	for _, file := range markdownFiles(t) {
		if name := filepath.Base(file); name == "ARCHITECTURE.md" || name == "CONTRIBUTING.md" ||
			filepath.Base(filepath.Dir(file)) == "design" {
			continue
		}
		page, err := os.ReadFile(file)
		proxytest.Must(t, err)
		blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
		if len(blocks) == 0 {
			continue
		}
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			r := newManualRunner(t, site, string(page))
			if m := configPattern.FindSubmatch(page); m != nil {
				proxytest.Must(t, os.WriteFile(filepath.Join(r.dir, "weir.yaml"), m[1], 0o600))
			}
			for _, block := range blocks {
				for command := range strings.SplitSeq(strings.ReplaceAll(block[1], "\\\n", " "), "\n") {
					r.run(strings.TrimSpace(command))
				}
			}
		})
	}
}

// originFiles returns a directory with the playlists, the MP4 file and the poster that the manual uses.
func originFiles(t *testing.T) string {
	t.Helper()
	site := t.TempDir()
	clip, err := os.ReadFile(filepath.Join("..", "..", "proxy", "origintest", "clip.ts"))
	proxytest.Must(t, err)
	for _, name := range []string{"live/index.m3u8", "live/news.m3u8", "vod/movie/main.m3u8"} {
		folder := filepath.Join(site, filepath.Dir(name))
		proxytest.Must(t, os.MkdirAll(folder, 0o755))
		proxytest.Must(t, os.WriteFile(filepath.Join(folder, "clip.ts"), clip, 0o600))
		playlist := "#EXTM3U\n#EXT-X-TARGETDURATION:8\n" + strings.Repeat("#EXTINF:8,\nclip.ts\n", 10) +
			"#EXT-X-ENDLIST\n"
		proxytest.Must(t, os.WriteFile(filepath.Join(site, name), []byte(playlist), 0o600))
	}
	channels := "#EXTM3U\n#EXTINF:-1,BBC One HD\nrtsp://10.0.0.1/live/cam\n"
	proxytest.Must(t, os.WriteFile(filepath.Join(site, "get.php"), []byte(channels), 0o600))
	proxytest.Must(t, os.Mkdir(filepath.Join(site, "videos"), 0o755))
	harness.RunFFmpeg(t, filepath.Join(site, "videos"), "-i", harness.ClipPath(), "-c", "copy", "-bsf:a",
		"aac_adtstoasc", "alien.mp4")
	harness.RunFFmpeg(t, site, "-i", harness.ClipPath(), "-frames:v", "1", "poster.jpg")
	return site
}

// A manualRunner runs the commands of one page, in its own directory and network.
type manualRunner struct {
	t         *testing.T
	lan       *harness.LAN
	dir       string
	originDir string                        // served by the origins over HTTP
	servers   map[string]*proxytest.Process // by host name and admin address
}

func newManualRunner(t *testing.T, site, page string) *manualRunner {
	names := []string{"one", "two", "three", "four", "reader"}
	l := harness.NewLAN(t, names...)
	for i, name := range names {
		h := l.Hosts[name]
		addr := fmt.Sprintf("10.0.0.%d", i+1)
		// one address, like most machines
		l.Batch(h.Namespace, "addr flush dev gossip\naddr flush dev media\naddr add "+addr+"/24 dev media\n"+
			"route add 224.0.0.0/4 dev media\n") // and a multicast route
		isUsed := name == "one" || strings.Contains(page, addr)
		hasAgent := name == "three" && strings.Contains(page, "weir agent") // the agent's origin
		if name != "reader" && (isUsed || hasAgent) {
			h.Start("origin", "-addr", "0.0.0.0:554", "-live", "/live/cam,/stream1", "-http", "0.0.0.0:80", "-files",
				site, "-radio", "0.0.0.0:8000")
			h.WaitForListeners(addr+":554", addr+":80", addr+":8000")
		}
	}
	r := &manualRunner{t: t, lan: l, dir: t.TempDir(), originDir: site, servers: map[string]*proxytest.Process{}}
	t.Cleanup(func() {
		for at := range r.servers {
			r.stopServer(at)
		}
	})
	weir, err := exec.LookPath("weir")
	proxytest.Must(t, err)
	proxytest.Must(t, os.Symlink(weir, filepath.Join(r.dir, "weir")))
	proxytest.Must(t, os.Symlink(filepath.Join(site, "videos"), filepath.Join(r.dir, "videos")))
	proxytest.Must(t, os.Symlink(filepath.Join(site, "poster.jpg"), filepath.Join(r.dir, "poster.jpg")))
	proxytest.Must(t, os.WriteFile(filepath.Join(r.dir, "url.keys"), []byte("k1 "+strings.Repeat("ab", 32)), 0o600))
	return r
}

// command returns a shell command that runs on host, with its own host name and /var/cache.
func (r *manualRunner) command(host, line string) *exec.Cmd {
	line = strings.Replace(line, "go run ./cmd/weir", "./weir", 1)
	cmd := exec.Command("ip", "netns", "exec", r.lan.Hosts[host].Namespace, "unshare", "--uts", "sh", "-c",
		`hostname "$0" && mount -t tmpfs weir /var/cache && exec sh -c "$1"`, host, line)
	cmd.Dir = r.dir
	cmd.Stdin = strings.NewReader("PASSWORD\n")
	cmd.Env = append(os.Environ(), "SDL_VIDEODRIVER=dummy", "SDL_AUDIODRIVER=dummy", "CAM_PASSWORD=secret")
	return cmd
}

var (
	serverPattern = regexp.MustCompile(`^(WEIR_\w+=\S+ )?(\./|go run \./cmd/)?weir ` +
		`(-origin|-source|-m3u|-vod|-udpxy|-publish|-config|-mode|-cluster|-rtsp|demo|agent -rtsp|agent -http)`)
	configPattern    = regexp.MustCompile("(?s)```yaml\n(# weir.yaml\n.*?)```")
	adminPattern     = regexp.MustCompile(`-admin (127\.0\.0\.1:\d+)`)
	multicastPattern = regexp.MustCompile(`(?:=udp://@|-i udp://|localhost:\d+/udp/)(239\.[\d.]+:\d+)`)
	playlistPattern  = regexp.MustCompile(`-source \S+=http://10\.0\.0\.1(/\S+\.m3u8)`)
	gossipPattern    = regexp.MustCompile(`-cluster\.listen 10\.0\.0\.(\d)`)
)

// run runs one line of a page.
func (r *manualRunner) run(line string) {
	r.t.Helper()
	if line == "" || line[0] == '#' || skippedCommands.MatchString(line) {
		return
	}
	if m := multicastPattern.FindStringSubmatch(line); m != nil {
		r.startMulticastSender(m[1])
	}
	if m := playlistPattern.FindStringSubmatch(line); m != nil {
		r.startHLSPackager(m[1])
	}
	host := "reader"
	if m := gossipPattern.FindStringSubmatch(line); m != nil {
		host = []string{"", "one", "two"}[m[1][0]-'0']
	} else if strings.HasPrefix(line, "weir agent") && !strings.Contains(line, "-cluster.listen") {
		host = "three"
	}
	switch {
	case serverPattern.MatchString(line):
		r.startServer(host, line)
	case strings.HasPrefix(line, "ffplay"), strings.HasPrefix(line, "ffmpeg -i udp:"): // these never exit
		player := proxytest.Start(r.t, r.command(host, "exec "+line))
		proxytest.WaitFor(r.t, line+" plays", func() bool {
			return strings.Contains(player.Output(), "Stream #0:0") || player.HasExited()
		})
		if !strings.Contains(player.Output(), "Stream #0:0") {
			r.t.Errorf("%s\n%s", line, player.Output())
		}
		player.Kill()
	case strings.HasPrefix(line, "ffmpeg") && strings.HasSuffix(line, " &"): // an encoder
		encoder := proxytest.Start(r.t, r.command(host, "exec "+strings.TrimSuffix(line, "&")))
		proxytest.WaitFor(r.t, line+" sends", func() bool {
			return strings.Contains(encoder.Output(), "frame=") || encoder.HasExited()
		})
	case strings.Contains(line, "weir load"): // exits with 1 if a busy machine loses a viewer
		r.ensureEdge(host)
		if out, _ := r.command(host, line).CombinedOutput(); !regexp.MustCompile(`, [1-9]\d* alive`).Match(out) {
			r.t.Errorf("%s\n%.2000s", line, out)
		}
	default:
		r.ensureEdge(host)
		out, err := r.command(host, line).CombinedOutput()
		if err != nil {
			r.t.Errorf("%s\n%v\n%.2000s", line, err, out)
		}
		newPID := 0
		// weir upgrade has replaced the edge
		if _, err := fmt.Sscanf(string(out), "process %d serves", &newPID); err == nil {
			//nolint:errcheck // SIGKILL would make the old process start another
			r.t.Cleanup(func() { syscall.Kill(newPID, syscall.SIGINT) })
		}
	}
}

// startMulticastSender sends MPEG-TS from an origin host to a multicast group.
func (r *manualRunner) startMulticastSender(group string) {
	r.lan.Hosts["one"].StartEncoder("mpegts", "udp://"+group+"?pkt_size=1316")
}

// startHLSPackager produces a live HLS playlist at path on the origins.
func (r *manualRunner) startHLSPackager(path string) {
	r.t.Helper()
	file := filepath.Join(r.originDir, filepath.FromSlash(path))
	proxytest.Must(r.t, os.MkdirAll(filepath.Dir(file), 0o755))
	r.lan.Hosts["one"].StartEncoder("hls", file)
	proxytest.WaitFor(r.t, "a playlist", func() bool {
		_, err := os.Stat(file)
		return err == nil
	})
}

// startServer runs a long-lived command on host, replacing any that has the same admin address, and waits for /livez.
func (r *manualRunner) startServer(host, line string) {
	r.t.Helper()
	adminAddr := "127.0.0.1:9090"
	if m := adminPattern.FindStringSubmatch(line); m != nil {
		adminAddr = m[1]
	} else if strings.Contains(line, "agent") {
		adminAddr = "127.0.0.1:9091"
	}
	r.stopServer(host + adminAddr)
	p := proxytest.Start(r.t, r.command(host, "exec env "+line))
	r.servers[host+adminAddr] = p
	proxytest.WaitFor(r.t, line+" is alive", func() bool {
		if p.HasExited() {
			return true
		}
		res, err := r.lan.Hosts[host].HTTP.Get("http://" + adminAddr + "/livez")
		if err == nil {
			res.Body.Close()
		}
		return err == nil
	})
	if p.HasExited() {
		r.t.Errorf("%s\n%.2000s", line, p.Output())
	}
}

// ensureEdge starts an edge on the user's host for pages that start none.
func (r *manualRunner) ensureEdge(host string) {
	if host == "reader" && len(r.servers) == 0 {
		r.startServer(host, "./weir -origin rtsp://10.0.0.1 -origin http://10.0.0.1")
	}
}

// stopServer kills the server with the given key in r.servers.
func (r *manualRunner) stopServer(at string) {
	if p := r.servers[at]; p != nil {
		p.Kill()
		p.Wait() //nolint:errcheck // it was killed
	}
}
