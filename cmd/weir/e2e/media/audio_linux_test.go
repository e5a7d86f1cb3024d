//go:build e2e

package media

import (
	"context"
	"math"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	overRTSP    = " -rtsp_transport tcp -f rtsp "
	conversions = "weir_splitter_audio_conversions"
)

var onsets = regexp.MustCompile(`(black|silence)_end[:=] ?([0-9.]+)`)

// beepDelay plays a stream of harness.PublishBeeps with its first audio track, and returns by how many seconds the
// beeps follow the flashes. That is a median: a pause of the machine becomes silence, whose end looks like a beep.
func beepDelay(t *testing.T, url, codec string) float64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	probe := "500k"
	if strings.HasPrefix(url, "rtmp:") {
		probe = "2M" // nginx-rtmp sends no video before the next keyframe
	}
	args := "-nostdin -analyzeduration " + probe + " -i " + url +
		" -t 5 -map 0:v:0 -map 0:a:0 -vf blackdetect=0.2 -af silencedetect=-40dB:0.2 -f null -"
	out, err := exec.CommandContext(ctx, "ffmpeg", strings.Fields(args)...).CombinedOutput()
	times := map[string][]float64{}
	for _, m := range onsets.FindAllStringSubmatch(string(out), -1) {
		at, _ := strconv.ParseFloat(m[2], 64)
		times[m[1]] = append(times[m[1]], at)
	}
	flashes, beeps := times["black"], times["silence"]
	if err != nil || len(flashes) < 3 || len(beeps) < 3 || !strings.Contains(string(out), "("+codec+" (native) ->") {
		t.Fatalf("%s has no beeps in %s: %v\n%s", url, codec, err, out)
	}
	t.Logf("%s: flashes at %v, beeps at %v", url, flashes, beeps)
	var delays []float64
	for _, at := range beeps[:len(beeps)-1] { // the last of each may be the end of the input
		delays = append(delays, math.Remainder(at-flashes[len(flashes)-2], 1))
	}
	slices.Sort(delays)
	return delays[len(delays)/2]
}

func wantLipSync(t *testing.T, url string, source float64) {
	t.Helper()
	off := 1000 * (beepDelay(t, url, "aac") - source)
	t.Logf("%s: %+.0f ms", url, off)
	if math.Abs(off) > 45 {
		t.Errorf("%s: the audio is %.0f ms off", url, off)
	}
}

func awaitText(t *testing.T, url, status, text string) {
	t.Helper()
	proxytest.WaitFor(t, url+" has "+status+" "+text, func() bool {
		ok, _ := harness.ResponseContains(url, status, text)
		return ok
	})
}

//e2e:realtime
func TestAudioIsConverted(t *testing.T) {
	t.Parallel()
	e := harness.StartFleet(t, 1, "-publish=/in/", "-abr=/abr=/in/ladder,/in/other",
		"-abr=/tv=/in/ts-ladder,/in/other", "-admission.shed-cpu=0").Edges[0]
	for _, c := range []struct{ name, encoder, url string }{
		{"mp3", "libmp3lame -ar 44100", "/in/mp3/manifest.mpd"},
		{"opus", "libopus -ac 2", "/in/opus/plain.m3u8?audio=aac"},
		{"g711", "pcm_alaw -ar 8000", "/in/g711/ts.m3u8"},
		{"g722", "g722 -ar 16000", "/in/g722.flv"},
		{"g726", "g726le -ar 8000 -b:a 32k", "/in/g726/live.mp4"},
		{"pcm", "pcm_s16be -ar 44100 -ac 2", "/in/pcm.ts?audio=aac"},
		{"ts-ladder", "libopus -ac 2", "/tv/ts.m3u8"},
		{"ladder", "g726 -ar 8000 -b:a 40k", "/abr/plain.m3u8"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			harness.PublishBeeps(t, c.encoder+overRTSP+e.RTSP+"/in/"+c.name)
			awaitText(t, e.HTTP+"/in/"+c.name+"/plain.m3u8", "200", "")
			t.Logf("%+.3f s", beepDelay(t, e.HTTP+c.url, "aac"))
		})
	}
}

//e2e:realtime
func TestAudioIsConvertedOncePerCluster(t *testing.T) {
	t.Parallel()
	fleet := harness.StartFleet(t, 2, "-publish", "/in/", "-admission.shed-cpu=0")
	wantProcesses := func(want float64) {
		t.Helper()
		for _, e := range fleet.Edges {
			n, err := harness.Metric(e.Host+harness.AdminPort, conversions)
			proxytest.Must(t, err)
			want -= n
		}
		if want != 0 {
			t.Errorf("%v processes too many", -want)
		}
	}
	first := fleet.Edges[0]
	harness.PublishBeeps(t, "mp2"+overRTSP+first.RTSP+"/in/tv")
	for _, e := range fleet.Edges {
		awaitText(t, e.HTTP+"/in/tv/index.m3u8", "200", "mp4a.40.2")
		awaitText(t, e.HTTP+"/in/tv/snapshot.mp4", "200", "")
	}
	source := beepDelay(t, first.HTTP+"/in/tv.ts", "mp2")
	wantProcesses(0)
	wantLipSync(t, first.HTTP+"/in/tv/plain.m3u8", source)
	for _, e := range fleet.Edges {
		wantLipSync(t, e.HTTP+"/in/tv/live.mp4", source)
		wantProcesses(1)
	}
	first.Upgrade()
	wantLipSync(t, first.HTTP+"/in/tv/live.mp4", source)
}

//e2e:realtime
func TestPushHasConvertedOrOriginalAudio(t *testing.T) {
	t.Parallel()
	nginx, weir := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	proxytest.Start(t, harness.NginxRTMP(t, nginx, 4096))
	receiver := harness.StartNode(t, "-http=127.0.0.1:0", "-rtmp", weir, "-publish=/live/",
		"-splitter.audio-conversions=0", "-admission.shed-cpu=0")
	codecs := map[string]string{
		nginx + "/live/a": "aac", nginx + "/live/b#audio=original": "pcm_alaw",
		weir + "/live/c": "pcm_alaw", weir + "/live/d#audio=aac": "aac",
	}
	flags := []string{"-publish=/in/", "-splitter.audio-conversions=1", "-admission.shed-cpu=0"}
	for target := range codecs {
		flags = append(flags, "-push=/in/cam=rtmp://"+target)
	}
	n := harness.StartNode(t, flags...)
	harness.PublishBeeps(t, "pcm_alaw -ar 8000"+overRTSP+"rtsp://"+n.Front.RTSPAddr().String()+"/in/cam")
	for _, name := range []string{"c", "d"} {
		awaitText(t, "http://"+receiver.Front.HTTPAddr().String()+"/live/"+name+"/snapshot.mp4", "200", "")
	}
	for target, codec := range codecs {
		t.Run(path.Base(target), func(t *testing.T) {
			t.Parallel()
			url, _, _ := strings.Cut(target, "#")
			t.Logf("%+.3f s", beepDelay(t, "rtmp://"+url, codec))
		})
	}
}

//e2e:realtime
func TestAudioThatCannotBeConverted(t *testing.T) {
	t.Parallel()
	for program, reason := range map[string]string{"/none": "was not found", "false": "has crashed"} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			e := harness.StartFleet(t, 1, "-publish", "/in/", "-ffmpeg", program, "-admission.shed-cpu=0").Edges[0]
			harness.PublishBeeps(t, "mp2"+overRTSP+e.RTSP+"/in/tv")
			proxytest.WaitFor(t, "a refusal", func() bool {
				res, err := harness.Loopback(t).HTTP.Head(e.HTTP + "/in/tv/live.mp4?audio=aac")
				proxytest.Must(t, err)
				defer res.Body.Close()
				return res.StatusCode == 503
			})
			awaitText(t, e.HTTP+"/in/tv/player.json", "200", reason)
			awaitText(t, "http://"+e.Host+harness.AdminPort+"/api/v1/alerts", "200", reason)
			for _, name := range []string{"index.m3u8", "ts.m3u8", "manifest.mpd"} {
				code, text, err := harness.Loopback(t).Get(e.HTTP + "/in/tv/" + name)
				if code != 200 || strings.Contains(string(text), "mp4a.40.2") {
					t.Errorf("%s: %d, %v\n%s", name, code, err, text)
				}
			}
		})
	}
}
