package consistency

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/proxy/traffic/manifest"
)

func TestScanPlaylist(t *testing.T) {
	f := func(text string, want manifest.Position, ok bool) {
		t.Helper()
		text = strings.ReplaceAll(text, "|", "\n")
		if m := parse(nil, []byte(text)); m.hasPosition != ok || ok && m.position != want {
			t.Errorf("%q is at %+v, %v, want %+v, %v", text, m.position, m.hasPosition, want, ok)
		}
	}
	at := func(first, next, discontinuity uint64) manifest.Position {
		return manifest.Position{First: first, Next: next, Discontinuity: discontinuity, Target: 6 * time.Second}
	}
	const head = "#EXTM3U|#EXT-X-TARGETDURATION:6|"
	f(head, at(0, 0, 0), true)
	f(head+"#EXTINF:6,|a.ts|#EXTINF:6,|b.ts", at(0, 2, 0), true)
	f(head+"#EXT-X-MEDIA-SEQUENCE:7|#EXT-X-DISCONTINUITY-SEQUENCE:3|#EXTINF:6,|a.ts|||# remark|#EXT-X-PART:URI=\"p\"|",
		at(7, 8, 3), true)
	f("\ufeff"+strings.ReplaceAll(head, "|", "\r\n")+"#EXT-X-MEDIA-SEQUENCE:7 \r\n#EXTINF:6,\r\na.ts\r\n",
		at(7, 8, 0), true)
	f(head+"#EXT-X-MEDIA-SEQUENCE:7|#EXT-X-SKIP:RECENTLY-REMOVED-DATERANGES=\"x\", "+
		"SKIPPED-SEGMENTS=10|#EXTINF:6,|a.ts", at(7, 18, 0), true)
	f("#EXTM3U|#EXT-X-TARGETDURATION:86400|", manifest.Position{Target: time.Minute}, true)
	f(head+"#EXTINF:6,|a.ts|#EXT-X-ENDLIST", manifest.Position{Next: 1, Target: 6 * time.Second, IsEnded: true}, true)
	f(head+"#EXT-X-MEDIA-SEQUENCE:2305843009213693951", at(1<<61-1, 1<<61-1, 0), true)
	for _, bad := range []string{"", "x", "#EXTM3U|a.ts", head + "#EXT-X-STREAM-INF:BANDWIDTH=1|a.m3u8", " " + head,
		head + "#EXT-X-MEDIA-SEQUENCE:4611686018427387904",
		head + "#EXT-X-MEDIA-SEQUENCE:-1", head + "#EXT-X-MEDIA-SEQUENCE", head + "#EXT-X-SKIP:X=1"} {
		f(bad, manifest.Position{}, false)
	}
}

func TestPositions(t *testing.T) {
	f := func(p, q [3]uint64, want bool) {
		t.Helper()
		at := func(n [3]uint64) manifest.Position {
			return manifest.Position{First: n[0], Next: n[1], Discontinuity: n[2]}
		}
		if got := at(p).IsBefore(at(q)); got != want {
			t.Errorf("%v before %v = %v", p, q, got)
		}
	}
	f([3]uint64{1, 9, 9}, [3]uint64{2, 3, 0}, true)
	f([3]uint64{2, 3, 0}, [3]uint64{1, 9, 9}, false)
	f([3]uint64{2, 3, 9}, [3]uint64{2, 4, 0}, true)
	f([3]uint64{2, 4, 0}, [3]uint64{2, 4, 1}, true)
	f([3]uint64{2, 4, 1}, [3]uint64{2, 4, 1}, false)
}

func TestPlaylistQuery(t *testing.T) {
	f := func(raw, want string) {
		t.Helper()
		if got := perViewerParams.Strip(raw); got != want {
			t.Errorf("ofRequests.Strip(%q) = %q, want %q", raw, got, want)
		}
	}
	f("", "")
	f("stream=a", "stream=a")
	f("stream=a&token=x&_HLS_msn=7&b=%20", "stream=a&b=%20")
	f("_HLS_skip=v2", "")
	f("%5fHLS_skip=v2&JWT=x&Key-Pair-Id=y", "")
	f("a%ZZ=1&mytoken=2&&", "a%ZZ=1&mytoken=2&&")
}

func FuzzScanPlaylist(f *testing.F) {
	f.Add([]byte(playlistText(7, 3)))
	f.Add([]byte("\ufeff#EXTM3U\r\n#EXT-X-TARGETDURATION:6\r\n#EXT-X-SKIP:SKIPPED-SEGMENTS=3\r\na\r\n#EXT-X-ENDLIST"))
	f.Add([]byte("#EXTM3U\n#EXT-X-STREAM-INF:\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		m := parse(nil, text)
		p := m.position
		if !m.hasPosition || p.IsDASH {
			return
		}
		if p.Next < p.First || p.Target < 0 || p.Target > time.Minute {
			t.Errorf("%q is read as %+v", text, p)
		}
		more := parse(nil, append(append([]byte{}, text...), "\n#EXTINF:2,\nmore.ts\n"...))
		if !more.hasPosition || !p.IsBefore(more.position) || more.position.Next != p.Next+1 {
			t.Errorf("%q is read as %+v, and with one more as %+v", text, p, more.position)
		}
	})
}

// BenchmarkScanPlaylist parses a typical live playlist and a long one.
func BenchmarkScanPlaylist(b *testing.B) {
	f := func(name string, segments int) {
		text := []byte(playlistText(1_000_000, segments))
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			b.ReportAllocs()
			for b.Loop() {
				if !parse(nil, text).hasPosition {
					b.Fatal("not scanned")
				}
			}
		})
	}
	f("live", 6)
	f("1MiB", 1<<20/27)
}

func playlistText(first uint64, segments int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n", first)
	for i := range segments {
		fmt.Fprintf(&b, "#EXTINF:2.0,\nseg%d.ts\n", first+uint64(i))
	}
	return b.String()
}
