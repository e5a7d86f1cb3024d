package manifest

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// The golden file of package vod has the text of VOD playlists and MPDs.

func TestLowLatencyPlaylist(t *testing.T) {
	date, sequence := time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.FixedZone("", 3600)), int64(0)
	p := MediaPlaylist{
		TargetDuration: 2 * time.Second, PartTarget: time.Second / 4, PartHoldBack: 750 * time.Millisecond,
		MediaSequence: 7, DiscontinuitySequence: &sequence, Init: "a.mp4", PreloadHint: "p3.m4s",
		Segments: []Segment{
			{URI: "7.m4s", Duration: 1920 * time.Millisecond, Date: date},
			{IsDiscontinuity: true, Init: "b.mp4", Parts: []Part{
				{URI: "p1.m4s", Duration: time.Second / 5, IsIndependent: true},
				{URI: "p2.m4s", Duration: time.Second / 4},
			}},
		},
	}
	const want = `#EXTM3U
#EXT-X-VERSION:6
#EXT-X-TARGETDURATION:2
#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=0.750
#EXT-X-PART-INF:PART-TARGET=0.250
#EXT-X-MEDIA-SEQUENCE:7
#EXT-X-DISCONTINUITY-SEQUENCE:0
#EXT-X-MAP:URI="a.mp4"
#EXT-X-PROGRAM-DATE-TIME:2026-01-02T02:04:05.006Z
#EXTINF:1.92000,
7.m4s
#EXT-X-DISCONTINUITY
#EXT-X-MAP:URI="b.mp4"
#EXT-X-PART:DURATION=0.20000,URI="p1.m4s",INDEPENDENT=YES
#EXT-X-PART:DURATION=0.25000,URI="p2.m4s"
#EXT-X-PRELOAD-HINT:TYPE=PART,URI="p3.m4s"
`
	if got := string(p.AppendHLS(nil)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDynamicMPD(t *testing.T) {
	const pasp = "\x00\x00\x00\x10pasp\x00\x00\x00\x40\x00\x00\x00\x2d"
	template := SegmentTemplate{
		Timescale: 1000, TimeOffset: 5, Init: "i.mp4?a&b", Media: "$Time$.m4s", Timeline: []Span{{5, 2000}},
	}
	video, audio := newTrack("v", media.Video, "avc1.64001F"), newTrack("a", media.Audio, "opus")
	video.Init.Bytes, video.FrameRate, video.Bandwidth = []byte(pasp), 25.001, 900
	now := time.Unix(60, 0)
	mpd := MPD{
		Live: &Live{
			PublishTime: now, UpdateInterval: time.Second, TimeShiftDepth: time.Minute,
			PresentationDelay: 5 * time.Second,
		},
		MinBufferTime: 2 * time.Second, MaxSegmentDuration: 2 * time.Second,
		Periods: []Period{{ID: "p", Start: 5 * time.Millisecond, Representations: []Representation{
			{Track: video, Template: template}, {Track: audio, Template: template},
		}}},
	}
	const segments = `<SegmentTemplate timescale="1000" presentationTimeOffset="5"` +
		` initialization="i.mp4?a&amp;b" media="$Time$.m4s"><SegmentTimeline>
<S t="5" d="2000"/>
</SegmentTimeline></SegmentTemplate>
`
	const want = `<?xml version="1.0" encoding="UTF-8"?>
<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011" type="dynamic"` +
		` availabilityStartTime="1970-01-01T00:00:00Z" publishTime="1970-01-01T00:01:00.000Z"` +
		` minimumUpdatePeriod="PT1S" timeShiftBufferDepth="PT60.000S" suggestedPresentationDelay="PT5S"` +
		` minBufferTime="PT2S" maxSegmentDuration="PT2.000S">
<Period id="p" start="PT0.005S">
<AdaptationSet id="0" contentType="video" mimeType="video/mp4" segmentAlignment="true" par="16:9">
<Representation id="v" bandwidth="900" codecs="avc1.64001F" width="720" height="576" frameRate="25" sar="64:45">
` + segments + `</Representation>
</AdaptationSet>
<AdaptationSet id="1" contentType="audio" mimeType="audio/mp4" segmentAlignment="true" startWithSAP="1">
<Representation id="a" bandwidth="90" codecs="opus" audioSamplingRate="48000">
<AudioChannelConfiguration schemeIdUri="urn:mpeg:dash:23003:3:audio_channel_configuration:2011" value="2"/>
` + segments + `</Representation>
</AdaptationSet>
</Period>
<UTCTiming schemeIdUri="urn:mpeg:dash:utc:direct:2014" value="1970-01-01T00:01:00.000Z"/>
</MPD>
`
	if got := string(AppendLiveEnd(mpd.AppendMPD(nil), now)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestPartsAddUpToTheirSegment(t *testing.T) {
	third := Part{URI: "p", Duration: time.Second / 3}
	p := MediaPlaylist{Segments: []Segment{{URI: "s", Duration: 3 * third.Duration, Parts: []Part{third, third, third}}}}
	got := regexp.MustCompile(`\d\.\d{5}`).FindAllString(string(p.AppendHLS(nil)), -1)
	if want := []string{"0.33333", "0.33334", "0.33333", "1.00000"}; !slices.Equal(got, want) {
		t.Errorf("the durations are %v, want %v", got, want)
	}
}

func newTrack(key string, kind media.Kind, codec string) Track {
	t := media.Track{Kind: kind, ClockRate: 1000, Channels: 2}
	c := &mp4.TrackConfig{Track: t, CodecString: codec, SampleRate: 48000, Width: 720, Height: 576}
	return Track{Track: t, Init: mp4.InitSegmentOf(c), Bandwidth: 90, Key: key, URI: key}
}

// requireMatches compares the submatches of all matches of a pattern.
func requireMatches(t *testing.T, text []byte, pattern, want string) {
	t.Helper()
	var all []string
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
		all = append(all, strings.Join(m[1:], ""))
	}
	if got := strings.Join(all, " "); got != want {
		t.Errorf("got %s, want %s, in\n%s", got, want, text)
	}
}

// The audio groups that browsers decode have the same languages, and declare their codecs.
func TestAudioGroupsAreComplete(t *testing.T) {
	p := Multivariant{Variants: []Variant{{Track: newTrack("v", media.Video, "avc1")}}}
	for _, name := range []string{"ja/opus", "en/mp4a.40.2", "en/ac-3", "de/ac-3"} {
		language, codec, _ := strings.Cut(name, "/")
		audio := newTrack(name, media.Audio, codec)
		audio.Language = language
		p.Renditions = append(p.Renditions, audio)
	}
	text := p.AppendHLS(nil)
	requireMatches(t, text, `ID="opus".*URI="(.*)"`, "ja/opus en/mp4a.40.2")
	requireMatches(t, text, `ID="aac".*URI="(.*)"`, "en/mp4a.40.2 ja/opus")
	requireMatches(t, text, `ID="ac-3".*URI="(.*)"`, "en/ac-3 de/ac-3")
	requireMatches(t, text, `"(..)",DEFAULT`, "ja en ja")
	requireMatches(t, text, `CODECS="avc1,(.*?)"`, "opus,mp4a.40.2 mp4a.40.2,opus ac-3")
}

// videoRun returns a run whose segments have the given boundaries, in seconds.
func videoRun(key string, start time.Duration, cuts ...int64) Run {
	r := Representation{Track: newTrack(key, media.Video, "avc1"), Template: SegmentTemplate{Timescale: 1}}
	for i, end := range cuts[1:] {
		r.Template.Timeline = append(r.Template.Timeline, Span{cuts[i], end - cuts[i]})
	}
	return Run{start, []Representation{r}}
}

func TestPeriods(t *testing.T) {
	f := func(want string, renditions ...[]Run) []byte {
		t.Helper()
		text := (&MPD{Periods: Periods(renditions, nil, Forever)}).AppendMPD(nil)
		requireMatches(t, text, `<(P)eriod id="(\d+)|<Adaptation(Set)|tion id="(.)|<S t="(\d+)`, want)
		return text
	}
	a := []Run{videoRun("a", 0, 0, 2, 4, 6, 8, 10)}
	f("P0 Set a 2 4 6 8 b 2 4 6 8", a, []Run{videoRun("b", 0, 2, 4, 6, 8, 10)})        // a segment has expired
	f("P0 Set a 0 2 4 6 8 b 0 2 5 6 8", a, []Run{videoRun("b", 0, 0, 2, 5, 6, 8, 10)}) // a handover
	f("P0 Set a 0 2 b 0 2 P4000 Set a 4 6 P8000 Set a 8 b 8", a,
		[]Run{videoRun("b", 0, 0, 2, 4), {Start: 4 * time.Second}, videoRun("b", 8*time.Second, 8, 10)})

	unaligned := f("P0 Set a 0 2 4 6 8 Set b 0 3 6", a, []Run{videoRun("b", 0, 0, 3, 6, 9)})
	const sets = `Set id="(.)|(switching):2016" value="(.)`
	requireMatches(t, ForQuery(unaligned, nil), sets, "0 switching1 1 switching0")
	requireMatches(t, ForQuery(unaligned, url.Values{"switching": {"0"}}), sets, "0 1")
}
