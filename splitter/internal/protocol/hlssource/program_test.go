package hlssource

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/scte35"
)

func programOf(s live.Source) *program {
	switch s := s.(type) {
	case *demuxingSource:
		return s.program
	case *tsSource:
		return s.program
	}
	return &program{}
}

// A station serves /list, and live playlists at /NAME/list. At first they list 12 s, so that playback starts at 6 s.
type station struct {
	playlistServer
	multivariant string
	renditions   map[string]stationRendition
	isWanted     func(since time.Duration) bool                                      // nil means always
	variants     []int                                                               // wanted; nil means all
	fault        func(w http.ResponseWriter, r *http.Request, at time.Duration) bool // reports whether it has responded

	mu       sync.Mutex
	requests map[string]int // for segments, by rendition
	running  []context.Context
	most     int // concurrent requests
}

type stationRendition struct {
	segments [][]byte
	duration time.Duration
	header   string
	tags     map[int]string // before a segment
}

func (s *station) serve(w http.ResponseWriter, r *http.Request) {
	name, file, _ := strings.Cut(r.URL.Path[1:], "/")
	ctx, done := context.WithCancel(r.Context())
	defer done()
	s.mu.Lock()
	s.running = slices.DeleteFunc(append(s.running, ctx), func(c context.Context) bool { return c.Err() != nil })
	if s.most = max(s.most, len(s.running)); file != "list" {
		s.requests[name]++
	}
	s.mu.Unlock()
	proxy.Sleep(ctx, 20*time.Millisecond)
	of, n := s.renditions[name], 0
	_, err := fmt.Sscan(file, &n)
	switch {
	case s.fault != nil && s.fault(w, r, time.Since(s.start)):
	case name == "list":
		fmt.Fprint(w, "#EXTM3U\n"+s.multivariant)
	case err == nil:
		w.Write(of.segments[n]) //nolint:errcheck // in memory
	default:
		end := int((12*time.Second + time.Since(s.start)) / of.duration)
		fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:%v\n%s", of.duration.Seconds(), of.header)
		for n := range min(end, len(of.segments)) {
			fmt.Fprintf(w, "%s#EXTINF:%v,\n%d\n", of.tags[n], of.duration.Seconds(), n)
		}
	}
}

// A recording is a live.TrackAddingSink that keeps all packets, by the keys of their tracks.
type recording struct {
	start time.Time

	mu       sync.Mutex
	tracks   []media.Track
	packets  map[string][]recorded
	warnings string
}

type recorded struct {
	at, pts time.Duration // pts is counted from the start of the clip
	payload string
}

func (r *recording) SetTracks(s *sdp.Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tracks = media.Tracks(s.Media)
}

func (r *recording) Packet(track int, pkt []byte, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key, rate := media.Keys(r.tracks)[track], r.tracks[track].ClockRate
	pts := rtp.Duration(int64(rtp.Timestamp(pkt)), rate) - rtp.Duration(frames.TimelineStart, 90000)
	r.packets[key] = append(r.packets[key], recorded{now.Sub(r.start), pts, string(rtp.Payload(pkt))})
}

func (r *recording) warn(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !strings.Contains(r.warnings, text) {
		r.warnings += text + "\n"
	}
}

func (*recording) Report(int, uint64, uint32) {}
func (*recording) Lost(int)                   {}
func (*recording) Title(string)               {}

// record plays the station for a simulated time.
func (s *station) record(t *testing.T, duration time.Duration) (r *recording) {
	synctest.Test(t, func(t *testing.T) {
		s.start, s.requests = time.Now(), map[string]int{}
		s.HandleFunc("/", s.serve)
		ctx, end := context.WithTimeout(t.Context(), duration)
		defer end()
		source := s.open(t, ctx, end)
		r = &recording{start: s.start, packets: map[string][]recorded{}}
		r.SetTracks(source.Description())
		p := programOf(source)
		p.warn = r.warn
		p.isWanted = func(e *extra) bool {
			isOmitted := s.variants != nil && !slices.Contains(s.variants, e.variant)
			return !isOmitted && (s.isWanted == nil || s.isWanted(time.Since(s.start)))
		}
		if err := source.Run(ctx, r); ctx.Err() == nil {
			t.Fatal(err)
		}
	})
	return r
}

// longestPause returns the longest time without a packet of a track, from the start to its last one.
func (r *recording) longestPause(key string) (pause time.Duration) {
	var last time.Duration
	for _, p := range r.packets[key] {
		pause, last = max(pause, p.at-last), p.at
	}
	return pause
}

const twoLanguages = `#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",LANGUAGE="ger",NAME="Deutsch",URI="de/list"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",LANGUAGE="en",DEFAULT=YES,URI="en/list"
#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO="a"
video/list
`

// Extra audio plays in step with the main audio while it is wanted and available, and never disturbs the main tracks.
func TestExtraAudio(t *testing.T) {
	const s = time.Second
	c := demuxClip(t)
	renditions := map[string]stationRendition{
		"video": {segments: tsSegments(t, c, 0, 2*s), duration: 2 * s},
		"en":    {segments: tsSegments(t, c, 1, 2*s), duration: 2 * s},
		"de":    {segments: packedAudioSegments(t, c, 1, 3*s), duration: 3 * s},
	}
	// want has a character for every two seconds: # for all frames, . for none, and ? for either.
	f := func(name, want, warning string, st *station) *station {
		t.Helper()
		st.multivariant, st.renditions = twoLanguages, renditions
		r := st.record(t, 24*s)
		if pause := max(r.longestPause("video"), r.longestPause("audio-en")); pause > 500*time.Millisecond {
			t.Errorf("%s: the main tracks pause for %v", name, pause)
		}
		if (r.warnings == "") != (warning == "") || !strings.Contains(r.warnings, warning) {
			t.Errorf("%s: warnings: %q", name, r.warnings)
		}
		var main, extra [12]int
		byPayload := map[string][]recorded{}
		for _, p := range r.packets["audio-de"] {
			byPayload[p.payload] = append(byPayload[p.payload], p)
		}
		for _, p := range r.packets["audio-en"] {
			i := slices.IndexFunc(byPayload[p.payload], func(x recorded) bool {
				return (x.pts-p.pts).Abs() < time.Millisecond && (x.at-p.at).Abs() < s
			})
			main[min(p.at/(2*s), 11)]++
			extra[min(p.at/(2*s), 11)] += min(i+1, 1)
		}
		for i, c := range want {
			if c == '#' && (extra[i] < main[i] || main[i] == 0) || c == '.' && extra[i] > 0 {
				t.Errorf("%s: got %v of %v frames, want %s", name, extra, main, want)
				break
			}
		}
		return st
	}
	during := func(from, to time.Duration, respond http.HandlerFunc) *station {
		return &station{fault: func(w http.ResponseWriter, r *http.Request, at time.Duration) bool {
			isFaulty := strings.HasPrefix(r.URL.Path, "/de/") && at >= from && at < to
			if isFaulty {
				respond(w, r)
			}
			return isFaulty
		}}
	}
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

	f("wanted", "############", "", &station{})
	st := f("not wanted", "............", "", &station{isWanted: func(time.Duration) bool { return false }})
	if st.requests["de"] != 1 {
		t.Errorf("%d segments of a rendition that is not wanted were downloaded", st.requests["de"])
	}
	f("wanted twice", "..?##?..?###", "", &station{isWanted: func(at time.Duration) bool {
		return at > 5*s && at < 11*s || at > 17*s
	}})
	f("missing at first", "..???#######", "audio-de is incomplete", during(0, 5*s, http.NotFound))
	f("hangs at first", "....???#####", "cannot be downloaded", during(0, 5*s, hang))
	f("hangs later", "##???.......", "too late", during(3*s, time.Hour, hang))
	f("an outage", "##??????####", "audio-de", during(2*s, 13*s, http.NotFound))
	damaged := &station{fault: func(w http.ResponseWriter, r *http.Request, _ time.Duration) bool {
		if r.URL.Path == "/de/4" {
			fmt.Fprint(w, "<html>")
		}
		return r.URL.Path == "/de/4"
	}}
	f("a damaged segment", "##???#######", "damaged", damaged)

	st = during(9*s, time.Hour, hang) // early enough for the segments ahead to run out
	st.hasLimit = true
	f("a connection limit", "#####", "audio-de", st)
	if st.most > 2 {
		t.Errorf("%d concurrent requests, want those of the two main playlists", st.most)
	}
}

// shiftVideo returns a segment with other PTS and DTS.
func shiftVideo(segment []byte, by time.Duration) []byte {
	segment = bytes.Clone(segment)
	for p := range slices.Chunk(segment, tsrtp.PacketSize) {
		i := bytes.Index(p, []byte{0, 0, 1, 0xe0})
		if i < 0 || p[1]&0x40 == 0 {
			continue
		}
		for b := range slices.Chunk(p[i+9:][:5*(p[i+7]>>6-1)], 5) {
			at := int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
			at += rtp.Ticks(by, 90000)
			b[0] = b[0]&0xf1 | byte(at>>29)&0x0e
			copy(b[1:], []byte{byte(at >> 22), byte(at>>14) | 1, byte(at >> 7), byte(at<<1) | 1})
		}
	}
	return segment
}

// Cues and markers keep their place in the video across a PTS wrap, and across an ad that repeats timestamps.
func TestCuesAndMarkers(t *testing.T) {
	const s = time.Second
	c, origin := demuxClip(t), rtp.Duration(frames.TimelineStart, 90000)
	video := stationRendition{segments: tsSegments(t, c, 0, 2*s), duration: 2 * s, tags: map[int]string{
		5: "#EXT-X-CUE-OUT:4\n", 7: "#EXT-X-DISCONTINUITY\n#EXT-X-CUE-IN\n",
	}}
	text := stationRendition{duration: 2 * s, tags: map[int]string{7: "#EXT-X-DISCONTINUITY\n"}}
	audio := stationRendition{segments: tsSegments(t, c, 1, 2*s), duration: 2 * s, tags: text.tags}
	cues := []media.Cue{
		{Start: 1 * s, End: 2 * s}, {Start: 7 * s, End: 8 * s}, {Start: 9 * s, End: 13 * s}, {Start: 15 * s, End: 17 * s},
	}
	for n := range video.segments {
		start, shift := time.Duration(n)*2*s, ptsWrap-origin-11*s
		if n >= 7 {
			shift -= 6 * s
		}
		video.segments[n] = shiftVideo(video.segments[n], shift)
		shiftAudioPTS(audio.segments[n], -rtp.Ticks(shift, 90000))
		file := fmt.Sprintf("WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:%d,LOCAL:01:00:%02d.000\n",
			rtp.Ticks(origin+start+shift, 90000)%(1<<33), 2*n)
		for _, c := range cues {
			if c.Start < start+2*s && c.End > start {
				file += fmt.Sprintf("\n01:00:%02d.000 --> 01:00:%02d.000\nat %[1]d\n", c.Start/s, c.End/s)
			}
		}
		text.segments = append(text.segments, []byte(file))
	}
	for _, audioGroup := range []string{"", "a"} { // MPEG-TS is passed through, or demuxed
		st := &station{
			renditions: map[string]stationRendition{"video": video, "text": text, "audio": audio},
			multivariant: `#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID="s",LANGUAGE="en",FORCED=YES,URI="text/list"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",URI="audio/list"
#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID="c",LANGUAGE="spa",INSTREAM-ID="CC3"
#EXT-X-STREAM-INF:BANDWIDTH=2,SUBTITLES="s",CLOSED-CAPTIONS="c",AUDIO="` + audioGroup + "\"\nvideo/list\n",
		}
		r := st.record(t, 14*s)
		got := fmt.Sprint(r.tracks[0].Codec, " ", r.tracks[0].Captions, r.warnings)
		for _, p := range slices.Concat(r.packets["text-en-forced-subtitle"], r.packets["x-scte35"]) {
			ticks := int32(rtp.Ticks(p.pts+origin+11*s, 90000))
			at := rtp.Duration(int64(ticks), 90000).Round(50 * time.Millisecond)
			what := strings.TrimSpace(p.payload[4:])
			if c, err := scte35.Parse([]byte(p.payload[4:])); err == nil {
				what = fmt.Sprint("splice ", c.Kind, " ", c.EventID)
			}
			got += fmt.Sprintf(", %s: %v+%d", what, at, binary.BigEndian.Uint32([]byte(p.payload))/1000)
			if audioGroup != "" && p.at > at-6*s+500*time.Millisecond {
				t.Errorf("%s is sent after %v", what, p.at)
			}
		}
		want := "H264 CC3:es, at 7: 7s+1, at 9: 9s+4, at 15: 15s+2, splice 1 5: 10s+0, splice 2 5: 14s+0"
		if audioGroup == "" {
			want = "MP2T CC3:es, at 7: 7s+1, at 9: 9s+4, at 15: 9s+2, splice 1 5: 10s+0, splice 2 5: 8s+0"
		}
		if got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

func TestMarkerTags(t *testing.T) {
	out, in := scte35.NewInsert(9, true, 0), scte35.NewInsert(9, false, 0)
	tags := strings.NewReplacer("|", "\n", "SEG", "#EXTINF:2,\ns", "RANGE", `#EXT-X-DATERANGE:ID="x"`,
		"PDT", "#EXT-X-PROGRAM-DATE-TIME:2026-01-01T00:00:0", "START", "START-DATE=2026-01-01T00:00:0",
		"=OUT", fmt.Sprintf("=0x%X", out), "=IN", fmt.Sprintf("=0x%x", in),
		"OATCLS", "#EXT-OATCLS-SCTE35:"+base64.StdEncoding.EncodeToString(out))
	f := func(lines, want string) {
		t.Helper()
		h, err := playlist.ReadHLS([]byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n" + tags.Replace(lines)))
		proxytest.Must(t, err)
		var r markerReader
		var got []string
		for n := 1; n < len(h.Segments); n++ {
			due, isDamaged := r.take(h, n)
			for _, m := range due {
				c, _ := scte35.Parse(m.section)
				kind := map[scte35.Kind]string{scte35.Out: "out", scte35.In: "in"}[c.Kind]
				got = append(got, fmt.Sprintf("%s %d at %d+%v", kind, c.EventID, n, m.at))
			}
			if isDamaged {
				got = append(got, "damaged")
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s:\n got %q\nwant %s", lines, got, want)
		}
	}
	const pair = "out 9 at 1+0s, in 9 at 2+0s"
	f("SEG|#EXT-X-CUE-OUT:DURATION=2|SEG|#EXT-X-CUE-OUT-CONT:1/2|#EXT-X-CUE-IN|SEG|#EXT-X-CUE-OUT",
		"out 1 at 1+0s, in 1 at 2+0s")
	f("#EXT-X-CUE-OUT|SEG|SEG", "")
	f("SEG|RANGE,SCTE35-OUT=0xFCzz|SEG|OATCLS?|SEG", "damaged, damaged")
	f("SEG|OATCLS|#EXT-X-CUE-OUT:4|SEG|OATCLS|SEG|#EXT-X-CUE-IN|SEG", "out 9 at 1+0s, in 9 at 3+0s")
	f("PDT0Z|SEG|RANGE,START1.99Z,SCTE35-OUT=OUT|#EXT-X-CUE-OUT|SEG|RANGE,DURATION=2,SCTE35-IN=IN|SEG", pair)
	f("RANGE,START2Z,SCTE35-OUT=OUT,DURATION=2.5,SCTE35-IN=IN|SEG|SEG|PDT4Z|SEG", "out 9 at 1+0s, in 9 at 2+500ms")
	f("PDT0Z|SEG|RANGE,START2Z,SCTE35-OUT=OUT|SEG|RANGE,START2Z,SCTE35-IN=IN|SEG", pair)
	f("SEG|RANGE,START9Z,SCTE35-CMD=OUT|SEG|RANGE,START9Z,SCTE35-CMD=OUT|SEG", "out 9 at 1+0s")
	f("SEG|RANGE,SCTE35-OUT=0xFC30|SEG|SEG", "damaged")
}

func TestAudioGroups(t *testing.T) {
	h, err := playlist.ReadHLS([]byte(strings.ReplaceAll(`#EXTM3U
AUDIO="hi",LANGUAGE="en",DEFAULT=YES
AUDIO="hi",LANGUAGE="en",CHARACTERISTICS="public.accessibility.describes-video",URI="described"
AUDIO="hi",LANGUAGE="de",URI="de"
AUDIO="low",LANGUAGE="ger",URI="de-low"
AUDIO="low",LANGUAGE="fr",URI="fr-low"
AUDIO="dolby",LANGUAGE="en",DEFAULT=YES,URI="en-ac3"
#EXT-X-STREAM-INF:BANDWIDTH=3,CODECS="avc1,mp4a.40.2",AUDIO="hi"
a
#EXT-X-STREAM-INF:BANDWIDTH=2,CODECS="avc1,mp4a.40.5",AUDIO="low"
b
#EXT-X-STREAM-INF:BANDWIDTH=1,CODECS="avc1,ac-3",AUDIO="dolby"
a`, "\nAUDIO", "\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID")))
	proxytest.Must(t, err)
	main, extras := (&renditionGroups{h, *variantAt(h, 0)}).audio(true)
	got := keyOf(&main)
	for _, m := range extras {
		got += fmt.Sprint(" ", keyOf(&m), "=", m.URI)
	}
	if got != "audio-en audio-en-description=described audio-de=de audio-fr=fr-low audio-en=en-ac3" {
		t.Error(got)
	}
}

// An ID3 tag in an emsg box gets a track, also if the first segment has none.
func TestID3InMP4(t *testing.T) {
	clip := newFMP4Clip(t)
	main := stationRendition{duration: 2 * time.Second, header: "#EXT-X-MAP:URI=\"/init/0\"\n"}
	for _, fragments := range clip.segments {
		main.segments = append(main.segments, bytes.Join(fragments, nil))
	}
	emsg := "emsg\x00\x00\x00\x00https://aomedia.org/emsg/ID3\x00\x00\x00\x00\x00\x02\x00\x00\x00\x01longsameID3!"
	last := &main.segments[len(main.segments)-1]
	*last = slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(4+len(emsg))), []byte(emsg), *last)
	st := &station{multivariant: "#EXT-X-STREAM-INF:BANDWIDTH=1\nmain/list\n", renditions: map[string]stationRendition{
		"main": main, "init": {segments: [][]byte{clip.init.Bytes}},
	}}
	tags := st.record(t, 7*time.Second).packets["x-id3"]
	if len(tags) != 1 || tags[0].payload[4:] != "ID3!" || tags[0].pts != 7500*time.Millisecond {
		t.Errorf("%+v", tags)
	}
}

// Every audio track of demuxed MPEG-TS is delivered, and keeps its track across a discontinuity.
func TestFurtherTracksInMPEGTS(t *testing.T) {
	file, err := os.ReadFile("../../vod/testdata/tracks/single.ts")
	proxytest.Must(t, err)
	synctest.Test(t, func(t *testing.T) {
		segment := &downloadedSegment{data: file, discontinuity: true}
		v := &loadedVariant{main: newPlaylistFollower(&fetch.SourceHTTPClient{})}
		ds, err := openRenditionSource(t.Context(), v, segment, nil)
		proxytest.Must(t, err)
		r := &recording{packets: map[string][]recorded{}}
		r.SetTracks(ds.Description())
		defer ds.start(t.Context(), r)()
		for range 2 {
			proxytest.Must(t, ds.all[0].play(t.Context(), ds, segment, r))
		}
		if got := fmt.Sprint(media.Keys(r.tracks)); got != "[video x-scte35 audio-en audio-de audio-fr-description]" {
			t.Fatal(got)
		}
		for _, key := range []string{"audio-en", "audio-de"} {
			all := r.packets[key]
			if d := all[len(all)-1].pts - all[0].pts; (d - 18*time.Second).Abs() > 500*time.Millisecond {
				t.Errorf("%s lasts %v, want twice 9 s", key, d)
			}
		}
	})
}
