package vod

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/vod/asset/index"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// allocated returns the number of bytes that the process has allocated so far.
func allocated() uint64 {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// exercise requests each output of a small, possibly corrupt asset. Any may be refused. It returns an error if one
// panics, or if they take an amount of memory that is out of proportion to the file.
func exercise(t testing.TB, origin memoryOrigin, name string) error {
	const maxBodySize, maxAllocated = 1 << 20, 64 << 20
	core, logged := observer.New(zap.ErrorLevel)
	l := libraryOver(t, origin, zap.New(core))
	l.cache = l // saves a goroutine per read
	before, largest := allocated(), 0
	get := func(file string) (body string, ok bool) {
		status, body := httpGet(t.Context(), l, "/vod/"+name+"/"+file)
		largest = max(largest, len(body))
		return body, status == http.StatusOK
	}
	if playlist, ok := get("film_0.m3u8"); ok {
		for _, file := range append(segmentURI.FindAllString(playlist, 4), "manifest.mpd", "film_near_0_0.m3u8") {
			get(file)
		}
		if p, _ := l.OpenPresentation(t.Context(), "/vod/"+name); p != nil {
			p.Seek(t.Context(), 0)       //nolint:errcheck // a refusal is fine
			p.Seek(t.Context(), p.Lasts) //nolint:errcheck // a refusal is fine
		}
	}
	if all := logged.All(); len(all) > 0 {
		return fmt.Errorf("%v\n%v", all[0].ContextMap()["panic"], all[0].ContextMap()["stack"])
	}
	if n := allocated() - before; largest > maxBodySize || n > maxAllocated {
		return fmt.Errorf("a response has %d bytes, and %d MiB were allocated", largest, n>>20)
	}
	return nil
}

var exhaustive = flag.Bool("exhaustive", false, "test large inputs in full, as make release-check does")

// fuzzAssets corrupts the files of some assets. Each case is an asset's name and the name of one of its files. The
// fuzzer's input is a list of patches, each a 16-bit offset and a byte to XOR there. That keeps inputs short, and
// most of the file valid.
func fuzzAssets(f *testing.F, cases ...[2]string) {
	media := testMedia(f)
	for i := range cases {
		f.Add(uint8(i), []byte{0, 40, 0, 1, 200, 0, 4, 0, 0})
	}
	f.Fuzz(func(t *testing.T, i uint8, patches []byte) {
		c, origin := cases[int(i)%len(cases)], maps.Clone(media)
		file := bytes.Clone(media[c[1]])
		for p := patches[:min(len(patches), 16*3)]; len(p) >= 3; p = p[3:] {
			file[int(binary.BigEndian.Uint16(p))%len(file)] ^= p[2]
		}
		origin[c[1]] = file
		if err := exercise(t, origin, c[0]); err != nil {
			t.Fatal(err)
		}
	})
}

func single(name string) [2]string { return [2]string{name, name} }

func FuzzProgressiveMP4(f *testing.F) {
	fuzzAssets(f, single("progressive.mp4"), single("h265_ac3.mp4"), single("vp9_opus.mp4"), single("av1_mp3.mp4"))
}

func FuzzFragmentedMP4(f *testing.F) {
	fuzzAssets(f, single("mfra.mp4"), single("sidx.mp4"), single("noindex.mp4"))
}

func FuzzTSFile(f *testing.F) {
	fuzzAssets(f, single("ts0.ts"), single("h265_ac3.ts"))
}

func FuzzHLS(f *testing.F) {
	fuzzAssets(f, single("ts.m3u8"), [2]string{"ts.m3u8", "ts0.ts"}, [2]string{"ts.m3u8", "ts2.ts"},
		single("fmp4.m3u8"), [2]string{"fmp4.m3u8", "init.mp4"}, [2]string{"fmp4.m3u8", "fmp4_0.m4s"})
}

// A playlist that declares too many or too long segments is refused, and the error says why.
func TestPlaylistLimits(t *testing.T) {
	origin := testMedia(t)
	f := func(segment string, count int, want string) {
		t.Helper()
		origin["a.m3u8"] = []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + strings.Repeat(segment, count) +
			"#EXT-X-ENDLIST\n")
		status, body := httpGet(t.Context(), libraryOver(t, origin, zap.NewNop()), "/vod/a.m3u8/index.m3u8")
		if status != http.StatusBadGateway || !strings.Contains(body, want) {
			t.Errorf("%d segments: %d %s, want 502 and %q", count, status, body, want)
		}
	}
	f("#EXTINF:1,\nts0.ts\n", 1<<17+1, "131073 segments")
	f("#EXTINF:3600,\nts0.ts\n", 7*24+1, "more than 7 days")
}

func TestChannelPlaylistIsBounded(t *testing.T) {
	durations := make([]float64, 1000)
	durations[0] = 0.001
	playlist := string(newCarousel(assetWithSegments(durations...), defaultStagger).
		playlist(0, 0, index.AllTracks, time.Unix(1800000000, 0)).AppendHLS(nil))
	if n := strings.Count(playlist, "#EXTINF"); n != maxChannelSegments {
		t.Errorf("the playlist has %d segments, want %d", n, maxChannelSegments)
	}
}
