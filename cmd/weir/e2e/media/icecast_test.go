//go:build e2e

package media

import (
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// icecastEncoder returns an ffmpeg that sends MP3 through an edge, with SOURCE if legacy is 1 and otherwise with PUT.
func icecastEncoder(t *testing.T, mode, origin, password, mount, legacy string) *exec.Cmd {
	n := harness.StartNode(t, "-mode", mode, "-origin", "http://"+origin, "-origin.check=0", "-http=127.0.0.1:0",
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
