//go:build e2e

package media

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// One ffmpeg publishes three renditions. The first is disconnected, and reconnects by itself.
func TestLadderOfOneEncoder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields("-f lavfi -i testsrc=s=192x108:d=2 -f lavfi -i sine=d=2 "+
		"-map 0 -map 0 -map 0 -map 1 -s:v:1 128x72 -s:v:2 64x36 -c:v libx264 -preset ultrafast -pix_fmt yuv420p "+
		"-g 25 -c:a aac clip.mp4")...)
	flags, _ := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/", "-abr", "/live/*=/live/*_{108,72,36}",
		"-splitter.failback", "1s")...)
	args := []string{"-nostdin", "-v", "warning", "-re", "-stream_loop", "-1", "-i", filepath.Join(dir, "clip.mp4")}
	for i, height := range []string{"108", "72", "36"} {
		args = append(args, strings.Fields(fmt.Sprintf("-map v:%d -map a -c copy -tag:v 7 -tag:a 10 -f fifo "+
			"-fifo_format flv -attempt_recovery 1 -recover_any_error 1 -recovery_wait_time 2 -drop_pkts_on_overflow 1 "+
			"-restart_with_keyframe 1 %s", i, rtmpURL(n, "rtmp", "/live/a_"+height)))...)
	}
	proxytest.Must(t, publishUntilLive(t, n, "/live/a_108", exec.Command("ffmpeg", args...)))

	site := "http://" + n.Front.HTTPAddr().String()
	ladder := site + "/live/a"
	get := func(url string) *http.Response {
		res, err := http.Get(url)
		proxytest.Must(t, err)
		t.Cleanup(func() { res.Body.Close() })
		return res
	}
	// state returns the member that a feed forwards, and the heights of the aligned renditions that deliver.
	state := func(query string) string {
		var s struct {
			Origin     string
			Renditions []stream.Rendition
		}
		text := adminText(t, n, "/api/v1/streams/live/a?allow_missing=true&query="+query)
		proxytest.Must(t, json.Unmarshal([]byte(text), &s))
		for _, r := range s.Renditions {
			if r.IsAligned != nil && *r.IsAligned {
				s.Origin += fmt.Sprint(" ", r.Height)
			}
		}
		return s.Origin
	}
	want := func(query, wanted string) {
		t.Helper()
		proxytest.WaitFor(t, wanted, func() bool { return state(query) == wanted })
	}
	player := proxytest.Start(t, exec.Command("ffmpeg", "-nostdin", "-v", "warning",
		"-i", ladder+".ts", "-f", "null", "-"))
	if index := proxytest.ReadAll(t, get(ladder+"/index.m3u8").Body); !strings.Contains(index, "RESOLUTION=192x108") {
		t.Fatalf("the multivariant playlist lacks the first member:\n%s", index)
	}
	want("", "/live/a_108 108 72 36")
	get(ladder + ".ts?height=40")
	want("height=40", "/live/a_36")
	proxytest.WaitFor(t, "a thumbnail of the smallest rendition", func() bool {
		return probeSize(t, ladder+"/last-snapshot.mp4") == "64,36"
	})
	wall := proxytest.ReadAll(t, get(site+"/?wall=/live/a").Body)
	if !strings.Contains(wall, `height=1"`) {
		t.Errorf("the wall does not ask for the smallest rendition:\n%s", wall)
	}

	proxytest.WaitFor(t, "the second member takes over", func() bool {
		disconnectPublisher(t, n, "/live/a_108") // repeatedly, since ffmpeg's first retry is immediate
		return state("") == "/live/a_72 72 36"
	})
	get(ladder + "/index.m3u8") // keeps the packager running
	want("", "/live/a_108 108 72 36")
	if player.HasExited() {
		t.Errorf("the viewer of MPEG-TS was disconnected:\n%s", player.Output())
	}
}

// ?height= selects among the variants of an HLS source, which is MPEG-TS with the other variants beside it.
func TestHeightSelectsVariant(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, append(strings.Fields("-f lavfi -i color=s=128x72:d=30:r=5 -map 0 -map 0 -s:v:1 64x36 "+
		"-c:v libx264 -preset ultrafast -g 5 -b:v:0 20k -b:v:1 10k -f hls -hls_time 10 -hls_flags omit_endlist "+
		"-master_pl_name index.m3u8 -var_stream_map"), "v:0 v:1", "%v.m3u8")...)
	origin := harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir})
	key := proxytest.File(t, "key", []byte(strings.Repeat("5a", 32)))
	flags := []string{"-http", "127.0.0.1:0", "-source", "/tv=" + origin.URL + "/index.m3u8",
		"-cluster.key-file", key, "-cluster.listen", "127.0.0.1:0"}
	a := harness.StartNode(t, append(flags, "-cluster.name", "a")...)
	b := harness.StartNode(t, append(flags, "-cluster.name", "b",
		"-cluster.join", a.Peers.Nodes()[0].Gossip.String())...)
	proxytest.WaitFor(t, "a cluster", func() bool { return len(a.Peers.Nodes())+len(b.Peers.Nodes()) == 4 })
	for _, test := range []struct {
		at          *edge.Node // a pulls the source
		query, want string
	}{{a, "height=1080", "128,72"}, {a, "height=40", "64,36"}, {b, "height=40", "64,36"}} {
		got := probeSize(t, "http://"+test.at.Front.HTTPAddr().String()+"/tv/live.mp4?"+test.query)
		if got != test.want {
			t.Errorf("%s at %s: got %q, want %s", test.query, test.at.Peers.Name(), got, test.want)
		}
	}
}

// probeSize returns the width and height of the video at url, or else ffprobe's error message.
func probeSize(t testing.TB, url string) string {
	out, _ := exec.CommandContext(t.Context(), "ffprobe", "-v", "error", "-probesize", "32", "-of", "csv=p=0",
		"-show_entries", "stream=width,height", url).CombinedOutput()
	return strings.TrimSpace(string(out))
}

func disconnectPublisher(t *testing.T, n *edge.Node, path string) {
	var publishers struct{ Items []stream.Publisher }
	proxytest.Must(t, json.Unmarshal([]byte(adminText(t, n, "/api/v1/publishers")), &publishers))
	for _, p := range publishers.Items {
		if p.Path != path {
			continue
		}
		url := "http://" + n.Admin.Addr().String() + "/api/v1/publishers/" + p.ID
		req, err := http.NewRequest(http.MethodDelete, url, nil)
		proxytest.Must(t, err)
		res, err := http.DefaultClient.Do(req)
		proxytest.Must(t, err)
		res.Body.Close()
	}
}
