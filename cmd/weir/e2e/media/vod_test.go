package media

import (
	"context"
	"fmt"
	"math"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// One frame of the film, in seconds, and a little for what its encoder has changed.
const frameDuration = 0.045

// tellingFilm is an origin with a minute of film that becomes brighter: its luma is four times the second that it shows.
func lumaClockOrigin(t testing.TB) (url string) {
	t.Helper()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i", "color=black:s=96x32:r=25:d=60,format=yuv420p,geq=lum='floor(4*T+(X+0.5)/96)':cb=128:cr=128",
		"-f", "lavfi", "-i", "sine=r=48000:d=60", "-c:v", "libx264", "-preset", "ultrafast", "-qp", "4", "-bf", "2", "-g", "25", "-c:a", "aac", "film.mp4")
	harness.RunFFmpeg(t, dir, "-i", "film.mp4", "-c", "copy", "film.ts")
	harness.RunFFmpeg(t, dir, "-i", "film.mp4", "-c", "copy", "-hls_playlist_type", "vod", "film.m3u8")
	return harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir}).URL + "/film.mp4"
}

// TestFilmsOverRTSP: real players go to a place in a film, and show each picture at its time: on demand at that place, and near on
// demand at that of the closest channel.
func TestVODSeeksOverRTSP(t *testing.T) {
	proxytest.Slow(t)
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	origin := lumaClockOrigin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.lag", "1m", "-splitter.title", "/film="+origin, "-splitter.title", "/near="+origin+"#mode=near,every=15s",
		"-splitter.title", "/packaged="+strings.Replace(origin, ".mp4", ".m3u8", 1), "-splitter.title", "/recorded="+strings.Replace(origin, ".mp4", ".ts", 1))
	url := "rtsp://" + n.Front.RTSPAddr().String()
	second := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.lag", "1m", "-splitter.title", "/film="+url+"/film", "-splitter.title", "/near="+url+"/film#mode=near,every=15s")
	again := "rtsp://" + second.Front.RTSPAddr().String() // what the first node plays, it plays to all its viewers
	for path, within := range map[string]float64{"/film": 1.1, "/near": 16} {
		for _, transport := range []string{"tcp", "udp"} {
			t.Run("ffmpeg"+path+"/"+transport, func(t *testing.T) {
				t.Parallel()
				proxytest.Retry(t, func(t testing.TB) error { return checkSeekFFmpeg(t, url+path, transport, within) })
			})
			t.Run("gstreamer"+path+"/"+transport, func(t *testing.T) {
				t.Parallel()
				proxytest.Retry(t, func(t testing.TB) error { return checkSeekGStreamer(t, url+path, transport, within) })
			})
		}
		t.Run("ffmpeg/recording"+path, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return checkSeekFFmpeg(t, again+path, "tcp", within) })
		})
		t.Run("gstreamer/recording"+path, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return checkSeekGStreamer(t, again+path, "udp", within) })
		})

	}
	for _, path := range []string{"/packaged", "/recorded"} {
		t.Run("ffmpeg"+path, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return checkSeekFFmpeg(t, url+path, "tcp", 1.1) })
		})
	}
	t.Run("browsers", func(t *testing.T) { // a channel is a live stream, with all that these have
		t.Parallel()
		for _, name := range []string{"live.mp4", "index.m3u8"} {
			f := framecrc(t, "-i", "http://"+n.Front.HTTPAddr().String()+"/near/near/1/"+name, "-t", "2")
			if len(f.pts[0]) < 45 || len(f.pts[1]) < 85 {
				t.Errorf("%s has %d pictures and %d pieces of sound in 2 s", name, len(f.pts[0]), len(f.pts[1]))
			}
		}
	})
	t.Run("end", func(t *testing.T) {
		t.Parallel()
		f := framecrc(t, "-rtsp_transport", "tcp", "-noaccurate_seek", "-ss", "58", "-i", url+"/film", "-copyts")
		if last := f.pts[0][len(f.pts[0])-1]; math.Abs(last-59.96) > frameDuration {
			t.Errorf("the last picture is that of %.3f s", last)
		}
	})
}

var lumaPattern = regexp.MustCompile(`pts_time:([0-9.]+)\s+lavfi.signalstats.YAVG=([0-9.]+)`)

// ffmpegTells seeks to second 40, and compares when pictures are shown with what they show.
func checkSeekFFmpeg(t testing.TB, url, transport string, within float64) error {
	t.Helper()
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-rtsp_transport", transport, "-seek_timestamp", "1", "-noaccurate_seek", "-ss", "40", "-i", url,
		"-copyts", "-an", "-frames:v", "100", "-vf", "signalstats,metadata=print:key=lavfi.signalstats.YAVG:file=-", "-f", "null", "-").Output()
	if err != nil {
		return fmt.Errorf("ffmpeg: %w", err)
	}
	right, wrong := 0, ""
	for _, m := range lumaPattern.FindAllSubmatch(out, -1) {
		at, _ := strconv.ParseFloat(string(m[1]), 64)
		luma, _ := strconv.ParseFloat(string(m[2]), 64)
		if math.Abs(at-luma/4) < frameDuration && math.Abs(at-40) < within+2 {
			right++
		} else {
			wrong += fmt.Sprintf(" %.3f at %.3f", luma/4, at)
		}
	}
	if right < 70 { // up to 25 are what a channel has shown since its last key frame; over UDP some may be from before the seek
		return fmt.Errorf("%d of 100 pictures are right, and wrong are:%s", right, wrong)
	}
	return nil
}

// gstTells plays, seeks, pauses and plays on, and compares likewise. What is shown first after the pause has come before: GStreamer keeps 2 s.
func checkSeekGStreamer(t testing.TB, url, transport string, within float64) error {
	plays, err := gstSteps(t, url, transport, "play=0.3", "seek=40", "play=0.3", "pause=0.5", "play=2.5")
	if err != nil {
		return err
	}
	off := frameDuration
	if !*harness.Strict {
		off = 0.3 // its clock follows when packets come, and a busy machine sends some late
	}
	for i, p := range plays {
		if math.Abs(p.Last-p.Luma/4) > off {
			return fmt.Errorf("time %d of playing: what belongs to %.3f s is shown at %.3f s", i+1, p.Luma/4, p.Last)
		}
	}
	if sought := plays[1]; math.Abs(sought.First-40) > within {
		return fmt.Errorf("after a seek to 40 s it plays from %.3f s", sought.First)
	}
	return nil
}
