package matroska

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

func idBytes(typ id) string {
	return strings.TrimLeft(string(binary.BigEndian.AppendUint32(nil, uint32(typ))), "\x00")
}

// elem returns an element with a size field of four bytes.
func elem(typ id, parts ...string) string {
	data := strings.Join(parts, "")
	return idBytes(typ) + string(binary.BigEndian.AppendUint32(nil, 1<<28|uint32(len(data)))) + data
}

func unsized(typ id, parts ...string) string { return idBytes(typ) + "\xff" + strings.Join(parts, "") }

func number(typ id, v int) string {
	return elem(typ, string(binary.BigEndian.AppendUint32(nil, uint32(v))))
}

// tracks returns a Tracks element with track 1.
func tracks(kind int, codecID string, more ...string) string {
	return elem(idTracks, elem(0xAE, number(0xD7, 1), number(0x83, kind), elem(0x86, codecID), strings.Join(more, "")))
}

func compression(parts ...string) string { return elem(0x6D80, elem(0x6240, elem(0x5034, parts...))) }

func cluster(ms int, blocks ...string) string {
	return elem(idCluster, number(idTimestamp, ms), strings.Join(blocks, ""))
}

// block returns a SimpleBlock of track 1.
func block(ms int16, flags byte, data string) string {
	return elem(idSimpleBlock, string([]byte{0x81, byte(ms >> 8), byte(ms), flags}), data)
}

func file(parts ...string) string { return elem(idEBML) + unsized(idSegment, parts...) }

func reader(file string) ReadFunc {
	return func(from, to int64) ([]byte, error) { return []byte(file[from:to]), nil }
}

func open(t *testing.T, file string) (*File, *Reader) {
	t.Helper()
	f, err := Open(reader(file), int64(len(file)))
	proxytest.Must(t, err)
	return f, f.NewReader(reader(file), f.FirstCluster, 0)
}

func TestBlocks(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		var got []string
		_, r := open(t, file)
		for b := range r.Blocks(int64(len(file))) {
			got = append(got, fmt.Sprintf("%d%s", b.Time.Milliseconds(), b.Frames()))
		}
		if r.IsDamaged {
			got = append(got, "damaged")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	audio, long := tracks(2, "A_AAC"), strings.Repeat("x", 256)
	first, last := cluster(0, block(0, 0, "a")), cluster(90, block(0, 0, "z"))
	f(file(audio, cluster(100, block(-5, 0, "a"), block(7, 0, "b"))), "95[a] 107[b]")
	f(file(audio, unsized(idCluster, number(idTimestamp, 1), block(0, 0, "a")), elem(idTags), last), "1[a] 90[z]")
	f(file(audio, elem(idCluster, elem(idCRC, "1234"), number(idTimestamp, 1), block(0, 0, "a"))), "1[a]")
	f(elem(idEBML)+elem(idSegment)+audio+last, "90[z]")
	f(file(elem(idInfo, number(0x2AD7B1, 1e7)), audio, last), "900[z]")
	f(file(tracks(2, "A_OPUS", number(0x56AA, 7e6)), last), "83[z]")

	// Xiph, fixed-size and EBML lacing.
	f(file(audio, cluster(0, block(0, 2, "\x02\xff\x01\x02"+long+"bbc"))), "0["+long+" bb c]")
	f(file(audio, cluster(0, block(0, 4, "\x02aabbcc"))), "0[aa bb cc]")
	f(file(audio, cluster(0, block(0, 6, "\x03\x83\xbd\x60\x00aaabccd"))), "0[aaa b cc d]")
	f(file(audio, cluster(0, block(0, 2, "\x01\x09a"), block(1, 6, "\x02\x81\x80abc"), block(2, 2, "\x05"))),
		"0[] 1[] 2[]")
	stripped := tracks(2, "A_AC3", compression(number(0x4254, 3), elem(0x4255, "H")))
	f(file(stripped, cluster(0, block(0, 4, "\x01ab"))), "0[Ha Hb]")

	// Damage ends at the next cluster.
	f(file(audio, first, "\x00\x00"+idBytes(idCluster)+long, last), "0[a] 90[z] damaged")
	f(file(audio, first, strings.Repeat("\x00", minReadSize-len(first)-2), last), "0[a] 90[z] damaged")
	f(file(audio, cluster(0, "\xa3\x90\x81\x00\x00\x00a"), last), "90[z] damaged")
	f(file(audio, first, last[:len(last)-1]), "0[a] damaged")
	f(file(audio, cluster(0, elem(idSimpleBlock, "\x82\x00\x00\x00other")), last), "90[z]")
}

func TestSubtitles(t *testing.T) {
	f := func(tracks, frame, addition, want string) {
		t.Helper()
		group := elem(idBlockGroup, elem(0xA1, "\x81\x00\x00\x00", frame), number(0x9B, 500),
			elem(0x75A1, elem(0xA6, elem(0xA5, addition))))
		file, r := open(t, file(tracks, cluster(1000, group)))
		var got string
		for b := range r.Blocks(file.End) {
			c := b.Subtitle()
			got += fmt.Sprint(c.Start, " ", c.End, " ", c.Settings, "|", c.Text)
		}
		if got != "1s 1.5s "+want {
			t.Errorf("got %.100q, want %.100q", got, want)
		}
	}
	deflate := func(text string) string {
		var b bytes.Buffer
		w := zlib.NewWriter(&b)
		fmt.Fprint(w, text)
		proxytest.Must(t, w.Close())
		return b.String()
	}
	f(tracks(17, "S_TEXT/UTF8"), "<i>a</i>\r\nb & c\x00", "", "|<i>a</i>\nb &amp; c")
	f(tracks(17, "S_TEXT/WEBVTT"), "<v A>a", "line:0\nid\n", "line:0|<v A>a")
	f(tracks(17, "D_WEBVTT/SUBTITLES"), "id\nline:0\na\nb", "", "line:0|a\nb")
	f(tracks(17, "S_TEXT/ASS"), `1,0,Default,,0,0,0,,{\an8\i1}a, b{note}\Nc < d`, "", "line:0|a, b\nc &lt; d")
	f(tracks(17, "S_TEXT/ASS"), `1,0,Default,,0,0,0,,{\p1}m 0 0 l 1 1{\p0}a`, "", "|a")
	compressed := tracks(17, "S_TEXT/WEBVTT", compression())
	f(compressed, deflate("a"), "", "|a")
	f(compressed, "not zlib", "", "|")
	f(compressed, deflate(strings.Repeat("a", 1<<20)), "", "|"+strings.Repeat("a", 4096))
}

func TestTracks(t *testing.T) {
	f := func(tracks, want string) {
		t.Helper()
		file, _ := open(t, file(tracks))
		x := file.Tracks[0]
		if got := fmt.Sprintf("%s|%s|%s|%s|%t|%s", x.Format(), x.Language, x.Role, x.Label, x.IsDefault,
			x.Obstacle); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(tracks(2, "A_DTS"), "DTS audio|en|||true|")
	f(tracks(2, "A_AAC", elem(0x22B59C, "und"), number(0x88, 0), number(0x55AC, 1)), "AAC audio||description||false|")
	f(tracks(2, "A_TRUEHD", elem(0x22B59C, "ger\x00"), elem(0x536E, "Regie"), number(0x55AF, 1)),
		"TrueHD audio|de|supplementary|Regie|false|")
	f(tracks(17, "S_HDMV/PGS", elem(0x22B59C, "por"), elem(0x22B59D, "pt-BR"), number(0x55AA, 1)),
		"PGS subtitle track|pt-BR|forced-subtitle||false|")
	f(tracks(17, "S_TEXT/UTF8", number(0x55AB, 1)), "SubRip subtitle track|en|caption||false|")
	f(tracks(1, "V_VP9", elem(0x6D80, elem(0x6240, number(0x5033, 1)))), "VP9 video|en|||true|is encrypted")
	f(tracks(1, "V_VP9", compression()), "VP9 video|en|||true|is compressed in a way that is not supported")
}

// withSeekHeads returns a file whose first SeekHead lists itself and a second one, which lists the Cues and the Tracks.
func withSeekHeads() string {
	seekHead := func(a id, aAt int, b id, bAt int) string {
		return elem(idSeekHead, elem(0x4DBB, number(0x53AB, int(a)), number(0x53AC, aAt)),
			elem(0x4DBB, number(0x53AB, int(b)), number(0x53AC, bAt)))
	}
	point := func(ms, at int) string {
		return elem(0xBB, number(0xB3, ms), elem(0xB7, number(0xF7, 1), number(0xF1, at)))
	}
	size, media := len(seekHead(0, 0, 0, 0)), cluster(40, block(0, 0x80, "a"))
	cues, cuesAt := elem(idCues, point(40, size), point(80, 1<<30)), size+len(media)+size
	return file(seekHead(idSeekHead, 0, idSeekHead, size+len(media)), media,
		seekHead(idCues, cuesAt, idTracks, cuesAt+len(cues)), cues, tracks(1, "V_VP9"))
}

func TestSeekHeadChain(t *testing.T) {
	f, _ := open(t, withSeekHeads())
	want := CuePoint{f.Tracks[0], 40 * time.Millisecond, 0, f.FirstCluster, 0}
	if len(f.Cues) != 1 || f.Cues[0] != want {
		t.Errorf("got %v, want %v", f.Cues, want)
	}
}

func TestOpenErrors(t *testing.T) {
	f := func(file, want string) {
		t.Helper()
		_, err := Open(reader(file), int64(len(file)))
		if !errors.As(err, new(Error)) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	audio := tracks(2, "A_AAC")
	f(elem(idEBML), "no Tracks")
	f(file(audio[:len(audio)-1]), "no Tracks")
	f(file(elem(idInfo, number(0x2AD7B1, 0)), audio), "TimestampScale is 0")
	f(file(elem(idTracks, strings.Repeat(elem(0xAE), maxTracks+1))), "more than 128 tracks")

	failure := errors.New("origin failed")
	if _, err := Open(func(_, _ int64) ([]byte, error) { return nil, failure }, 100); !errors.Is(err, failure) {
		t.Errorf("got %v, want %v", err, failure)
	}
}

func FuzzFile(f *testing.F) {
	f.Add(withSeekHeads())
	f.Add(file(tracks(2, "A_AAC"), cluster(0, block(0, 2, "\x01\x01ab"), block(0, 6, "\x02\x81\xbfabc"))))
	f.Add(file(tracks(17, "S_TEXT/ASS"), cluster(0, block(0, 0, `,,,,,,,,{\an8}a`))))
	f.Add(file(tracks(1, "V_AV1", elem(0xE0, elem(0x55B0, number(0x55BA, 16), elem(0x55D0, number(0x55D9, 1)))))))
	f.Fuzz(func(t *testing.T, data string) {
		file, err := Open(reader(data), int64(len(data)))
		if err != nil {
			return
		}
		for b := range file.NewReader(reader(data), file.FirstCluster, 0).Blocks(file.End) {
			if n := len(b.Frames()); n > 256 {
				t.Errorf("a block has %d frames", n)
			}
			if b.Track.HasText() {
				b.Subtitle()
			}
		}
	})
}

func TestSubtitlesAreReadWithoutTheirCluster(t *testing.T) {
	padding := elem(idVoid, strings.Repeat("\x00", minReadSize))
	data := file(tracks(0x11, "S_TEXT/UTF8"), cluster(0, padding, block(0, 0x80, "Hello"), padding))
	f, _ := open(t, data)
	var size int64
	read := func(from, to int64) ([]byte, error) {
		size += to - from
		return reader(data)(from, to)
	}
	p := CuePoint{Track: f.Tracks[0], Cluster: f.FirstCluster, Position: int64(len(number(idTimestamp, 0) + padding))}
	if cues, ok := f.SubtitlesAt(read, []CuePoint{p}); !ok || cues[0].Text != "Hello" || size > 2<<10 {
		t.Errorf("%q from %d bytes", cues, size)
	}
	p.Position--
	if _, ok := f.SubtitlesAt(read, []CuePoint{p}); ok {
		t.Error("a wrong position is accepted")
	}
}

func TestRotation(t *testing.T) {
	const ninety = "\x42\xb4\x00\x00"
	f, _ := open(t, file(tracks(1, "V_VP9", elem(0xE0, elem(0x7670, elem(0x7675, ninety)))), cluster(0)))
	want, _ := binary.Append(nil, binary.BigEndian, []int32{0, -1 << 16, 0, 1 << 16, 0, 0, 0, 0, 1 << 30})
	if got := f.Tracks[0].Matrix; !bytes.Equal(got, want) {
		t.Errorf("the matrix is %x", got)
	}
}
