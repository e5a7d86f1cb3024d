//go:build e2e

package media

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// ffmpeg plays progressive MPEG-TS and MP3 through a 3 s outage of the camera and the radio station.
func TestProgressiveSurvivesOutage(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	var away atomic.Bool
	station := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if away.Load() {
			panic(http.ErrAbortHandler)
		}
		harness.ServeSilentRadio(w, r)
	}))
	t.Cleanup(station.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", camera.URL(), "-source",
		"/radio/one="+station.URL)
	var players []*proxytest.Process
	for _, path := range []string{harness.LivePath + ".ts", "/radio/one.mp3"} {
		players = append(players, proxytest.Start(t,
			exec.Command("ffmpeg", "-nostdin", "-v", "warning", "-analyzeduration", "500000", "-probesize", "50000",
				"-i", "http://"+n.Front.HTTPAddr().String()+path, "-flush_packets", "1", "-f", "framecrc", "-")))
	}
	more := func(what string) {
		for _, p := range players {
			before := strings.Count(p.Output(), "\n")
			proxytest.WaitFor(t, what, func() bool {
				return p.HasExited() || strings.Count(p.Output(), "\n") > before+50
			})
		}
	}
	more("ffmpeg plays")
	away.Store(true)
	station.CloseClientConnections()
	camera.Die()
	died := time.Now()
	proxytest.WaitFor(t, "outage", func() bool { return time.Since(died) > 3*time.Second })
	away.Store(false)
	proxytest.Must(t, camera.Revive())
	more("ffmpeg plays on")
	for _, p := range players {
		if output := regexp.MustCompile(`(?m)^\[.*`).FindString(p.Output()); p.HasExited() || output != "" {
			t.Errorf("%v: ended: %v, %s", p.Cmd.Args, p.HasExited(), output)
		}
	}
}

// ffmpeg records through a 3 s outage of the origin. It stays connected, the file plays, and its timestamps are
// monotonic.
func TestRecordingSurvivesOutage(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	n, origin := harness.StartEdge(t)
	name := filepath.Join(t.TempDir(), "recording.mkv")
	ctx, cancel := context.WithTimeout(context.Background(), harness.PlayerTimeout)
	defer cancel()
	r := record(t, ctx, "rtsp://"+n.Front.RTSPAddr().String()+harness.LivePath, name)
	before := r.waitForDuration(t, 2*time.Second)
	interruptOrigin(t, n, origin, 3*time.Second)
	after := r.waitForDuration(t, before+2500*time.Millisecond)
	r.waitForDuration(t, after+2*time.Second)
	r.end(t)
	if out, err := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-i", name, "-f", "null",
		"-").CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("the recording does not play: %v\n%s", err, out)
	}
	for _, stream := range []string{"v", "a"} {
		times := harness.PacketTimes(t, ctx, name, stream)
		for i := range times[1:] {
			if times[i+1] < times[i] {
				t.Errorf("stream %s goes back from %v to %v", stream, times[i], times[i+1])
			}
		}
		if last := times[len(times)-1]; last < after+time.Second {
			t.Errorf("stream %s ends after %v, want more than a second after %v", stream, last, after)
		}
	}
}

// An ffmpegRecording is an ffmpeg process that records to a file and reports its progress.
type ffmpegRecording struct {
	cmd      *exec.Cmd
	stdin    io.Writer
	progress *bufio.Scanner
	stderr   bytes.Buffer
}

func record(t testing.TB, ctx context.Context, url, name string) *ffmpegRecording {
	t.Helper()
	r := &ffmpegRecording{cmd: exec.CommandContext(ctx, "ffmpeg", "-v", "error", "-stats_period", "0.1", "-progress",
		"pipe:1", "-rtsp_transport", "tcp", "-i", url, "-c", "copy", name)}
	keys, err := r.cmd.StdinPipe()
	proxytest.Must(t, err)
	progress, err := r.cmd.StdoutPipe()
	proxytest.Must(t, err)
	r.stdin, r.progress, r.cmd.Stderr = keys, bufio.NewScanner(progress), &r.stderr
	proxytest.Must(t, r.cmd.Start())
	return r
}

// waitForDuration waits until at least want is recorded, and returns the recorded duration.
func (r *ffmpegRecording) waitForDuration(t testing.TB, want time.Duration) time.Duration {
	t.Helper()
	for r.progress.Scan() {
		var µs int64
		if n, _ := fmt.Sscanf(r.progress.Text(), "out_time_us=%d", &µs); n == 1 &&
			time.Duration(µs)*time.Microsecond >= want {
			return time.Duration(µs) * time.Microsecond
		}
	}
	t.Fatalf("ffmpeg exited before it had recorded %v: %v\n%s", want, r.cmd.Wait(), r.stderr.String())
	return 0
}

// end stops the recording cleanly with the q key.
func (r *ffmpegRecording) end(t testing.TB) {
	t.Helper()
	_, err := io.WriteString(r.stdin, "q")
	proxytest.Must(t, err)
	for r.progress.Scan() { // until ffmpeg closes the pipe
	}
	if err := r.cmd.Wait(); err != nil || r.stderr.Len() > 0 {
		t.Errorf("ffmpeg records: %v\n%s", err, r.stderr.String())
	}
}
