//go:build e2e

package media

import (
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
)

// frameDuration is one frame at 25 fps in seconds, plus a tolerance for encoding error.
const frameDuration = 0.045

// lumaClockOrigin serves a one-minute asset whose luma is four times its media time in seconds, so that a decoded frame
// reveals its position. frames has the bytes of each video frame, by its number in presentation order.
func lumaClockOrigin(t testing.TB) (url string, frames map[int]string) {
	t.Helper()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i",
		"color=black:s=96x32:r=25:d=60,format=yuv420p,geq=lum='floor(4*T+(X+0.5)/96)':cb=128:cr=128",
		"-f", "lavfi", "-i", "sine=r=48000:d=60", "-c:v", "libx264", "-preset", "ultrafast", "-qp", "4", "-bf", "2",
		"-g", "25", "-c:a", "aac", "movie.mp4")
	harness.RunFFmpeg(t, dir, "-i", "movie.mp4", "-c", "copy", "movie.ts")
	harness.RunFFmpeg(t, dir, "-i", "movie.mp4", "-c", "copy", "-hls_playlist_type", "vod", "movie.m3u8")
	return harness.StartCountingOrigin(t, &harness.FileOrigin{Dir: dir}).URL + "/movie.mp4",
		videoFrames(t, filepath.Join(dir, "movie.mp4"))
}

func videoFrames(t testing.TB, name string) map[int]string {
	file, err := os.ReadFile(name)
	proxytest.Must(t, err)
	out, err := exec.Command("ffprobe", "-v", "error", "-select_streams", "v", "-show_entries",
		"packet=pts_time,size,pos", "-of", "csv=p=0", name).Output()
	proxytest.Must(t, err)
	frames := map[int]string{}
	for line := range strings.FieldsSeq(string(out)) {
		var pts float64
		var size, offset int
		_, err := fmt.Sscanf(line, "%f,%d,%d", &pts, &size, &offset)
		proxytest.Must(t, err)
		frames[int(math.Round(pts*25))] = string(file[offset : offset+size])
	}
	return frames
}

// ffmpeg and GStreamer seek in a VOD asset and present every frame at the right time: at the target for on-demand
// playback, and on the closest channel for NVOD.
func TestVODSeeksOverRTSP(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	origin, frames := lumaClockOrigin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.write-timeout", "1m", "-vod", "/movie="+origin,
		"-vod", "/near="+origin+"#mode=near,every=15s",
		"-vod", "/packaged="+strings.Replace(origin, ".mp4", ".m3u8", 1), "-vod",
		"/recorded="+strings.Replace(origin, ".mp4", ".ts", 1))
	url := "rtsp://" + n.Front.RTSPAddr().String()
	second := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.write-timeout", "1m", "-vod",
		"/movie="+url+"/movie", "-vod", "/near="+url+"/movie#mode=near,every=15s")
	again := "rtsp://" + second.Front.RTSPAddr().String() // an edge whose VOD origin is the first edge, over RTSP
	for path, within := range map[string]float64{"/movie": 1.1, "/near": 16} {
		for _, transport := range []string{"tcp", "udp"} {
			t.Run("timestamps"+path+"/"+transport, func(t *testing.T) {
				t.Parallel()
				checkTimestamps(t, rtspclient.Options{URL: url + path, Transport: transport}, frames, within)
			})
			t.Run("ffmpeg"+path+"/"+transport, func(t *testing.T) {
				t.Parallel()
				checkSeekFFmpeg(t, url+path, transport, within)
			})
			t.Run("gstreamer"+path+"/"+transport, func(t *testing.T) {
				t.Parallel()
				checkSeekGStreamer(t, url+path, transport, within)
			})
		}
		t.Run("timestamps/recording"+path, func(t *testing.T) {
			t.Parallel()
			checkTimestamps(t, rtspclient.Options{URL: again + path, Transport: "udp"}, frames, within)
		})
		t.Run("ffmpeg/recording"+path, func(t *testing.T) {
			t.Parallel()
			checkSeekFFmpeg(t, again+path, "tcp", within)
		})
		t.Run("gstreamer/recording"+path, func(t *testing.T) {
			t.Parallel()
			checkSeekGStreamer(t, again+path, "udp", within)
		})

	}
	for _, path := range []string{"/packaged", "/recorded"} {
		t.Run("ffmpeg"+path, func(t *testing.T) {
			t.Parallel()
			checkSeekFFmpeg(t, url+path, "tcp", 1.1)
		})
	}
	t.Run("browsers", func(t *testing.T) { // an NVOD channel has all outputs of a live stream
		t.Parallel()
		for _, name := range []string{"live.mp4", "index.m3u8"} {
			f := framecrc(t, "-i", "http://"+n.Front.HTTPAddr().String()+"/near/near/1/"+name, "-t", "2")
			if len(f.pts[0]) < 45 || len(f.pts[1]) < 85 {
				t.Errorf("%s has %d video and %d audio frames in 2 s", name, len(f.pts[0]), len(f.pts[1]))
			}
		}
	})
	t.Run("end", func(t *testing.T) {
		t.Parallel()
		f := framecrc(t, "-rtsp_transport", "tcp", "-noaccurate_seek", "-ss", "58", "-i", url+"/movie", "-copyts")
		if last := f.pts[0][len(f.pts[0])-1]; math.Abs(last-59.96) > frameDuration {
			t.Errorf("the last frame is at %.3f s", last)
		}
	})
}

// checkTimestamps plays, seeks to 40 s, pauses and resumes. Each frame must be the one that the file has at the
// position that Range, RTP-Info and its RTP timestamp give (RFC 2326 §12.33).
func checkTimestamps(t *testing.T, o rtspclient.Options, frames map[int]string, within float64) {
	s := &seekingViewer{}
	o.Timeout, o.OnPacket = proxytest.Timeout, s.onPacket
	var err error
	s.Client, err = rtspclient.Open(t.Context(), o)
	proxytest.Must(t, err)
	proxytest.Background(t, s.Run)
	isChannel := strings.HasSuffix(o.URL, "/near") // it starts with its current GOP, whose timestamps are compressed
	check := func(when string) (start float64) {
		proxytest.WaitFor(t, "more than a GOP", func() bool { return len(s.sinceLastPlay(t)) > 40 })
		packets := s.sinceLastPlay(t)
		start = s.position(t, packets[0])
		for i, p := range packets {
			at := s.position(t, p)
			isInStartBurst := isChannel && at < start+frameDuration/2
			if !isInStartBurst && !strings.HasSuffix(frames[int(math.Round(at*25))%len(frames)], p.frameEnd) {
				t.Errorf("%s, packet %d is not of the frame at %.3f s", when, i, at)
			}
		}
		return start
	}
	check("at the start")
	proxytest.Must(t, s.Play(t.Context(), "npt=40-"))
	if start := check("after a seek"); math.Abs(start-40) > within {
		t.Errorf("after a seek to 40 s it plays from %.3f s", start)
	}
	proxytest.Must(t, s.Pause(t.Context()))
	s.waitForSilence(t)
	proxytest.Must(t, s.Play(t.Context(), ""))
	check("after a pause")
}

var lumaPattern = regexp.MustCompile(`pts_time:([0-9.]+)\s+lavfi.signalstats.YAVG=([0-9.]+)`)

// checkSeekFFmpeg seeks to 40 s, and compares each frame's PTS with the position encoded in its luma.
func checkSeekFFmpeg(t testing.TB, url, transport string, within float64) {
	t.Helper()
	defer harness.AcquirePlayerSlot()()
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "ffmpeg", "-nostdin", "-v", "error", "-rtsp_transport", transport,
		"-seek_timestamp", "1", "-noaccurate_seek", "-ss", "40", "-i", url,
		"-copyts", "-an", "-frames:v", "100", "-vf", "signalstats,metadata=print:key=lavfi.signalstats.YAVG:file=-",
		"-f", "null", "-").Output()
	if err != nil {
		t.Fatalf("ffmpeg: %v", err)
	}
	right, wrong := 0, ""
	for _, m := range lumaPattern.FindAllSubmatch(out, -1) {
		at, _ := strconv.ParseFloat(string(m[1]), 64)
		luma, _ := strconv.ParseFloat(string(m[2]), 64)
		if math.Abs(at-luma/4) < frameDuration && math.Abs(at-40) < within+2 {
			right++
		} else if right > 0 {
			t.Errorf("the frame of %.3f s has the PTS %.3f s", luma/4, at)
		} else {
			wrong += fmt.Sprintf(" %.3f at %.3f", luma/4, at)
		}
	}
	if right < 70 { // up to 25 frames precede the live point in a channel's GOP, and over UDP some may predate the seek
		t.Fatalf("%d of 100 frames are correct; the wrong ones:%s", right, wrong)
	}
}

// checkSeekGStreamer plays, seeks, pauses and resumes, and checks the luma. GStreamer buffers 2 s, and a channel then
// resumes with a burst, so the last step lasts beyond both. Its positions follow packet arrival: only -strict compares
// them with the luma, and checkTimestamps covers Weir's part of that.
func checkSeekGStreamer(t testing.TB, url, transport string, within float64) {
	plays := gstSteps(t, url, transport, "play=0.3", "seek=40", "play=0.3", "pause=0.5", "play=3.5")
	for i, p := range plays {
		if *harness.Strict && math.Abs(p.Last-p.Luma/4) > frameDuration {
			t.Errorf("play step %d: the frame of %.3f s was rendered at %.3f s", i+1, p.Luma/4, p.Last)
		}
	}
	sought, resumed := plays[1], plays[2]
	shown := sought.Luma/4 - (sought.Last - sought.First)
	if max(math.Abs(sought.First-40), math.Abs(shown-40)) > within {
		t.Errorf("after a seek to 40 s it plays the frame of %.3f s at %.3f s", shown, sought.First)
	}
	if resumed.Luma/4 < sought.Luma/4+2 {
		t.Errorf("after a pause at %.3f s it plays only to %.3f s", sought.Luma/4, resumed.Luma/4)
	}
}
