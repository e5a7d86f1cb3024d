package hls

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/scte35"
)

const (
	frameInterval = 40 * time.Millisecond
	programStart  = 100 * time.Second
)

// A broadcast feeds a muxer with video at 25 fps, and with further tracks. Its times count from its first frame.
type broadcast struct {
	t        testing.TB
	m        *Muxer
	packager *mp4.Packager
	last     *mp4.Fragment
	params   *media.VideoParams
	tracks   []media.Track
	audio    []*media.AudioParams // by track
	sent     []time.Duration      // by track: the end of its audio so far
	now      time.Duration
	video    []byte    // each frame
	sample   [340]byte // of AAC at 128 kbit/s

	isSilent   map[int]bool
	burst, lag time.Duration   // audio arrives in pieces of this length, this far behind the video
	extraKeys  []time.Duration // besides one every 2 s
}

func aacTrack(language string) media.Track {
	t, _ := media.AACTrack([]byte{0x11, 0x90})
	t.Language = language
	return t
}

func newBroadcast(t testing.TB, tracks ...media.Track) *broadcast {
	b := &broadcast{t: t, m: newTestMuxer(Options{}), isSilent: map[int]bool{}, burst: 1, video: videoSample}
	sps, _ := base64.StdEncoding.DecodeString("Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==")
	params, err := media.ParseVideoParams(rtp.H264, [][]byte{sps, {0x68, 0xcb, 0x83, 0xcb, 0x20}})
	proxytest.Must(t, err)
	b.params = params
	for _, track := range append([]media.Track{media.VideoTrack(media.H264)}, tracks...) {
		b.add(track)
	}
	b.restart()
	return b
}

// restart replaces the packager.
func (b *broadcast) restart() {
	packager, err := mp4.NewProgramPackager(b.tracks)
	proxytest.Must(b.t, err)
	packager.ReuseFragments()
	b.packager, b.last = packager, packager.Newest()
}

func (b *broadcast) add(t media.Track) {
	t.ID = len(b.tracks)
	b.tracks, b.sent, b.audio = append(b.tracks, t), append(b.sent, b.now), append(b.audio, frames.AudioParamsOf(&t))
	if b.packager != nil {
		b.packager.AddTracks(b.tracks)
	}
}

// send sends a frame of a sparse track.
func (b *broadcast) send(track int, at, duration time.Duration, data []byte) {
	b.packager.WriteFrame(&media.Frame{Track: track, PTS: programStart + at, Duration: duration, Data: data})
}

var (
	videoSample = append([]byte{0, 0, 0x27, 0x0c, 0x41}, make([]byte, 9995)...) // 2 Mbit/s
	ac3Sample   = append([]byte{0x0b, 0x77, 0, 0, 0x14, 0x40, 0x43, 0xe1}, make([]byte, 760)...)
)

// play continues until the given time.
func (b *broadcast) play(until time.Duration) {
	for ; b.now < until; b.now += frameInterval {
		for _, t := range b.tracks {
			if t.Kind == media.Audio {
				b.sendAudio(&t)
			}
		}
		at := programStart + b.now
		b.packager.WriteFrame(&media.Frame{
			Data: b.video, PTS: at, DTS: at, Duration: frameInterval, Video: b.params,
			IsKey: b.now%(2*time.Second) == 0 || slices.Contains(b.extraKeys, b.now),
		})
		for f := b.last.After(); f != nil; f = f.After() {
			b.m.Add(f)
			b.last = f
		}
	}
}

// sendAudio sends the frames of a track that are due. Those of AAC name their track.
func (b *broadcast) sendAudio(t *media.Track) {
	f := media.Frame{Track: t.ID, Data: ac3Sample, Duration: 32 * time.Millisecond, Audio: b.audio[t.ID]}
	if t.Codec == media.AAC {
		f.Data, f.Duration = b.sample[:], media.Time(1024, 48000)
		copy(f.Data, "speech:"+t.Language)
	}
	for end := (b.now + frameInterval - b.lag).Truncate(b.burst); b.sent[t.ID] < end; b.sent[t.ID] += f.Duration {
		if !b.isSilent[t.ID] {
			f.PTS = programStart + b.sent[t.ID]
			b.packager.WriteFrame(&f)
		}
	}
}

func (b *broadcast) index() string {
	a, err := b.m.Index(b.t.Context(), LowLatencyPlaylist)
	proxytest.Must(b.t, err)
	return string(a.Pieces[0])
}

// files returns the names of a playlist's segments or parts.
func (b *broadcast) files(playlist, kind string) []string {
	names := regexp.MustCompile(`weir_[\w-]+_`+kind+`\d+\.\w+`).FindAllString(get(b.t, b.m, playlist), -1)
	if kind == "part" {
		return names[:len(names)-1] // the preload hint
	}
	return names
}

func (b *broadcast) lastSegment(playlist string) string {
	names := b.files(playlist, "seg")
	return get(b.t, b.m, names[len(names)-1])
}

func requireAll(t testing.TB, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}

// Each audio track is a rendition with only its own frames, and AC-3 does not keep a browser from playing.
func TestAudioRenditions(t *testing.T) {
	t.Parallel()
	description, surround := aacTrack("en"), media.AudioTrack(media.AC3, 48000, 2)
	description.Role, surround.Language = media.Description, "en"
	b := newBroadcast(t, description, aacTrack("fr"), aacTrack("de"), surround)
	b.play(9 * time.Second)
	requireAll(t, b.index(),
		`"aac",NAME="English \(audio description\)",LANGUAGE="en",AUTOSELECT=YES,CHARACTERISTICS="[^"]*describes-video"`,
		`"aac",NAME="Français",LANGUAGE="fr",DEFAULT=YES,AUTOSELECT=YES,CHANNELS="2",URI="weir_low_audio-fr.m3u8"`,
		`"ac-3",NAME="English",LANGUAGE="en",DEFAULT=YES`,
		`CODECS="avc1\.\w+,mp4a.40.2".*AUDIO="aac"\nweir_low_video.m3u8\n.*CODECS="avc1\.\w+,ac-3".*AUDIO="ac-3"\n`)
	requireAll(t, get(t, b.m, "weir_low_video.m3u8"), `RENDITION-REPORT:URI="weir_low_audio-de.m3u8",LAST-MSN=4,`)
	for playlist, want := range map[string]string{"audio-de": "de", "audio-fr": "fr", "video": ""} {
		segment := b.lastSegment("weir_plain_" + playlist + ".m3u8")
		all, own := strings.Count(segment, "speech:"), strings.Count(segment, "speech:"+want)
		if want == "" && all > 0 || want != "" && (own != all || own < 93 || own > 94) {
			t.Errorf("a segment of %s has %d audio frames, %d of them its own", playlist, all, own)
		}
	}
}

// Until three segments are complete, the first load of a video playlist has nothing after them.
func TestYoungPlaylistStartsWithCompleteSegments(t *testing.T) {
	t.Parallel()
	const playlist = "weir_low_video.m3u8"
	const openSegment = `seg\d+\.m4s\n#EXT-X-PROGRAM-DATE-TIME.*\n(#EXT-X-PART.*\n)+.*HINT`
	b := newBroadcast(t, aacTrack("en"), aacTrack("de"))
	b.play(5 * time.Second)
	requireAll(t, get(t, b.m, playlist), `seg\d+\.m4s\n#EXT-X-RENDITION-REPORT`)
	reload, err := b.m.Get(t.Context(), playlist, url.Values{"_HLS_msn": {"2"}, "_HLS_part": {"0"}})
	proxytest.Must(t, err)
	requireAll(t, string(reload.Pieces[0]), openSegment)
	b.play(7 * time.Second)
	requireAll(t, get(t, b.m, playlist), openSegment)
}

// video.js repeats a blocking reload whose playlist has no open part. That must be rare, and not cached.
func TestReloadEndsWithOpenPart(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), aacTrack("de"))
	check := func(want bool) {
		t.Helper()
		a, err := b.m.Get(t.Context(), "weir_low_video.m3u8", url.Values{"_HLS_msn": {"0"}})
		proxytest.Must(t, err)
		text := string(a.Pieces[0])
		hasOpenPart := strings.LastIndex(text, "#EXT-X-PART:") > strings.LastIndex(text, "#EXTINF")
		if hasOpenPart != want || (a.Keeps > 0) != want {
			t.Fatalf("caches may keep this for %v:\n%s", a.Keeps, text)
		}
	}
	for b.play(7 * time.Second); b.now < 11*time.Second; b.play(b.now + frameInterval) {
		check(true)
	}
	b.m.Pause()
	check(false)
}

// Video with only AC-3 has a variant without audio, under the name that it has always had.
func TestVideoWithBroadcastAudio(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, media.AudioTrack(media.AC3, 48000, 2))
	b.play(5 * time.Second)
	requireAll(t, b.index(), `ac-3".*AUDIO="ac-3"\nweir_low.m3u8\n`, `CODECS="avc1\.\w+",[^\n"]*\nweir_low.m3u8\n`)
}

// A language that is added or removed changes nothing for those who listen to another.
func TestLanguagesComeAndGo(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"))
	b.play(5 * time.Second)
	before, p := b.index(), newPlayer(t, b.m)
	playUntil := func(end time.Duration) {
		for b.now < end {
			b.play(b.now + 200*time.Millisecond)
			if text := p.reload(); strings.Contains(text, "#EXT-X-DISCONTINUITY\n") {
				t.Fatalf("a discontinuity:\n%s", text)
			}
		}
	}
	b.add(aacTrack("es"))
	playUntil(9 * time.Second)
	requireAll(t, b.index(), `LANGUAGE="en",DEFAULT=YES`, `LANGUAGE="es"`)
	requireAll(t, get(t, b.m, "weir_plain_audio-es.m3u8"), `MEDIA-SEQUENCE:2\n`)
	b.isSilent[2] = true
	playUntil(23 * time.Second)
	if after := b.index(); strings.Contains(before+after, "EXT-X-MEDIA") {
		t.Errorf("a single language is offered as a choice:\n%s%s", before, after)
	}
	if silence := b.lastSegment("weir_plain_audio-es.m3u8"); len(silence) < 93*16 || strings.Contains(silence, "speech") {
		t.Errorf("those who chose the lost language get %d bytes instead of silence", len(silence))
	}
}

// Audio that arrives late and in bursts fills every part, and its segments have the date of their first sample.
func TestBurstyAudioFillsEveryPart(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), aacTrack("de"))
	b.burst, b.lag = 400*time.Millisecond, 300*time.Millisecond
	b.play(12 * time.Second)
	for _, language := range []string{"en", "de"} {
		playlist := "weir_low_audio-" + language + ".m3u8"
		for _, name := range b.files(playlist, "part") {
			if part := get(t, b.m, name); !strings.Contains(part, "speech:"+language) || len(part) > len(videoSample) {
				t.Errorf("%s has no audio, or has video", name)
			}
		}
		requireAll(t, get(t, b.m, playlist), `DATE-TIME:.*:01:47\.3\d\dZ`) // 0.7 s before the video
	}
}

func subtitleTrack(language string) media.Track {
	t := media.SparseTrack(media.WebVTT, 90000)
	t.Language = language
	return t
}

func cueData(text string) []byte { return (&media.Cue{Text: text}).Data() }

// A cue is in every segment that it overlaps, once, and segments go on while nothing is said.
func TestSubtitleSegments(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), subtitleTrack("en"), subtitleTrack("de"))
	for range 2 {
		b.send(2, 3*time.Second, 2*time.Second, cueData("Hello"))
	}
	b.play(12 * time.Second)
	requireAll(t, b.index(), `TYPE=SUBTITLES.*LANGUAGE="de"`, `SUBTITLES="subtitles"\nweir_low.m3u8\n`)
	count := func(playlist string) (counts []int) {
		for _, name := range b.files(playlist, "seg") {
			counts = append(counts, strings.Count(get(t, b.m, name), "Hello"))
		}
		return counts
	}
	got := fmt.Sprint(count("weir_plain_text-en.m3u8"), count("weir_plain_text-de.m3u8"))
	if want := "[0 1 1 0 0] [0 0 0 0 0]"; got != want {
		t.Errorf("cues per segment: %s, want %s", got, want)
	}
}

// Teletext arrives after the video of its time. A request for the newest segment waits for it.
func TestLateCuesReachTheirSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroadcast(t, aacTrack("en"), subtitleTrack("en"))
		b.play(6200 * time.Millisecond)
		segment := make(chan string)
		go func() { segment <- b.lastSegment("weir_plain_text-en.m3u8") }()
		synctest.Wait()
		b.send(2, 5*time.Second, 0, cueData("Late"))
		b.send(2, 5600*time.Millisecond, 0, cueData("Still open"))
		b.play(7400 * time.Millisecond)
		requireAll(t, <-segment, `45.000 --> \S*45.600\nLate\n`, `45.600 --> \S*46.000\nStill open\n`)
	})
}

// A segment starts at each end of a break, whose tags have the date of that segment and stay while it is in the window.
func TestSplices(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), media.SparseTrack(media.SCTE35, 90000))
	b.extraKeys = []time.Duration{9 * time.Second, 41 * time.Second}
	for range 3 {
		b.send(2, 9*time.Second, 0, scte35.NewInsert(7, true, 32*time.Second))
		b.send(2, 41*time.Second, 0, scte35.NewInsert(7, false, 0))
		b.send(2, 5*time.Second, 0, []byte("damaged"))
	}
	b.play(14 * time.Second)
	const start = `ID="splice-\d+",START-DATE="[^"]*:01:49.000Z"`
	requireAll(t, get(t, b.m, StandardPlaylist), start+`,PLANNED-DURATION=32.000,SCTE35-OUT=0xFC`, `TIME:.*:01:49.000Z`)
	b.play(45 * time.Second)
	text := get(t, b.m, StandardPlaylist)
	requireAll(t, text, start+`.*SCTE35-OUT.*\n.*`+start+`,DURATION=32.000,SCTE35-IN=0xFC`, `TIME:.*:02:21.000Z`)
	if n := strings.Count(text, "DATERANGE"); n != 2 {
		t.Errorf("%d date ranges, want 2", n)
	}
	all, _, _ := b.m.Segments(t.Context())
	if slices.ContainsFunc(all, func(s Segment) bool { return s.SAPType() == 0 }) {
		t.Error("a segment starts without a keyframe")
	}
	b.play(70 * time.Second)
	if text := get(t, b.m, StandardPlaylist); strings.Contains(text, "DATERANGE") {
		t.Errorf("the break stays listed:\n%s", text)
	}
}

// Another process serves all files of all renditions as they were, and continues them.
func TestProgramSurvivesHandover(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), aacTrack("de"), subtitleTrack("en"), media.SparseTrack(media.ID3, 90000),
		media.SparseTrack(media.SCTE35, 90000))
	b.send(3, time.Second, time.Second, cueData("Hello"))
	b.send(4, time.Second, 0, []byte("ID3 a title"))
	b.send(5, 12*time.Second, 0, scte35.NewInsert(1, true, 0))
	b.play(8 * time.Second)
	wire := encodeSealed(t, b.m)
	download := func() (all []string) {
		for _, key := range []string{"video", "audio-en", "audio-de", "text-en"} {
			for _, name := range b.files("weir_plain_"+key+".m3u8", "seg") {
				all = append(all, get(t, b.m, name))
			}
		}
		return all
	}
	before := download()
	requireAll(t, strings.Join(before, ""), "Hello", "speech:de", "(?s)emsg.*ID3 a title")
	if _, err := Read(bytes.NewReader(wire[:len(wire)-1]), Options{}); err == nil {
		t.Error("a truncated window is accepted")
	}
	sealed, err := Read(bytes.NewReader(wire), Options{})
	proxytest.Must(t, err)
	var start time.Duration
	b.m, start = sealed.Resume(b.m.opt)
	b.restart()
	b.packager.StartAt(start)
	if !slices.Equal(download(), before) {
		t.Error("the successor has other segments")
	}
	b.play(15 * time.Second)
	requireAll(t, b.lastSegment("weir_plain_audio-de.m3u8"), "speech:de")
	requireAll(t, get(t, b.m, "weir_plain_audio-de.m3u8"), `START-DATE="[^"]*:01:52\.0`)
}

func TestSealKeepsFrameRate(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"))
	b.play(7400 * time.Millisecond)
	want := b.m.rates.frameRate
	b.m.Seal()
	if got := b.m.rates.frameRate; got != want {
		t.Errorf("the frame rate has changed from %v to %v", want, got)
	}
}

// A source that floods its sparse tracks takes no more memory than the limits allow, and its video goes on.
func TestCuesAndSplicesAreBounded(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), subtitleTrack("en"), media.SparseTrack(media.SCTE35, 90000))
	for n := range 1000 {
		b.send(2, time.Hour+time.Duration(n), time.Second, make([]byte, 10_000))
		b.send(3, b.now+time.Duration(n%2)*time.Hour, 0, scte35.NewInsert(uint32(n), true, 0))
		b.play(time.Duration(n) * 20 * time.Millisecond)
	}
	if l := &b.m.splices; b.m.cues.size > maxCueBytes || max(len(l.Pending), len(l.Listed)) > maxSplices {
		t.Errorf("%d bytes of cues, %d pending and %d listed splices", b.m.cues.size, len(l.Pending), len(l.Listed))
	}
	if n := len(b.files(StandardPlaylist, "seg")); n < 7 {
		t.Errorf("%d segments", n)
	}
}

// BenchmarkAudioTracks measures the packaging of one second at 2 Mbit/s, with audio tracks of 128 kbit/s.
func BenchmarkAudioTracks(b *testing.B) {
	for _, n := range []int{1, 2, 4} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			source := newBroadcast(b, slices.Repeat([]media.Track{aacTrack("en")}, n)...)
			for b.Loop() {
				source.play(source.now + time.Second)
			}
		})
	}
}

// The parts of a segment add up to it and the margin of their rendition, and keep to the part target.
func TestPartMargins(t *testing.T) {
	t.Parallel()
	b := newBroadcast(t, aacTrack("en"), aacTrack("de"), subtitleTrack("en"))
	b.play(9 * time.Second)
	tags := regexp.MustCompile(`(PART-TARGET=|PART:DURATION=|EXTINF:)([\d.]+)`)
	margins := map[string]time.Duration{"audio-de": 0, "video": 10 * time.Microsecond, "text-en": 20 * time.Millisecond}
	for key, want := range margins {
		var target, sum time.Duration
		var excess []time.Duration
		for _, tag := range tags.FindAllStringSubmatch(get(t, b.m, "weir_low_"+key+".m3u8"), -1) {
			d, err := time.ParseDuration(tag[2] + "s")
			proxytest.Must(t, err)
			switch {
			case tag[1] == "PART-TARGET=":
				target = d
			case tag[1] == "PART:DURATION=":
				sum += d
				if d > target {
					t.Errorf("%s: a part of %v exceeds the target of %v", key, d, target)
				}
			case sum > 0:
				excess, sum = append(excess, sum-d), 0
			}
		}
		if !slices.Equal(slices.Compact(excess), []time.Duration{want}) {
			t.Errorf("%s: the parts exceed their segments by %v, want %v", key, excess, want)
		}
	}
}
