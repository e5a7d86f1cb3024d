//go:build e2e

package media

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var newFFmpeg = flag.String("encoders", "", "run the tests of make test-encoders with this recent `ffmpeg`")

func needEncoders(t *testing.T) {
	if *newFFmpeg == "" {
		t.Skip("run make test-encoders")
	}
}

// Each codec goes in over RTMP, and comes out over RTMP, HTTP-FLV and RTSP, in a form that ffmpeg decodes.
func TestEnhancedRTMP(t *testing.T) {
	needEncoders(t)
	flags, _ := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/")...)
	for _, c := range []struct{ video, audio, options string }{
		{"hevc", "opus", "-c:v libx265 -preset ultrafast -x265-params log-level=error -c:a libopus"},
		{"av1", "eac3", "-c:v libaom-av1 -usage realtime -cpu-used 8 -c:a eac3"},
		{"h264", "mp3", "-c:v libx264 -bf 2 -c:a libmp3lame"},
		{"h264", "pcm_alaw", "-c:v libx264 -c:a pcm_alaw -ar 8000"},
		{"h264", "aac", "-map 0:v -map 1:a -map 0:v -map 1:a -c:v libx264 -c:a aac -c:a:1 libopus"}, // multitrack
	} {
		t.Run(c.video+"+"+c.audio, func(t *testing.T) {
			t.Parallel()
			path := "/live/" + c.audio
			args := "-nostdin -v warning -re -f lavfi -i testsrc2=s=256x144:r=25 -re -f lavfi -i sine=r=48000 -g 25 " +
				c.options + " -f flv " + rtmpURL(n, "rtmp", path)
			proxytest.Must(t, publishUntilLive(t, n, path, exec.Command(*newFFmpeg, strings.Fields(args)...)))
			for _, input := range []string{
				"-i " + rtmpURL(n, "rtmp", path) + "?audio=original",
				"-i http://" + n.Front.HTTPAddr().String() + path + ".flv?audio=original",
				"-rtsp_transport tcp -i rtsp://" + n.Front.RTSPAddr().String() + path,
			} {
				if c.audio != "eac3" || !strings.Contains(input, "rtsp") { // ffmpeg has no depacketizer for E-AC-3
					wantDecodes(t, input, c.video, c.audio)
				}
			}
		})
	}
}

// wantDecodes checks that the new ffmpeg finds the given codecs in an input, and decodes 2 s of both without an error.
func wantDecodes(t *testing.T, input, video, audio string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.PlayerTimeout)
	defer cancel()
	var log strings.Builder
	cmd := exec.CommandContext(ctx, *newFFmpeg, strings.Fields("-nostdin -hide_banner -v level+info -nostats "+
		"-analyzeduration 2000000 "+input+" -t 2 -f framecrc -")...)
	cmd.Stderr = &log
	out, err := cmd.Output()
	frames := harness.CountFrames(out)
	text := strings.ReplaceAll(log.String(), "Audio: mp2", "Audio: mp3") // ffmpeg names any MPEG audio over RTP mp2
	if err != nil || frames["0"] < 40 || frames["1"] < 10 || strings.Contains(text, "[error]") ||
		!strings.Contains(text, "Video: "+video) || !strings.Contains(text, "Audio: "+audio) {
		t.Errorf("ffmpeg %s: %v, %d video and %d audio frames:\n%s", input, err, frames["0"], frames["1"], text)
	}
}

// OBS publishes an empty scene with the settings of the manual.
func TestOBSPublishes(t *testing.T) {
	needEncoders(t)
	flags, _ := rtmpFlags(t)
	n := harness.StartNode(t, append(flags, "-publish", "/live/")...)
	home := t.TempDir()
	for name, text := range map[string]string{
		"global.ini": "[General]\nFirstRun=true\n[Basic]\nProfile=weir\nProfileDir=weir\n" +
			"SceneCollection=weir\nSceneCollectionFile=weir\n",
		"basic/scenes/weir.json": `{"name":"weir","current_scene":"s","sources":[{"id":"scene","name":"s"}]}`,
		"basic/profiles/weir/basic.ini": "[General]\nName=weir\n[Output]\nMode=Advanced\n[AdvOut]\nEncoder=obs_x264\n" +
			"[Video]\nBaseCX=320\nBaseCY=180\nOutputCX=320\nOutputCY=180\nFPSType=1\nFPSInt=25\n",
		"basic/profiles/weir/streamEncoder.json": `{"keyint_sec":2,"bitrate":300,"rate_control":"CBR"}`,
		"basic/profiles/weir/service.json": fmt.Sprintf(`{"type":"rtmp_custom","settings":{"server":%q,"key":"obs"}}`,
			rtmpURL(n, "rtmp", "/live")),
	} {
		file := filepath.Join(home, "obs-studio", name)
		proxytest.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	screen := proxytest.Start(t, exec.Command("Xvfb", "-displayfd", "1", "-nolisten", "tcp"))
	proxytest.WaitFor(t, "Xvfb prints its display", func() bool { return strings.HasSuffix(screen.Output(), "\n") })
	obs := exec.Command("obs", "--startstreaming", "--multi")
	obs.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + home, "XDG_CONFIG_HOME=" + home, "XDG_RUNTIME_DIR=" + home,
		"DISPLAY=:" + strings.TrimSpace(screen.Output()),
		"https_proxy=http://" + proxytest.ClosedAddr(t), // keeps it from fetching its list of services
	}
	err := publishUntilLive(t, n, "/live/obs", obs)
	t.Cleanup(func() { obs.Process.Kill() }) //nolint:errcheck // when interrupted, it asks for a confirmation
	proxytest.Must(t, err)
	wantDecodes(t, "-i "+rtmpURL(n, "rtmp", "/live/obs"), "h264", "aac")
	wantDecodes(t, "-i http://"+n.Front.HTTPAddr().String()+"/live/obs/index.m3u8", "h264", "aac")
}

// ffmpeg's WHIP muxer is the DTLS server, uses AES-CM, and answers no connectivity checks.
func TestFFmpegWHIP(t *testing.T) {
	needEncoders(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-webrtc", "127.0.0.1:0", "-publish", "/live/")
	base := "http://" + n.Front.HTTPAddr().String() + "/live/cam"
	args := "-nostdin -v warning -re -f lavfi -i testsrc2=s=256x144:r=25 -re -f lavfi -i sine=r=48000 " +
		"-c:v libx264 -preset ultrafast -bf 0 -g 25 -c:a libopus -ac 2 -f whip " + base + "/whip"
	proxytest.Must(t, publishUntilLive(t, n, "/live/cam", exec.Command(*newFFmpeg, strings.Fields(args)...)))
	wantDecodes(t, "-rtsp_transport tcp -i rtsp://"+n.Front.RTSPAddr().String()+"/live/cam", "h264", "opus")
	wantDecodes(t, "-i "+base+"/index.m3u8", "h264", "opus")
}
