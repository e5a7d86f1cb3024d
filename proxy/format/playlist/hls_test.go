package playlist

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// mediaPlaylist returns a media playlist with the given lines, which are separated by "|".
func mediaPlaylist(lines string) []byte {
	return []byte("#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + strings.ReplaceAll(lines, "|", "\n"))
}

func TestReadMediaPlaylist(t *testing.T) {
	f := func(text []byte, want HLS) {
		t.Helper()
		got, err := ReadHLS(text)
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%s\n%+v, %v\nwant %+v", text, got, err, want)
		}
	}
	seg := func(uri string, seconds float64) MediaSegment {
		return MediaSegment{Range: Range{URI: uri}, Length: time.Duration(seconds * float64(time.Second)), Init: -1}
	}
	four := HLS{Target: 4 * time.Second, Segments: []MediaSegment{seg("1.ts", 4)}}
	f(mediaPlaylist("#EXTINF:4,|1.ts"), four)
	f(mediaPlaylist("#EXTINF:4,a title, with a comma|1.ts|"), four)
	f([]byte("\xef\xbb\xbf"+strings.ReplaceAll(string(mediaPlaylist("#EXTINF:4,|1.ts|")), "\n", " \r\n")), four)
	f(mediaPlaylist("stray|#EXTINF:4,|# a remark||1.ts|stray"), four)
	f(mediaPlaylist("#EXT-X-KEY:METHOD=NONE|#EXTINF:4,|1.ts|#EXT-X-DATERANGE:ID=\"x\",CLASS=\"y\""), four)
	f(mediaPlaylist("#EXTINF:nan,|1.ts"), HLS{Target: 4 * time.Second, Segments: []MediaSegment{seg("1.ts", 0)}})
	f([]byte("#EXTM3U\n#EXT-X-TARGETDURATION:6.5\n"), HLS{Target: 6500 * time.Millisecond})
	f([]byte("#EXTM3U\n#EXT-X-TARGETDURATION:99999999999\n"), HLS{Target: MaxDuration})
	f(mediaPlaylist("#EXT-X-MEDIA-SEQUENCE:7|#EXT-X-DISCONTINUITY-SEQUENCE: 3|#EXT-X-ENDLIST"),
		HLS{Target: 4 * time.Second, Sequence: 7, Discontinuity: 3, Ended: true, Stored: true})
	f([]byte("#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:1\n"), HLS{Sequence: 1}) // players accept a missing target duration
	f(mediaPlaylist("#EXT-X-MEDIA-SEQUENCE:12 x"), HLS{Target: 4 * time.Second, Sequence: 12, Misnumbered: true})
	f(mediaPlaylist("#EXT-X-MEDIA-SEQUENCE:-1"), HLS{Target: 4 * time.Second, Misnumbered: true})
	f(mediaPlaylist("#EXT-X-SKIP:X=1"), HLS{Target: 4 * time.Second, Misnumbered: true})
	f(mediaPlaylist("#EXT-X-PLAYLIST-TYPE:VOD"), HLS{Target: 4 * time.Second, Stored: true, VOD: true})

	// encryption keys and init segments
	plain, drm := EncryptionKey{"AES-128", "identity", "k", "0x7"},
		EncryptionKey{"SAMPLE-AES", "com.example", "x:1", ""}
	encrypted, open := seg("1.ts", 4), seg("2.ts", 4)
	encrypted.Locks, encrypted.Init, open.Init = []EncryptionKey{plain, drm}, 0, 0
	f(mediaPlaylist(`#EXT-X-MAP:URI="i"|#EXT-X-KEY:METHOD=AES-128,URI="old"|`+
		`#EXT-X-KEY:METHOD=AES-128,URI="k",IV=0x7|#EXT-X-KEY:METHOD=SAMPLE-AES,URI="x:1",KEYFORMAT="com.example"|`+
		`#EXTINF:4,|1.ts|#EXT-X-KEY:METHOD=NONE|#EXTINF:4,|2.ts`), HLS{
		Target: 4 * time.Second, Segments: []MediaSegment{encrypted, open}, Inits: []Range{{URI: "i"}},
	})
	encrypted = seg("1.ts", 4)
	encrypted.Locks, encrypted.Init, encrypted.InitLocks = []EncryptionKey{plain}, 0, []EncryptionKey{plain}
	f(mediaPlaylist(
		`#EXT-X-KEY:METHOD=AES-128,URI="k",IV=0x7|#EXT-X-MAP:URI="i"|#EXTINF:4,|1.ts|#EXT-X-DATERANGE:ID="x"`),
		HLS{Target: 4 * time.Second, Segments: []MediaSegment{encrypted}, Inits: []Range{{URI: "i"}}})

	// signs of an encoder restart
	at := time.Date(2026, 1, 2, 3, 4, 5, 600e6, time.UTC)
	restarted, continued := seg("2.ts", 4), seg("3.ts", 4)
	restarted.Time, restarted.Break = at, true
	f(mediaPlaylist("#EXTINF:4,|1.ts|#EXT-X-DISCONTINUITY|#EXT-X-PROGRAM-DATE-TIME:2026-01-02T03:04:05.6Z|"+
		"#EXTINF:4,|2.ts|#EXTINF:4,|3.ts|#EXT-X-DISCONTINUITY"),
		HLS{Target: 4 * time.Second, Segments: []MediaSegment{seg("1.ts", 4), restarted, continued}, Break: true})
	f(mediaPlaylist(`#EXT-X-MAP:URI="i"|#EXT-X-MAP:URI="j"`), HLS{
		Target: 4 * time.Second, Inits: []Range{{URI: "i"}, {URI: "j"}},
	})
	f(mediaPlaylist(`#EXT-X-MAP:URI="i"|#EXT-X-MAP:URI="i"`), HLS{
		Target: 4 * time.Second, Inits: []Range{{URI: "i"}, {URI: "i"}}, Break: true,
	})

	// a byte range without an offset follows the previous one
	f(mediaPlaylist("#EXT-X-MAP:URI=\"f\",BYTERANGE=\"10@0\"|#EXTINF:4,|#EXT-X-BYTERANGE:20@10|f|#EXTINF:4,|"+
		"#EXT-X-BYTERANGE:30|f|#EXT-X-GAP|#EXTINF:4,|g"), HLS{
		Target: 4 * time.Second, Inits: []Range{{"f", 0, 10}},
		Ranges: []Range{{"f", 0, 10}, {"f", 10, 20}, {"f", 30, 30}},
		Segments: []MediaSegment{
			{Range: Range{"f", 10, 20}, Length: 4 * time.Second}, {Range: Range{"f", 30, 30}, Length: 4 * time.Second},
			{Range: Range{"g", 0, 0}, Length: 4 * time.Second, Gap: true},
		},
	})

	// LL-HLS tags, and variables that only the player can expand
	f(mediaPlaylist(`#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1|`+
		`#EXT-X-PART-INF:PART-TARGET=0.2|#EXT-X-SKIP:SKIPPED-SEGMENTS=10|#EXT-X-DEFINE:NAME="d",VALUE="hd"|`+
		`#EXT-X-DEFINE:QUERYPARAM="q"|`+
		`#EXT-X-PART:DURATION=1,URI="{$d}/1.0"|#EXTINF:4,|{$q}/1|#EXT-X-PART:DURATION=1,URI="2.0",GAP=YES|`+
		`#EXT-X-PRELOAD-HINT:TYPE=PART,URI="2,1"|#EXT-X-PRELOAD-HINT:TYPE=MAP,URI="i"`), HLS{
		Target: 4 * time.Second, PartTarget: 200 * time.Millisecond, Blocks: true, Skipped: 10,
		Segments: []MediaSegment{seg("{$q}/1", 4)},
		Parts:    []PartialSegment{{"hd/1.0", false, time.Second}, {"2.0", true, time.Second}}, Open: 1, Hint: "2,1",
		Hints: []string{"2,1", "i"},
	})
	h, err := ReadHLS(mediaPlaylist("#EXT-X-MEDIA-SEQUENCE:7|#EXT-X-SKIP:SKIPPED-SEGMENTS=10|#EXTINF:4,|a"))
	if err != nil || h.First() != 17 || h.Next() != 18 {
		t.Errorf("a delta update: %+v, %v", h, err)
	}
}

// Byte order marks, line endings and UTF-16 do not change the parsed playlist.
func TestTextEncodingsAndLineEndings(t *testing.T) {
	text := string(mediaPlaylist("#EXTINF:4,Über uns|1.ts|#EXT-X-ENDLIST|"))
	want, err := ReadHLS([]byte(text))
	if err != nil || len(want.Segments) != 1 {
		t.Fatalf("%+v, %v", want, err)
	}
	wide := func(order binary.AppendByteOrder, text string) (b []byte) {
		for _, u := range utf16.Encode([]rune(text)) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	for how, saved := range map[string][]byte{
		"with a mark":           []byte("\uFEFF" + text),
		"Windows":               []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"old Macs":              []byte(strings.ReplaceAll(text, "\n", "\r")),
		"UTF-16, little endian": wide(binary.LittleEndian, "\uFEFF"+text),
		"UTF-16, big endian":    wide(binary.BigEndian, "\uFEFF"+text),
	} {
		if got, err := ReadHLS(saved); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v, want %+v", how, got, err, want)
		}
		if !IsHLS(saved[:HeadSize]) {
			t.Errorf("%s: not recognized from its first %d bytes", how, HeadSize)
		}
	}
}

func TestReadMultivariant(t *testing.T) {
	got, err := ReadHLS([]byte(`#EXTM3U
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",URI="a.m3u8"
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="b",NAME="in the variants' own segments"
#EXT-X-STREAM-INF:CODECS="a,BANDWIDTH=7",BANDWIDTH=12,AUDIO="a"
v.m3u8
stray.m3u8
#EXT-X-STREAM-INF:BANDWIDTH=-1
w.m3u8
#EXT-X-I-FRAME-STREAM-INF:BANDWIDTH=3,URI="i.m3u8"
`))
	want := []Variant{
		{URI: "a.m3u8", Rendition: true, Audio: "a"}, {URI: "v.m3u8", Bandwidth: 12, Codecs: "a,BANDWIDTH=7",
			Audio: "a"}, {URI: "w.m3u8"}, {URI: "i.m3u8", Bandwidth: 3, IFrames: true},
	}
	if err != nil || !got.Multivariant || !reflect.DeepEqual(got.Variants, want) {
		t.Errorf("%+v, %v, want variants %+v", got, err, want)
	}
}

func TestNotHLS(t *testing.T) {
	for _, text := range []string{
		"", "x", "<html>", "#EXTM3U", "#EXTM3U8\n#EXT-X-TARGETDURATION:4\n", "\n#EXTM3U\n#EXT-X-TARGETDURATION:4\n",
		"#EXTM3U\n#EXTINF:-1,A channel\nhttp://example.com/1\n",
		string(mediaPlaylist("#EXT-X-MEDIA-SEQUENCE:18446744073709551615")),
		string(mediaPlaylist(strings.Repeat("#\n", MaxSize/2))),
	} {
		if h, err := ReadHLS([]byte(text)); err == nil {
			t.Errorf("ReadHLS(%.60q) = %+v, want none", text, h)
		}
	}
}

func TestAttributes(t *testing.T) {
	f := func(list, name, want string) {
		t.Helper()
		if got := (&hlsParser{}).attribute(list, name); got != want {
			t.Errorf("attribute(%q, %q) = %q, want %q", list, name, got, want)
		}
	}
	f("BANDWIDTH=12", "BANDWIDTH", "12")
	f("AVERAGE-BANDWIDTH=1,BANDWIDTH=12,X=3", "BANDWIDTH", "12")
	f(`A=1, URI="x,y=z"`, "URI", "x,y=z")
	f(`URI="never ends,BANDWIDTH=1`, "URI", "never ends,BANDWIDTH=1")
	f(`URI="never ends,BANDWIDTH=1`, "BANDWIDTH", "")
	f(`URI="x"junk,BANDWIDTH=1`, "BANDWIDTH", "1")
	f("BANDWIDTH", "BANDWIDTH", "")
	f(",,=,", "BANDWIDTH", "")
	f("", "", "")
}

func FuzzReadHLS(f *testing.F) {
	f.Add(mediaPlaylist(
		`#EXT-X-MAP:URI="f",BYTERANGE="10@0"|#EXTINF:4,|#EXT-X-BYTERANGE:20@10|f|#EXT-X-PART:URI="p"|` +
			`#EXT-X-DEFINE:NAME="d",VALUE="{$d}"|{$d}`))
	f.Add(mediaPlaylist(`#EXT-X-DATERANGE:ID="x",SCTE35-OUT=0xFC30,DURATION=1,SCTE35-IN=0xFC|#EXT-X-CUE-OUT:30|` +
		`#EXT-OATCLS-SCTE35:/DA=|#EXT-X-CUE-IN|#EXT-X-MEDIA:TYPE=SUBTITLES,FORCED=YES`))
	f.Add([]byte("#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		h, err := ReadHLS(text)
		if err != nil {
			return
		}
		if h.Next() < h.First() || h.Open > len(h.Parts) || h.Target > MaxDuration || h.Target < 0 {
			t.Errorf("%+v", h)
		}
		for i, m := range h.Markers {
			if m.Segment > len(h.Segments) || i == MaxMarkers {
				t.Errorf("marker %d: %+v", i, m)
			}
		}
		for _, s := range h.Segments {
			if s.Init >= len(h.Inits) || s.Length < 0 || s.Length > MaxDuration || s.Offset < 0 || s.Size < 0 {
				t.Errorf("%+v", s)
			}
		}
	})
}

// Variable substitution cannot inflate a playlist without bound.
func TestHostileVariables(t *testing.T) {
	h, err := ReadHLS(mediaPlaylist(`#EXT-X-DEFINE:NAME="a",VALUE="` + strings.Repeat("x", maxVariable) + `"|` +
		strings.Repeat("#EXTINF:4,|{$a}|", 100_000)))
	if err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, s := range h.Segments {
		total += len(s.URI)
	}
	if total > 2*MaxSize {
		t.Errorf("%d bytes of URIs", total)
	}
}
