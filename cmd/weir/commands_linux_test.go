//go:build e2e

package main

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var withReference = flag.Bool("reference", false, "TestCommandsOfManual: run the reference pages too")

// skippedCommands matches the manual's commands that other tests cover, or that build, install or change the host.
var skippedCommands = regexp.MustCompile(
	`^(go build|go test|make|sudo|apt|docker|skopeo|helm|kubectl|haproxy|sysctl|vlc|xdg-open)\b`)

// TestCommandsOfManual follows the README and the guides as a reader would, each page in its own directory and network.
// In the order of the page, it saves the YAML blocks that start with "# weir.yaml" or "# add to weir.yaml", runs the
// shell commands as written, and opens the edge's URLs that the text names.
//
// The hosts 10.0.0.1 to 10.0.0.4 are origins. Commands run at 10.0.0.5, unless they end in a comment such as
// "# on 10.0.0.11". With -reference, the test also runs the commands of the reference pages.
func TestCommandsOfManual(t *testing.T) {
	t.Parallel()
	harness.NeedPlayer(t, "ffplay")
	site := originFiles(t)
	pages := slices.Concat(glob(t, "README.md"), glob(t, "docs/guides/*.md"), glob(t, "docs/migrate/*.md"))
	if *withReference {
		pages = append(pages, glob(t, "docs/reference/*.md")...)
	}
	for _, file := range pages {
		page := readText(t, file)
		isCustomBuild := filepath.Base(file) == "custom-mode.md" // TestCustomMode follows it
		if !strings.Contains(page, "```sh\n") || isCustomBuild {
			continue
		}
		name := strings.TrimPrefix(strings.TrimPrefix(file, harness.RepoPath(".")+"/"), "docs/")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newManualRunner(t, site, page)
			if strings.HasPrefix(name, "reference/") {
				r.assumeSetup()
			}
			r.follow(page)
		})
	}
}

// originFiles returns a directory with the playlists, the MP4 file and the poster that the manual uses.
func originFiles(t *testing.T) string {
	t.Helper()
	site := t.TempDir()
	clip, err := os.ReadFile(filepath.Join("..", "..", "proxy", "server", "origintest", "clip.ts"))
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

// manualHosts maps the addresses in the manual to host names.
var manualHosts = map[string]string{
	"10.0.0.1": "one", "10.0.0.2": "two", "10.0.0.3": "three", "10.0.0.4": "four", "10.0.0.5": "reader",
	"10.0.0.11": "edge1", "10.0.0.12": "edge2", "10.0.0.13": "edge3",
}

// A manualRunner runs the commands of one page, in its own directory and network.
type manualRunner struct {
	t           *testing.T
	lan         *harness.LAN
	dir         string
	originDir   string                            // served by the origins over HTTP
	env         []string                          // the variables that the page has set
	servers     map[serverAddr]*proxytest.Process // the edges and agents that the page has started
	isReference bool
}

// A serverAddr identifies an edge or agent by its host's name and its admin address.
type serverAddr struct{ host, admin string }

func newManualRunner(t *testing.T, site, page string) *manualRunner {
	addrs := map[string]string{"one": "10.0.0.1", "reader": "10.0.0.5"}
	if strings.Contains(page, "weir agent") {
		addrs["three"] = "10.0.0.3" // the agent's origin
	}
	for _, addr := range addressPattern.FindAllString(page, -1) {
		if name := manualHosts[addr]; name != "" {
			addrs[name] = addr
		}
	}
	l := harness.NewLAN(t, slices.Collect(maps.Keys(addrs))...)
	for name, addr := range addrs {
		h := l.Hosts[name]
		// one address, like most machines
		l.Batch(h.Namespace, "addr flush dev gossip\naddr flush dev media\naddr add "+addr+"/24 dev media\n"+
			"route add 224.0.0.0/4 dev media\n") // and a multicast route
		if name != "reader" && !strings.HasPrefix(name, "edge") {
			h.Start("origin", "-addr", "0.0.0.0:554", "-live", "/live/cam,/stream1,/stream2", "-http", "0.0.0.0:80",
				"-files", site, "-radio", "0.0.0.0:8000")
			h.WaitForListeners(addr+":554", addr+":80", addr+":8000")
			if strings.Contains(page, "- rtmp://"+addr+"\n") {
				h.Start(harness.NginxRTMP(t, addr+":1935", 4096).Args...)
				h.WaitForListeners(addr + ":1935")
			}
		}
	}
	if strings.Contains(page, "10.0.0.1:8333") {
		bucket := harness.StartBucket(t, "10.0.0.1:8333", "ip", "netns", "exec", l.Hosts["one"].Namespace)
		bucket.Put("alien.mp4", filepath.Join(site, "videos", "alien.mp4"))
	}
	r := &manualRunner{t: t, lan: l, dir: t.TempDir(), originDir: site, servers: map[serverAddr]*proxytest.Process{}}
	t.Cleanup(func() {
		for at := range r.servers {
			r.stopServer(at)
		}
	})
	weir, err := exec.LookPath("weir")
	proxytest.Must(t, err)
	proxytest.Must(t, os.Symlink(weir, filepath.Join(r.dir, "weir")))
	proxytest.Must(t, os.CopyFS(filepath.Join(r.dir, "videos"), os.DirFS(filepath.Join(site, "videos"))))
	r.save(".curlrc", "fail\n") // an HTTP error fails the command
	return r
}

// assumeSetup provides the files and variables that the examples of the reference use without making them.
func (r *manualRunner) assumeSetup() {
	r.isReference = true
	r.env = append(r.env, "CAM_PASSWORD=secret")
	r.save(".curlrc", "")
	r.save("url.keys", "k1 "+strings.Repeat("ab", 32))
	proxytest.Must(r.t, os.Symlink(filepath.Join(r.originDir, "poster.jpg"), filepath.Join(r.dir, "poster.jpg")))
}

func (r *manualRunner) save(name, text string) {
	proxytest.Must(r.t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

// command returns a shell command that runs on host, with its own host name and /var/cache.
func (r *manualRunner) command(host, line string) *exec.Cmd {
	line = strings.Replace(line, "go run ./cmd/weir", "./weir", 1)
	cmd := exec.Command("ip", "netns", "exec", r.lan.Hosts[host].Namespace, "unshare", "--uts", "sh", "-c",
		`hostname "$0" && mount -t tmpfs weir /var/cache && exec sh -c "$1"`, host, line)
	cmd.Dir = r.dir
	cmd.Stdin = strings.NewReader("PASSWORD\n")
	cmd.Env = slices.Concat(os.Environ(), r.env,
		[]string{"SDL_VIDEODRIVER=dummy", "SDL_AUDIODRIVER=dummy", "CURL_HOME=" + r.dir})
	return cmd
}

var (
	// stepPattern matches a code block with its language, or a URL of an edge in the text.
	stepPattern = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```|" +
		"`((?:http|rtsp)://(?:localhost|127\\.0\\.0\\.1|10\\.0\\.0\\.(?:5|1\\d)):[^`]+)`")
	serverPattern    = regexp.MustCompile(`^(WEIR_\w+=\S+ )?(\./|go run \./cmd/)?weir (-\w\w|demo|agent -(rtsp|http))`)
	addressPattern   = regexp.MustCompile(`10\.0\.0\.\d+`)
	variablePattern  = regexp.MustCompile(`^(?:export (\w+)=|(\w+)=\$\()`)
	platformPattern  = regexp.MustCompile(`rtmps?://[\w.]+\.(com|tv)/`)
	adminPattern     = regexp.MustCompile(`-admin (127\.0\.0\.1:\d+)`)
	multicastPattern = regexp.MustCompile(`(?:=udp://@|-i udp://|localhost:\d+/udp/)(239\.[\d.]+:\d+)`)
	playlistPattern  = regexp.MustCompile(`-source \S+=http://10\.0\.0\.1(/\S+\.m3u8)`)
	hostsPattern     = regexp.MustCompile(`# on 10\..*|-cluster\.listen 10\.\S+`)
)

// follow takes the steps of a page in order.
func (r *manualRunner) follow(page string) {
	config := ""
	for _, step := range stepPattern.FindAllStringSubmatch(page, -1) {
		language, url := step[1], step[3]
		block := platformPattern.ReplaceAllString(step[2], "rtmp://10.0.0.1/")
		switch {
		case strings.HasPrefix(block, "# weir.yaml\n"):
			config = block
			r.save("weir.yaml", config)
		case strings.HasPrefix(block, "# add to weir.yaml\n"):
			config += block
			r.save("weir.yaml", config)
		case language == "sh":
			for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", " ")) {
				r.run(strings.TrimSpace(line))
			}
		case url != "" && !r.isReference:
			r.open(url)
		}
	}
}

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
	for _, host := range hostsOf(line) {
		switch {
		case serverPattern.MatchString(line):
			r.startServer(host, line)
		case variablePattern.MatchString(line):
			r.setVariable(host, line)
		case strings.HasPrefix(line, "ffplay"), strings.HasPrefix(line, "ffmpeg -i udp:"): // these never exit
			r.play(host, line)
		case strings.HasPrefix(line, "ffmpeg -re"):
			r.startEncoder(host, line)
		case strings.HasPrefix(line, "weir tail"): // by default, it never exits either
			r.runToEnd(host, strings.Replace(line, "tail", "tail -follow=false", 1))
		default:
			r.runToEnd(host, line)
		}
	}
}

// hostsOf returns the names of the hosts that run a line.
func hostsOf(line string) (hosts []string) {
	for _, addr := range addressPattern.FindAllString(hostsPattern.FindString(line), -1) {
		hosts = append(hosts, manualHosts[addr])
	}
	switch {
	case hosts != nil:
		return hosts
	case strings.HasPrefix(line, "weir agent") && !strings.Contains(line, "-cluster.listen"):
		return []string{"three"}
	}
	return []string{"reader"}
}

// setVariable runs an assignment, and keeps the value for the later commands.
func (r *manualRunner) setVariable(host, line string) {
	m := variablePattern.FindStringSubmatch(line)
	name := m[1] + m[2]
	value, err := r.command(host, "set -e\n"+line+"\nprintf %s \"$"+name+"\"").Output()
	if err != nil {
		r.t.Fatalf("%s\n%v", line, err)
	}
	r.env = append(r.env, name+"="+string(value))
}

// open plays an RTSP URL, or waits for an HTTP URL to respond with 200.
func (r *manualRunner) open(url string) {
	if strings.HasPrefix(url, "rtsp:") {
		r.play("reader", "ffplay '"+url+"'")
		return
	}
	proxytest.WaitFor(r.t, url+" responds with 200", func() bool { return r.status("reader", url) == http.StatusOK })
}

// status returns the status code that host gets for url, or 0.
func (r *manualRunner) status(host, url string) int {
	res, err := r.lan.Hosts[host].HTTP.Get(url)
	if err != nil {
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

// play runs a player until it has found the stream's tracks.
func (r *manualRunner) play(host, line string) {
	r.waitForEdges(host)
	player := proxytest.Start(r.t, r.command(host, "exec "+line))
	defer player.Kill()
	hasTracks := func() bool { return strings.Contains(player.Output(), "Stream #0:0") }
	proxytest.WaitFor(r.t, line+" plays", func() bool { return hasTracks() || player.HasExited() })
	if !hasTracks() {
		r.t.Fatalf("%s\n%s", line, player.Output())
	}
}

// startEncoder runs an encoder until the end of the page, and waits for it to send.
func (r *manualRunner) startEncoder(host, line string) {
	r.waitForEdges(host)
	encoder := proxytest.Start(r.t, r.command(host, "exec "+strings.TrimSuffix(line, "&")))
	r.t.Cleanup(encoder.Kill)
	proxytest.WaitFor(r.t, line+" sends", func() bool {
		return strings.Contains(encoder.Output(), "frame=") || encoder.HasExited()
	})
	if encoder.HasExited() {
		r.t.Fatalf("%s\n%s", line, encoder.Output())
	}
}

// runToEnd runs a command that must succeed.
func (r *manualRunner) runToEnd(host, line string) {
	r.waitForEdges(host)
	out, err := r.command(host, line).CombinedOutput()
	if strings.Contains(line, "weir load") && regexp.MustCompile(`, [1-9]\d* alive`).Match(out) {
		return // it exits with 1 if a busy machine loses a viewer
	}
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
	at := serverAddr{host, adminAddr}
	r.stopServer(at)
	p := proxytest.Start(r.t, r.command(host, "exec env "+line))
	r.servers[at] = p
	proxytest.WaitFor(r.t, line+" is alive", func() bool {
		return p.HasExited() || r.status(host, "http://"+adminAddr+"/livez") != 0
	})
	if p.HasExited() {
		r.t.Fatalf("%s\n%.2000s", line, p.Output())
	}
}

// waitForEdges waits until the edges of a guide are ready. For a reference page that has started none, it starts one.
func (r *manualRunner) waitForEdges(host string) {
	if r.isReference {
		if host == "reader" && len(r.servers) == 0 {
			r.startServer(host, "./weir -origin rtsp://10.0.0.1 -origin http://10.0.0.1")
		}
		return
	}
	for at := range r.servers {
		proxytest.WaitFor(r.t, at.host+" is ready", func() bool {
			return r.status(at.host, "http://"+at.admin+"/readyz") == http.StatusOK
		})
	}
}

func (r *manualRunner) stopServer(at serverAddr) {
	if p := r.servers[at]; p != nil {
		p.Kill()
		p.Wait() //nolint:errcheck // it was killed
	}
}
