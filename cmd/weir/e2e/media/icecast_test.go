//go:build e2e

package media

import (
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// icecastEncoder returns an ffmpeg that sends MP3 through an edge, with SOURCE if legacy is 1 and otherwise with PUT.
func icecastEncoder(t *testing.T, mode, origin, password, mount, legacy string) *exec.Cmd {
	n := harness.StartNode(t, "-mode", mode, "-origin", "http://"+origin, "-origin.health-interval=0", "-http=127.0.0.1:0",
		"-log.access", filepath.Join(t.TempDir(), "access.log"))
	return exec.Command("ffmpeg", "-v", "error", "-re", "-f", "lavfi", "-i", "sine", "-b:a", "320k",
		"-content_type", "audio/mpeg", "-legacy_icecast", legacy, "-password", password, "-f", "mp3",
		"icecast://"+n.Front.HTTPAddr().String()+mount)
}

func TestIcecastEncoderThroughEdge(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "icecast2", "icecast2")
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	origin := proxytest.ClosedAddr(t)
	proxytest.Start(t, exec.Command("icecast2", "-c", harness.IcecastConfig(t, origin)))
	proxytest.WaitFor(t, "Icecast listens", func() bool { return harness.Connect(origin) == nil })
	for _, mode := range []string{"passthrough", "cache", "splitter,cache,passthrough"} {
		for _, legacy := range []string{"0", "1"} {
			mount := "/" + mode + legacy + ".mp3"
			encoder := proxytest.Start(t, icecastEncoder(t, mode, origin, harness.IcecastPassword, mount, legacy))
			var res *http.Response
			proxytest.WaitFor(t, mount+" is on the air", func() bool {
				var err error
				if res, err = http.Get("http://" + origin + mount); err == nil && res.StatusCode != http.StatusOK {
					res.Body.Close()
				}
				return err == nil && res.StatusCode == http.StatusOK
			})
			defer res.Body.Close()
			_, err := io.CopyN(io.Discard, res.Body, 16<<10)
			proxytest.Must(t, err)
			encoder.Kill()
			proxytest.ReadAll(t, res.Body) // the mount ends with the encoder
		}
	}
	for mode, want := range map[string]string{"splitter": "404", "passthrough": "401", "cache": "401"} {
		out, _ := icecastEncoder(t, mode, origin, "wrong", "/refused.mp3", "0").CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Errorf("-mode %s: want %s, but ffmpeg says %s", mode, want, out)
		}
	}
}

// A mount works through the edge wherever it is. Here, each has come directly to one of two origins.
func TestIcecastMountsAtTwoOrigins(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "icecast2", "icecast2")
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	login := "source:" + url.PathEscape(harness.IcecastPassword) + "@"
	encode := func(to string) *proxytest.Process {
		return proxytest.Start(t, exec.Command("ffmpeg", "-v", "error", "-re", "-f", "lavfi", "-i", "sine",
			"-b:a", "320k", "-content_type", "audio/mpeg", "-f", "mp3", "-password", harness.IcecastPassword,
			"icecast://"+to))
	}
	await := func(url, text string) {
		t.Helper()
		proxytest.WaitFor(t, url+" has "+text, func() bool {
			ok, _ := harness.ResponseContains("http://"+url, "200", text)
			return ok
		})
	}
	flags, mounts := []string{"-mode", "splitter,cache,passthrough", "-http=127.0.0.1:0"}, []string{"/a", "/b"}
	for _, mount := range mounts {
		origin := proxytest.ClosedAddr(t)
		proxytest.Start(t, exec.Command("icecast2", "-c", harness.IcecastConfig(t, origin)))
		await(origin+"/status-json.xsl", "icestats")
		encode(origin + mount)
		await(origin+"/status-json.xsl", origin+mount)
		flags = append(flags, "-origin", "http://"+origin)
	}
	edge := harness.StartNode(t, flags...).Front.HTTPAddr().String()
	for _, mount := range slices.Repeat(mounts, 4) {
		if rival := encode(edge + mount); rival.Wait() == nil || !strings.Contains(rival.Output(), "403") {
			t.Fatalf("a second encoder of %s: %s", mount, rival.Output())
		}
		for page, want := range map[string]string{
			mount + ".m3u": edge + mount, mount + ".xspf": edge + mount, "/status-json.xsl": edge + mount,
			"/admin/metadata?mode=updinfo&song=x&mount=" + mount: "successful",
		} {
			if ok, got := harness.ResponseContains("http://"+login+edge+page, "200", want); !ok {
				t.Errorf("%s lacks %s: %s", page, want, got)
			}
		}
		res, err := http.Get("http://" + edge + mount)
		proxytest.Must(t, err)
		defer res.Body.Close()
		go io.Copy(io.Discard, res.Body) //nolint:errcheck // until it is closed
	}
	await(login+edge+"/admin/listclients?mount=/a", "<Listeners>1<")
	await(edge+"/status-json.xsl?mount=/a", `"listeners":4`)
}
