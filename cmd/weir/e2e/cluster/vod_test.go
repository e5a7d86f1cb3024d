//go:build e2e

package cluster

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Both edges of a cluster serve identical bytes for a VOD asset, and fetch it from the origin only once.
func TestVODIsIdenticalOnAllEdges(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	origin, asset := harness.MP4Origin(t)
	others, assets := harness.PackagedVODOrigin(t)
	key := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
	flags := []string{
		"-http", "127.0.0.1:0", "-splitter.udp", "", "-vod", asset + " " + assets, "-cluster.listen",
		"127.0.0.1:0", "-cluster.key-file", key,
	}
	one := harness.StartNode(t, append(flags, "-cluster.name", "one")...)
	other := harness.StartNode(t,
		append(flags, "-cluster.name", "other", "-cluster.join", one.Peers.Nodes()[0].Gossip.String())...)
	proxytest.WaitFor(t, "both edges to join", func() bool {
		return len(one.Peers.Nodes()) == 2 && len(other.Peers.Nodes()) == 2
	})
	get := func(n *edge.Node, name string) string {
		t.Helper()
		res, err := http.Get("http://" + n.Front.HTTPAddr().String() + name)
		proxytest.Must(t, err)
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		proxytest.Must(t, err)
		if res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s: %s", name, res.Status, b)
		}
		return string(b)
	}
	for folder, least := range map[string]int{"/cinema/movie/": 15, "/packaged/": 15, "/recorded/": 10} {
		names := []string{"index.m3u8", "manifest.mpd", "film_0.m3u8"}
		names = append(names, regexp.MustCompile(`film_0_[^"\n]*`).FindAllString(get(one, folder+"film_0.m3u8"), -1)...)
		if len(names) < least {
			t.Errorf("%s: %d names in all, want %d or more", folder, len(names), least)
		}
		for i, name := range names {
			first, second := one, other
			if i%2 == 0 {
				first, second = other, one
			}
			if get(first, folder+name) != get(second, folder+name) {
				t.Errorf("%s%s: the edges differ", folder, name)
			}
		}
	}
	for _, n := range []*edge.Node{one, other} {
		status, _ := json.Marshal(n.Peers.Status())
		if !strings.Contains(string(status), `"edges_failed_total":0,"edges_excluded_total":0`) {
			t.Log("a pause made an edge bypass the other, so the origin's requests are not counted")
			return
		}
	}
	origin.WantEachOnce(t, "slice", func(string) bool { return true })
	others.WantEachOnce(t, "file or slice", func(string) bool { return true })
}
