package manifest

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/playlist"
)

func zip(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	z.Write([]byte(text))
	z.Close()
	return b.String()
}

func TestRecognizeReadsOnlyWhatItNeeds(t *testing.T) {
	hls, mpd := "#EXTM3U\n"+strings.Repeat("#EXTINF:1,\na.ts\n", 200), `<?xml version="1.0"?><!-- by hand --><MPD>`
	for _, tt := range []struct {
		body string
		want playlist.Kind
		most int
	}{
		{hls, playlist.Playlist, playlist.HeadSize},
		{zip(hls), playlist.Playlist, 2 * SniffSize},
		{mpd, playlist.MPD, 100},
		{zip(mpd), playlist.MPD, 2 * SniffSize},
		{strings.Repeat("G", 5000), playlist.Unknown, playlist.HeadSize},
		{"<?xml " + strings.Repeat(" ", 5000), playlist.Unknown, 2 * SniffSize},
		{"", playlist.Unknown, playlist.HeadSize},
	} {
		asked := 0
		got, err := Recognize(func(n int) ([]byte, error) {
			asked = n
			return []byte(tt.body[:min(n, len(tt.body))]), nil
		})
		if got != tt.want || err != nil || asked > tt.most {
			t.Errorf("%.20q: kind %d after %d bytes, error %v; want %d", tt.body, got, asked, err, tt.want)
		}
	}
}

func TestDecodeHasOneLimit(t *testing.T) {
	most := strings.Repeat("#", MaxSize)
	for _, tt := range []struct {
		body, coding string
		want         bool
	}{
		{most, "", true}, {most + "#", "identity", false}, {zip(most), "X-GZIP", true},
		{zip(most + "#"), "gzip", false}, {zip(most)[:100], "gzip", false}, {"#", "br", false},
	} {
		if text, ok := Decode([]byte(tt.body), tt.coding); ok != tt.want || ok && string(text) != most {
			t.Errorf("%d bytes as %q: %d bytes, %v", len(tt.body), tt.coding, len(text), ok)
		}
	}
}

func TestDecodeDoesNotAllocateWhatTrailerClaims(t *testing.T) {
	body := []byte(zip("#EXTM3U\n"))
	copy(body[len(body)-4:], "\xff\xff\xff\x7f")
	if text, ok := Decode(body, "gzip"); ok || cap(text) > 4<<10 {
		t.Errorf("a damaged body of %d bytes takes %d, and is whole: %v", len(body), cap(text), ok)
	}
}

func TestNameAndTypeDecideWhatIsRead(t *testing.T) {
	for _, tt := range []struct {
		path, kind             string
		isDeclared, isPossible bool
	}{
		{"/a.m3u8", "video/mp2t", true, true},
		{"/live.php", "Application/vnd.apple.mpegURL; charset=utf-8", true, true},
		{"/live", "text/plain", false, true},
		{"/live", "text/event-stream", false, false},
		{"/live", "audio/mpeg", false, false},
		{"/a.ts", "application/dash+xml", false, false},
	} {
		h := http.Header{"Content-Type": {tt.kind}}
		if IsDeclared(tt.path, h) != tt.isDeclared || IsPossible(tt.path, h) != tt.isPossible {
			t.Errorf("want %+v", tt)
		}
	}
}

// formats has the position of a stream of 2 s segments, the last of which has the number n.
var formats = map[string]func(n int) (Position, bool){
	"HLS": func(n int) (Position, bool) {
		h, _ := playlist.ReadHLS(fmt.Appendf(nil,
			"#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:2,\na.ts\n", n))
		return PositionOfHLS(h)
	},
	"SegmentTimeline": func(n int) (Position, bool) {
		return positionOfMPD(fmt.Sprintf(`<SegmentTemplate timescale="90000" presentationTimeOffset="90000">`+
			`<SegmentTimeline><S t="%d" d="180000" r="1"/><S d="180000"/></SegmentTimeline></SegmentTemplate>`,
			n*180000))
	},
	"SegmentList": func(n int) (Position, bool) {
		return positionOfMPD(fmt.Sprintf(`<SegmentList duration="2" startNumber="%d"><SegmentURL/></SegmentList>`, n))
	},
}

func positionOfMPD(segments string) (Position, bool) {
	d, _ := playlist.ReadMPD([]byte(`<MPD type="dynamic" availabilityStartTime="2026-01-01T00:00:00Z">` +
		`<Period start="PT48H"><AdaptationSet><Representation>` + segments +
		`</Representation></AdaptationSet></Period>`))
	return PositionOfDASH(d)
}

func TestProgressIsTheSameForHLSAndDASH(t *testing.T) {
	for name, format := range formats {
		at := func(n int) Position {
			p, ok := format(n)
			if !ok {
				t.Fatalf("%s has no position", name)
			}
			return p
		}
		var g Progress
		start := time.Now()
		later := func(seconds time.Duration) time.Time { return start.Add(seconds * time.Second) }
		for what, isRight := range map[string]bool{
			"the first version is a change":     g.Move(at(100), start),
			"the same version is none":          !g.Move(at(100), later(5)),
			"three segments may be late":        !g.HasStalled(later(6)),
			"more are a stall":                  g.HasStalled(later(7)),
			"a newer version is served":         !g.Supersedes(at(101), false, start),
			"an older one is withheld":          g.Supersedes(at(99), false, later(6)),
			"after a stall, it is a restart":    !g.Supersedes(at(99), false, later(7)),
			"another origin may catch up":       g.Supersedes(at(71), true, later(60)),
			"unless it has numbers of its own":  !g.Supersedes(at(60), true, later(7)),
			"or has had enough time to do that": !g.Supersedes(at(99), true, later(121)),
		} {
			if !isRight {
				t.Errorf("%s: want that %s", name, what)
			}
		}
	}
}

func TestMPDWithoutListedSegmentsHasNoPosition(t *testing.T) {
	for _, segments := range []string{
		`<SegmentTemplate duration="2" startNumber="1"/>`,
		`<SegmentTemplate><SegmentTimeline><S t="0" d="2"/><S d="2" r="-1"/></SegmentTimeline></SegmentTemplate>`,
	} {
		if p, ok := positionOfMPD(segments); ok {
			t.Errorf("%s has the position %+v", segments, p)
		}
	}
}

func FuzzSniffAndDecode(f *testing.F) {
	f.Add([]byte(zip("#EXTM3U\n")))
	f.Fuzz(func(t *testing.T, body []byte) {
		if _, isSure := Sniff(body); !isSure && len(body) >= SniffSize {
			t.Error("undecided after SniffSize bytes")
		}
		if text, _ := Decode(body, "gzip"); len(text) > MaxSize+1 {
			t.Errorf("%d bytes", len(text))
		}
	})
}

func TestAcceptsGzip(t *testing.T) {
	for header, want := range map[string]bool{
		"": false, "identity": false, "br, zstd": false, "gzipped": false, "gzip;q=0": false, "gzip; q=0.000 ": false,
		"*;q=0": false, "*, gzip;q=0": false, "gzip;q=0, *": false,
		"gzip": true, "deflate, GZIP, br": true, "gzip;q=0.001": true, "gzip;q=1.0": true,
		"*": true, "*;q=0,gzip": true,
	} {
		if got := AcceptsGzip(header); got != want {
			t.Errorf("AcceptsGzip(%q) = %v, want %v", header, got, want)
		}
	}
}
