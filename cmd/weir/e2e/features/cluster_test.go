//go:build e2e

package features

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const srtPort = ":18890"

// A kind is one way in which a stream comes to be. It is served at /tv/NAME.
type kind struct {
	name        string
	encoders    []string // what each appends to the path, before its key
	isAudioOnly bool
	isForwarded bool // its encoder publishes to the origin through an edge
}

var kinds = []kind{
	{name: "pulled"},
	{name: "published", encoders: []string{"?"}},
	{name: "backup", encoders: []string{"?", "?backup=1&"}},
	{name: "pulled-ladder"},
	{name: "published-ladder", encoders: []string{"_hi?", "_lo?"}},
	{name: "channel"},
	{name: "radio", isAudioOnly: true},
}

// originKinds have a cluster of their own, since an origin would also serve as the fallback of published streams.
var originKinds = []kind{{name: "rtmp-origin"}, {name: "forwarded", isForwarded: true}}

func (k kind) path() string { return "/tv/" + k.name }

// A cluster has two edges, so that each stream has its own edge and another.
type cluster struct {
	kinds []kind
	edges []string // hosts
	// remote is the host of a server outside the cluster, which is the origin of pulls and the receiver of pushes.
	remote string
}

// startCluster starts the edges, and a stream of each kind. Viewers and encoders need tokens.
func startCluster(t *testing.T, more ...string) *cluster {
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "clip.mp4")
	c := &cluster{kinds: kinds, remote: startEdge(t, "-publish=/")}
	output := "-c copy -f flv rtmp://" + c.remote + harness.RTMPPort
	startEncoder(t, dir, output+"/hi "+output+"/lo -vn "+output+"/radio")
	proxytest.WaitFor(t, "the origin's streams", func() bool {
		return len(harness.AdminClient{T: t, Host: c.remote}.List("/publishers", "path")) == 3
	})

	camera := "rtsp://" + c.remote + harness.RTSPPort
	flags := append(more, "-publish=/tv/", "-timeshift=/tv/=10m",
		"-source=/tv/pulled="+camera+"/hi", "-source=/tv/radio=http://"+c.remote+harness.HTTPPort+"/radio.aac",
		"-source=/tv/pulled-ladder_hi="+camera+"/hi", "-source=/tv/pulled-ladder_lo="+camera+"/lo",
		"-abr=/tv/pulled-ladder=/tv/pulled-ladder_hi,/tv/pulled-ladder_lo",
		"-abr=/tv/published-ladder=/tv/published-ladder_hi,/tv/published-ladder_lo",
		"-vod=/vod/*=file://"+dir+"/*.mp4", "-channel=/tv/channel=#asset=/vod/clip")
	c.startEdges(t, flags)

	var outputs []string
	for _, k := range kinds {
		for i, suffix := range k.encoders {
			url := "rtmp://" + c.edges[i] + harness.RTMPPort + k.path() + suffix
			outputs = append(outputs, "-c copy -f flv "+url+"token="+newToken(t, c.edges[0], k.path(), true))
		}
	}
	startEncoder(t, dir, strings.Join(outputs, " "))
	return c
}

// startOriginCluster is startCluster for originKinds. An HTTP origin also has the endless response /tv/endless/a.aac.
func startOriginCluster(t *testing.T, more ...string) *cluster {
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-i", harness.ClipPath(), "-c", "copy", "clip.mp4")
	c := &cluster{kinds: originKinds, remote: startEdge(t, "-publish=/")}
	origin := "rtmp://" + c.remote + harness.RTMPPort
	c.startEdges(t, append(more, "-origin="+origin, "-origin=http://"+c.remote+harness.HTTPPort+"#path=/tv/endless",
		"-publish=/tv/forwarded#origin", "-timeshift=/tv/rtmp-origin=10m", "-timeshift=/tv/forwarded=10m"))
	const output = " -c copy -f flv "
	key := "/tv/forwarded?token=" + newToken(t, c.edges[0], "/tv/forwarded", true)
	startEncoder(t, dir, output+origin+"/tv/rtmp-origin -vn"+output+origin+"/tv/endless/a"+
		output+"rtmp://"+c.edges[0]+harness.RTMPPort+key)
	proxytest.WaitFor(t, "the origin's streams", func() bool {
		return len(harness.AdminClient{T: t, Host: c.remote}.List("/publishers", "path")) == 3
	})
	return c
}

func (c *cluster) startEdges(t *testing.T, flags []string) {
	flags = append(flags, "-admission.token-transport=query",
		"-admission.keys", proxytest.File(t, "keys", []byte("k "+strings.Repeat("s", 32))),
		"-cluster.key-file", proxytest.File(t, "key", []byte(strings.Repeat("A", 43)+"=")),
		"-cluster.listen=HOST"+harness.GossipPort, "-cluster.name=HOST")
	first := startEdge(t, append(flags, "-timeshift.dir", t.TempDir())...)
	second := startEdge(t, append(flags, "-timeshift.dir", t.TempDir(), "-cluster.join", first+harness.GossipPort)...)
	c.edges = []string{first, second}
}

// forEachKind runs test for the kinds of both clusters, which get the given flags.
func forEachKind(t *testing.T, flags []string, test func(*testing.T, []stream)) {
	t.Run("named", func(t *testing.T) { startCluster(t, flags...).forEachKind(t, test) })
	t.Run("origins", func(t *testing.T) { startOriginCluster(t, flags...).forEachKind(t, test) })
}

// startEdge runs Weir with all listeners, and returns its host, for which HOST stands in the flags.
func startEdge(t *testing.T, more ...string) string {
	host := proxytest.Host()
	args := []string{
		"-rtsp", host + harness.RTSPPort, "-http", host + harness.HTTPPort, "-rtmp", host + harness.RTMPPort,
		"-srt", host + srtPort, "-webrtc", host + ":18189", "-admin", host + harness.AdminPort,
		"-splitter.udp=", "-passthrough.udp=", "-admission.shed-cpu=0", "-drain.delay=0s",
		"-splitter.audio-conversions=0", // one for WebRTC per stream would not keep up beside the players
	}
	for _, arg := range more {
		args = append(args, strings.ReplaceAll(arg, "HOST", host))
	}
	process := proxytest.Start(t, exec.Command(harness.Binary(t), args...))
	proxytest.WaitFor(t, "the edge", func() bool {
		if process.HasExited() {
			t.Fatal(process.Output())
		}
		isReady, _ := harness.ResponseContains("http://"+host+harness.AdminPort+"/readyz", "200", "")
		return isReady
	})
	return host
}

func startEncoder(t *testing.T, dir, outputs string) {
	cmd := exec.Command("ffmpeg", strings.Fields("-nostdin -v error -re -stream_loop -1 -i clip.mp4 "+outputs)...)
	cmd.Dir = dir
	proxytest.Start(t, cmd)
}

// newToken returns a token for a new user, which counts as another viewer.
func newToken(t *testing.T, host, path string, canPublish bool) string {
	request := fmt.Sprintf(`{"path": %q, "publish": %t, "user": %q, "for": "1h"}`, path, canPublish, rand.Text())
	body := harness.AdminClient{T: t, Host: host}.Do(http.MethodPost, "/tokens", request)
	var response struct{ Token string }
	proxytest.Must(t, json.Unmarshal(body, &response))
	return response.Token
}

// forEachKind runs test for all kinds at once, with the stream as each edge serves it. The tests mostly wait for
// media, so the limit of t.Parallel does not suit them.
func (c *cluster) forEachKind(t *testing.T, test func(*testing.T, []stream)) {
	var wg sync.WaitGroup
	for _, k := range c.kinds {
		wg.Go(func() {
			t.Run(k.name, func(t *testing.T) {
				var streams []stream
				token := newToken(t, c.edges[0], k.path(), false)
				for _, host := range c.edges {
					s := stream{kind: k, host: host, remote: c.remote, token: token}
					streams = append(streams, s)
				}
				test(t, streams)
			})
		})
	}
	wg.Wait()
}
