package dash

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/mediacommon/v2/pkg/formats/fmp4"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
)

// An mpd holds the parts of a manifest that players use.
type mpd struct {
	Type   string `xml:"type,attr"`
	Start  string `xml:"availabilityStartTime,attr"`
	Update string `xml:"minimumUpdatePeriod,attr"`
	Depth  string `xml:"timeShiftBufferDepth,attr"`
	Delay  string `xml:"suggestedPresentationDelay,attr"`
	Period []struct {
		ID    string          `xml:"id,attr"`
		Start string          `xml:"start,attr"`
		Sets  []adaptationSet `xml:"AdaptationSet"`
	}
	UTCTiming struct {
		Value time.Time `xml:"value,attr"`
	}
}

type adaptationSet struct {
	Type  string         `xml:"contentType,attr"`
	Track representation `xml:"Representation"`
}

type representation struct {
	Needs    []xml.Attr `xml:",any,attr"`
	Template struct {
		Rate   int64  `xml:"timescale,attr"`
		Offset int64  `xml:"presentationTimeOffset,attr"`
		Init   string `xml:"initialization,attr"`
		Media  string `xml:"media,attr"`
		S      []struct {
			T int64 `xml:"t,attr"`
			D int64 `xml:"d,attr"`
		} `xml:"SegmentTimeline>S"`
	} `xml:"SegmentTemplate"`
}

// seconds parses an ISO 8601 duration in seconds.
func seconds(t testing.TB, s string) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(strings.ToLower(strings.TrimPrefix(s, "PT")))
	proxytest.Must(t, err)
	return d
}

// A player validates successive manifests as a strict DASH client does.
type player struct {
	t       testing.TB
	l       *Muxer
	seen    map[string]string // body of each fetched file
	attrs   map[string]string // attributes by period and content type
	starts  map[string]int64  // of the entries
	holes   int               // files whose media starts later than their entry
	latency time.Duration     // age of the end of the newest segment
}

func newPlayer(t testing.TB, mux *Muxer) *player {
	return &player{t: t, l: mux, seen: map[string]string{}, attrs: map[string]string{}, starts: map[string]int64{}}
}

func (p *player) reload() (m mpd) {
	t := p.t
	t.Helper()
	a, err := p.l.Manifest(t.Context())
	proxytest.Must(t, err)
	proxytest.Must(t, xml.Unmarshal(bytes.Join(a.Pieces, nil), &m))
	if m.Type != "dynamic" || m.Start != "1970-01-01T00:00:00Z" ||
		time.Until(m.UTCTiming.Value).Abs() > time.Millisecond {
		t.Errorf("%s\n%s", a.Pieces[0], a.Pieces[1])
	}
	for _, period := range m.Period {
		for _, s := range period.Sets {
			key := period.ID + s.Type
			if attrs := fmt.Sprint(s.Track.Needs, period.Start, s.Track.Template.Init); p.attrs[key] == "" {
				p.attrs[key] = attrs
			} else if p.attrs[key] != attrs {
				t.Errorf("%s was %s, and is %s now", key, p.attrs[key], attrs)
			}
			if off := seconds(t, period.Start) - time.Duration(
				float64(s.Track.Template.Offset)/float64(s.Track.Template.Rate)*1e9); off.Abs() > time.Millisecond {
				t.Errorf("the clock of %s is off by %v", key, off)
			}
			p.fetch(s.Track.Template.Init)
			p.segments(&s)
		}
	}
	return m
}

// segments checks that the entries have no hole and never change, and that each new segment's media ends as listed. It
// may overlap the next segment by a step of the clock, but its entry must not. It starts as listed, except after an
// outage.
func (p *player) segments(s *adaptationSet) {
	p.t.Helper()
	all, maxStep := s.Track.Template.S, s.Track.Template.Rate*3/1000
	for i, at := range all {
		if i > 0 && all[i-1].T+all[i-1].D > at.T {
			p.t.Errorf("%s: %v overlaps %v", s.Type, all[i-1], at)
		}
		if i > 0 && all[i-1].T+all[i-1].D+maxStep+1 < at.T {
			p.t.Errorf("%s: a hole between %v and %v", s.Type, all[i-1], at)
		}
		key := fmt.Sprint(s.Type, " that ends at ", at.T+at.D)
		if start, ok := p.starts[key]; ok && start != at.T {
			p.t.Errorf("%s started at %d, and now at %d", key, start, at.T)
		}
		p.starts[key] = at.T
		file := p.fetch(strings.Replace(s.Track.Template.Media, "$Time$", fmt.Sprint(at.T), 1))
		if file == "" {
			continue
		}
		var parts fmp4.Parts
		proxytest.Must(p.t, parts.Unmarshal([]byte(file)))
		track := parts[0].Tracks[0]
		var duration int64
		for _, x := range track.Samples {
			duration += int64(x.Duration)
		}
		hole := int64(track.BaseTime) - at.T
		if hole != 0 {
			p.holes++
		}
		isAsListed := hole >= 0 && hole+duration >= at.D && hole+duration <= at.D+maxStep
		if len(parts) != 1 || len(parts[0].Tracks) != 1 || !isAsListed {
			p.t.Errorf("%s at %d for %d has %d tracks, at %d for %d", s.Type, at.T, at.D, len(parts[0].Tracks),
				track.BaseTime, duration)
		}
		end := time.Unix((at.T+at.D)/s.Track.Template.Rate, (at.T+at.D)%s.Track.Template.Rate*1e9/s.Track.Template.Rate)
		p.latency = time.Since(end)
	}
}

// fetch returns a file, or "" if it was fetched before. It fails the test if the file has changed.
func (p *player) fetch(name string) string {
	p.t.Helper()
	a, err := p.l.Get(p.t.Context(), name)
	if err != nil || a.Keeps < 10*time.Second {
		p.t.Fatalf("%s: %v", name, err)
	}
	text := string(bytes.Join(a.Pieces, nil))
	switch old := p.seen[name]; old {
	case "":
		p.seen[name] = text
		return text
	case text:
	default:
		p.t.Errorf("%s has changed", name)
	}
	return ""
}

// Manifests stay consistent and give exact segment times, across a source outage and a change of parameter sets.
func TestManifest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newPipeline(t, &camera{})
		p := newPlayer(t, New(f.muxer, ""))
		f.run(25*4 + 3)
		m := p.reload()
		video := fmt.Sprint(m.Period[0].Sets[0].Track.Needs)
		for _, want := range []string{"avc1.42C028", "1920", "1080", " 25}"} {
			if !strings.Contains(video, want) {
				t.Errorf("video: %s, want %s", video, want)
			}
		}
		if audio := fmt.Sprint(m.Period[0].Sets[1].Track.Needs); !strings.Contains(audio, "mp4a.40.2") ||
			!strings.Contains(audio, "48000") {
			t.Errorf("audio: %s", audio)
		}
		if seconds(t, m.Update) > 2*time.Second || seconds(t, m.Delay) < 4*time.Second ||
			seconds(t, m.Depth) < 14*time.Second {
			t.Errorf("%+v", m)
		}
		for range 60 {
			f.run(17)
			if m = p.reload(); p.latency < -50*time.Millisecond || p.latency > 2100*time.Millisecond {
				t.Errorf("the last segment ended %v ago", p.latency)
			}
		}
		if n := len(m.Period[0].Sets[1].Track.Template.S); n != 7 || len(m.Period) != 1 {
			t.Errorf("%d audio segments in %d periods", n, len(m.Period))
		}

		last := m.Period[0].Sets[0].Track.Template
		next := strings.Replace(last.Media, "$Time$", fmt.Sprint(last.S[len(last.S)-1].T+last.S[len(last.S)-1].D), 1)
		came := make(chan error, 1)
		go func() {
			_, err := p.l.Get(t.Context(), next)
			came <- err
		}()
		if synctest.Wait(); len(came) > 0 {
			t.Errorf("the segment to come: %v before it is there", <-came)
		}
		f.run(25 * 2)
		if synctest.Wait(); len(came) == 0 || !errors.Is(<-came, ErrRetry) {
			t.Error("the request for the next segment did not return ErrRetry")
		}

		f.run(25 - f.videoFrames%25)
		f.outage += 5 * time.Second // a source outage
		time.Sleep(5 * time.Second)
		f.run(25*3 + 3)
		if m = p.reload(); len(m.Period) != 1 {
			t.Errorf("%d periods after a gap, want the one", len(m.Period))
		}
		if n := len(m.Period[0].Sets[0].Track.Template.S); n > 2 || p.holes > 0 {
			t.Errorf("%d segments after a gap, of which %d start late; want only the new ones", n, p.holes)
		}

		for _, text := range strings.Split(setsCIF, ",") { // a source with another resolution
			set, err := base64.StdEncoding.DecodeString(text)
			proxytest.Must(t, err)
			f.sets = append(f.sets, set)
		}
		f.run(25*4 + 3)
		if m = p.reload(); len(m.Period) != 2 || !strings.Contains(fmt.Sprint(m.Period[1].Sets[0].Track.Needs), "352") {
			t.Fatalf("new parameter sets did not start a new period: %+v", m.Period)
		}
		if s := m.Period[1].Sets[0].Track.Template; s.S[0].T-s.Offset > 90 || s.S[0].T < s.Offset {
			t.Errorf("the period starts %d ticks before its video", s.S[0].T-s.Offset)
		}
		f.run(25 * 20)
		if m = p.reload(); len(m.Period) != 1 || m.Period[0].Start == "PT0.000S" {
			t.Errorf("the period that has left the window: %+v", m.Period)
		}

		another := New(f.muxer, "a=1&b=$")
		if a, err := another.Manifest(t.Context()); err != nil ||
			!strings.Contains(string(a.Pieces[0]), "$Time$.m4s?a=1&amp;b=$$\"") {
			t.Errorf("the query of the stream is missing:\n%s", a.Pieces[0])
		}
		for _, name := range []string{
			"weir_dash_0_0_init_0.mp4", p.l.filePrefix("2", "init") + "1.mp4", p.l.filePrefix("-1", "seg") + "1.m4s",
			p.l.filePrefix("0", "seg") + "x", p.l.filePrefix("0", "x") + "1",
		} {
			if _, err := p.l.Get(t.Context(), name); !errors.Is(err, hls.ErrNotFound) {
				t.Errorf("%s: %v, want %v", name, err, hls.ErrNotFound)
			}
		}
		f.muxer.Close()
	})
}

// The live edge stays aligned with the wall clock when the camera's clock runs fast or slow.
func TestDrift(t *testing.T) {
	t.Parallel()
	for _, fast := range []float64{0.001, -0.001} {
		synctest.Test(t, func(t *testing.T) {
			f := newPipeline(t, &camera{skew: fast})
			p := newPlayer(t, New(f.muxer, ""))
			f.run(25 * 10)
			p.reload()
			for began, i := p.latency, 0; i < 20; i++ { // 200 ms of drift in total
				f.run(25 * 10)
				if p.reload(); p.holes > 0 {
					t.Fatal("a step of the clock has changed the name of a segment")
				}
				off := p.latency - began // the cuts move by a whole GOP when the keyframes have drifted across the grid
				if (off - off.Round(time.Second)).Abs() > 50*time.Millisecond {
					t.Fatalf("after %d s the last segment ended %v ago, and %v at first", f.videoFrames/25,
						p.latency, began)
				}
			}
			f.muxer.Close()
		})
	}
}

// A player that has the manifest of one muxer gets the listed files from another one, whenever that has started.
func TestSubstitute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := newPipeline(t, &camera{}), newPipeline(t, &camera{})
		first, second := New(a.muxer, ""), New(b.muxer, "")
		go a.run(25*12 + 3)
		time.Sleep(5*time.Second + 30*time.Millisecond) // b cuts 1.03 s after a
		go b.run(25*7 + 3)
		time.Sleep(7*time.Second + 20*time.Millisecond)
		substitute := func(name string) []byte {
			t.Helper()
			res, err := second.Substitute(t.Context(), name)
			if err != nil || res.Keeps != 0 {
				t.Fatalf("%s: %+v, %v", name, res, err)
			}
			return bytes.Join(res.Pieces, nil)
		}
		p := newPlayer(t, first)
		for _, set := range p.reload().Period[0].Sets {
			if string(substitute(set.Track.Template.Init)) != p.seen[set.Track.Template.Init] {
				t.Errorf("the %s init segment differs", set.Type)
			}
			elapsed := func(ticks int64) int64 { // in seconds
				return (ticks - set.Track.Template.S[0].T + set.Track.Template.Rate/2) / set.Track.Template.Rate
			}
			got := "" // the start of each listed segment, and those of the fragments that replace it
			for _, s := range set.Track.Template.S {
				var parts fmp4.Parts
				name := strings.Replace(set.Track.Template.Media, "$Time$", fmt.Sprint(s.T), 1)
				proxytest.Must(t, parts.Unmarshal(substitute(name)))
				starts := []int64{}
				for _, part := range parts {
					if track := part.Tracks[0]; len(track.Samples) > 0 {
						starts = append(starts, elapsed(int64(track.BaseTime)))
					}
				}
				got += fmt.Sprintf("%d%v ", elapsed(s.T), starts)
			}
			if want := "0[] 2[] 4[5] 6[5 7] 8[7 9] "; got != want {
				t.Errorf("%s: got %s, want %s", set.Type, got, want)
			}
		}
		at := func(d time.Duration) string { return fmt.Sprint(ticksAt(time.Now().Add(d), 90000), ".m4s") }
		for _, name := range []string{
			first.filePrefix("0", "seg") + at(time.Second), first.filePrefix("0", "seg") + at(-2*maxGapAge),
			first.filePrefix("0", "seg") + "9223372036854775807.m4s", first.filePrefix("0", "seg") + "-1.m4s",
			first.filePrefix("2", "init") + "0.mp4", first.filePrefix("0", "x") + "0.mp4",
			second.filePrefix("0", "init") + "9.mp4", "weir_dash_0_0_init_0.mp4", "weir_plain.m3u8",
		} {
			if _, err := second.Substitute(t.Context(), name); !errors.Is(err, hls.ErrNotFound) {
				t.Errorf("%s: %v, want %v", name, err, hls.ErrNotFound)
			}
		}
		time.Sleep(time.Second)
		synctest.Wait()  // for the first runs to end
		go b.run(25 * 2) // a segment that only the first muxer has completed is waited for
		var parts fmp4.Parts
		proxytest.Must(t, parts.Unmarshal(substitute(first.filePrefix("0", "seg")+at(-2*time.Second))))
		if len(parts[0].Tracks[0].Samples) == 0 {
			t.Error("the newest segment is empty")
		}
		time.Sleep(2 * time.Second)
	})
}
