package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
)

// playersHave is how long real players may take for seconds of pictures and sound.
const playersHave = 2 * proxytest.Patience

// playing are those who decode now. Real players lose what they come to too late, and each has to
// have its part of the machine.
var playing = make(chan struct{}, 3*runtime.NumCPU())

// takeSeat waits until another real player may play.
func takeSeat() (leave func()) {
	playing <- struct{}{}
	return func() { <-playing }
}

// TestPlayers plays live through a whole edge with the players that people use.
func TestPlayers(t *testing.T) {
	t.Parallel()
	n, _ := startEdge(t)
	url := "rtsp://" + n.front.RTSPAddr().String() + demoPath
	for _, transport := range []string{"tcp", "udp", "http"} {
		t.Run("ffmpeg/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return ffmpegPlays(t, url, transport) })
		})
		t.Run("gstreamer/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return gstreamer(t, url, transport, 75, 140, nil) })
		})
	}
}

// TestPlayerSurvivesOutage: the source is away for a second and a half, and
// GStreamer over UDP goes on as if nothing had been.
func TestPlayerSurvivesOutage(t *testing.T) {
	t.Parallel()
	proxytest.Retry(t, func(t testing.TB) error {
		n, origin := startEdge(t)
		url := "rtsp://" + n.front.RTSPAddr().String() + demoPath
		// It holds back 2 s: 50 of the pictures are from before.
		return gstreamer(t, url, "udp", 125, 230, func(shows func() int) {
			proxytest.WaitFor(t, "a second was shown", func() bool { return shows() >= 25 })
			outage(t, n, origin, 1500*time.Millisecond)
		})
	})
}

// outage kills the origin of a feed for a time, and waits until the feed goes on.
func outage(t testing.TB, n *node, origin *origintest.Origin, length time.Duration) {
	t.Helper()
	feed := func() splitter.FeedStatus {
		for _, p := range n.parts {
			if st, ok := p.Part.Status().(splitter.Status); ok && len(st.Feeds) == 1 {
				return st.Feeds[0]
			}
		}
		return splitter.FeedStatus{}
	}
	origin.Die()
	died := time.Now()
	proxytest.WaitFor(t, "outage", func() bool { return time.Since(died) > length })
	proxytest.Must(t, origin.Revive())
	proxytest.WaitFor(t, "feed up again", func() bool { return feed().State == "up" && feed().Pulls == 2 })
}

// startEdge runs an edge, with more flags, and its origin in this process until
// the test ends. Viewers who are slow on a busy machine stay.
func startEdge(t testing.TB, more ...string) (*node, *origintest.Origin) {
	t.Helper()
	origin := edgetest.Origin(t, origintest.Options{})
	return startNode(t, append([]string{"-splitter.lag", "1m", "-origin", origin.URL()}, more...)...), origin
}

// startNode runs a node for RTSP until the test ends, on free ports.
func startNode(t testing.TB, flags ...string) *node {
	t.Helper()
	ports := []string{"-rtsp", "127.0.0.1:0", "-splitter.udp", "127.0.0.1:0", "-http", "", "-admin", "127.0.0.1:0"}
	return runNode(t, proxytest.Logger(t), append(ports, flags...)...)
}

// runNode runs a node with these flags alone, in this process, until the test ends.
func runNode(t testing.TB, log *zap.Logger, flags ...string) *node {
	t.Helper()
	c := newConfig("weir")
	proxytest.Must(t, c.parse(flags))
	n, err := newNode(c, log, zap.NewAtomicLevelAt(log.Level()))
	proxytest.Must(t, err)
	proxytest.Background(t, func(ctx context.Context) error { return n.run(ctx, nil) })
	return n
}

// playersFrom are Debian's packages of real players.
const playersFrom = "ffmpeg gstreamer1.0-tools gstreamer1.0-plugins-good gstreamer1.0-plugins-bad gstreamer1.0-libav"

// gstElements looks for what gst-launch-1.0 plays with.
var gstElements = sync.OnceValue(func() (err error) {
	for _, element := range []string{"playbin", "rtspsrc", "rtph264depay", "rtpmp4gdepay", "h264parse", "avdec_h264", "avdec_aac"} {
		err = errors.Join(err, exec.Command("gst-inspect-1.0", "--exists", element).Run())
	}
	return err
})

// need is proxytest.Need for real players, with all that they play with.
func need(t testing.TB, program string) {
	t.Helper()
	proxytest.Need(t, program, playersFrom)
	if program == "gst-launch-1.0" && gstElements() != nil {
		proxytest.Missing(t, "a part of GStreamer", playersFrom)
	}
}

// ffmpegPlays decodes 3 s, and counts what it was.
func ffmpegPlays(t testing.TB, url, transport string) error {
	t.Helper()
	need(t, "ffmpeg")
	defer takeSeat()()
	ctx, cancel := context.WithTimeout(context.Background(), playersHave)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "warning", "-rtsp_transport", transport, "-i", url,
		"-t", "3", "-f", "framecrc", "-")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		return fmt.Errorf("ffmpeg: %v\n%s", err, stderr.String())
	}
	frames := decoded(out)
	if frames["0"] < 65 || frames["1"] < 125 {
		return fmt.Errorf("ffmpeg decoded %d pictures and %d pieces of sound of 3 s, want about 75 and 140", frames["0"], frames["1"])
	}
	return nil
}

// decoded counts frames by the number of their track, in what ffmpeg says of each.
func decoded(framecrc []byte) map[string]int {
	frames := map[string]int{}
	for line := range strings.Lines(string(framecrc)) {
		track, _, _ := strings.Cut(line, ",")
		frames[track]++
	}
	return frames
}

// gstreamer decodes and presents in time until it has shown that many pictures and
// pieces of sound; meanwhile runs beside it, and can ask how many pictures it has shown.
func gstreamer(t testing.TB, url, transport string, pictures, sounds int, meanwhile func(shows func() int)) error {
	t.Helper()
	need(t, "gst-launch-1.0")
	defer takeSeat()()
	ctx, cancel := context.WithTimeout(context.Background(), playersHave)
	defer cancel()
	// playbin links what rtspsrc brings as it comes; gst-launch's own linking of two
	// branches loses a race now and then. rtspt, rtspu and rtsph name the transport.
	cmd := exec.CommandContext(ctx, "gst-launch-1.0", "-v", "playbin",
		"uri="+strings.Replace(url, "rtsp:", "rtsp"+transport[:1]+":", 1),
		"video-sink=fakesink name=video sync=true silent=false", "audio-sink=fakesink name=audio sync=true silent=false")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = proxytest.Patience
	out := &shown{wantPictures: pictures, wantSounds: sounds, enough: cancel}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if meanwhile != nil {
		meanwhile(out.count)
	}
	if err := cmd.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("gst-launch-1.0: %v", err)
	}
	text := out.text.String()
	if m := regexp.MustCompile(`(?m)^(ERROR|WARNING).*`).FindString(text); m != "" {
		return fmt.Errorf("gst-launch-1.0: %s\n%s", m, tail(text))
	}
	if out.pictures < pictures || out.sounds < sounds {
		return fmt.Errorf("%d pictures and %d pieces of sound, want %d and %d:\n%s", out.pictures, out.sounds, pictures, sounds, tail(shownLine.ReplaceAllString(text, "")))
	}
	return nil
}

// What GStreamer says of each.
const (
	shownPicture = "GstFakeSink:video: last-message = chain"
	shownSound   = "GstFakeSink:audio: last-message = chain"
)

var shownLine = regexp.MustCompile(`.*last-message = chain.*\n`)

// shown is what a player says, until it has shown enough.
type shown struct {
	wantPictures, wantSounds int
	enough                   func()

	mu               sync.Mutex
	text             bytes.Buffer
	counted          int // bytes of text, in whole lines
	pictures, sounds int
}

// count returns the pictures so far.
func (s *shown) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pictures
}

func (s *shown) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(b)
	lines := s.text.Bytes()[s.counted:]
	lines = lines[:bytes.LastIndexByte(lines, '\n')+1]
	s.counted += len(lines)
	s.pictures += bytes.Count(lines, []byte(shownPicture))
	s.sounds += bytes.Count(lines, []byte(shownSound))
	if s.pictures >= s.wantPictures && s.sounds >= s.wantSounds || s.lacksTrack() {
		s.enough()
	}
	return len(b), nil
}

// lacksTrack reports whether one track has played for long without the other. On a busy machine playbin
// may begin with one, and take the other some seconds later or never.
func (s *shown) lacksTrack() bool {
	return s.pictures == 0 && s.sounds > 5*s.wantSounds || s.sounds == 0 && s.pictures > 5*s.wantPictures
}

func tail(s string) string { return s[max(0, len(s)-2000):] }
