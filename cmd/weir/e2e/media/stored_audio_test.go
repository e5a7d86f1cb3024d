//go:build e2e

package media

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"math/cmplx"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const (
	// toneFilm has a tone, which ends when the picture turns white. No frame has whole periods of it, so one that is
	// dropped or repeated shifts its phase.
	toneFilm = "-f lavfi -i color=s=32x32:d=20,negate=enable='gte(t,9)' " +
		"-f lavfi -i sine=997:r=48000:d=9,apad=pad_dur=11 -c:v libx264 -g 25 -sc_threshold 0 -strict -2 "
	centerOnly = " -af pan=5.1(side)|FC=c0"
)

//e2e:realtime
func TestFilesAreConvertedBySegment(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.audio-conversions=-1", "-vod", "/vod/*="+dir+"/*")
	for name, audio := range map[string]string{
		"ac3.mp4": "ac3" + centerOnly, "dts.mkv": "dca" + centerOnly, "vorbis.mkv": "libvorbis -ar 44100",
		"flac.mkv": "flac", "pcm.mkv": "pcm_s24le", "pcm.mov": "pcm_s16be -ac 2", "mp2.ts": "mp2 -ar 44100",
		"dts.ts": "dca" + centerOnly, "alaw.mkv": "pcm_alaw -ar 8000", "11kHz.mov": "pcm_s16le -ar 11025",
	} {
		t.Run(name, func(t *testing.T) {
			harness.RunFFmpeg(t, dir, strings.Fields(toneFilm+"-t 13 -c:a "+audio+" "+name)...)
			checkTone(t, checkDerivedAudio(t, "http://"+n.Front.HTTPAddr().String()+"/vod/"+name+"/", "index.m3u8"))
			checkTone(t, audioInVariant(t, "http://"+n.Front.HTTPAddr().String()+"/vod/"+name+"/", "ts.m3u8"))
		})
	}
}

//e2e:realtime
func TestFilesWithoutVideoAreConverted(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	start := func(limit string) string {
		n := harness.StartNode(t, "-http=127.0.0.1:0", "-splitter.audio-conversions="+limit, "-vod=/vod/*="+dir+"/*")
		return "http://" + n.Front.HTTPAddr().String() + "/vod/"
	}
	on, off := start("-1"), start("0")
	for name, audio := range map[string]string{
		"dts.mka": "dca" + centerOnly, "dts.ts": "dca", "vorbis.webm": "libvorbis -ar 44100", "pcm.mka": "pcm_s24le",
		"pcm.mov": "pcm_s16be",
	} {
		t.Run(name, func(t *testing.T) {
			harness.RunFFmpeg(t, dir, strings.Fields(toneFilm+"-t 13 -vn -c:a "+audio+" "+name)...)
			for _, manifest := range []string{"/index.m3u8", "/ts.m3u8", "/manifest.mpd"} {
				checkTone(t, ffmpegOutput(t, nil, "-i "+on+name+manifest+" -ac 1 -f s16le -"))
			}
			for _, url := range []string{off + name + "/index.m3u8", on + name + "/index.m3u8?audio=original"} {
				if body := bodyAt(t, url); !bytes.Contains(body, []byte("is not supported, except")) {
					t.Errorf("%s: %s", url, body)
				}
			}
		})
	}
}

//e2e:realtime
func TestThePastIsConvertedBySegment(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields(toneFilm+"-c:a ac3"+centerOnly+" tv.ts")...)
	tuner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The tuner is slow, so that the recording makes steps to follow the clock.
		cmd := exec.CommandContext(r.Context(), "ffmpeg", "-readrate", "0.99", "-i", filepath.Join(dir, "tv.ts"),
			"-c", "copy", "-f", "mpegts", "-")
		cmd.Stdout = w
		cmd.Run() //nolint:errcheck // it ends with the request
	}))
	t.Cleanup(tuner.Close)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.audio-conversions=-1", "-timeshift.dir", t.TempDir(),
		"-source", "/tv="+tuner.URL+"/tv.ts#timeshift=1h")
	checkTone(t, checkDerivedPast(t, "http://"+n.Front.HTTPAddr().String()+"/tv/"))
	checkTone(t, audioInVariant(t, "http://"+n.Front.HTTPAddr().String()+"/tv/", "rewind.ts.m3u8"))
}

//e2e:realtime
func TestThePastOfRawAudioIsConverted(t *testing.T) {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	t.Parallel()
	n := harness.StartNode(t, "-http=127.0.0.1:0", "-splitter.audio-conversions=-1", "-timeshift.dir", t.TempDir(),
		"-publish=/in/", "-timeshift=/in/=1h", "-admission.shed-cpu=0")
	encoders := map[string]string{"g722": "g722 -ar 16000", "g726": "g726le -ar 8000", "pcm": "pcm_s16be"}
	for name, audio := range encoders {
		args := "-v error -re " + toneFilm + "-tune zerolatency -c:a " + audio + overRTSP
		url := "rtsp://" + n.Front.RTSPAddr().String() + "/in/" + name
		proxytest.Start(t, exec.Command("ffmpeg", strings.Fields(args+url)...))
	}
	for name := range encoders {
		t.Run(name, func(t *testing.T) {
			checkTone(t, checkDerivedPast(t, "http://"+n.Front.HTTPAddr().String()+"/in/"+name+"/"))
		})
	}
}

func checkDerivedPast(t *testing.T, at string) (pcm []byte) {
	proxytest.WaitFor(t, "the flash to be recorded", func() bool {
		seconds := 0.0
		for _, d := range submatches(`EXTINF:([\d.]+)`, bodyAt(t, at+"weir_past_main_v_all.m3u8")) {
			seconds += parseNumber(t, d)
		}
		return seconds > 9.9
	})
	return checkDerivedAudio(t, at, "rewind.m3u8")
}

// checkDerivedAudio checks the lip sync of a player that skips a segment of toneFilm, and returns all its audio.
func checkDerivedAudio(t *testing.T, dir, name string) (pcm []byte) {
	index := bodyAt(t, dir+name)
	download := func(pattern string) (whole, sought []byte) {
		lists := submatches(pattern, index)
		if lists == nil {
			t.Fatalf("no %s in\n%s", pattern, index)
		}
		var files [][]byte
		for _, uri := range submatches(`([\w-]+\.(?:mp4|m4s))`, bodyAt(t, dir+lists[0])) {
			files = append(files, bodyAt(t, dir+uri))
		}
		whole = slices.Concat(files...)
		return whole, slices.Concat(slices.Delete(files, 1, 2)...)
	}
	whole, audio := download(`URI="(.*-aac.*)"`)
	_, video := download(`\n(\w+_v.*)`)
	beep := eventTime(t, audio, "-af asetnsamples=48,silencedetect=-40dB:0.2,ametadata=print:lavfi.silence_start") - 0.2
	flash := eventTime(t, video, "-vf blackdetect=0,metadata=print:lavfi.black_end")
	t.Logf("the audio is %.0f ms late", 1000*(beep-flash))
	if math.Abs(beep-flash) > 0.045 {
		t.Fail()
	}
	return filterMP4(t, whole, "-ac 1 -f s16le -")
}

// audioInVariant returns the AAC that a device plays if it ignores EXT-X-MEDIA.
func audioInVariant(t *testing.T, dir, name string) (pcm []byte) {
	const uri = `\n([^#].*)`
	var ts []byte
	for _, segment := range submatches(uri, bodyAt(t, dir+submatches(uri, bodyAt(t, dir+name))[0])) {
		ts = append(ts, bodyAt(t, dir+segment)...)
	}
	return ffmpegOutput(t, ts, "-c:a aac -i - -ac 1 -f s16le - -map 0:v -f null -")
}

// checkTone fits a sine wave to each 10 ms. A gap or an overlap changes its phase, and a click leaves a residue.
func checkTone(t *testing.T, pcm []byte) {
	const rate, window = 48000, 481
	if len(pcm) < 2*9*rate {
		t.Fatalf("the audio has only %d samples", len(pcm)/2)
	}
	var previous complex128
	for from := rate; from < 8.5*rate; from += window {
		var wave complex128
		var power float64
		for i := from; i < from+window; i++ {
			x := float64(int16(binary.LittleEndian.Uint16(pcm[2*i:])))
			wave += cmplx.Rect(2*x/window, 2*math.Pi*997*float64(i)/rate)
			power += 2 * x * x / window
		}
		level := cmplx.Abs(wave)
		hasJumped := from > rate && cmplx.Abs(wave-previous) > level/8
		if level < 500 || hasJumped || power > 1.01*level*level {
			t.Fatalf("at sample %d, %.0f follows %.0f, in a total of %.0f", from, wave, previous, math.Sqrt(power))
		}
		previous = wave
	}
}

// eventTime returns the PTS of the first frame that a metadata filter prints.
func eventTime(t *testing.T, mp4 []byte, filters string) float64 {
	rate := binary.BigEndian.Uint32(mp4[bytes.Index(mp4, []byte("mdhd"))+16:])
	printed := submatches(`pts:(\d+)`, filterMP4(t, mp4, filters+":file=- -f null -"))
	if printed == nil {
		t.Fatalf("%s finds nothing", filters)
	}
	return parseNumber(t, printed[0]) / float64(rate)
}

func filterMP4(t *testing.T, mp4 []byte, args string) []byte {
	return ffmpegOutput(t, mp4, "-copyts -i - "+args)
}

func ffmpegOutput(t *testing.T, stdin []byte, args string) []byte {
	cmd := exec.Command("ffmpeg", strings.Fields("-v error "+args)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), t.Output()
	out, err := cmd.Output()
	proxytest.Must(t, err)
	return out
}

func bodyAt(t *testing.T, url string) []byte {
	res, err := http.Get(url)
	proxytest.Must(t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	proxytest.Must(t, err)
	return body
}

func submatches(pattern string, text []byte) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
		all = append(all, string(m[1]))
	}
	return all
}

func parseNumber(t *testing.T, text string) float64 {
	x, err := strconv.ParseFloat(text, 64)
	proxytest.Must(t, err)
	return x
}
