package vod

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/Eyevinn/mp4ff/mp4"
	"golang.org/x/text/encoding/charmap"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/subtitle"
)

// tracksOrigin returns an origin with the files in testdata/tracks.
func tracksOrigin(t *testing.T) memoryOrigin {
	t.Helper()
	files, _ := filepath.Glob("testdata/tracks/*")
	o := memoryOrigin{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		proxytest.Must(t, err)
		o[filepath.Base(file)] = b
	}
	return o
}

// A viewer requests the files of one asset.
type viewer struct {
	*testing.T
	library *Library
	dir     string
}

func (v viewer) get(name string) string {
	v.Helper()
	status, body := httpGet(v.Context(), v.library, v.dir+"/"+name)
	if status != 200 {
		v.Fatalf("%s/%s: %d %s", v.dir, name, status, body)
	}
	return body
}

// expect checks that a file matches all patterns, and returns it.
func (v viewer) expect(name string, patterns ...string) string {
	v.Helper()
	text := v.get(name)
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(text) {
			v.Errorf("%s/%s lacks %s:\n%s", v.dir, name, p, text)
		}
	}
	return text
}

var mediaURI = regexp.MustCompile(`film_[\w-]+\.(mp4|m4s|vtt)`)

// samples returns the samples that a playlist of one track lists, and the time of the first in seconds.
func (v viewer) samples(playlist string) (all []mp4.FullSample, start float64) {
	v.Helper()
	var data []byte
	for _, uri := range mediaURI.FindAllString(v.get(playlist), -1) {
		data = append(data, v.get(uri)...)
	}
	f, err := mp4.DecodeFile(bytes.NewReader(data))
	proxytest.Must(v.T, err)
	for _, s := range f.Segments {
		for _, fragment := range s.Fragments {
			some, _ := fragment.GetFullSamples(f.Init.Moov.Mvex.Trex)
			all = append(all, some...)
		}
	}
	return all, float64(all[0].PresentationTime()) / float64(f.Init.Moov.Trak.Mdia.Mdhd.Timescale)
}

// cues describes the cues in each segment of a subtitle playlist, with times from the first video frame.
func (v viewer) cues(key string) string {
	v.Helper()
	_, start := v.samples("film_0_video.m3u8")
	var segments []string
	for _, uri := range mediaURI.FindAllString(v.get("film_0_"+key+".m3u8"), -1) {
		f, err := subtitle.Parse([]byte(v.get(uri)))
		proxytest.Must(v.T, err)
		var cues []string
		for _, c := range f.Cues {
			shift := float64(f.Map.PTS)/90000 - f.Map.Local.Seconds() - start
			cues = append(cues, fmt.Sprintf("%.1f-%.1f %s", c.Start.Seconds()+shift, c.End.Seconds()+shift, c.Text))
		}
		segments = append(segments, strings.Join(cues, ", "))
	}
	return strings.Join(segments, " | ")
}

func (v viewer) expectCues(key, want string) {
	v.Helper()
	if got := v.cues(key); got != want {
		v.Errorf("%s: %s has %q, want %q", v.dir, key, got, want)
	}
}

func (v viewer) expectWarnings(parts ...string) {
	v.Helper()
	var s live.Status
	v.library.AddStatus(&s)
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(s.VODWarnings), part) {
			v.Errorf("no warning has %q: %q", part, s.VODWarnings)
		}
	}
	if len(s.VODWarnings) != len(parts) {
		v.Errorf("warnings %q, want %d", s.VODWarnings, len(parts))
	}
}

// expectLanguages checks that both AAC tracks are complete, differ, and start together.
func (v viewer) expectLanguages() {
	v.Helper()
	english, start := v.samples("film_0_audio-en.m3u8")
	german, germanStart := v.samples("film_0_audio-de.m3u8")
	isComplete := len(german) >= 70 && len(german) <= len(english)+1
	if !isComplete || start != germanStart || bytes.Equal(english[9].Data, german[9].Data) {
		v.Errorf("%s: %d English frames from %v s, and %d German ones from %v s", v.dir, len(english), start,
			len(german), germanStart)
	}
	for i, s := range german[1:] {
		if s.DecodeTime != german[i].DecodeTime+1024 {
			v.Errorf("%s: a German frame at %d follows one at %d", v.dir, s.DecodeTime, german[i].DecodeTime)
		}
	}
}

var audioRenditions = []string{
	`GROUP-ID="aac",NAME="English",LANGUAGE="en",DEFAULT=YES,AUTOSELECT=YES,CHANNELS="1"`,
	`GROUP-ID="aac",NAME="Deutsch",LANGUAGE="de",AUTOSELECT=YES`, `AUDIO="aac".*\nfilm_0_video.m3u8`,
}

func TestMP4Renditions(t *testing.T) {
	for _, name := range []string{"progressive.mp4", "fragmented.mp4"} {
		v := viewer{t, libraryOver(t, tracksOrigin(t), proxytest.Logger(t)), "/vod/" + name}
		v.expect("index.m3u8", append(audioRenditions, `"ac-3".*"fr".*describes-video",CHANNELS="6"`,
			`SUBTITLES.*"es".*FORCED=YES`)...)
		v.expectLanguages()
		v.expectCues("text-es-forced-subtitle", "1.0-2.0 Fish &amp; chips, 3.0-8.5 Long | 3.0-8.5 Long | 3.0-8.5 Long")
		mpd := v.expect("manifest.mpd", `"audio/mp4" lang="de"`, `"application/mp4" lang="es"`, `codecs="wvtt"`)
		for _, uri := range mediaURI.FindAllString(strings.ReplaceAll(mpd, "$Number$", "2"), -1) {
			v.get(uri)
		}
		v.expect("near.m3u8", `mp4a.40.2".*\nfilm_near_0_0.m3u8`)
		v.expectWarnings()
	}
}

func TestDamagedTracksAreLeftOut(t *testing.T) {
	origin := tracksOrigin(t)
	file := bytes.Replace(origin["progressive.mp4"], []byte("ac-3"), []byte("dtsc"), 1)
	copy(file[bytes.LastIndex(file, []byte("stsc")):], "free")
	origin["progressive.mp4"] = file
	v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/progressive.mp4"}
	v.expectLanguages()
	v.expectWarnings(`the DTS audio (dtsc) in "fr" is not supported`, `(tx3g) in "es" is left out: the moov box lacks`)
}

func TestCaptionsAreDeclared(t *testing.T) {
	origin := tracksOrigin(t)
	sei := "\x00\x00\x00\x01\x06\x04\x11\xb5\x00\x31GA94\x03\x42\xff\xfd\x15\x20\xfd\xc8\xe9\xff\x80"
	file, aud := origin["single.ts"], []byte("\x00\x00\x00\x01\x09\xf0")
	at := bytes.LastIndex(file, aud) // the last frame is small, so its packet has stuffing to spare
	stuffing := bytes.LastIndex(file[:at], bytes.Repeat([]byte{0xff}, len(sei)))
	file[at/188*188+4] -= byte(len(sei))
	origin["single.ts"] = slices.Concat(file[:stuffing], file[stuffing+len(sei):at+len(aud)], []byte(sei),
		file[at+len(aud):])
	v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/single.ts"}
	v.expect("index.m3u8", `INSTREAM-ID="CC3"`, `CLOSED-CAPTIONS="captions"`)
	v.expect("manifest.mpd", `cea-608:2015" value="CC3=`)
}

func srt(text string) []byte { return []byte("1\r\n00:00:05,000 --> 00:00:06,000\r\n" + text + "\r\n") }

func TestSidecarsInFolder(t *testing.T) {
	d := newTestFolder(t, "/vod/*=DIR/*.mp4", "movie.fr.srt", "movie.it.sub", "movie.2.mp4")
	v := viewer{t, d.Library, "/vod/movie"}
	d.write("movie.mp4", testMedia(t)["progressive.mp4"])
	before, video := v.get("index.m3u8"), v.get("film_0.m3u8")
	russian, _ := charmap.Windows1251.NewEncoder().String("Привет")
	d.write("movie.rus.sdh.srt", srt(russian))
	d.write("movie.srt", append(srt("Plain"), "\n2\n00:00:07,000 --> x\nLost\n"...))
	d.write("movie.2.de.srt", srt("Another movie"))
	index := v.expect("index.m3u8", `LANGUAGE="ru".*describes-music`, `SUBTITLES="subtitles"\nfilm_0.m3u8`)
	if strings.Contains(before, "SUBTITLES") || strings.Count(index, "#EXT-X-MEDIA") != 2 {
		t.Errorf("before:\n%s\nafter:\n%s", before, index)
	}
	v.expectCues("text-ru-caption", " | 5.0-6.0 Привет | ")
	old := mediaURI.FindAllString(v.get("film_0_text.m3u8"), -1)[1]
	v.expect(old, "Plain") // only now is it parsed
	v.expectWarnings("movie.fr.srt is left out: it has no SRT", "movie.it.sub is left out: its format",
		"movie.srt is damaged: the cue in line 6")

	if tracks, _ := d.Tracks(t.Context(), v.dir); !strings.Contains(fmt.Sprint(tracks), "guessed as Windows 1251") {
		t.Errorf("no track names its guessed encoding: %v", tracks)
	}

	d.write("movie.srt", srt("Edited"))
	v.expectCues("text", " | 5.0-6.0 Edited | ")
	v.expect(old, "Edited")
	if strings.Contains(v.get("film_0_text.m3u8"), old) || v.get("film_0.m3u8") != video {
		t.Error("an edit must rename the subtitle segments, and no others")
	}
}

func TestSidecarLabels(t *testing.T) {
	for name, want := range map[string]string{
		"movie.Polish.forced": "pl forced-subtitle", "movie-eng-forced": "en forced-subtitle", "movie_pob": "pt-BR",
		"movie.English (SDH)": "en caption", "movie.en-sdh": "en caption", "movie.en-cc": "en caption",
		"movie.hi": "hi", "movie.en.hi": "en caption", "movie.sdh": "caption", "movie.chs": "zh-Hans",
		"movie.pt_BR": "pt-BR", "movie.fil": "fil", "movie.the.cut.de": "de the cut", "Subs/2_English": "en",
		"movie.en-full": "en full", "movie.en.Commentary": "en supplementary Commentary",
	} {
		x := describeSidecar("/movie", "http://origin/"+name+".srt")
		if got := strings.Join(strings.Fields(fmt.Sprintln(x.Language, x.Role, x.Label)), " "); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestSidecarPaths(t *testing.T) {
	f := func(own, others string) {
		t.Helper()
		dir := t.TempDir()
		for name := range strings.FieldsSeq(own + " /a.mp4 " + others) {
			proxytest.Must(t, os.MkdirAll(filepath.Dir(dir+name), 0o700))
			proxytest.Must(t, os.WriteFile(dir+name, nil, 0o600))
		}
		if got := strings.Join(localFolder(dir).sidecarPaths("/a"), " "); got != own {
			t.Errorf("got %s, want %s", got, own)
		}
	}
	f("/a-en.srt /a_de.ass /Subs/a.fr.srt /Subs/a/2_English.srt", "/ab.srt /a-2.mkv /a-2.en.srt /Subs/English.srt")
	f("/subs/English.srt", "/English.srt")
}

func TestSidecarsAtOrigin(t *testing.T) {
	clip := testMedia(t)["progressive.mp4"]
	origin := memoryOrigin{
		"movie-1080.mp4": clip, "movie-1440.mp4": clip, "movie.en.srt": srt("Hello"), "movie.fr.srt": srt("Unlisted"),
		"movie.de.forced.vtt": []byte("WEBVTT\n\n00:01.000 --> 00:02.000\nHallo\n"),
	}
	l, err := New(Options{Mounts: []string{"/vod/*=/*-{1080,1440}.mp4#subtitles=en+de.forced+es"}},
		&proxytest.Upstream{RoundTripFunc: origin.RoundTrip}, proxytest.Logger(t))
	proxytest.Must(t, err)
	l.ReadThrough(passthroughMode{l})
	v := viewer{t, l, "/vod/movie"}
	if index := v.get("index.m3u8"); strings.Count(index, "#EXT-X-MEDIA") != 2 {
		t.Error(index)
	}
	v.expectCues("text-en", " | 5.0-6.0 Hello | ")
	v.expectCues("text-de-forced-subtitle", "1.0-2.0 Hallo |  | ")
	v.expectWarnings()
}

// withTeletext adds German subtitles on page 888 to a transport stream from ffmpeg, with a page at each given keyframe.
func withTeletext(ts []byte, pages map[int]string) (out []byte) {
	const pmtPID, videoStart = 0x1000, 0x4100
	keyframe, counter := 0, byte(0)
	for p := range slices.Chunk(slices.Clone(ts), 188) {
		if binary.BigEndian.Uint16(p[1:])&0x1fff == pmtPID {
			section := append(p[5:4+p[7]], "\x06\xe2\x00\xf0\x07\x56\x05ger\x10\x88"...)
			section[2] += 12
			binary.BigEndian.PutUint32(p[5+len(section):], codec.SectionCRC(section))
		}
		out = append(out, p...)
		if binary.BigEndian.Uint16(p[1:]) != videoStart || p[5]&0x40 == 0 {
			continue
		}
		if text, ok := pages[keyframe]; ok {
			pts := codec.TSPayload(p)[9:14]
			out = slices.Concat(out, []byte{0x47, 0x42, 0, 0x10 | counter},
				[]byte("\x00\x00\x01\xbd\x00\xb2\x84\x80\x24"),
				pts, bytes.Repeat([]byte{0xff}, 31), []byte{0x10}, teletextPage(text))
			counter++
		}
		keyframe++
	}
	return out
}

// teletextPage returns the header of page 888 with the erase flag, row 20, and a header that ends the page.
func teletextPage(text string) (units []byte) {
	for _, packet := range []string{
		"\x15\x15\xd0\xd0\x15\xd0\x15\xd0\x15\x15", "\x15\x8c\x0b\x0b" + text,
		"\x15\x15\xea\xea\x15\x15\x15\x15\x15\x15",
	} {
		units = append(units, 3, 44, 0xff, 0xe4)
		for _, c := range []byte((packet + strings.Repeat(" ", 42))[:42]) {
			if bits.OnesCount8(c)%2 == 0 {
				c |= 0x80
			}
			units = append(units, bits.Reverse8(c))
		}
	}
	return units
}

func TestTSRenditions(t *testing.T) {
	origin := tracksOrigin(t)
	origin["single.ts"] = withTeletext(origin["single.ts"], map[int]string{1: "Hallo", 3: ""})
	origin["ts.m3u8"] = []byte("#EXTM3U\n#EXTINF:9,\nsingle.ts\n#EXT-X-ENDLIST\n")
	l := libraryOver(t, origin, proxytest.Logger(t))
	for _, dir := range []string{"/vod/single.ts", "/vod/ts.m3u8"} {
		v := viewer{t, l, dir}
		v.expect("index.m3u8", append(audioRenditions, `"ac-3".*"fr".*describes-video",CHANNELS="6"`)...)
		v.expectLanguages()
	}
	v := viewer{t, l, "/vod/single.ts"}
	v.expectCues("text-de", "2.0-6.0 Hallo")
	v.expectWarnings(`ts.m3u8 the teletext subtitle track in "de" is not supported in HLS segments`)
}

func TestHLSOriginRenditions(t *testing.T) {
	origin := tracksOrigin(t)
	origin["main.m3u8"] = []byte(`#EXTM3U
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="Deutsch",LANGUAGE="de",URI="de.m3u8"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="English",LANGUAGE="en",DEFAULT=YES,URI="en.m3u8"
#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID="s",NAME="Norsk",LANGUAGE="no",URI="no.m3u8"
#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID="s",NAME="Dansk",LANGUAGE="da",URI="missing.m3u8"
#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID="c",NAME="Spanish",LANGUAGE="es",INSTREAM-ID="CC3"
#EXT-X-STREAM-INF:BANDWIDTH=20000,AUDIO="a",SUBTITLES="s",CLOSED-CAPTIONS="c"
v.m3u8
`)
	origin["no.m3u8"] = []byte("#EXTM3U\n#EXTINF:6,\n0.vtt\n#EXTINF:2.9,\n1.vtt\n#EXTINF:0.1,\n2.vtt\n#EXT-X-ENDLIST\n")
	const long = "\n01:03.000 --> 01:07.000\nLang\n"
	const header = "WEBVTT\nX-TIMESTAMP-MAP=LOCAL:00:00:59.000,MPEGTS:8589844592\n" // a second before the wrap
	origin["0.vtt"], origin["1.vtt"] = []byte(header+long), []byte(header+long)
	origin["2.vtt"] = []byte("<html>")
	v := viewer{t, libraryOver(t, origin, proxytest.Logger(t)), "/vod/main.m3u8"}
	v.expect("index.m3u8", append(audioRenditions, `LANGUAGE="es",INSTREAM-ID="CC3"`, `SUBTITLES.*"Norsk"`)...)
	v.expectLanguages()
	v.expectCues("text-no", "2.3-6.3 Lang | 2.3-6.3 Lang | ") // the first frame is at 0.7 s
	v.expectWarnings(`in "da" is left out: missing.m3u8 was not found`, `in "no" has a gap: 2.vtt: it has no SRT`)
}

func TestSidecarsAreBounded(t *testing.T) {
	d := newTestFolder(t, "/vod/*=DIR/*.mp4")
	d.write("movie.mp4", testMedia(t)["progressive.mp4"])
	for i := range maxSidecars + 1 {
		d.write(fmt.Sprint("movie.", i, ".srt"), srt("Text"))
	}
	if n := strings.Count(d.get("/vod/movie/index.m3u8", 200), "TYPE=SUBTITLES"); n != maxSidecars {
		t.Errorf("%d subtitles, want %d", n, maxSidecars)
	}
}
