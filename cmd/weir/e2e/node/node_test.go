//go:build e2e

package node

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// An edge with only multicast groups or VOD assets is ready without an origin.
func TestReadyWithoutOrigin(t *testing.T) {
	f := func(flags ...string) {
		t.Helper()
		for _, p := range harness.StartNode(t, append(flags, "-splitter.udp", "")...).Parts {
			if err := p.Part.Ready(); err != nil {
				t.Errorf("%q: %s: %v", flags, p.Name, err)
			}
		}
	}
	f("-udpxy", "239.1.0.0/16")
	f("-vod", "/movie=http://127.0.0.1:1/movie.mp4")
}

// The access log has a line for an RTSP session, with its byte count, and one for a 404. Tokens are not logged.
func TestAccessLog(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "access.log")
	origin := edgetest.Origin(t, origintest.Options{})
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-origin", origin.URL(), "-log.access", file)
	w, err := edgetest.Open(rtspclient.Options{
		URL: "rtsp://" + n.Front.RTSPAddr().String() + "/live/clock?token=s3cr", Transport: "tcp",
	})
	proxytest.Must(t, err)
	edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 10)
	w.Leave()
	res, err := http.Get("http://" + n.Front.HTTPAddr().String() + "/nothing?token=s3cr")
	proxytest.Must(t, err)
	res.Body.Close()
	for _, form := range []string{
		`"viewer":"127\.0\.0\.1:\d+","protocol":"RTSP/1\.0","method":"PLAY",` +
			`"path":"/live/clock","status":200,"bytes":[1-9]\d+,`,
		`"protocol":"HTTP/1\.1","method":"GET","path":"/nothing","status":404,`,
	} {
		proxytest.WaitFor(t, "a line like "+form, func() bool {
			text, _ := os.ReadFile(file)
			return regexp.MustCompile(form).Match(text)
		})
	}
	if text, _ := os.ReadFile(file); regexp.MustCompile("s3cr").Match(text) {
		t.Errorf("a secret was logged:\n%s", text)
	}
}
