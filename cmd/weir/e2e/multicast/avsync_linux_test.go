//go:build e2e

package multicast

import (
	"math"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
)

// A flash and a tone that start together stay within 20 ms of each other in every output, for multicast, HLS,
// progressive TS and RTSP sources.
func TestAVSync(t *testing.T) {
	if !*harness.Strict {
		t.Skip("only with -strict")
	}
	l := harness.NewLAN(t, "one", "two")
	l.EnableMulticast()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, "-f", "lavfi", "-i",
		"color=black:size=160x120:rate=25,geq=lum='if(lt(mod(T,1),0.2),235,16)':cb=128:cr=128",
		"-f", "lavfi", "-i", "aevalsrc='if(lt(mod(t,1),0.2),sin(2*PI*1000*t),0)':s=48000", "-t", "90",
		"-c:v", "libx264", "-preset", "ultrafast", "-tune", "zerolatency", "-g", "25", "-c:a", "aac", "flash.ts")
	one, two, file := l.Hosts["one"], l.Hosts["two"], filepath.Join(dir, "flash.ts")
	one.Start("ffmpeg", "-v", "error", "-re", "-i", file, "-c", "copy", "-f", "mpegts",
		"udp://239.30.1.1:5004?pkt_size=1316")
	one.Start("ffmpeg", "-v", "error", "-re", "-i", file, "-c", "copy", "-f", "hls", filepath.Join(dir, "live.m3u8"))
	one.Start(harness.Python, "-m", "http.server", "-d", dir, "-b", one.Addr, "9999")
	one.StartEdge(nil, "-source", "/group=udp://@239.30.1.1:5004#always,/list=http://"+one.Addr+
		":9999/live.m3u8#always", "-push", "/group=udp://239.20.1.1:5004")
	two.StartEdge(nil, "-source", "/web=http://"+one.Addr+":8080/group.ts", "-origin",
		"rtsp://"+one.Addr+":8554")
	<-time.After(10 * time.Second)
	outputs := func(h *harness.Host, path string) []string {
		web := "http://" + h.Addr + ":8080" + path
		return []string{"rtsp://" + h.Addr + ":8554" + path, web + ".ts", web + "/live.mp4", web + "/index.m3u8"}
	}
	var playing sync.WaitGroup
	for _, urls := range [][]string{
		{"udp://239.20.1.1:5004"}, outputs(one, "/group"), outputs(one, "/list"), outputs(two, "/web"),
		outputs(two, "/list"),
	} {
		playing.Go(func() {
			for _, url := range urls {
				checkAVSync(two, url)
			}
		})
	}
	playing.Wait()
}

var (
	lumaPattern       = regexp.MustCompile(`pts_time:([0-9.]+)\s+lavfi.signalstats.YAVG=([0-9]+)`)
	silenceEndPattern = regexp.MustCompile(`silence_end: ([0-9.]+)`)
)

// checkAVSync plays url on host h, and fails the test if a flash and its tone start more than 20 ms apart.
func checkAVSync(h *harness.Host, url string) {
	out, err := exec.Command("ip", "netns", "exec", h.Namespace, "ffmpeg", "-nostdin", "-i", url, "-t", "7",
		"-filter_complex",
		"[0:v]signalstats,metadata=print:key=lavfi.signalstats.YAVG:file=-[v];[0:a]silencedetect=n=-30dB:d=0.2[a]",
		"-map", "[v]", "-map", "[a]", "-f", "null", "-").CombinedOutput()
	var tones []float64
	for _, m := range silenceEndPattern.FindAllStringSubmatch(string(out), -1) {
		at, _ := strconv.ParseFloat(m[1], 64)
		tones = append(tones, at)
	}
	dark, flashes, worst := false, 0, 0.0
	start := math.Inf(1) // a multicast receiver has no video until the next keyframe
	for _, m := range lumaPattern.FindAllStringSubmatch(string(out), -1) {
		at, _ := strconv.ParseFloat(m[1], 64)
		start = min(start, at)
		bright := len(m[2]) == 3
		if bright && dark && at < start+5 { // the last tone may be cut off
			flashes++
			off := math.Inf(1)
			for _, tone := range tones {
				off = min(off, math.Abs(tone-at))
			}
			worst = max(worst, off)
		}
		dark = !bright
	}
	h.LAN.T.Logf("%s: %.1f ms", strings.TrimPrefix(url, "http://"), 1000*worst)
	if err != nil || flashes < 4 || worst > 0.02 {
		h.LAN.T.Errorf("%s: %v, %d flashes, a tone is off by %.3f s", url, err, flashes, worst)
	}
}
