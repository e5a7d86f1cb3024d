//go:build e2e

package media

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// VLC plays live HLS, DASH and MPEG-TS. Debian builds it without RTSP.
func TestVLC(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	harness.NeedPlayer(t, "ffmpeg")
	n, _ := harness.StartEdge(t, "-http", "127.0.0.1:0")
	for _, below := range []string{"/index.m3u8", "/plain.m3u8", "/manifest.mpd", ".ts"} {
		t.Run(below[1:], func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, playVLC(t, "http://"+n.Front.HTTPAddr().String()+harness.LivePath+below))
		})
	}
}

// VLC opens /playlist.m3u with a password, and plays its entry with the token in it.
func TestVLCPlaysChannelList(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	harness.NeedPlayer(t, "ffmpeg")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	list := "#EXTINF:-1,Clock\n" + edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-m3u", "/tv="+proxytest.File(t, "tv.m3u", []byte(list)),
		"-admission.users", proxytest.File(t, "users", append([]byte("anna:"), hash...)))
	proxytest.Must(t, playVLC(t, "http://anna:secret@"+n.Front.HTTPAddr().String()+"/playlist.m3u"))
}

// playVLC remuxes url with VLC and decodes 2 s of the result with ffmpeg. It returns the players' failure.
func playVLC(t testing.TB, url string) error {
	t.Helper()
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(context.Background(), harness.PlayerTimeout)
	defer cancel()
	args := []string{"cvlc", "--quiet", url, "--sout", "#std{access=file,mux=ts,dst=-}", "vlc://quit"}
	if os.Getuid() == 0 { // VLC refuses to run as root
		args = append([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env",
			"HOME=/nonexistent"}, args...)
	}
	vlc := exec.CommandContext(ctx, args[0], args[1:]...)
	out, err := vlc.StdoutPipe()
	proxytest.Must(t, err)
	proxytest.Must(t, vlc.Start())
	ffmpeg := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-i", "pipe:", "-t", "2", "-f",
		"framecrc", "-")
	ffmpeg.Stdin = out
	text, err := ffmpeg.Output()
	cancel()
	vlc.Wait() //nolint:errcheck // it was killed
	if frames := harness.CountFrames(text); err != nil || frames["0"] < 40 || frames["1"] < 80 {
		return fmt.Errorf("VLC gives on %d and %d frames of 2 s: %v", frames["0"], frames["1"], err)
	}
	return nil
}
