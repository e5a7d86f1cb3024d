//go:build e2e

package media

import (
	"context"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// VLC plays live HLS, DASH and MPEG-TS, and a ladder. Debian builds it without RTSP.
func TestVLC(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	source := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.write-timeout", "1m", "-source", "/a="+source,
		"-source", "/b="+source, "-abr", "/ladder=/a,/b")
	for _, path := range []string{
		"a/index.m3u8", "a/plain.m3u8", "a/manifest.mpd", "a.ts", "ladder/index.m3u8", "ladder/manifest.mpd",
	} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			playVLC(t, "http://"+n.Front.HTTPAddr().String()+"/"+path)
		})
	}
}

// VLC opens /playlist.m3u with a password, and plays its entry with the token in it.
func TestVLCPlaysChannelList(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	proxytest.Must(t, err)
	list := "#EXTINF:-1,Clock\n" + edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-m3u", "/tv="+proxytest.File(t, "tv.m3u", []byte(list)),
		"-admission.users", proxytest.File(t, "users", append([]byte("anna:"), hash...)))
	playVLC(t, "http://anna:secret@"+n.Front.HTTPAddr().String()+"/playlist.m3u")
}

// playVLC plays url until 2 s of decoded video and audio have reached VLC's outputs. Remuxing would not show that VLC
// drops a track as late.
func playVLC(t testing.TB, url string) {
	t.Helper()
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(context.Background(), harness.PlayerTimeout)
	defer cancel()
	args := []string{
		"cvlc", "--quiet", "--vout=yuv", "--yuv-file=/dev/fd/3", "--aout=afile", "--audiofile-file=/dev/fd/4",
		"--audiofile-format=s16", "--no-audiofile-wav", url, "vlc://quit",
	}
	if os.Getuid() == 0 { // VLC refuses to run as root
		args = append([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env",
			"HOME=/nonexistent"}, args...)
	}
	vlc := exec.CommandContext(ctx, args[0], args[1:]...)
	video, audio := addPipe(t, vlc), addPipe(t, vlc)
	proxytest.Must(t, vlc.Start())
	for _, f := range vlc.ExtraFiles {
		f.Close()
	}
	var enough, drained sync.WaitGroup
	expect := func(kind string, r io.Reader, size int64) {
		if n, err := io.CopyN(io.Discard, r, size); err != nil {
			t.Errorf("VLC has played %d of %d bytes of %s: %v", n, size, kind, err)
		}
		drained.Go(func() { io.Copy(io.Discard, r) }) //nolint:errcheck // only keeps VLC from blocking
	}
	enough.Go(func() { expect("video", video, 50*640*360*3/2) })
	enough.Go(func() { expect("audio", audio, 2*48000*2*2) })
	enough.Wait()
	cancel()
	vlc.Wait() //nolint:errcheck // it was killed
	drained.Wait()
}

// addPipe gives a command its next file descriptor, which it can reopen as any user, and returns what it writes there.
func addPipe(t testing.TB, cmd *exec.Cmd) io.Reader {
	r, w, err := os.Pipe()
	proxytest.Must(t, err)
	t.Cleanup(func() { r.Close() })
	proxytest.Must(t, w.Chmod(0o622))
	cmd.ExtraFiles = append(cmd.ExtraFiles, w)
	return r
}
