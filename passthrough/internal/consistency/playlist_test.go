package consistency

import (
	"strings"
	"testing"
	"time"
)

func TestScanPlaylist(t *testing.T) {
	f := func(text string, want playlistInfo, ok bool) {
		t.Helper()
		text = strings.ReplaceAll(text, "|", "\n")
		if got, _, gotOK := scanPlaylist([]byte(text)); gotOK != ok || ok && got != want {
			t.Errorf("scanPlaylist(%q) = %+v, %v, want %+v, %v", text, got, gotOK, want, ok)
		}
	}
	at := func(first, next, discontinuity uint64) playlistInfo {
		return playlistInfo{playlistPosition: playlistPosition{first, next, discontinuity}, target: 6 * time.Second}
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
	f("#EXTM3U|#EXT-X-TARGETDURATION:86400|", playlistInfo{target: maxTargetDuration}, true)
	f(head+"#EXTINF:6,|a.ts|#EXT-X-ENDLIST", playlistInfo{
		playlistPosition: playlistPosition{0, 1, 0}, target: 6 * time.Second, ended: true,
	}, true)
	f(head+"#EXT-X-MEDIA-SEQUENCE:2305843009213693951", at(1<<61-1, 1<<61-1, 0), true)
	for _, bad := range []string{"", "x", "#EXTM3U|a.ts", head + "#EXT-X-STREAM-INF:BANDWIDTH=1|a.m3u8", " " + head,
		head + "#EXT-X-MEDIA-SEQUENCE:4611686018427387904",
		head + "#EXT-X-MEDIA-SEQUENCE:-1", head + "#EXT-X-MEDIA-SEQUENCE", head + "#EXT-X-SKIP:X=1"} {
		f(bad, playlistInfo{}, false)
	}
}

func TestPositions(t *testing.T) {
	f := func(p, q playlistPosition, want bool) {
		t.Helper()
		if got := p.isBefore(q); got != want {
			t.Errorf("%v before %v = %v", p, q, got)
		}
	}
	f(playlistPosition{1, 9, 9}, playlistPosition{2, 3, 0}, true)
	f(playlistPosition{2, 3, 0}, playlistPosition{1, 9, 9}, false)
	f(playlistPosition{2, 3, 9}, playlistPosition{2, 4, 0}, true)
	f(playlistPosition{2, 4, 0}, playlistPosition{2, 4, 1}, true)
	f(playlistPosition{2, 4, 1}, playlistPosition{2, 4, 1}, false)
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
		s, _, ok := scanPlaylist(text)
		if !ok {
			return
		}
		if s.next < s.first || s.target < 0 || s.target > maxTargetDuration {
			t.Errorf("%q is read as %+v", text, s)
		}
		more, _, ok := scanPlaylist(append(append([]byte{}, text...), "\n#EXTINF:2,\nmore.ts\n"...))
		if !ok || !s.isBefore(more.playlistPosition) || more.next != s.next+1 {
			t.Errorf("%q is read as %+v, and with one more as %+v, %v", text, s, more, ok)
		}
	})
}

// BenchmarkScanPlaylist parses a typical live playlist and one of the maximum size.
func BenchmarkScanPlaylist(b *testing.B) {
	f := func(name string, segments int) {
		text := []byte(playlistText(1_000_000, segments))
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			b.ReportAllocs()
			for b.Loop() {
				if _, _, ok := scanPlaylist(text); !ok {
					b.Fatal("not scanned")
				}
			}
		})
	}
	f("live", 6)
	f("1MiB", maxScannedBytes/27)
}
