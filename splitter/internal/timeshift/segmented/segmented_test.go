package segmented

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/scte35"
	"weir/splitter/internal/timeshift"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// Overlapping ranges list the same names, and a range starts with the keyframe before its time.
func TestRangesShareSegments(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD, aac(""))
		defer s.disconnect()
		s.play(41)
		find(t, e.index(e.between(11, 19)), `CODECS="avc1.42C028,mp4a.40.2",RESOLUTION=1920x1080.*\n.*_av_`)
		first, second := e.get(e.variant(e.between(11, 19))), e.get(e.variant(e.between(15.5, 30)))
		find(t, first, `(?s)PLAYLIST-TYPE:VOD.*START:TIME-OFFSET=1.000.*ENDLIST`)
		if a, b := files(first), files(second); len(a) != 5 || !slices.Equal(a[2:], b[:3]) {
			t.Errorf("the ranges have %v and %v", a, b)
		}
		if got := e.shown(files(first)[0]); got != 10 {
			t.Errorf("the range starts with the frame of %v s, want 10", got)
		}
		if media := e.get(files(first)[0]); !strings.Contains(media, "speech:") {
			t.Error("the segment has no audio")
		}
		if init := e.get(find(t, first, `MAP:URI="(.*)"`)); strings.Count(init, "tkhd") != 2 {
			t.Error("the init segment does not have two tracks")
		}
	})
}

// With several GOPs in a segment, a playlist starts with the one that has its time. Its other segments are shared.
func TestPlaylistStartsAtItsGOP(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD, aac(""))
		defer s.disconnect()
		s.gop = 400 * time.Millisecond
		s.play(31)
		whole := files(e.get(e.variant(e.between(10.1, 20))))
		for _, v := range []View{e.between(11.3, 20), e.between(11.3, 600), e.from(11.3)} {
			text := e.get(e.variant(v))
			all := files(text)
			if got := e.shown(all[0]); got != 11.2 || all[1] != whole[1] {
				t.Errorf("the first frame is that of %v s, want 11.2, in\n%s", got, text)
			}
			find(t, text, `(?s)TIME-OFFSET=0\.[01]\d\d.*:11\.2\d\dZ\n#EXTINF:0\.800`)
			if n := strings.Count(e.get(all[0]), "speech:"); n < 36 || n > 39 {
				t.Errorf("%d audio frames in 0.8 s", n)
			}
		}
		if got := e.shown(whole[0]); got != 10 {
			t.Errorf("a range in the first GOP starts with the frame of %v s, want 10", got)
		}
	})
}

func TestRangeIsEventUntilOver(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		s.play(11)
		name, abandoned := e.variant(e.between(4, 20)), e.variant(e.between(4, 60))
		if text := e.get(name); !strings.Contains(text, "TYPE:EVENT") || strings.Contains(text, "ENDLIST") {
			t.Errorf("before its end, the range is\n%s", text)
		}
		s.play(23)
		find(t, e.get(name), `ENDLIST`)
		s.disconnect()
		time.Sleep(time.Minute)
		find(t, e.get(abandoned), `ENDLIST`)
	})
}

// ffmpeg and VLC start near the end of a range that is not over, so it begins with three segments. It then only grows.
func TestUnfinishedRangeBeginsShort(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		defer s.disconnect()
		s.play(61)
		name, over := e.variant(e.between(10.5, 600)), e.variant(e.between(10.5, 50))
		text := e.get(name)
		if len(files(text)) != 3 || e.shown(files(text)[0]) != 10 || len(files(e.get(over))) != 20 {
			t.Fatalf("the first playlist is\n%s", text)
		}
		for until := 62.; until <= 67; until++ {
			s.play(until)
			next := e.get(name)
			if offersDeltas := strings.Contains(next, "CAN-SKIP"); offersDeltas != (len(files(next)) > 6) {
				t.Fatalf("only the long playlist may offer delta updates:\n%s", next)
			}
			if !strings.Contains(next, text[strings.Index(text, "#EXT-X-MAP"):]) {
				t.Fatalf("the playlist changes from\n%s\nto\n%s", text, next)
			}
			text = next
		}
		if all := files(text); e.shown(all[len(all)-1]) != 64 || over != e.variant(e.between(10.5, 50)) {
			t.Errorf("the playlist has not reached live:\n%s", text)
		}
	})
}

func TestEarlyAndMissingTimes(t *testing.T) {
	simulate(t, 20*time.Second, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		defer s.disconnect()
		s.play(61)
		if got := e.shown(files(e.get(e.variant(e.between(-86400, 50))))[0]); got != 40 {
			t.Errorf("an early range starts at %v s, want 40", got)
		}
		for _, v := range []View{e.between(0, 30), e.between(70, 80), e.from(3600)} {
			_, err := Index(t.Context(), e.snapshot(), v)
			if err == nil || proxy.Refused(err).Reason != proxy.NotFound {
				t.Errorf("%v: got %v, want not found", v.Range, err)
			}
		}
	})
}

// Players start three segments from the end, so the playlist has just three at first. It then skips a gap, with
// consecutive sequence numbers.
func TestDelayedPlaylist(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD, aac(""))
		s.play(30)
		s.disconnect()
		time.Sleep(10 * time.Minute)
		s = e.connect(fullHD, aac(""))
		defer s.disconnect()
		s.play(700)
		name := e.variant(e.from(10.5))
		text := e.get(name)
		if len(files(text)) != 3 {
			t.Fatalf("the first playlist is\n%s", text)
		}
		var shown []float64
		for next, until := number(t, text, "MEDIA-SEQUENCE"), 701.; until < 731; until++ {
			text = e.get(name)
			for _, file := range files(text)[next-number(t, text, "MEDIA-SEQUENCE"):] {
				shown, next = append(shown, e.shown(file)), next+1
			}
			s.play(until)
		}
		if want := "[10 12 14 16 18 20 22 24 26 28 630 632 634 636 638 640 642]"; fmt.Sprint(shown) != want {
			t.Errorf("the player got %v, want %s", shown, want)
		}
		find(t, e.mpd(e.between(20, 640)),
			`(?s)Duration="PT(19.96|20.00)0S".*<Period .*<Period [^>]*"PT(9.96|10.00)0S"`)
		if len(files(text)) != len(shown) { // for a player that has paused
			t.Errorf("the last playlist is\n%s", text)
		}
	})
}

func TestDelayedPlaylistOutlastsItsGap(t *testing.T) {
	simulate(t, 40*time.Second, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		s.play(8)
		s.disconnect()
		time.Sleep(12 * time.Second)
		s = e.connect(fullHD)
		defer s.disconnect()
		s.play(34)
		name := e.variant(e.from(5))
		for now := 38.; now < 80; now += 4 {
			s.play(now)
			if all := files(e.get(name)); e.shown(all[len(all)-1]) != now-14 {
				t.Fatalf("at %v s, the playlist ends with %v s", now, e.shown(all[len(all)-1]))
			}
		}
	})
}

func TestShortBroadcastIsRecorded(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		s.play(3)
		s.disconnect()
		if r := e.snapshot().Ranges()[0]; r.End.Sub(r.Start) < 2900*time.Millisecond {
			t.Errorf("%v is recorded", r)
		}
	})
}

func TestMuxedPlaylistHasAudioThroughout(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		for i, tracks := range [][]media.Track{nil, {aac("")}, nil} {
			s := e.connect(fullHD, tracks...)
			s.play(float64(8*i + 8))
			s.disconnect()
		}
		v := e.between(0, 23)
		text := e.get(e.variant(v))
		for _, name := range files(text) {
			if strings.Count(e.get(name), "traf") != 2 {
				t.Errorf("%s does not have two tracks", name)
			}
		}
		for _, m := range regexp.MustCompile(`MAP:URI="(.*)"`).FindAllStringSubmatch(text, -1) {
			find(t, e.get(m[1]), "mp4a")
		}
		if got := CodecChanges(t.Context(), e.snapshot(), v.Range); len(got) != 2 {
			t.Errorf("the changes are %v", got)
		}
	})
}

// The window continues its numbers after a restart, and the stream may return with other parameters.
func TestRestartWithOtherParameters(t *testing.T) {
	simulate(t, 30*time.Second, func(t *testing.T, e *edge) {
		s := e.connect(fullHD, aac(""))
		s.play(20)
		s.disconnect()
		name := e.variant(View{})
		before := e.get(name)
		e.stop()
		time.Sleep(4 * time.Second)
		e.start()
		s = e.connect(small)
		defer s.disconnect()
		s.play(29)
		after := e.get(name)
		find(t, strings.TrimPrefix(after, before), `^#EXT-X-DISCONTINUITY\n#EXT-X-MAP:.*\n.*TIME:2000-01-01T00:00:24`)
		for _, m := range regexp.MustCompile(`MAP:URI="(.*)"`).FindAllStringSubmatch(after, -1) {
			find(t, e.get(m[1]), "moov")
		}
		for i, name := range files(after) {
			if hasInit := strings.Contains(e.get(name), "moov"); hasInit != (i == len(files(before))) {
				t.Errorf("segment %d has a moov box: %v; VLC needs one after the discontinuity", i, hasInit)
			}
		}
		find(t, e.mpd(e.between(10, 27)), `(?s)start="PT0.000S".*width="1920".*start="PT(9.96|10.00)0S".*width="640"`)
		period := find(t, e.mpd(View{}), `(?s)</Period>\n(<Period.*?>)`)

		s.play(61)
		text := e.get(name)
		sequence := number(t, text, "MEDIA-SEQUENCE") - number(t, before, "MEDIA-SEQUENCE")
		runs := number(t, text, "DISCONTINUITY-SEQUENCE") - number(t, before, "DISCONTINUITY-SEQUENCE")
		if e.shown(files(text)[0]) != 30 || sequence != 13 || runs != 1 {
			t.Errorf("the sequences have advanced by %d and %d, want 13 and 1:\n%s", sequence, runs, text)
		}
		if got := find(t, e.mpd(View{}), `<Period.*?>`); got != period {
			t.Errorf("%s has become %s", period, got)
		}
	})
}

// VLC keeps the entries that it has read, and skips a new one that starts within the last of them.
func TestGrowingMPDOfAFastSourceHasNoOverlap(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(small)
		defer s.disconnect()
		s.drift = -frameInterval / 500
		var last manifest.Span
		for second := 9.0; second < 60; second++ {
			s.play(second)
			var newest manifest.Span
			entry := find(t, e.mpd(View{}), `(<S [^>]*>)\s*</SegmentTimeline>`)
			_, err := fmt.Sscanf(entry, `<S t="%d" d="%d"/>`, &newest.Start, &newest.Duration)
			proxytest.Must(t, err)
			if newest != last && newest.Start < last.Start+last.Duration {
				t.Fatalf("%v starts within %v", newest, last)
			}
			last = newest
		}
	})
}

func TestEarlyDASHRequestIsDelayed(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(small)
		defer s.disconnect()
		s.play(21)
		template := find(t, e.mpd(View{}), `media="([^"]*)"`)
		for second, want := range map[float64]time.Duration{1: 0, 20: earlyRequestDelay, 60: 0} {
			name, began := strings.Replace(template, "$Time$", fmt.Sprint(e.at(second).Unix()*90000), 1), time.Now()
			_, err := Media(t.Context(), e.archive, nil, stream, name)
			if got := time.Since(began); err != errNoFile || got != want {
				t.Errorf("the segment at %v s: %v after %v, want a 404 after %v", second, err, got, want)
			}
		}
	})
}

// The successor of a muxer has its segments too. They are recorded once.
func TestHandover(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD, aac(""))
		s.play(20)
		s.disconnect()
		s.record(s.muxer.Resume(muxerOptions()))
		defer s.disconnect()
		s.play(31)
		text := e.get(e.variant(View{}))
		for i, name := range files(text) {
			if got := e.shown(name); got != float64(2*i) {
				t.Fatalf("segment %d starts at %v s:\n%s", i, got, text)
			}
		}
		if len(files(text)) != 15 || strings.Count(text, "DISCONTINUITY\n") != 1 || len(e.snapshot().Ranges()) != 1 {
			t.Errorf("the window is\n%s", text)
		}
	})
}

func TestDeltaUpdate(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		defer s.disconnect()
		s.play(41)
		f, err := ParseFile(e.variant(View{}))
		proxytest.Must(t, err)
		whole, delta := e.get(f.name), e.text(f.Playlist(t.Context(), e.snapshot(), time.Now(), true))
		find(t, whole, `CAN-SKIP-UNTIL=12.000`)
		find(t, delta, `(?s)VERSION:9.*SKIPPED-SEGMENTS=14\n#EXT-X-MAP`)
		if !slices.Equal(files(delta), files(whole)[14:]) {
			t.Errorf("the delta update is\n%s", delta)
		}
	})
}

func TestLanguagesSubtitlesAndMarkers(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		text := media.SparseTrack(media.WebVTT, 90000)
		text.Language = "fr"
		s := e.connect(fullHD, aac("en"), aac("de"), text,
			media.SparseTrack(media.SCTE35, 90000), media.SparseTrack(media.ID3, 90000))
		defer s.disconnect()
		s.play(4)
		s.send(3, 2500*time.Millisecond, time.Second, (&media.Cue{Text: "Bonjour"}).Data())
		s.send(4, 4*time.Second, 0, scte35.NewInsert(7, true, 4*time.Second))
		s.send(4, 8*time.Second, 0, scte35.NewInsert(7, false, 0))
		s.play(6.4)
		s.send(5, 0, 0, []byte("ID3 title"))
		s.play(61) // the live playlist has forgotten them

		v := e.between(6, 16)
		index := e.index(v)
		first := func(playlist string) string { return e.get(files(e.get(playlist))[0]) }
		for _, language := range []string{"en", "de"} {
			find(t, first(find(t, index, `TYPE=AUDIO.*LANGUAGE="`+language+`".*URI="(.*)"`)), "speech:"+language)
		}
		find(t, first(find(t, index, `TYPE=SUBTITLES.*LANGUAGE="fr".*URI="(.*)"`)), `:00:06.500 --> .*\nBonjour`)
		find(t, first(e.variant(v)), "emsg(?s:.*)ID3 title")
		const start = `START-DATE="2000-01-01T00:00:08.000Z"`
		find(t, e.get(e.variant(v)), start+`.*SCTE35-OUT.*\n.*`+start+`,DURATION=4.000,SCTE35-IN`)

		mpd := e.mpd(v)
		find(t, mpd, `(?s)type="static" mediaPresentationDuration="PT10.000S".*presentationTime="2000".*InbandEvent`)
		segments := e.firstSegments(mpd)
		for key, want := range map[string]string{"a": "speech:en", "audio-de": "speech:de", "text-fr": "Bonjour"} {
			find(t, segments["main-"+key], want)
		}
	})
}

// firstSegments returns the init segment and the first media segment of each Representation.
func (e *edge) firstSegments(text string) map[string]string {
	var mpd struct {
		Representations []struct {
			ID       string `xml:"id,attr"`
			Template struct {
				Init  string `xml:"initialization,attr"`
				Media string `xml:"media,attr"`
				Spans []struct {
					Start string `xml:"t,attr"`
				} `xml:"SegmentTimeline>S"`
			} `xml:"SegmentTemplate"`
		} `xml:"Period>AdaptationSet>Representation"`
	}
	proxytest.Must(e.t, xml.Unmarshal([]byte(text), &mpd))
	all := map[string]string{}
	for _, r := range mpd.Representations {
		t := r.Template
		all[r.ID] = e.get(t.Init) + e.get(strings.Replace(t.Media, "$Time$", t.Spans[0].Start, 1))
	}
	return all
}

func FuzzParseFile(f *testing.F) {
	f.Add("weir_past_main_av_p1800000000000-0-1800000009000.m3u8")
	f.Add("weir_past_video-1_v_t90000-162000000000000.m4s")
	f.Fuzz(func(t *testing.T, name string) {
		if file, err := ParseFile(name); err == nil && !strings.HasPrefix(name, file.fileName("")) {
			t.Errorf("%q has the selector %v", name, file.selector)
		}
	})
}

// After a pause that the source's timestamps do not show, frames are found at their time again.
func TestPauseWithoutTimestampJump(t *testing.T) {
	simulate(t, time.Hour, func(t *testing.T, e *edge) {
		s := e.connect(fullHD)
		defer s.disconnect()
		s.play(11)
		time.Sleep(4 * time.Second)
		s.play(45)
		if got := e.shown(files(e.get(e.variant(e.between(35, 40))))[0]); got != 34 {
			t.Errorf("the range starts with the frame of %v s, want 34", got)
		}
	})
}

func TestRewindOmitsFailedRenditions(t *testing.T) {
	of := func(name string, hasFailed bool) rendition {
		return rendition{name, []*timeshift.Segment{{IsGap: !hasFailed}, {IsGap: hasFailed}}}
	}
	f := func(want string, all ...rendition) {
		t.Helper()
		var names []string
		for _, r := range withoutFailed(all) {
			names = append(names, r.name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("main-audio video-2", of("main-audio", true), of("video-1", true), of("video-2", false))
	f("main-audio video-1", of("main-audio", false), of("video-1", true))
}
