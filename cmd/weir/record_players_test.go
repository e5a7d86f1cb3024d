package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// TestRecordingThroughOutage: ffmpeg records while the source is away for three
// seconds. It is not disconnected, the recording plays, and its time never goes back.
func TestRecordingThroughOutage(t *testing.T) {
	need(t, "ffmpeg")
	t.Parallel()
	n, origin := startEdge(t)
	name := filepath.Join(t.TempDir(), "recording.mkv")
	ctx, cancel := context.WithTimeout(context.Background(), playersHave)
	defer cancel()
	r := record(t, ctx, "rtsp://"+n.front.RTSPAddr().String()+demoPath, name)
	before := r.reaches(t, 2*time.Second)
	outage(t, n, origin, 3*time.Second)
	after := r.reaches(t, before+2500*time.Millisecond)
	r.reaches(t, after+2*time.Second)
	r.end(t)
	if out, err := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-i", name, "-f", "null", "-").CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("the recording does not play: %v\n%s", err, out)
	}
	for _, stream := range []string{"v", "a"} {
		times := packetTimes(t, ctx, name, stream)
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

// An ffmpegRecording is ffmpeg that writes to a file.
type ffmpegRecording struct {
	cmd      *exec.Cmd
	keys     io.Writer
	progress *bufio.Scanner
	said     bytes.Buffer
}

func record(t testing.TB, ctx context.Context, url, name string) *ffmpegRecording {
	t.Helper()
	r := &ffmpegRecording{cmd: exec.CommandContext(ctx, "ffmpeg", "-v", "error", "-stats_period", "0.1", "-progress", "pipe:1", "-rtsp_transport", "tcp", "-i", url, "-c", "copy", name)}
	keys, err := r.cmd.StdinPipe()
	proxytest.Must(t, err)
	progress, err := r.cmd.StdoutPipe()
	proxytest.Must(t, err)
	r.keys, r.progress, r.cmd.Stderr = keys, bufio.NewScanner(progress), &r.said
	proxytest.Must(t, r.cmd.Start())
	return r
}

// reaches waits until so much is recorded, and returns how much it is.
func (r *ffmpegRecording) reaches(t testing.TB, want time.Duration) time.Duration {
	t.Helper()
	for r.progress.Scan() {
		var µs int64
		if n, _ := fmt.Sscanf(r.progress.Text(), "out_time_us=%d", &µs); n == 1 && time.Duration(µs)*time.Microsecond >= want {
			return time.Duration(µs) * time.Microsecond
		}
	}
	t.Fatalf("ffmpeg ends before it has recorded %v: %v\n%s", want, r.cmd.Wait(), r.said.String())
	return 0
}

// end ends the recording as a person would.
func (r *ffmpegRecording) end(t testing.TB) {
	t.Helper()
	_, err := io.WriteString(r.keys, "q")
	proxytest.Must(t, err)
	for r.progress.Scan() { // until it has closed it
	}
	if err := r.cmd.Wait(); err != nil || r.said.Len() > 0 {
		t.Errorf("ffmpeg records: %v\n%s", err, r.said.String())
	}
}

// packetTimes are those at which a stream of a file is decoded.
func packetTimes(t testing.TB, ctx context.Context, name, stream string) (times []time.Duration) {
	t.Helper()
	out, err := exec.CommandContext(ctx, "ffprobe", "-v", "error", "-select_streams", stream, "-show_entries", "packet=dts_time", "-of", "csv=p=0", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Fields(string(out)) {
		if s, err := strconv.ParseFloat(strings.Trim(line, ","), 64); err == nil {
			times = append(times, time.Duration(s*float64(time.Second)))
		}
	}
	if len(times) < 75 {
		t.Fatalf("%d packets in stream %s", len(times), stream)
	}
	return times
}
