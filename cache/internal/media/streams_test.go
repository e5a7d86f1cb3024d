package media

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var streamsEpoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// atSecond returns a fixed start time plus the given seconds.
func atSecond(seconds float64) time.Time {
	return streamsEpoch.Add(time.Duration(seconds * float64(time.Second)))
}

// liveWindow returns a live playlist with a target duration of 2 s, whose segments are named after their sequence
// numbers.
func liveWindow(t testing.TB, name string, first, last int, extra ...string) *PlaylistSummary {
	t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for n := first; n <= last; n++ {
		fmt.Fprintf(&b, "#EXTINF:2,\n%s%d.ts\n", name, n)
	}
	return parseHLS(t, b.String()+strings.Join(extra, "\n"))
}

const livePath = "/live/index.m3u8"

// segmentNames returns the URIs of liveWindow's segments first to last.
func segmentNames(name string, first, last int) []string {
	var all []string
	for n := first; n <= last; n++ {
		all = append(all, fmt.Sprintf("/live/%s%d.ts", name, n))
	}
	return all
}

// wantChange checks a playlistChange. It ignores the order of Listed and Stale.
func wantChange(t *testing.T, got playlistChange, listed, next []string, restarted bool, stale []string) {
	t.Helper()
	gotListed, gotStale := targetStrings(got.Listed), targetStrings(got.Stale)
	for _, list := range [][]string{gotListed, gotStale, listed, stale} {
		slices.Sort(list)
	}
	if !slices.Equal(gotListed, listed) || !slices.Equal(targetStrings(got.Next), next) ||
		got.Restarted != restarted || !slices.Equal(gotStale, stale) {
		t.Errorf("%+v\nwant listed %q, next %q, restarted %v, stale %q", got, listed, next, restarted, stale)
	}
}

func TestStreamsListedAndNext(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	s.Touch(livePath, atSecond(0)) // not tracked yet
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 1, 3), atSecond(0)), segmentNames("s", 1, 3), nil, false, nil)
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 1, 3), atSecond(1)), nil, nil, false, nil)
	// no viewer, so no prefetch
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 2, 4), atSecond(2)), segmentNames("s", 4, 4), nil, false, nil)

	s.Touch(livePath, atSecond(4))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 3, 5), atSecond(4)), segmentNames("s", 5, 5),
		segmentNames("s", 5, 5), false, nil)
	s.Touch("/live/s4.ts", atSecond(6))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 5, 7), atSecond(8)), segmentNames("s", 6, 7),
		segmentNames("s", 7, 7), false, nil)
	// no recent viewer
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 6, 8), atSecond(12)), segmentNames("s", 8, 8), nil, false, nil)
	wantChange(t, s.Update(livePath, nil, atSecond(12)), nil, nil, false, nil)
}

func TestStreamsParts(t *testing.T) {
	part := func(n int) string { return fmt.Sprintf("#EXT-X-PART:DURATION=1,URI=\"p%d\"", n) }
	hint := func(n int) string { return fmt.Sprintf("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"p%d\"", n) }
	s := NewStreamTracker(10, 1<<20)
	s.Update(livePath, liveWindow(t, "s", 1, 3, part(0), hint(1)), atSecond(0))
	s.Touch("/live/p0", atSecond(1))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 1, 3, part(0), part(1), hint(2)), atSecond(1)),
		[]string{"/live/p2"}, []string{"/live/p2"}, false, nil)
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 2, 4, hint(2)), atSecond(2)),
		segmentNames("s", 4, 4), segmentNames("s", 4, 4), false, nil)
	if m := s.Lookup("/live/p0"); m == nil || m.Last != 4 {
		t.Errorf("an earlier part: Lookup = %+v", m)
	}
	// A version with fewer parts is a late response.
	s.Update(livePath, liveWindow(t, "s", 2, 4, part(2), hint(3)), atSecond(3))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 2, 4, hint(2)), atSecond(3)), nil, nil, false, nil)
	if m := s.Lookup(livePath); m.Parts != 1 {
		t.Errorf("%d parts, want 1: an older version took the place of a newer", m.Parts)
	}
}

func TestStreamsLateVersion(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	for n := range 4 {
		s.Update(livePath, liveWindow(t, "s", n, n+5), atSecond(float64(2*n)))
	}
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 1, 6), atSecond(7)), nil, nil, false, nil)
	if m := s.Lookup(livePath); m.Last != 8 {
		t.Errorf("last is %d, want 8", m.Last)
	}
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 4, 9), atSecond(8)), segmentNames("s", 9, 9), nil, false, nil)

	// The playlist ends, and then an older version arrives.
	s.Update(livePath, liveWindow(t, "s", 4, 9, "#EXT-X-ENDLIST"), atSecond(9))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 4, 9), atSecond(10)), nil, nil, false, nil)
	if m := s.Lookup(livePath); m.Class != VODPlaylist {
		t.Error("a late version revived an ended playlist")
	}
}

func TestStreamsRestart(t *testing.T) {
	f := func(what string, before, after *PlaylistSummary, stale []string) {
		t.Helper()
		s := NewStreamTracker(10, 1<<20)
		s.Update(livePath, before, atSecond(0))
		s.Touch(livePath, atSecond(60))
		listed := targetStrings(slices.Concat(after.Segments, after.Pieces))
		t.Log(what)
		wantChange(t, s.Update(livePath, after, atSecond(60)), listed, nil, true, stale)
		if s.Lookup(livePath) != after {
			t.Errorf("%s: the new version is not the newest", what)
		}
	}
	f("numbers go back, other names", liveWindow(t, "a", 50, 55), liveWindow(t, "b", 0, 3),
		append(segmentNames("a", 50, 55), segmentNames("b", 0, 3)...))
	f("numbers go back, same names", liveWindow(t, "s", 50, 55), liveWindow(t, "s", 0, 3),
		append(segmentNames("s", 50, 55), segmentNames("s", 0, 3)...))
	f("the same names at the same numbers, but long ago", liveWindow(t, "s", 0, 5), liveWindow(t, "s", 0, 1),
		segmentNames("s", 0, 5))
	f("nothing yet", liveWindow(t, "s", 0, 5), liveWindow(t, "s", 0, -1), segmentNames("s", 0, 5))
	f("other names at the same numbers", liveWindow(t, "a", 5, 9), liveWindow(t, "b", 6, 10),
		append(segmentNames("a", 5, 9), segmentNames("b", 6, 10)...))
	f("another init segment", liveWindow(t, "s", 5, 9, `#EXT-X-MAP:URI="i1.mp4"`),
		liveWindow(t, "s", 6, 10, `#EXT-X-MAP:URI="i2.mp4"`),
		append(segmentNames("s", 5, 10), "/live/i1.mp4", "/live/i2.mp4"))
	f("ended, then restarted", liveWindow(t, "a", 0, 9, "#EXT-X-ENDLIST"), liveWindow(t, "b", 0, 0),
		append(segmentNames("a", 0, 9), segmentNames("b", 0, 0)...))
}

func TestStreamsNoRestart(t *testing.T) {
	f := func(what string, before, after *PlaylistSummary, listed []string) {
		t.Helper()
		s := NewStreamTracker(10, 1<<20)
		s.Update(livePath, before, atSecond(0))
		t.Log(what)
		wantChange(t, s.Update(livePath, after, atSecond(60)), listed, nil, false, nil)
	}
	f("not fetched for a long time", liveWindow(t, "s", 0, 5), liveWindow(t, "s", 90, 95), segmentNames("s", 90, 95))
	f("another init segment for an advertisement", liveWindow(t, "s", 0, 2, `#EXT-X-MAP:URI="i1.mp4"`),
		liveWindow(t, "s", 1, 3, `#EXT-X-MAP:URI="i1.mp4"`, `#EXT-X-MAP:URI="i2.mp4"`),
		append(segmentNames("s", 3, 3), "/live/i2.mp4"))
	f("the end", liveWindow(t, "s", 0, 5), liveWindow(t, "s", 0, 5, "#EXT-X-ENDLIST"), nil)

	query := func(token string) *PlaylistSummary {
		return parseHLS(t, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\ns.ts?token="+token+"\n")
	}
	f("another viewer's token", query("a"), query("b"), []string{"/live/s.ts?token=b"})
	gap := parseHLS(t, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-GAP\n#EXTINF:2,\ngap.ts\n#EXTINF:2,\ns1.ts\n")
	f("a gap is filled", gap, liveWindow(t, "s", 0, 1), segmentNames("s", 0, 0))
	f("one file", parseHLS(t, string(readFixture(t, "ffmpeg-ranges.m3u8"))),
		parseHLS(t, string(readFixture(t, "ffmpeg-ranges.m3u8"))), nil)
}

// After a restart, new segments are stale until their numbers pass those of the old stream, because untracked old
// segments may be cached under the same names.
func TestStreamsRevalidateOldNumbersAfterRestart(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	s.Update(livePath, liveWindow(t, "s", 50, 52), atSecond(0))
	s.Update(livePath, liveWindow(t, "s", 0, 2), atSecond(60))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 1, 3), atSecond(62)), segmentNames("s", 3, 3), nil, false,
		segmentNames("s", 3, 3))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 52, 54), atSecond(164)), segmentNames("s", 52, 54), nil, false,
		segmentNames("s", 52, 54))
	wantChange(t, s.Update(livePath, liveWindow(t, "s", 53, 55), atSecond(166)), segmentNames("s", 55, 55),
		nil, false, nil)
}

// The encoder cycles through a fixed set of file names.
func TestStreamsWrappingSegmentNames(t *testing.T) {
	discontinuity := func(first int) *PlaylistSummary {
		body := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
		for n := first; n < first+3; n++ {
			body += fmt.Sprintf("#EXTINF:2,\n%d.ts\n", n%5)
		}
		return parseHLS(t, body)
	}
	s := NewStreamTracker(10, 1<<20)
	wantChange(t, s.Update(livePath, discontinuity(0), atSecond(0)),
		[]string{"/live/0.ts", "/live/1.ts", "/live/2.ts"}, nil, false, nil)
	wantChange(t, s.Update(livePath, discontinuity(1), atSecond(2)), []string{"/live/3.ts"}, nil, false, nil)
	wantChange(t, s.Update(livePath, discontinuity(2), atSecond(4)), []string{"/live/4.ts"}, nil, false, nil)
	wantChange(t, s.Update(livePath, discontinuity(3), atSecond(6)), []string{"/live/0.ts"}, nil, false,
		[]string{"/live/0.ts"})
}

// Each viewer of SRS has its own URLs, and each must notice that the next origin reuses the names.
func TestStreamsReusedNamesInSessions(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	for n, name := range []string{"0", "1", "2", "0", "1", "#EXT-X-DISCONTINUITY\n0"} {
		for _, query := range []string{"?ctx=a", "?ctx=b"} {
			text := fmt.Sprintf("#EXTM3U\n#EXT-X-TARGETDURATION:9\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:9,\n%s.ts%s\n", n,
				name, query)
			c := s.Update(livePath+query, parseHLS(t, text), atSecond(0))
			if (len(c.Stale) == 1) != (n >= 3) || c.Reuses != (n == 3 || n == 5) {
				t.Errorf("segment %d of %s: %+v", n, query, c)
			}
		}
	}
}

func TestStreamsDelta(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	full, delta := parseHLS(t, string(readFixture(t, "gohlslib-ll.m3u8"))),
		parseHLS(t, string(readFixture(t, "gohlslib-ll-delta.m3u8")))
	s.Update(livePath, full, atSecond(0))
	if c := s.Update(livePath, delta, atSecond(0)); c.Restarted || c.Stale != nil {
		t.Errorf("a delta update: %+v", c)
	}
	if c := s.Update(livePath, full, atSecond(0)); c.Restarted || c.Stale != nil {
		t.Errorf("a full playlist after a delta update: %+v", c)
	}
	for _, uri := range targetStrings(slices.Concat(full.Segments, delta.Segments, full.Pieces)) {
		if m := s.Lookup(uri); m != full {
			t.Errorf("of(%q) = %p, want %p", uri, m, full)
		}
	}
}

func TestStreamsLookup(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	m := liveWindow(t, "s", 0, 2)
	s.Update(livePath, m, atSecond(0))
	f := func(path string, want *PlaylistSummary) {
		t.Helper()
		if got := s.Lookup(path); got != want {
			t.Errorf("of(%q) = %p, want %p", path, got, want)
		}
	}
	f(livePath, m)
	f(livePath+"?token=1", m)
	f("/live/s1.ts", m)
	f("/live/s1.ts?token=1", m)
	f("/live/s9.ts", nil)
	f("/", nil)

	// A multivariant playlist and its variants are tracked separately.
	multivariant := Parse("/live/main.m3u8", LivePlaylist,
		[]byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nindex.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=2\nhd.m3u8\n"))
	wantChange(t, s.Update("/live/main.m3u8", multivariant, atSecond(0)), []string{"/live/index.m3u8", "/live/hd.m3u8"},
		nil, false, nil)
	wantChange(t, s.Update("/live/main.m3u8", multivariant, atSecond(0)), nil, nil, false, nil)
	f("/live/main.m3u8", multivariant)
	f("/live/hd.m3u8", nil)

	// Different queries are different streams.
	s.Update("/tv?channel=1", m, atSecond(0))
	f("/tv?channel=1", m)
	f("/tv?channel=2", nil)
}

func TestStreamsFrozen(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	f := func(seconds float64, want bool) {
		t.Helper()
		if got := s.IsFrozen(livePath, atSecond(seconds)); got != want {
			t.Errorf("at %v s: frozen = %v, want %v", seconds, got, want)
		}
	}
	f(0, false)
	s.Update(livePath, liveWindow(t, "s", 0, 2), atSecond(0))
	s.Update(livePath, liveWindow(t, "s", 0, 2), atSecond(6))
	f(6, false)
	s.Update(livePath, liveWindow(t, "s", 0, 2), atSecond(6.5))
	f(6.5, true)
	f(13, false) // not fetched recently
	s.Update(livePath, liveWindow(t, "s", 1, 3), atSecond(14))
	f(14, false)
	f(30, false) // not fetched recently
	s.Update(livePath, liveWindow(t, "s", 1, 3, "#EXT-X-ENDLIST"), atSecond(40))
	s.Update(livePath, liveWindow(t, "s", 1, 3, "#EXT-X-ENDLIST"), atSecond(50))
	f(50, false)
}

func TestStreamsNextSegments(t *testing.T) {
	s := NewStreamTracker(10, 1<<20)
	s.Update(livePath, liveWindow(t, "s", 0, 5, "#EXT-X-ENDLIST"), atSecond(0))
	f := func(path string, want ...string) {
		t.Helper()
		s.Touch(path, atSecond(1))
		if got := targetStrings(s.NextSegments(path, 2)); !slices.Equal(got, want) {
			t.Errorf("NextSegments(%q) = %q, want %q", path, got, want)
		}
	}
	f("/live/s0.ts") // no preceding request
	f("/live/s1.ts?token=1", segmentNames("s", 2, 3)...)
	f("/live/s4.ts") // a seek
	f("/live/s5.ts")
	f("/live/s3.ts") // another seek
	f("/live/s4.ts", segmentNames("s", 5, 5)...)
	f(livePath)
	f("/live/s99.ts")

	s.Update("/live/x.m3u8", parseHLS(t, string(readFixture(t, "ffmpeg-ranges.m3u8"))), atSecond(0))
	f("/live/index.m4s") // all segments are ranges of one file
	f("/live/index.m4s")

	s = NewStreamTracker(10, 1<<20)
	s.Update(livePath, liveWindow(t, "s", 0, 5), atSecond(0))
	f("/live/s1.ts", segmentNames("s", 2, 3)...) // live streams need no preceding request
	f("/live/s4.ts", segmentNames("s", 5, 5)...)
	f("/live/s5.ts") // Update prefetches at the live edge
}

func TestStreamsBounded(t *testing.T) {
	s := NewStreamTracker(3, 1<<20)
	for i := range 20 {
		s.Update(fmt.Sprintf("/live/%d.m3u8", i), liveWindow(t, fmt.Sprintf("%d-", i), 0, 4), atSecond(0))
		s.Touch("/live/0-1.ts", atSecond(0)) // keeps the first playlist recently used
	}
	if s.Lookup("/live/0.m3u8") == nil || s.Lookup("/live/18-0.ts") == nil || s.Lookup("/live/3-0.ts") != nil ||
		s.Lookup("/live/3.m3u8") != nil {
		t.Error("the wrong playlists were evicted")
	}
	if len(s.segments) != 3*5 {
		t.Errorf("%d indexed segments, want 15", len(s.segments))
	}

	s = NewStreamTracker(1, 1<<20)
	for n := range 1000 {
		s.Update(livePath, liveWindow(t, "s", n, n+9, fmt.Sprintf(`#EXT-X-PART:DURATION=1,URI="p%d"`, n)),
			atSecond(float64(n)))
	}
	tt, _ := s.streams.Peek(livePath)
	if len(s.segments) > 70 || len(tt.segments) != 30 || len(tt.unnumbered) != 30 {
		t.Errorf("%d indexed segments, %d numbers, %d pieces", len(s.segments), len(tt.segments), len(tt.unnumbered))
	}
	if s.Lookup("/live/s980.ts") == nil {
		t.Error("a segment that has just left the playlist is not known")
	}
}

func TestStreamsConcurrentUse(t *testing.T) {
	s := NewStreamTracker(2, 1<<20)
	done := make(chan struct{})
	for g := range 4 {
		go hammerStreams(t, s, g, done)
	}
	for range 4 {
		<-done
	}
}

// hammerStreams calls the tracker's methods in a loop, for the race detector.
func hammerStreams(t *testing.T, s *StreamTracker, g int, done chan<- struct{}) {
	path := fmt.Sprintf("/live/%d.m3u8", g%3)
	for n := range 50 {
		s.Update(path, liveWindow(t, "s", n%7, n%7+3), atSecond(float64(n)))
		s.Touch("/live/s3.ts", atSecond(float64(n)))
		s.Lookup("/live/s2.ts")
		s.NextSegments("/live/s2.ts", 1)
		s.IsFrozen(path, atSecond(float64(n)))
	}
	done <- struct{}{}
}

func TestStreamsCountLongNames(t *testing.T) {
	s := NewStreamTracker(4096, 1<<20)
	for i := range 100 {
		s.Update(fmt.Sprint(livePath, "?", i, strings.Repeat("x", 60_000)), liveWindow(t, "s", 0, 2), atSecond(0))
	}
	if n := len(s.Paths()); n > 1<<20/60_000 {
		t.Errorf("%d names of 60 kB are tracked in 1 MiB", n)
	}
}
