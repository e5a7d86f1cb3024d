//go:build e2e

package media

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// gopSeconds is the origins' longest keyframe interval.
const gopSeconds = 1.0 // in seconds

// Real players play live and VOD streams, with pauses and seeks, through a passthrough edge, from origintest and from
// gst-rtsp-server. No session may remain at the origin afterwards.
func TestRelayPlayers(t *testing.T) {
	t.Parallel()
	f := func(name string, make func(*testing.T) *testOrigin) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := make(t)
			url := o.url
			if !*harness.Direct {
				url = "rtsp://" + harness.StartNode(t, "-mode", "passthrough", "-passthrough.write-timeout", "1m",
					"-passthrough.timeout", "1m", "-origin.timeout", "1m", "-origin", o.url).Front.RTSPAddr().String()
			}
			t.Run("players", func(t *testing.T) { playAll(t, o, url) })
			wantNoSessions(t, o)
		})
	}
	f("origintest", startOrigintest)
	f("gst-rtsp-server", startGstOrigin)
}

// playAll runs every player over TCP and UDP.
func playAll(t *testing.T, o *testOrigin, url string) {
	f := func(name string, play func(t *testing.T, transport string)) {
		for _, transport := range []string{"tcp", "udp"} {
			t.Run(name+"/"+transport, func(t *testing.T) {
				t.Parallel()
				play(t, transport)
				o.players.Add(1) // not reached if the subtest was skipped
			})
		}
	}
	f("ffmpeg/live", func(t *testing.T, transport string) { ffmpegLive(t, url+o.live, transport) })
	f("ffmpeg/seek", func(t *testing.T, transport string) { ffmpegSeeks(t, url+o.vod, transport, o.seek) })
	f("gstreamer/live", func(t *testing.T, transport string) { gstLive(t, url+o.live, transport) })
	f("gstreamer/seek", func(t *testing.T, transport string) { gstSeeks(t, url+o.vod, transport, o.seek) })
	f("viewer/seek", func(t *testing.T, transport string) {
		proxytest.Must(t, viewerSeeks(t, url+o.vod, transport, o))
	})
}

// wantNoSessions checks that the origin got a TEARDOWN for every player, whether or not the player sent one to the
// edge.
func wantNoSessions(t testing.TB, o *testOrigin) {
	t.Helper()
	if t.Failed() {
		return // a failed player may have left in any state
	}
	// A UDP session lingers for a minute if its player disconnected while paused.
	left := func() bool { s := o.stats(); return s.Sessions > 0 || s.Connections > 0 }
	for began := time.Now(); left() && time.Since(began) < proxytest.Timeout; {
		<-time.After(20 * time.Millisecond)
	}
	proxytest.WaitFor(t, o.name+" has no session and no connection left", func() bool { return !left() })
	if s, n := o.stats(), int(o.players.Load()); s.Requests["PLAY"] < n || s.Requests["TEARDOWN"] < n {
		t.Errorf("%s got the requests %v from %d players", o.name, s.Requests, n)
	}
}

// ffmpegLive decodes 3 s of a live stream, starting at a keyframe.
func ffmpegLive(t testing.TB, url, transport string) {
	t.Helper()
	f := framecrc(t, "-rtsp_transport", transport, "-i", url, "-t", "3")
	if f.warnings != "" {
		t.Fatalf("ffmpeg: %s", f.warnings)
	}
	if v, a := len(f.pts[0]), len(f.pts[1]); v < 75-25*gopSeconds-4 || a < 133 {
		t.Fatalf("ffmpeg decoded %d video and %d audio frames in 3 s, want 75 minus at most a GOP, and 140",
			v, a)
	}
}

// ffmpegSeeks decodes 1.5 s from the position to. ffmpeg first plays from the start to probe the stream, and then seeks
// with PAUSE and PLAY.
func ffmpegSeeks(t testing.TB, url, transport string, to int) {
	t.Helper()
	from, end := float64(to), float64(to)+1.5
	// Without -noaccurate_seek, ffmpeg would discard early frames and hide a server that does not seek.
	f := framecrc(t, "-noaccurate_seek", "-ss", strconv.Itoa(to), "-rtsp_transport", transport, "-i", url, "-copyts",
		"-to", fmt.Sprint(end))
	// Over UDP, ffmpeg reorders packets from before and after the seek in one queue, and warns of gaps even without an
	// edge.
	if f.warnings != "" && transport == "tcp" {
		t.Fatalf("ffmpeg: %s", f.warnings)
	}
	inside := slices.DeleteFunc(slices.Clone(f.pts[0]), func(at float64) bool { return at < from-0.001 || at > end })
	// The first frame after the seek has no PTS of its own.
	if len(inside) < 33 || len(f.pts[0])-len(inside) > 2 || len(f.pts[1]) < 63 {
		t.Fatalf("ffmpeg decoded %d video frames from %v s to %v s, %d others, and %d audio frames; want "+
			"37, at most 2, and 70",
			len(inside), from, end, len(f.pts[0])-len(inside), len(f.pts[1]))
	}
}

// decodedFrames is the result of an ffmpeg run.
type decodedFrames struct {
	pts      map[int][]float64 // seconds, by stream index
	warnings string
}

// framecrc decodes with ffmpeg and returns the time of each frame.
func framecrc(t testing.TB, args ...string) decodedFrames {
	t.Helper()
	harness.NeedPlayer(t, "ffmpeg")
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ffmpeg",
		slices.Concat([]string{"-nostdin", "-v", "warning"}, args, []string{"-f", "framecrc", "-"})...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("ffmpeg: %v\n%s", err, harness.Tail(stderr.String()))
	}
	f := decodedFrames{pts: map[int][]float64{}, warnings: harness.Tail(stderr.String())}
	tick := map[int]float64{} // seconds, by stream index
	for line := range strings.Lines(string(out)) {
		var stream, timestamp, num, den int
		if n, _ := fmt.Sscanf(line, "#tb %d: %d/%d", &stream, &num, &den); n == 3 {
			tick[stream] = float64(num) / float64(den)
		}
		if n, _ := fmt.Sscanf(line, "%d, %d,", &stream, &timestamp); n == 2 {
			f.pts[stream] = append(f.pts[stream], float64(timestamp)*tick[stream])
		}
	}
	return f
}

// A gstPlay is gstplayer.py's report of one play step.
type gstPlay struct {
	First, Last float64 // positions of the first and last frame, in seconds
	Gap         float64 // longest time between two frames, in seconds
	Lost        int     // RTP packets lost so far
	Luma        float64 // mean luma of the first pixels of the last frame
}

// gstSteps runs gstplayer.py with steps such as "play=2" and "seek=40".
func gstSteps(t testing.TB, url, transport string, steps ...string) []gstPlay {
	t.Helper()
	harness.NeedGStreamer(t)
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	uri := strings.Replace(url, "rtsp:", "rtsp"+transport[:1]+":", 1)
	cmd := exec.CommandContext(ctx, harness.Python, append([]string{harness.Script("gstplayer.py"), uri}, steps...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("gstplayer.py: %v\n%s%s", err, out, harness.Tail(stderr.String()))
	}
	var plays []gstPlay
	if err := json.Unmarshal(out, &plays); err != nil {
		t.Fatalf("gstplayer.py: %v in %s", err, out)
	}
	return plays
}

// gstLive plays a live stream with GStreamer, pauses and resumes.
func gstLive(t testing.TB, url, transport string) {
	p := gstSteps(t, url, transport, "play=2", "pause=1", "play=1")
	if p[0].Lost > 0 || p[0].Gap > 0.2 {
		t.Errorf("2 s: %+v, want no gap", p[0])
	}
}

// gstSeeks plays a VOD asset with GStreamer, pauses, resumes, and seeks while playing. Over UDP, the jitter buffer of
// GStreamer 1.22 counts the sequence numbers that a seek skips as lost, even without an edge.
func gstSeeks(t testing.TB, url, transport string, to int) {
	p := gstSteps(t, url, transport, "play=0.5", "pause=1", "play=0.5", "seek="+strconv.Itoa(to), "play=0.5")
	f := func(what string, p gstPlay, from, within float64) {
		hasLoss := p.Lost > 0 && (transport == "tcp" || what != "after a seek")
		if math.Abs(p.First-from) > within || p.Gap > 0.1 || hasLoss {
			t.Errorf("half a second %s: %+v, want that it begins within %v s of %.3f s, and no gap", what,
				p, within, from)
		}
	}
	f("from the begin", p[0], 0, 0.1)
	f("after a pause", p[1], p[0].Last, 0.1)
	f("after a seek", p[2], float64(to), gopSeconds)
}
