package media

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// readFixture returns a playlist or MPD that was recorded from ffmpeg or gohlslib.
func readFixture(t testing.TB, name string) []byte {
	t.Helper()
	body, err := os.ReadFile(filepath.Join("testdata", "media", name))
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// targetStrings formats targets as they appear in keys.
func targetStrings(targets []keys.RequestTarget) (all []string) {
	for _, t := range targets {
		all = append(all, t.String())
	}
	return all
}

// parseHLS parses body as the playlist /live/index.m3u8.
func parseHLS(t testing.TB, body string) *PlaylistSummary {
	t.Helper()
	m := Parse("/live/index.m3u8", LivePlaylist, []byte(body))
	if m == nil {
		t.Fatalf("no playlist:\n%s", body)
	}
	return m
}

func TestParseMediaPlaylist(t *testing.T) {
	f := func(name string, c FileClass, target time.Duration, first, last int64, parts int, blocks bool) *PlaylistSummary {
		t.Helper()
		m := Parse("/cam 1/index.m3u8", LivePlaylist, readFixture(t, name))
		if m == nil {
			t.Fatalf("%s: no playlist", name)
		}
		if m.Class != c || m.Target != target || m.First != first || m.Last != last || m.Parts != parts ||
			m.Blocks != blocks {
			t.Errorf("%s: %+v", name, m)
		}
		if len(m.Segments) != int(last-first+1) {
			t.Errorf("%s: %d segments, want %d", name, len(m.Segments), last-first+1)
		}
		return m
	}
	equal := func(what string, targets []keys.RequestTarget, want ...string) {
		t.Helper()
		if got := targetStrings(targets); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	s := time.Second
	m := f("ffmpeg-live.m3u8", LivePlaylist, s, 5, 8, 0, false)
	equal("segments", m.Segments, "/cam 1/index5.ts", "/cam 1/index6.ts", "/cam 1/index7.ts", "/cam 1/index8.ts")
	f("ffmpeg-stored.m3u8", VODPlaylist, s, 0, 4, 0, false)
	m = f("ffmpeg-fmp4.m3u8", LivePlaylist, s, 3, 5, 0, false)
	equal("init segments", m.Inits, "/cam 1/init.mp4")
	m = f("ffmpeg-ranges.m3u8", VODPlaylist, s, 0, 4, 0, false)
	equal("init segments", m.Inits, "/cam 1/index.m4s")
	equal("segments", slices.Compact(slices.Clone(m.Segments)), "/cam 1/index.m4s")
	f("gohlslib-ts.m3u8", LivePlaylist, s, 0, 6, 0, false)

	m = f("gohlslib-ll.m3u8", LivePlaylist, s, 12, 18, 3, true)
	equal("first segment", m.Segments[:1], "/cam 1/7e465e09421f_video1_seg12.mp4?token=a+b")
	equal("hint", []keys.RequestTarget{m.Hint}, "/cam 1/7e465e09421f_video1_part63.mp4?token=a+b")
	if m.PartTarget != 200*time.Millisecond || len(m.Pieces) != 1+13+1 {
		t.Errorf("part target %v, %d pieces: %q", m.PartTarget, len(m.Pieces), m.Pieces)
	}
	m = f("gohlslib-ll-delta.m3u8", LivePlaylist, s, 14, 18, 3, true)
	equal("first segment", m.Segments[:1], "/cam 1/7e465e09421f_video1_seg14.mp4")
	m = f("gohlslib-ll-start.m3u8", LivePlaylist, s, 2, 8, 3, true)
	equal("gaps", m.Segments[:6], "", "", "", "", "", "/cam 1/757752cf06f9_video1_seg7.mp4")
}

func TestParseMultivariant(t *testing.T) {
	f := func(name string, want ...string) {
		t.Helper()
		m := Parse("/a/main.m3u8", LivePlaylist, readFixture(t, name))
		if m == nil || m.Class != Multivariant || !slices.Equal(targetStrings(m.Variants), want) {
			t.Errorf("%s: %+v, want %q", name, m, want)
		}
	}
	f("ffmpeg-multivariant.m3u8", "/a/out_2.m3u8", "/a/out_0.m3u8", "/a/out_1.m3u8", "/a/out_2.m3u8")
	f("gohlslib-multivariant.m3u8", "/a/video1_stream.m3u8")
}

// These playlists are unusual or slightly invalid, but players accept them.
func TestParseUnusualPlaylists(t *testing.T) {
	const head = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n"
	f := func(body string, parts int, segments, pieces []string) {
		t.Helper()
		m := parseHLS(t, body)
		if m.Parts != parts || !slices.Equal(targetStrings(m.Segments), segments) ||
			!slices.Equal(targetStrings(m.Pieces), pieces) {
			t.Errorf("%s%+v\nwant %d parts, segments %q, pieces %q", body, m, parts, segments, pieces)
		}
	}
	one := []string{"/live/1.ts"}
	f("\xef\xbb\xbf"+head+"#EXTINF:4,\n1.ts", 0, one, nil)
	f(strings.ReplaceAll(head+"#EXTINF:4,\n1.ts\n", "\n", " \r\n"), 0, one, nil)
	f(head+"#EXT-X-KEY:METHOD=AES-128,URI=\"k\"\nstray\n#EXTINF:4,\n1.ts\n", 0, one, nil)
	f(head+"#EXTINF:4,\n1.ts\n#EXT-X-DATERANGE:ID=\"x\",START-DATE=\"2026-01-02T03:04:05Z\",SCTE35-OUT=0xFC30\n", 0,
		one, nil)
	f(head+"#EXTINF:nan,\n1.ts\n", 0, one, nil)

	// parts before the first segment, byte ranges, and two preload hints
	f(head+"#EXT-X-PART:DURATION=1,URI=\"1.0.mp4\"\n#EXT-X-PART:DURATION=1,URI=\"1.1.mp4\"\n"+
		"#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"1.2.mp4\"\n#EXT-X-PRELOAD-HINT:TYPE=MAP,URI=\"i,2.mp4\"\n",
		2, nil, []string{"/live/1.0.mp4", "/live/1.1.mp4", "/live/1.2.mp4", "/live/i,2.mp4"})
	f(head+"#EXT-X-MAP:URI=\"i.mp4\",BYTERANGE=\"10@0\"\n#EXT-X-PART:DURATION=1,URI=\"1.mp4\",BYTERANGE=\"10@0\"\n"+
		"#EXT-X-PART:DURATION=1,URI=\"1.mp4\",BYTERANGE=\"10\"\n#EXT-X-PART:DURATION=1,URI=\"2.mp4\",GAP=YES\n",
		3, nil, []string{"/live/i.mp4", "/live/1.mp4"})

	f(head+"#EXT-X-DEFINE:NAME=\"d\",VALUE=\"hd\"\n#EXT-X-DEFINE:QUERYPARAM=\"q\"\n#EXTINF:4,\n{$d}/1.ts\n"+
		"#EXTINF:4,\n{$q}/2.ts\n",
		0, []string{"/live/hd/1.ts", ""}, nil)
}

func TestParseNoPlaylist(t *testing.T) {
	f := func(c FileClass, body string) {
		t.Helper()
		if m := Parse("/a", c, []byte(body)); m != nil {
			t.Errorf("parse(%.60q) = %+v, want none", body, m)
		}
	}
	f(LivePlaylist, "")
	f(LivePlaylist, "#EXTM3U")
	f(LivePlaylist, "<html>")
	f(LivePlaylist, "\n#EXTM3U\n#EXT-X-TARGETDURATION:4\n")
	f(LivePlaylist, "#EXTM3U8\n#EXT-X-TARGETDURATION:4\n")
	f(LivePlaylist, "#EXTM3U\n#EXTINF:-1,A channel\nhttp://example.com/1\n") // an IPTV channel list
	f(LivePlaylist, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXT-X-MEDIA-SEQUENCE:18446744073709551615\n#EXTINF:4,\n1.ts\n")
	f(LivePlaylist, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n"+strings.Repeat("#\n", 2<<20))
	f(LiveMPD, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n")
	f(LiveMPD, "")
	f(LiveMPD, "<MPD")
	f(LiveMPD, "<html><MPD></MPD></html>")
	f(Segment, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n")
}

func TestManifestResolve(t *testing.T) {
	f := func(base, uri, want string) {
		t.Helper()
		m := Parse(base, LivePlaylist, []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:4,\n"+uri+"\n"))
		if m == nil || len(m.Segments) != 1 || m.Segments[0].String() != want {
			t.Errorf("%q in %q: %+v, want %q", uri, base, m, want)
		}
	}
	f("/a/b/i.m3u8", "1.ts", "/a/b/1.ts")
	f("/a/b/i.m3u8", "./c//1.ts", "%/a/b/c//1.ts") // players keep the double slash
	f("/a/b/i.m3u8", "../1.ts", "/a/1.ts")
	f("/a/b/i.m3u8", "../../../1.ts", "/1.ts")
	f("/a/b/i.m3u8", "/1.ts", "/1.ts")
	f("/a/b/i.m3u8", "1.ts?x=1&y=%20#f", "/a/b/1.ts?x=1&y=%20")
	f("/a/b/i.m3u8", "?n=1", "/a/b/i.m3u8?n=1")
	f("/a b/100%/i.m3u8", "1.ts", "/a b/100%25/1.ts")
	f("/a/i.m3u8", "seg%201.ts", "/a/seg 1.ts")
	f("/a/i.m3u8", "seg 1.ts", "/a/seg 1.ts")
	f("/a/i.m3u8", "%E4%BD%A0.ts", "/a/你.ts")
	f("/a/i.m3u8", "seg%3Fx.ts?y", "/a/seg%3Fx.ts?y")
	f("/a/i.m3u8", "seg/?n=1", "/a/seg/?n=1")
	f("/a/i.m3u8", "seg/", "/a/seg/")
	f("/a/i.m3u8", "/", "/")

	f("/a/i.m3u8", "http://example.com/1.ts", "")
	f("/a/i.m3u8", "//example.com/1.ts", "")
	f("/a/i.m3u8", "data:text/plain,x", "")
	f("/a/i.m3u8", "i.m3u8", "")
	f("/a/i.m3u8", "a%5cb.ts", "")
	f("/a/i.m3u8", "%zz.ts", "")
	f("/a/i.m3u8", strings.Repeat("a", 2000), "")
}

func TestParseMPD(t *testing.T) {
	f := func(body []byte, c FileClass, update, target time.Duration) {
		t.Helper()
		m := Parse("/a/index.mpd", LiveMPD, body)
		if m == nil || m.Class != c || m.Update != update || m.Target != target || m.Last >= m.First {
			t.Errorf("%.400s\n%+v, want class %d, update %v, target %v", body, m, c, update, target)
		}
	}
	s := time.Second
	f(readFixture(t, "ffmpeg-static.mpd"), StaticMPD, 0, s)
	dynamic := readFixture(t, "ffmpeg-dynamic.mpd")
	f(dynamic, LiveMPD, s, s)
	without := bytes.ReplaceAll(dynamic, []byte(`maxSegmentDuration="PT1.0S"`), nil)
	f(without, LiveMPD, s, 1024*time.Millisecond) // from the SegmentTimeline
	f(bytes.ReplaceAll(without, []byte(`<SegmentTimeline>`), []byte(`<SegmentTimeline><S d="x"/>`)), LiveMPD, s,
		1024*time.Millisecond)

	f([]byte(`<MPD type="dynamic" minimumUpdatePeriod="P0Y0M0DT0H0M2.5S" maxSegmentDuration="PT4S"><Period/></MPD>`),
		LiveMPD, 2500*time.Millisecond, 4*s)
	f([]byte(`<MPD><Period><AdaptationSet><SegmentTemplate timescale="0" duration="6"/></AdaptationSet></Period>`+
		`</MPD>`), StaticMPD, 0, 6*s)
	f([]byte(`<?xml version="1.0" encoding="ISO-8859-1"?>`+
		`<d:MPD xmlns:d="urn:mpeg:dash:schema:mpd:2011" maxSegmentDuration="PT4S">
		<d:ProgramInformation><d:Title>a > b &nbsp;</d:Title></d:ProgramInformation></d:MPD>`), StaticMPD, 0, 4*s)
	f([]byte(`<MPD type="dynamic" minimumUpdatePeriod="P9000D"/>`), LiveMPD, time.Hour, 0)
}

func TestContains(t *testing.T) {
	f := func(m *PlaylistSummary, msn int64, part int, want bool) {
		t.Helper()
		if got := m.Contains(msn, part); got != want {
			t.Errorf("Contains(%d, %d) = %v, want %v", msn, part, got, want)
		}
	}
	m := &PlaylistSummary{Class: LivePlaylist, First: 5, Last: 8, Parts: 2}
	f(m, 8, -1, true)
	f(m, 4, 3, true) // already removed from the playlist
	f(m, 8, 7, true)
	f(m, 9, -1, false)
	f(m, 9, 0, true)
	f(m, 9, 1, true)
	f(m, 9, 2, false)
	f(m, 10, 0, false)
	f(&PlaylistSummary{Class: VODPlaylist, Last: 8}, 99, 0, true)
	f(&PlaylistSummary{Class: LivePlaylist, Last: -1}, 0, -1, false)
}

func FuzzParse(f *testing.F) {
	names, _ := filepath.Glob(filepath.Join("testdata", "media", "*"))
	for _, name := range names {
		f.Add("/a b/index", readFixture(f, filepath.Base(name)))
	}
	f.Add("/",
		[]byte("#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-DEFINE:NAME=\"a\",VALUE=\"{$a}{$a}\"\n#EXTINF:1,\n{$a}\n"))
	f.Add("/", []byte("#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,URI=\"../a\"\n#EXT-X-I-FRAME-STREAM-INF:URI=\"b\"\n"))
	f.Add("/", []byte("#EXTM3U\n#EXT-X-MEDIA:URI=a!0")) // a raw name
	f.Fuzz(func(t *testing.T, path string, body []byte) {
		for _, c := range []FileClass{LivePlaylist, LiveMPD} {
			m := Parse("/"+strings.TrimLeft(path, "/"), c, body)
			if m == nil {
				continue
			}
			if m.Last-m.First+1 != int64(len(m.Segments)) || m.First < 0 || m.Target < 0 ||
				m.Target > playlist.MaxDuration ||
				m.Update < 0 || m.PartTarget < 0 || m.PartTarget > playlist.MaxDuration {
				t.Errorf("%q: %+v", body, m)
			}
			for _, to := range slices.Concat(m.Segments, m.Pieces, m.Variants, m.Inits, []keys.RequestTarget{m.Hint}) {
				if to != (keys.RequestTarget{}) && keys.PathOf(to.Path)[0] != '/' {
					t.Errorf("%q: %+v", body, to)
				}
			}
			NewStreamTracker(1, 1<<20).Update("/p", m, time.Unix(1, 0))
		}
	})
}

func TestResolvedURIsAreBounded(t *testing.T) {
	r := &uriResolver{base: keys.BaseOf("/live/i.m3u8"), size: maxResolved - len("/live/1.ts")}
	for i, want := range []string{"/live/1.ts", "/live/1.ts", ""} {
		if got := r.resolve("1.ts").Path; got != want {
			t.Errorf("URI %d resolves to %q, want %q", i, got, want)
		}
	}
}
