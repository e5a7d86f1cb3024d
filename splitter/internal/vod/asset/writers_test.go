package asset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/splittertest"
)

func makeBox(typ string, parts ...[]byte) []byte {
	payload := slices.Concat(parts...)
	return slices.Concat(uint32s(8+len(payload)), []byte(typ), payload)
}

func uint32s(values ...int) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, uint32(v))
	}
	return b
}

// editBoxes replaces each box of a type in a moov box by what edit returns for its payload.
func editBoxes(b []byte, typ string, edit func(payload []byte) []byte) (out []byte) {
	fieldSizes := map[string]int{
		"moov": 0, "trak": 0, "edts": 0, "mdia": 0, "minf": 0, "stbl": 0, "stsd": 8, "avc1": 78, "mp4a": 28,
	}
	for len(b) > 0 {
		x := b[:binary.BigEndian.Uint32(b)]
		b = b[len(x):]
		name := string(x[4:8])
		if n, isParent := fieldSizes[name]; name == typ {
			x = edit(bytes.Clone(x[8:]))
		} else if isParent {
			x = makeBox(name, x[8:][:n], editBoxes(x[8+n:], typ, edit))
		}
		out = append(out, x...)
	}
	return out
}

// A timedSample is a sample as a SampleSink receives it, with times in seconds.
type timedSample struct {
	data     string
	dts, pts float64
	isKey    bool
}

// sampleList is a SampleSink that keeps the samples of each track.
type sampleList struct {
	asset  *index.Asset
	tracks [2][]timedSample
	track  int
	dts    int64
}

func (l *sampleList) StartTrack(number int, at int64) { l.track, l.dts = number-1, at }

func (l *sampleList) Add(data []byte, ticks, shift int, isKey bool) {
	rate := float64(l.asset.Head.Configs()[l.track].ClockRate)
	l.tracks[l.track] = append(l.tracks[l.track],
		timedSample{string(data), float64(l.dts) / rate, float64(l.dts+int64(shift)) / rate, isKey})
	l.dts += int64(ticks)
}

// readSamples opens a file and reads all of its segments.
func readSamples(t *testing.T, name string, file []byte) *sampleList {
	t.Helper()
	a, err := Open(t.Context(), memoryFile(file))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	l := &sampleList{asset: a}
	for n := range a.Segments {
		proxytest.Must(t, a.Samples(t.Context(), memoryFile(file), n, l))
	}
	return l
}

// Samples with any NAL length size or with start codes become samples with four-byte lengths.
func TestNALFraming(t *testing.T) {
	t.Parallel()
	tidy := splittertest.FragmentedMP4(1)
	original := readSamples(t, "tidy", tidy).asset
	sets := original.DecoderConfig(0).Sets
	sps := []byte("\x67\x42\xc0\x0a\xda\x18\x9b\x01\x10\x00\x00\x03\x00\x10\x00\x00\x03\x03\x20\xf1\x22\x6a")
	frames := [][][]byte{{{9, 0x10}, sps, sets[1], {0x65, 1, 2}}, {{0x41, 3}, bytes.Repeat([]byte{0x41}, 255)}}
	f := func(name string, avcC func(record []byte) []byte, prefix func(size int) []byte) {
		t.Helper()
		var b mp4.FragmentBuilder
		b.StartTrack(1, 0)
		for i, units := range frames {
			var sample []byte
			for _, nal := range units {
				sample = slices.Concat(sample, prefix(len(nal)), nal)
			}
			b.Add(sample, 512, 0, i == 0)
		}
		got := readSamples(t, name, append(editBoxes(original.Head.Track(0).Bytes, "avcC", avcC), b.Fragment(1)...))
		for i, units := range frames {
			if have := slices.Collect(codec.NALUnits([]byte(got.tracks[0][i].data))); !reflect.DeepEqual(have, units) {
				t.Errorf("%s: frame %d has the NAL units %x, want %x", name, i, have, units)
			}
		}
		_, record, _ := bytes.Cut(got.asset.Head.Bytes, []byte("avcC"))
		if record[4]&3 != 3 || len(got.asset.DecoderConfig(0).Sets) != 2 ||
			!strings.HasPrefix(got.asset.Head.Codecs, "avc1.42") {
			t.Errorf("%s: %s with the avcC box %x", name, got.asset.Head.Codecs, record)
		}
	}
	for size := 1; size <= 4; size++ {
		f(fmt.Sprint("length size ", size),
			func(p []byte) []byte { p[4] = 0xfb + byte(size); return makeBox("avcC", p) },
			func(n int) []byte { return uint32s(n)[4-size:] })
	}
	long, short := func(int) []byte { return uint32s(1) }, func(int) []byte { return []byte{0, 0, 1} }
	f("start codes despite avcC", func(p []byte) []byte { return makeBox("avcC", p) }, long)
	f("empty avcC", func([]byte) []byte { return makeBox("avcC") }, long)
	f("no avcC", func([]byte) []byte { return nil }, short)
	f("Annex B in avcC", func([]byte) []byte { return makeBox("avcC", long(0), sps, long(0), sets[1]) }, long)
	f("no sets in avcC", func(p []byte) []byte { return makeBox("avcC", p[:5], []byte{0xe0, 0}) },
		func(n int) []byte { return uint32s(n) })
}
