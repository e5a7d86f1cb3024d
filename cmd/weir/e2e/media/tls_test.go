//go:build e2e

package media

import (
	"crypto/tls"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// ffmpeg plays over RTSPS, and every URL in the edge's responses uses the rtsps scheme.
func TestRTSPS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	proxytest.Must(t, harness.WriteKeyPair(dir, "edge"))
	n, _ := harness.StartEdge(t, "-rtsps", "127.0.0.1:0", "-tls.cert", filepath.Join(dir, "cert.pem"), "-tls.key",
		filepath.Join(dir, "key.pem"))
	addr := n.Front.RTSPSAddr().String()
	t.Run("ffmpeg", func(t *testing.T) {
		t.Parallel()
		proxytest.Must(t, harness.PlayFFmpeg(t, "rtsps://"+addr+harness.LivePath, "tcp"))
	})
	t.Run("signalling", func(t *testing.T) {
		t.Parallel()
		checkRTSPSSignaling(t, addr)
	})
}

// checkRTSPSSignaling checks the headers of an RTSPS session.
func checkRTSPSSignaling(t testing.TB, addr string) {
	c, err := tls.Dial("tcp", addr, harness.InsecureTLS())
	proxytest.Must(t, err)
	url := "rtsps://" + addr + harness.LivePath
	p := proxytest.NewPlayer(t, c, url)
	if got := p.Request(200, "DESCRIBE", "").Header.Get("Content-Base"); got != url+"/" {
		t.Errorf("Content-Base %s, want %s/", got, url)
	}
	// UDP media would be unencrypted
	p.Request(461, "SETUP", "/trackID=0", "Transport", "RTP/AVP;unicast;client_port=50000-50001")
	setup := p.SaveSession(p.Request(200, "SETUP", "/trackID=0", "Transport", proxytest.OverTCP)).Header
	if got := setup.Get("Transport"); !strings.HasPrefix(got, "RTP/AVP/TCP;unicast;interleaved=0-1;ssrc=") {
		t.Errorf("Transport %s", got)
	}
	if got := p.Request(200, "PLAY", "/").Header.Get("RTP-Info"); !strings.HasPrefix(got, "url="+url+"/trackID=0") {
		t.Errorf("RTP-Info %s", got)
	}
	p.Frame()
}
