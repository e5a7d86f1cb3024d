package splitter_test

import (
	"encoding/binary"
	"encoding/json"
	"encoding/xml"
	"flag"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/bmff"
)

var (
	dateSeeds  = flag.Int("dates-seeds", len(sourceKinds), "number of sources in TestDates")
	dateLength = flag.Duration("dates-length", 2*time.Minute, "stream time of each source in TestDates")
)

const maxSyncError = 50 * time.Millisecond

// All outputs keep the rules of timeline.Mapper, and their audio stays in sync, whatever the source does.
func TestDates(t *testing.T) {
	for seed := range *dateSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { checkDates(t, seed, *dateLength) })
		})
	}
}

// With this seed, the audio of a ladder returns from an outage before the video, and needs a new offset.
func TestLadderAudioAfterOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { checkDates(t, 3, 20*time.Minute) })
}

func checkDates(t *testing.T, seed int, length time.Duration) {
	s, o := newUnsteadySource(t, seed, length), edgeOptions()
	o.Timeout, o.ReconnectTimeout = 5*time.Second, time.Hour
	o.Timeshift, o.TimeshiftDir, o.TimeshiftDisk = "/tv=1m", t.TempDir(), 1<<30
	if s.kind == publishedSource {
		o.Publish = "/tv"
	}
	v := dateViewer{t: t, source: s, length: length, edge: startPipeEdge(t, o, s), dates: map[string]string{}}
	switch s.kind {
	case publishedSource:
		s.conns.Go(func() { s.publish(v.edge) })
		synctest.Wait()
	case ladderSource:
		v.edge.SetStoredLadders(map[string][]string{"/tv": {"/early", "/late"}})
	}
	live, dash, past := &playedOutput{name: "HLS"}, &playedOutput{name: "DASH"}, &playedOutput{name: "time-shift"}
	v.get("plain.m3u8")
	for time.Since(s.began) < length && proxy.Sleep(t.Context(), 12*time.Second) {
		v.playHLS(live, "plain.m3u8")
		v.playDASH(dash)
		v.playHLS(past, "rewind.m3u8")
		v.checkGaps()
		v.checkClip()
	}
	v.checkSync(live, func(frame int) bool {
		isRealigning := s.frames[frame].event != outage && !s.isSteadyAt(frame)
		return s.kind != ladderSource || !isRealigning
	})
	v.checkDelay(live)
	for _, out := range []*playedOutput{dash, past} {
		v.checkSync(out, s.isSteadyAt)
		for _, f := range out.video {
			v.checkDate(out.name, f.number, time.Unix(0, int64(f.pts)))
		}
	}
}

// A playedOutput has the video frames of an output, and the audio frames that were captured with them.
type playedOutput struct {
	name         string
	video, audio []playedFrame
}

type playedFrame struct {
	number int
	pts    time.Duration
}

// A dateViewer plays all outputs of an unsteadySource that have dates.
type dateViewer struct {
	t      *testing.T
	source *unsteadySource
	length time.Duration
	edge   pipeEdge
	dates  map[string]string // by the name of each segment that has been read
}

func (v *dateViewer) get(name string) string {
	w, ctx := httptest.NewRecorder(), proxy.WithViewer(v.t.Context(), &proxy.Viewer{})
	v.edge.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/tv/"+name, nil))
	if w.Code != http.StatusOK {
		v.t.Fatalf("%s after %v: %d %s", name, time.Since(v.source.began), w.Code, w.Body)
	}
	return w.Body.String()
}

var (
	mediaPlaylistName = regexp.MustCompile(`weir_[^"\n]*m3u8`)
	videoMark         = regexp.MustCompile(`<V(\d+)>`)
)

func (v *dateViewer) playHLS(out *playedOutput, index string) {
	for _, name := range mediaPlaylistName.FindAllString(v.get(index), -1) {
		for _, entry := range segmentEntry.FindAllStringSubmatch(v.get(name), -1) {
			if video := v.read(out, entry[2], entry[1]); len(video) > 0 {
				date, err := time.Parse(time.RFC3339, entry[1])
				proxytest.Must(v.t, err)
				v.checkDate(out.name+" playlist", video[0].number, date)
			}
		}
	}
}

func (v *dateViewer) playDASH(out *playedOutput) {
	type template struct {
		Media string `xml:"media,attr"`
		Spans []struct {
			Start string `xml:"t,attr"`
		} `xml:"SegmentTimeline>S"`
	}
	var mpd struct {
		Shared []template `xml:"Period>AdaptationSet>SegmentTemplate"`
		Own    []template `xml:"Period>AdaptationSet>Representation>SegmentTemplate"`
	}
	proxytest.Must(v.t, xml.Unmarshal([]byte(v.get("manifest.mpd")), &mpd))
	for _, track := range append(mpd.Shared, mpd.Own...) {
		for _, s := range track.Spans {
			v.read(out, strings.Replace(track.Media, "$Time$", s.Start, 1), s.Start)
		}
	}
}

// read adds the frames of a segment to an output, and returns its video. It returns nil for a known segment.
func (v *dateViewer) read(out *playedOutput, name, date string) []playedFrame {
	if old, ok := v.dates[name]; ok {
		if old != date {
			v.t.Fatalf("%s has moved from %s to %s", name, old, date)
		}
		return nil
	}
	v.dates[strings.Clone(name)] = strings.Clone(date)
	known, knownAudio := len(out.video), len(out.audio)
	segment, parser := []byte(v.get(name)), new(bmff.Movie).FragmentParser([]uint32{1, 2})
	for b := segment; len(b) > 0; b = b[binary.BigEndian.Uint32(b):] {
		if string(b[4:8]) != "moof" {
			continue
		}
		tracks, err := parser.Parse(b, 0, len(b))
		proxytest.Must(v.t, err)
		for _, track := range tracks {
			out.add(track, b)
		}
	}
	if len(out.video) > known && len(out.audio) > knownAudio {
		video, audio := out.video[len(out.video)-1], out.audio[len(out.audio)-1]
		if audio.pts-video.pts > 2*unsteadyGOP {
			v.t.Fatalf("%s has the audio of %s", name, v.source.describe(audio.number))
		}
	}
	return out.video[known:]
}

func (out *playedOutput) add(track bmff.TrackFragment, fragment []byte) {
	dts := track.DTS
	for _, x := range track.Samples {
		data := fragment[x.Offset:][:x.Size]
		_, mark, _ := strings.Cut(string(data[max(len(data)-markSize, 0):]), "<")
		n, err := strconv.Atoi(strings.Trim(mark, "VA>"))
		switch {
		case err != nil:
		case mark[0] == 'V':
			out.video = append(out.video, playedFrame{n, rtp.Duration(dts+int64(x.PTSOffset), 90000)})
		default:
			out.audio = append(out.audio, playedFrame{n, rtp.Duration(dts, unsteadyAudioRate)})
		}
		dts += int64(x.Duration)
	}
}

func (v *dateViewer) checkDate(output string, frame int, date time.Time) {
	lead := date.Sub(v.source.arrival(frame))
	if lead > unsteadyGOP || lead.Abs() > unsteadyGOP && v.source.isSteadyAt(frame) {
		v.t.Fatalf("%s: %s is dated %v after its arrival", output, v.source.describe(frame), lead)
	}
}

func (v *dateViewer) checkSync(out *playedOutput, applies func(frame int) bool) {
	audio, compared := map[int]time.Duration{}, 0
	for _, f := range out.audio {
		if _, isRepeat := audio[f.number]; !isRepeat {
			audio[f.number] = f.pts
		}
	}
	for _, f := range out.video {
		pts, ok := audio[f.number]
		if !ok || !applies(f.number) {
			continue
		}
		compared++
		if (pts - f.pts).Abs() > maxSyncError {
			v.t.Fatalf("%s: the audio of %s is %v late", out.name, v.source.describe(f.number), pts-f.pts)
		}
	}
	if compared < int(v.length/unsteadyFrame)/5 {
		v.t.Errorf("%s has only %d frames with audio", out.name, compared)
	}
}

// checkDelay checks that reconnects do not move the timestamps ahead of the clock, which players would keep as delay.
// Jitter makes each gap a little too long or too short, which adds up as a random walk.
func (v *dateViewer) checkDelay(out *playedOutput) {
	var delay time.Duration
	slices.SortStableFunc(out.video, func(a, b playedFrame) int { return a.number - b.number }) // merges renditions
	last := out.video[0]
	for _, f := range out.video {
		if f.number <= last.number {
			continue
		}
		a, b := v.source.frames[last.number], v.source.frames[f.number]
		if a.session != b.session {
			delay += f.pts - last.pts - (b.due - a.due)
		}
		if delay > time.Second+time.Duration(math.Sqrt(float64(b.session)))*unsteadyFrame {
			v.t.Fatalf("%s has gained a delay of %v", v.source.describe(f.number), delay)
		}
		last = f
	}
}

func (v *dateViewer) checkGaps() {
	var window struct {
		Gaps []struct{ Start, End float64 }
	}
	proxytest.Must(v.t, json.Unmarshal([]byte(v.get("timeshift.json")), &window))
	for _, gap := range window.Gaps {
		frame := v.source.frameAt(time.UnixMilli(int64(gap.End * 1000)).Add(unsteadyGOP))
		if f := v.source.frames[frame]; f.event == stall || f.event == backlog || f.since > 2*settlingTime {
			v.t.Fatalf("a gap of %.1f s before %s", gap.End-gap.Start, v.source.describe(frame))
		}
	}
}

// checkClip checks where a clip starts. That of MPEG-TS comes from the transport rendition.
func (v *dateViewer) checkClip() {
	at := time.Now().Add(-20 * time.Second)
	frame := v.source.frameAt(at)
	if !v.source.isSteadyAt(frame) {
		return
	}
	clip := v.get(fmt.Sprintf("clip.ts?utc=%.3f&duration=1", float64(at.UnixMilli())/1000))
	first, _ := strconv.Atoi(videoMark.FindStringSubmatch(clip)[1])
	if early := frame - first; early < -unsteadyGOPFrames || early > 2*unsteadyGOPFrames {
		v.t.Fatalf("a clip from %s starts with frame %d", v.source.describe(frame), first)
	}
}
