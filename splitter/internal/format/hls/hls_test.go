package hls

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/format/mp4"
)

// Every playlist follows the rules that strict players enforce, for a range of frame rates and GOP lengths.
func TestPlaylistsFollowSpec(t *testing.T) {
	f := func(name string, frame time.Duration, group, fragments int, target string) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, camera := newTestMuxer(Options{}), newFragmentSource(frame, group)
			m.Add(camera.next(fragments)...)
			p := newPlayer(t, m)
			for range int(60 * time.Second / frame) {
				text := p.reload()
				if got := tag(text, "TARGETDURATION"); got != target {
					t.Fatalf("the target is %s, want %s", got, target)
				}
				m.Add(camera.next(1)...)
			}
			if plain := get(t, m, StandardPlaylist); strings.Contains(plain, "PART") ||
				strings.Count(plain, "#EXTINF") < 7 {
				t.Errorf("the playlist for players without low latency:\n%s", plain)
			}
		})
	}
	f("a keyframe every 2 s", 40*time.Millisecond, 50, 110, "2")
	f("each 0.5 s", 40*time.Millisecond, 12, 110, "2")
	f("each 1.2 s", 40*time.Millisecond, 30, 125, "3")
	f("every 7 s, 30 fps", time.Second/30, 210, 215, "7")
	f("5 fps", 200*time.Millisecond, 10, 30, "2")
	f("1 fps", time.Second, 4, 9, "4")
	f("sound", 100*time.Millisecond, 1, 45, "2")
}

// The multivariant playlist gives the stream's codecs, resolution, frame rate and bandwidth, and keeps the query.
func TestMultivariantPlaylist(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{Query: "channel=2"}), newFragmentSource(40*time.Millisecond, 50)
	for _, f := range camera.next(120) {
		f.Bytes = make([]byte, 20_000) // 4 Mbit/s
		m.Add(f)
	}
	a, err := m.Index(t.Context(), LowLatencyPlaylist)
	if err != nil {
		t.Fatal(err)
	}
	text := string(a.Pieces[0])
	for name, want := range map[string]string{
		"CODECS": "avc1.64001F,mp4a.40.2", "RESOLUTION": "1280x720", "FRAME-RATE": "25.000",
	} {
		if got := attribute(text, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if strings.Contains(text, "AVERAGE-BANDWIDTH") {
		t.Errorf("a live stream declares an average:\n%s", text)
	}
	if n := number(t, attribute(text, "BANDWIDTH")); n < 4e6 || n > 5.5e6 {
		t.Errorf("%v bits per second at most, want 4 to 5.5 million", n)
	}
	if !strings.HasSuffix(text, "\n"+LowLatencyPlaylist+"?channel=2\n") {
		t.Errorf("the query of the stream is missing:\n%s", text)
	}
}

// BANDWIDTH and FRAME-RATE are the maxima of all segments so far.
func TestMultivariantPlaylistFollowsPeaks(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 50)
	for _, ms := range []time.Duration{40, 20, 40} {
		camera.frameDuration = ms * time.Millisecond
		for _, f := range camera.next(300) {
			f.Bytes = make([]byte, 1000)
			m.Add(f)
		}
	}
	a, err := m.Index(t.Context(), LowLatencyPlaylist)
	if err != nil {
		t.Fatal(err)
	}
	if text := string(a.Pieces[0]); attribute(text, "FRAME-RATE") != "50.000" ||
		int(number(t, attribute(text, "BANDWIDTH"))/1000+0.5) != 440 {
		t.Errorf("want 50 fps and 400 kbit/s with 10%% of headroom:\n%s", text)
	}
}

// Segments start at an intra refresh, but it is neither independent nor a stream access point.
func TestIntraRefreshIsNotIndependent(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 50)
	for _, f := range camera.next(300) {
		f.IntraRefresh = f.Key
		m.Add(f)
	}
	if text := get(t, m, LowLatencyPlaylist); strings.Contains(text, "INDEPENDENT") {
		t.Errorf("a part is marked as independent:\n%s", text)
	}
	all, _, err := m.Segments(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if s.Lasts.Round(10*time.Millisecond) != 2*time.Second || s.SAPType() != 0 {
			t.Errorf("segment %d lasts %v, and has SAP type %d", s.Number, s.Lasts, s.SAPType())
		}
	}
}

// eighthOfSegment is a part duration that gives parts of seven frames, so that a segment of 50 frames has eight. The
// first part has the remainder.
const eighthOfSegment = 250 * time.Millisecond

// The first open segment starts at the newest keyframe on the grid. The first segment starts on the grid too, unless
// the playlist would have to wait for that.
func TestFirstSegments(t *testing.T) {
	t.Parallel()
	f := func(from, to int, want string) {
		t.Helper()
		m := newTestMuxer(Options{SourceTime: func(f *mp4.Fragment) time.Duration { return f.Begins }})
		m.Add(newFragmentSource(40*time.Millisecond, 15).next(to)[from:]...)
		got := ""
		for _, g := range m.current.Load().segments {
			got += fmt.Sprintf("%.1f ", g.start.Seconds())
		}
		if got != want {
			t.Errorf("frames %d to %d: segments start at %s, want %s", from, to, got, want)
		}
	}
	f(0, 100, "") // keyframes are 0.6 s apart
	f(0, 110, "0.0 2.4 4.2 ")
	f(15, 110, "0.6 2.4 4.2 ")
	f(15, 160, "2.4 4.2 6.0 ")
	f(60, 160, "2.4 4.2 6.0 ")
}

// When a camera falls to 1 fps and its GOP outgrows the target duration, the rest of a GOP is no segment of its own.
func TestFallingFrameRateMakesNoShortSegments(t *testing.T) {
	t.Parallel()
	m := newTestMuxer(Options{SourceTime: func(f *mp4.Fragment) time.Duration { return f.Begins }})
	camera := newFragmentSource(40*time.Millisecond, 50)
	m.Add(camera.next(300)...)
	camera.frameDuration, camera.gop = time.Second, 3
	m.Add(camera.next(18)...)
	segments := m.current.Load().segments
	for _, g := range segments[:len(segments)-1] {
		if g.duration < minSegmentDuration {
			t.Errorf("the segment at %v lasts %v", g.start, g.duration)
		}
	}
}

// The compressed GOP at a switch to a backup encoder does not raise the declared rates. A higher frame rate does.
func TestCatchUpIsNotMeasured(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 50)
	camera.n = 1000 // all fragments have the same size
	m.Add(camera.next(300)...)
	want := m.rates
	camera.frameDuration /= 256
	m.Add(camera.next(40)...)
	camera.frameDuration = 40 * time.Millisecond
	m.Add(camera.next(300)...)
	if m.rates.frameRate != want.frameRate || m.rates.muxed != want.muxed {
		t.Errorf("the rates have changed from %+v to %+v", want, m.rates)
	}
	for range 300 { // in pairs, of which the first has almost no duration
		camera.frameDuration = 40 * time.Millisecond / 256
		m.Add(camera.next(1)...)
		camera.frameDuration = 40*time.Millisecond - camera.frameDuration
		m.Add(camera.next(1)...)
	}
	if m.rates.frameRate != 2*want.frameRate || m.rates.total() <= want.total() {
		t.Errorf("at twice the frame rate, the rates are %+v", m.rates)
	}
}

// With ShortStart, one GOP of 2 s is enough for the first playlist, unless the next keyframe is near.
func TestShortStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		isShort bool
		frames  int
		want    bool
	}{{true, 40, false}, {true, 51, true}, {true, 80, true}, {true, 90, false}, {true, 101, true}, {false, 51, false}} {
		m := newTestMuxer(Options{ShortStart: c.isShort})
		m.Add(newFragmentSource(40*time.Millisecond, 50).next(c.frames)...)
		if got := m.current.Load().segments != nil; got != c.want {
			t.Errorf("ShortStart %t, %d frames: has a playlist %t, want %t", c.isShort, c.frames, got, c.want)
		}
	}
}

// Running players get the first segment as soon as it has the full length.
func TestStartForWaitingPlayers(t *testing.T) {
	t.Parallel()
	f := func(gop, frames int, wantsPlaylist bool) {
		t.Helper()
		m := newTestMuxer(Options{HasPlayers: true, Terms: PlaylistContinuity{Part: 200 * time.Millisecond, Segment: 2}})
		m.Add(newFragmentSource(40*time.Millisecond, gop).next(frames)...)
		s := m.current.Load()
		if hasPlaylist := s.segments != nil; hasPlaylist != wantsPlaylist {
			t.Fatalf("%d frames with a GOP of %d: has a playlist %t", frames, gop, hasPlaylist)
		}
	}
	f(25, 26, false)
	f(25, 51, true)
	f(50, 51, true)
}

// A blocking reload returns when its part or a later one exists, and fails at once if the part is too far ahead.
func TestBlockingReload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, camera := newTestMuxer(Options{Part: eighthOfSegment, Terms: PlaylistContinuity{Number: 99}}),
			newFragmentSource(40*time.Millisecond, 52)
		m.Add(camera.next(2*52 + 3 + 7)...) // segments 99 and 100, and two parts of 101
		ask := func(query string) <-chan error {
			q, _ := url.ParseQuery(query)
			done := make(chan error, 1)
			go func() {
				_, err := m.Get(context.Background(), LowLatencyPlaylist, q)
				done <- err
			}()
			synctest.Wait()
			return done
		}
		at := func(query string, want error) {
			t.Helper()
			select {
			case err := <-ask(query):
				if !errors.Is(err, want) {
					t.Errorf("%s: %v, want %v", query, err, want)
				}
			default:
				t.Errorf("%s: waits", query)
			}
		}
		at("", nil)
		at("_HLS_msn=100&_HLS_part=3", nil)
		at("_HLS_msn=101", nil)
		at("_HLS_msn=101&_HLS_part=1", nil)
		at("_HLS_part=1", ErrDirectives)
		at("_HLS_msn=x", ErrDirectives)
		at("_HLS_msn=101&_HLS_part=-1", ErrDirectives)
		at("_HLS_msn=104", ErrDirectives)
		at("_HLS_msn=101&_HLS_part=12", ErrDirectives)
		next, later, behind, segment := ask("_HLS_msn=101&_HLS_part=2"), ask("_HLS_msn=101&_HLS_part=4"),
			ask("_HLS_msn=101&_HLS_part=9"), ask("_HLS_msn=102")
		answered := func(name string, c <-chan error, want bool) {
			t.Helper()
			synctest.Wait()
			if (len(c) == 1) != want {
				t.Errorf("%s: returned: %v, want %v", name, !want, want)
			}
		}
		m.Add(camera.next(7)...)
		answered("the next part", next, true)
		answered("the one after the next but one", later, false)
		m.Add(camera.next(52 - 17 + 1)...) // completes the segment with eight parts
		answered("a later part, after more have come at once", later, true)
		answered("a part that the segment did not get", behind, false)
		m.Add(camera.next(7)...)
		answered("a part that the segment did not get, when the next segment has one", behind, true)
		answered("the next segment", segment, true)
		began := time.Now()
		if err := <-ask("_HLS_msn=102&_HLS_part=4"); !errors.Is(err, ErrTimeout) || time.Since(began) != 6*time.Second {
			t.Errorf("during a source outage: %v after %v, want %v after 6 s", err, time.Since(began), ErrTimeout)
		}
		last := ask("_HLS_msn=102&_HLS_part=4")
		m.Close()
		if err := <-last; !errors.Is(err, ErrEnded) {
			t.Errorf("the end: %v, want %v", err, ErrEnded)
		}
	})
}

// A request for the hinted part blocks until the part exists. Requests for other missing files fail at once.
func TestPreloadHint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, camera := newTestMuxer(Options{Part: eighthOfSegment}), newFragmentSource(40*time.Millisecond, 50)
		m.Add(camera.next(2*50 + 49)...)
		p := newPlayer(t, m)
		p.reload()
		came := make(chan string, 1)
		go func() { came <- get(t, m, p.hint) }()
		synctest.Wait()
		if len(came) > 0 {
			t.Error("the request returned before the part was complete")
		}
		m.Add(camera.next(3)...)
		if got := <-came; got != "[143][144][145][146][147][148][149]" {
			t.Errorf("the part is %s, want the last seven frames of the segment", got)
		}
		for _, name := range []string{
			strings.Replace(p.hint, "part", "part9", 1), Prefix + "0_seg0.m4s", Prefix + "x",
			Prefix + m.id + "_seg3.m4s", Prefix + m.id + "_part.m4s",
		} {
			if _, err := m.Get(t.Context(), name, nil); !errors.Is(err, ErrNotFound) {
				t.Errorf("%s: %v, want %v", name, err, ErrNotFound)
			}
		}
		m.Close()
	})
}

// A source outage adds a discontinuity, and new parameter sets add a discontinuity and a new init segment.
func TestDiscontinuities(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 50)
	m.Add(camera.next(120)...)
	p := newPlayer(t, m)
	before := number(t, tag(p.reload(), "DISCONTINUITY-SEQUENCE"))
	camera.n, camera.at = 200, camera.at+4*time.Second
	fs := camera.next(60)
	fs[0].Away = true
	m.Add(fs...)
	text := p.reload()
	if p.discontinuities != 1 || strings.Count(text, "EXT-X-MAP") != 1 {
		t.Errorf("after a gap, want one discontinuity and no new init segment:\n%s", text)
	}
	camera.n, camera.init = 300, &mp4.InitSegment{
		Codecs: "avc1.42001E", Bytes: []byte("other"), Width: 640, Height: 360,
	}
	m.Add(camera.next(60)...)
	if text = p.reload(); p.discontinuities != 2 || strings.Count(text, "EXT-X-MAP") != 2 ||
		get(t, m, attribute(text[strings.LastIndex(text, "EXT-X-MAP"):], "URI")) != "other" {
		t.Errorf("after an encoder change, want two discontinuities and two init segments:\n%s", text)
	}
	for range 500 {
		m.Add(camera.next(1)...)
		text = p.reload()
	}
	if got := number(t, tag(text, "DISCONTINUITY-SEQUENCE")); got != before+2 || p.discontinuities != 0 {
		t.Errorf("when they have left the window: %v, want %v", got, before+2)
	}
	next := newTestMuxer(Options{Terms: m.Continuity()})
	next.Add(newFragmentSource(30*time.Millisecond, 60).next(200)...) // alone, it would choose longer targets
	p.m, p.hint = next, ""
	text = p.reload()
	if got := number(t, tag(text, "DISCONTINUITY-SEQUENCE")); got != before+3 {
		t.Errorf("%v discontinuities after a change of muxer, want %v", got, before+3)
	}
}

// A stream with only one keyframe still gets segments, and its window stays bounded.
func TestNoKeyframes(t *testing.T) {
	t.Parallel()
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 1<<30)
	for range 25 * 300 {
		m.Add(camera.next(1)...)
	}
	if s := m.current.Load(); len(s.segments) != minListed+extraRetained+1 || s.segments[3].duration > 11*time.Second {
		t.Errorf("%d segments, the fourth lasts %v", len(s.segments), s.segments[3].duration)
	}
}

func TestPartsOfLadderAreEven(t *testing.T) {
	for rate, want := range map[time.Duration]int{24: 8, 25: 10, 29: 9, 30: 10, 50: 20, 60: 20} {
		if got := evenPartFrames(300*time.Millisecond, time.Second/rate, 2*time.Second); got != want {
			t.Errorf("%d frames per part at %d per second, want %d", got, int(rate), want)
		}
	}
}

// Parts are close to the desired duration, and avoid a short leftover part.
func TestPartFrames(t *testing.T) {
	f := func(part, frame, segment time.Duration, want int) {
		t.Helper()
		if got := partFrames(part, frame, segment); got != want {
			t.Errorf("partFrames(%v, %v, %v) = %d, want %d", part, frame, segment, got, want)
		}
	}
	f(300*time.Millisecond, 40*time.Millisecond, 2*time.Second, 8) // with 7, an eighth part would have one frame
	f(300*time.Millisecond, 40*time.Millisecond, time.Second, 9)
	f(300*time.Millisecond, 40*time.Millisecond, 500*time.Millisecond, 7)
	f(200*time.Millisecond, 40*time.Millisecond, 2*time.Second, 5)
	f(300*time.Millisecond, time.Second/30, 7*time.Second, 10)
	f(300*time.Millisecond, time.Second, 4*time.Second, 1)
	f(time.Second, 40*time.Millisecond, 2*time.Second, 25)
}

// No segment ends with a short part, which hls.js may miss.
func TestLastPartIsNotShort(t *testing.T) {
	f := func(part, frame time.Duration, group int) {
		t.Helper()
		m, camera := newTestMuxer(Options{Part: part}), newFragmentSource(frame, group)
		m.Add(camera.next(int(4*time.Second/frame) + group)...)
		first := m.segments[len(m.segments)-1].number // earlier segments were cut at startup
		for range int(30 * time.Second / frame) {
			m.Add(camera.next(1)...)
		}
		checked := 0
		for _, g := range m.segments[:len(m.segments)-1] {
			if last := g.parts[len(g.parts)-1].duration; g.number >= first && last < m.continuity.Part*85/100 {
				t.Errorf("parts of %v, frames of %v, a keyframe each %d: the last part of segment %d lasts %v",
					part, frame, group, g.number, last)
			}
			checked++
		}
		if checked < 3 {
			t.Errorf("%d segments, want more to check", checked)
		}
	}
	f(0, 40*time.Millisecond, 25)
	f(0, 40*time.Millisecond, 50)
	f(eighthOfSegment, 40*time.Millisecond, 50)
	f(0, 80*time.Millisecond, 25)
	f(0, time.Second/30, 210)
	f(time.Second, 40*time.Millisecond, 60)
	f(0, 107*time.Millisecond, 1) // audio only
}

// BenchmarkPublish measures the work that a muxer does for every part: a snapshot, and the low-latency playlist.
func BenchmarkPublish(b *testing.B) {
	m, camera := newTestMuxer(Options{}), newFragmentSource(40*time.Millisecond, 50)
	for _, f := range camera.next(1020) {
		m.Add(f)
	}
	b.ReportAllocs()
	for b.Loop() {
		m.publish()
	}
}
