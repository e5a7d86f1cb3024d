//go:build e2e && unix

package node

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/format/playlist"
	"weir/proxy/proxytest"
)

var testsLadder = flag.Bool("abr", false, "run TestLadderSurvives, which needs an idle machine")

func TestLadderSurvives(t *testing.T) {
	if !*testsLadder {
		t.Skip("needs -abr and an idle machine")
	}
	t.Run("cluster", testLadderInCluster)
	t.Run("variants", testVariantsInUpgrade)
}

// A ladder of the admin API plays through a new edge, an upgrade of the edge that packages it, the loss of one
// rendition's encoder, and the end of the edge that packages it then.
func testLadderInCluster(t *testing.T) {
	t.Parallel()
	a, b := proxytest.Host(), proxytest.Host()
	publish := func(admin harness.AdminClient, query string) {
		url := "[f=flv:onfail=ignore]rtmp://" + admin.Host + harness.RTMPPort + "/live/a_"
		proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1",
			"-i", harness.ClipPath(), "-map", "0", "-c", "copy", "-tag:v", "7", "-tag:a", "10",
			"-f", "tee", url+"1"+query+"|"+url+"2"+query))
		proxytest.WaitFor(t, "two publishers", func() bool { return len(admin.List("/publishers?scope=node")) == 2 })
	}

	adminA, _ := startLadderEdge(t, a, b, "-publish", "/live/")
	adminA.Do("PUT", "/ladders/live/a", `{"members": ["/live/a_1", "/live/a_2"]}`)
	publish(adminA, "?backup=1")
	p := &ladderPlayer{t: t, next: map[string]uint64{}}
	p.play("the start", a)

	adminB, processB := startLadderEdge(t, b, a, "-publish", "/live/")
	proxytest.WaitFor(t, "the ladder at the new edge", func() bool { return len(adminB.List("/ladders")) == 1 })
	publish(adminB, "")
	p.play("a new edge", a, b)

	upgradeLadderEdge(t, a)
	p.play("the upgrade", a, b)

	primary := strings.Fields(adminB.List("/publishers?scope=node", "path", "id")[0])
	adminB.Do("DELETE", "/publishers/"+primary[1], "")
	p.play("the backup of "+primary[0], a, b)

	proxytest.Must(t, processB.Signal(syscall.SIGTERM))
	p.play("the drain", a)
	p.play("the end of an edge", a)
}

// The new process of an upgrade gets all variants of an HLS source from the old one.
func testVariantsInUpgrade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	proxytest.Must(t, os.WriteFile(dir+"/index.m3u8", []byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=200000\n0.m3u8\n"+
		"#EXT-X-STREAM-INF:BANDWIDTH=100000\n0.m3u8?low\n"), 0o600))
	proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "error", "-re", "-stream_loop", "-1",
		"-i", harness.ClipPath(), "-c", "copy", "-hls_time", "1", "-hls_flags", "temp_file", dir+"/0.m3u8"))
	proxytest.WaitFor(t, "four segments", func() bool { _, err := os.Stat(dir + "/03.ts"); return err == nil })
	origin := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(origin.Close)

	host := proxytest.Host()
	startLadderEdge(t, host, host, "-source", "/live/a="+origin.URL+"/index.m3u8")
	p := &ladderPlayer{t: t, next: map[string]uint64{}}
	p.play("the start", host)
	upgradeLadderEdge(t, host)
	p.play("the upgrade", host)
	p.play("the end of the old process", host)
}

func startLadderEdge(t *testing.T, host, other string, flags ...string) (harness.AdminClient, *os.Process) {
	key := proxytest.File(t, "key", []byte(strings.Repeat("5a", 32)))
	cmd := exec.Command("sh", append([]string{"-c", `exec "$0" "$@" >log 2>&1`, harness.Binary(t),
		"-http", host + harness.HTTPPort, "-rtsp", host + harness.RTSPPort, "-rtmp", host + harness.RTMPPort,
		"-admin", host + harness.AdminPort, "-splitter.udp", "", "-passthrough.udp", "", "-cluster.name", host,
		"-cluster.listen", host + harness.GossipPort, "-cluster.join", other + harness.GossipPort,
		"-cluster.key-file", key, "-drain.delay", "0s", "-drain.timeout", "3s"}, flags...)...)
	cmd.Dir = t.TempDir()
	proxytest.Start(t, cmd)
	t.Cleanup((&upgradeTestbed{t: t, log: cmd.Dir + "/log"}).checkLog)
	admin := harness.AdminClient{T: t, Host: host}
	proxytest.WaitFor(t, "the admin API", func() bool { _, _, err := admin.Try("GET", "/node", ""); return err == nil })
	return admin, cmd.Process
}

func upgradeLadderEdge(t *testing.T, host string) {
	edge := &upgradeTestbed{t: t, host: host}
	out, err := edge.upgrade()
	var pid int
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("weir upgrade: %v\n%s", err, out)
	}
	edge.stopAtCleanup(pid)
}

// A ladderPlayer loads every segment of a ladder with two renditions.
type ladderPlayer struct {
	t        *testing.T
	hosts    []string // which it asks in turn
	requests int
	next     map[string]uint64 // media sequence numbers by playlist
}

func (p *ladderPlayer) get(name string) []byte {
	p.t.Helper()
	p.requests++
	url := "http://" + p.hosts[p.requests%len(p.hosts)] + harness.HTTPPort + "/live/a/" + name
	res, err := http.Get(url)
	proxytest.Must(p.t, err)
	defer res.Body.Close()
	body := proxytest.ReadAll(p.t, res.Body)
	if res.StatusCode != http.StatusOK {
		p.t.Fatalf("%s: %s: %s", url, res.Status, body)
	}
	return []byte(body)
}

// play returns when each playlist has had three new segments in a row that are no gaps.
func (p *ladderPlayer) play(phase string, hosts ...string) {
	p.t.Helper()
	p.hosts = hosts
	names := []string{"weir_plain_main-audio.m3u8", "weir_plain_video-1.m3u8", "weir_plain_video-2.m3u8"}
	inRow, discontinuities := make([]int, len(names)), make([]uint64, len(names))
	began, gaps := time.Now(), 0
	for ; slices.Min(inRow) < 3; <-time.After(200 * time.Millisecond) {
		if time.Since(began) > 20*time.Second {
			p.t.Fatalf("%s: the playlists have only %v new segments in a row", phase, inRow)
		}
		for i, name := range names {
			text := p.get(name)
			h, err := playlist.ReadHLS(text)
			proxytest.Must(p.t, err)
			if next, ok := p.next[name]; !ok {
				p.next[name] = h.First()
			} else if next < h.First() || next > h.Next() {
				p.t.Fatalf("%s: %s does not continue at %d:\n%s", phase, name, next, text)
			}
			for _, s := range h.Segments[p.next[name]-h.First():] {
				if s.Gap {
					inRow[i], gaps = 0, gaps+1
					continue
				}
				p.get(s.URI)
				inRow[i]++
			}
			p.next[name] = h.Next()
			discontinuities[i] = h.Discontinuity + uint64(strings.Count(string(text), "#EXT-X-DISCONTINUITY\n"))
		}
	}
	p.t.Logf("%s: %.1f s, %d gaps, discontinuities %v", phase, time.Since(began).Seconds(), gaps, discontinuities)
	if index := p.get("index.m3u8"); strings.Count(string(index), "STREAM-INF") != 2 {
		p.t.Errorf("%s: a rendition is missing:\n%s", phase, index)
	}
	if slices.Min(discontinuities) != slices.Max(discontinuities) {
		p.t.Errorf("%s: the discontinuity sequence numbers are %v", phase, discontinuities)
	}
}
