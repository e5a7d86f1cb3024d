//go:build e2e

package browser

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// hls.js, ffmpeg and VLC start at a time to within one GOP, and play on across a gap after which the size has changed.
// TestPagePlaysThePast shows the same for the page.
func TestPlayersPlayThePast(t *testing.T) {
	needPast(t)
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	url, rtmp := startRecordingEdge(t, "-publish", "/tv/")
	const gop = 1.0 // half a segment
	encoder := publishClock(t, rtmp, 72, gop)
	awaitRecording(t, url, 1, 6)
	encoder.Kill()
	harness.SleepUntil(t.Context(), time.Now().Add(2*time.Second)) // the gap
	publishClock(t, rtmp, 144, gop)
	ranges := awaitRecording(t, url, 2, 5)
	at, until := ranges[0].Start+3.5, ranges[1].Start+1

	for name, play := range map[string]func(t *testing.T, url string, until float64) []float64{
		"hls.js": playWithHLSJS, "ffmpeg": playWithFFmpeg, "VLC": playWithVLC,
	} {
		for kind, duration := range map[string]string{
			"delayed": "", "unfinished": "&duration=500", "finished": fmt.Sprintf("&duration=%.1f", until+2-at),
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				shown := play(t, fmt.Sprintf("%sindex.m3u8?utc=%.1f%s", url, at, duration), until)
				if len(shown) == 0 || slices.Max(shown) < until {
					t.Fatalf("it ends before %.1f, after the frames of %.1f", until, shown)
				}
				t.Logf("the first frame is off by %+.1f s", shown[0]-at)
				if math.Abs(shown[0]-at) > gop {
					t.Error("want at most one GOP")
				}
			})
		}
	}
}

// playWithHLSJS returns the times in the frames of publishClock, up to the given one.
func playWithHLSJS(t *testing.T, url string, until float64) (shown []float64) {
	files := httptest.NewServer(playerFiles())
	t.Cleanup(files.Close)
	page := openTab(t, "about:blank")
	page.call("Page.enable", nil, new(any))
	page.call("Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": clockScript}, new(any))
	page.navigate(files.URL + "/past.html#" + url)
	page.waitUntil(fmt.Sprintf("shown.at(-1) >= %f", until))
	page.eval("shown", &shown)
	return shown
}

func playWithFFmpeg(t *testing.T, url string, until float64) []float64 {
	return decodeClock(t, url, nil, until)
}

// playWithVLC has VLC remux the stream, since it has no display.
func playWithVLC(t *testing.T, url string, until float64) []float64 {
	args := vlcCommand(url, "--sout", "#std{access=file,mux=ts,dst=-}")
	return decodeClock(t, "pipe:", outputOf(t, nil, args...), until)
}

func vlcCommand(url string, options ...string) []string {
	args := append([]string{"cvlc", "--quiet", url, "vlc://quit"}, options...)
	if os.Getuid() == 0 { // VLC refuses to run as root
		args = append([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env",
			"HOME=/nonexistent"}, args...)
	}
	return args
}

// decodeClock is like playWithHLSJS for an input of ffmpeg.
func decodeClock(t *testing.T, input string, stdin io.Reader, until float64) (shown []float64) {
	rows := outputOf(t, stdin, "ffmpeg", "-v", "error", "-analyzeduration", "1", "-threads", "1", "-i", input,
		"-vf", "scale=16:2:flags=area,format=gray", "-fps_mode", "passthrough", "-flush_packets", "1", "-f", "rawvideo", "-")
	for len(shown) == 0 || shown[len(shown)-1] < until {
		var frame [32]byte
		if _, err := io.ReadFull(rows, frame[:]); err != nil {
			break
		}
		latest, tenths := int64(10*unixNow())+10, int64(0)
		for i, pixel := range frame[:16] {
			tenths |= int64(pixel>>7) << i
		}
		shown = append(shown, float64(latest-(latest-tenths)%65536)/10)
	}
	return shown
}

// outputOf runs a program until the test ends, and returns its output.
func outputOf(t *testing.T, stdin io.Reader, args ...string) io.Reader {
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = stdin
	out, err := cmd.StdoutPipe()
	proxytest.Must(t, err)
	proxytest.Must(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		cmd.Wait() //nolint:errcheck // it was killed
	})
	return out
}
