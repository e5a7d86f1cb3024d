//go:build e2e

package media

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// A testOrigin is an RTSP server under real players: its URLs, and its view of the sessions.
type testOrigin struct {
	name      string
	url       string // rtsp://host:port
	live, vod string // paths
	seek      int    // a position in seconds where a keyframe and an audio frame coincide, so that servers agree on it
	pauseLoss uint64 // sequence numbers that the server itself may skip at each PAUSE
	stats     func() originStats
	players   atomic.Int32 // number that have played
}

// originStats counts an origin's sessions, connections and requests.
type originStats struct {
	Sessions    int            `json:"sessions"`    // currently open
	Connections int            `json:"connections"` // currently open
	Requests    map[string]int `json:"requests"`    // total, by method
}

// startOrigintest runs package origintest's server until the test ends.
func startOrigintest(t *testing.T) *testOrigin {
	t.Helper()
	o := edgetest.Origin(t, origintest.Options{UDP: true})
	return &testOrigin{name: "origintest", url: o.URL(), live: harness.LivePath, vod: "/vod/clip", seek: 3,
		stats: func() originStats {
			c := o.Counts()
			return originStats{Sessions: c.Playing, Connections: c.Open, Requests: c.Requests}
		}}
}

// startGstOrigin runs gst-rtsp-server, through the harness's gstorigin.py, until the test ends.
func startGstOrigin(t *testing.T) *testOrigin {
	t.Helper()
	harness.NeedGStreamer(t)
	harness.NeedPlayer(t, "ffmpeg")
	cmd := exec.Command(harness.Python, harness.Script("gstorigin.py"), longClip(t))
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	proxytest.Must(t, err)
	stdout, err := cmd.StdoutPipe()
	proxytest.Must(t, err)
	proxytest.Must(t, cmd.Start())
	t.Cleanup(func() { stopGst(t, cmd, stdin) })
	p := &gstProcess{stdin: stdin, stdout: bufio.NewScanner(stdout)}
	addr, err := p.line()
	proxytest.Must(t, err)
	return &testOrigin{name: "gst-rtsp-server", url: "rtsp://" + addr, live: "/live", vod: "/vod", seek: 16,
		pauseLoss: 1, // now and then on a busy machine, also with -direct
		stats: func() originStats {
			s, err := p.stats()
			if err != nil {
				t.Error(err)
			}
			return s
		}}
}

// stopGst closes the script's standard input and waits for it to exit.
func stopGst(t testing.TB, cmd *exec.Cmd, stdin io.Closer) {
	stdin.Close()
	//nolint:errcheck // Wait returns the result
	late := time.AfterFunc(proxytest.Timeout, func() { cmd.Process.Kill() })
	defer late.Stop()
	if err := cmd.Wait(); err != nil {
		t.Errorf("gstorigin.py: %v", err)
	}
}

// longClip loops origintest's clip to 24 s, so that a seek does not land near the end.
func longClip(t testing.TB) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "clip.mp4")
	out, err := exec.Command("ffmpeg", "-nostdin", "-v", "error", "-stream_loop", "2", "-i", harness.ClipPath(),
		"-c", "copy", "-movflags", "+faststart", file).CombinedOutput()
	if err != nil {
		t.Fatalf("ffmpeg: %v\n%s", err, out)
	}
	return file
}

// A gstProcess is a running gstorigin.py.
type gstProcess struct {
	mu     sync.Mutex // held across a request and its response
	stdin  io.Writer
	stdout *bufio.Scanner
}

func (p *gstProcess) stats() (s originStats, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := fmt.Fprintln(p.stdin); err != nil {
		return s, fmt.Errorf("query gstorigin.py: %w", err)
	}
	line, err := p.line()
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal([]byte(line), &s)
}

func (p *gstProcess) line() (string, error) {
	if !p.stdout.Scan() {
		return "", fmt.Errorf("gstorigin.py closed its output: %w", io.ErrUnexpectedEOF)
	}
	return p.stdout.Text(), nil
}
