package rtpjpeg_test

import (
	"bytes"
	"image/jpeg"
	"slices"
	"strings"
	"testing"

	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/rtpjpeg"
)

// Offsets in a packet.
const (
	typeAt, qAt, widthAt = 16, 17, 18
	tablesAt             = 20 // the table header of a first packet
	scanAt               = tablesAt + 4 + 128
)

func depacketize(d *rtpjpeg.Depacketizer, packets [][]byte) (frames [][]byte) {
	for _, p := range packets {
		if frame := d.Depacketize(p); frame != nil {
			frames = append(frames, frame)
		}
	}
	return frames
}

// changed returns a frame with change applied to each packet.
func changed(t *testing.T, change func(p []byte, isFirst bool) []byte) [][]byte {
	packets := livetest.JPEGFrame(t, 0)
	for i, p := range packets {
		packets[i] = change(p, i == 0)
	}
	return packets
}

// withTables returns a frame with Q 200 and the result of tables as its quantization tables.
func withTables(t *testing.T, tables func(old []byte) []byte) [][]byte {
	return changed(t, func(p []byte, isFirst bool) []byte {
		if p[qAt] = 200; !isFirst {
			return p
		}
		b := tables(p[tablesAt+4 : scanAt])
		return slices.Concat(p[:tablesAt], []byte{0, 0, 0, byte(len(b))}, b, p[scanAt:])
	})
}

func TestHeaderForms(t *testing.T) {
	var d rtpjpeg.Depacketizer
	want := depacketize(&d, livetest.JPEGFrame(t, 0))[0]
	if picture, err := jpeg.Decode(bytes.NewReader(want)); err != nil || picture.Bounds().Dx() != 64 {
		t.Fatalf("the plain frame is invalid: %v", err)
	}
	f := func(name string, packets [][]byte, want []byte) {
		t.Helper()
		if got := depacketize(&d, packets); len(got) != 1 || !bytes.Equal(got[0], want) {
			t.Errorf("%s: %d frames, or a wrong one (%v)", name, len(got), d.Err())
		}
	}
	f("three tables", withTables(t, func(old []byte) []byte { return slices.Concat(old, old[64:]) }), want)
	f("the previous tables", withTables(t, func([]byte) []byte { return nil }), want)
	f("restart markers", changed(t, func(p []byte, _ bool) []byte {
		p[typeAt] += 64
		return slices.Insert(p, tablesAt, 1, 2, 0xff, 0xff)
	}), slices.Insert(slices.Clone(want), 2, 0xff, 0xdd, 0, 4, 1, 2))
	f("the standard tables", changed(t, func(p []byte, isFirst bool) []byte {
		if p[qAt] = jpeg.DefaultQuality; isFirst {
			return slices.Delete(p, tablesAt, scanAt)
		}
		return p
	}), want)
}

func TestDamagedFramesAreDropped(t *testing.T) {
	a, b, c := livetest.JPEGFrame(t, 0), livetest.JPEGFrame(t, 1), livetest.JPEGFrame(t, 2)
	want := depacketize(new(rtpjpeg.Depacketizer), c)[0]
	for name, packets := range map[string][][]byte{
		"first packet":  a[1:],
		"middle packet": slices.Concat(a[:1], a[2:]),
		"last packet":   a[:len(a)-1],
		"across frames": slices.Concat(a[:1], b[1:]), // the offsets fit
	} {
		var d rtpjpeg.Depacketizer
		if got := depacketize(&d, slices.Concat(packets, c)); len(got) != 1 || !bytes.Equal(got[0], want) {
			t.Errorf("loss of the %s: %d frames, want only the next one", name, len(got))
		}
	}
}

func TestUnusableStreams(t *testing.T) {
	var endless [][]byte
	for offset := 0; offset < 9<<20; offset += 60000 {
		header := []byte{0x80, 26, 11: 0, 0, byte(offset >> 16), byte(offset >> 8), byte(offset), 1, 50, 8, 8}
		endless = append(endless, append(header, make([]byte, 60000)...))
	}
	for want, packets := range map[string][][]byte{
		"type 5":             changed(t, func(p []byte, _ bool) []byte { p[typeAt] = 5; return p }),
		"2040 pixels":        changed(t, func(p []byte, _ bool) []byte { p[widthAt] = 0; return p }),
		"tables are missing": withTables(t, func([]byte) []byte { return nil }),
		"exceeds 8 MiB":      endless,
	} {
		var d rtpjpeg.Depacketizer
		if got := depacketize(&d, packets); got != nil || d.Err() == nil || !strings.Contains(d.Err().Error(), want) {
			t.Errorf("%d frames and error %v, want none and %q", len(got), d.Err(), want)
		}
		if got := depacketize(&d, livetest.JPEGFrame(t, 1)); len(got) != 1 || d.Err() != nil {
			t.Errorf("after %q: %d frames, error %v", want, len(got), d.Err())
		}
	}
}

func FuzzDepacketizer(f *testing.F) {
	frame := livetest.JPEGFrame(f, 0)
	frame[1][1] |= 0x80
	f.Add(frame[0], frame[1], frame[2])
	f.Fuzz(func(t *testing.T, a, b, c []byte) {
		for _, frame := range depacketize(new(rtpjpeg.Depacketizer), [][]byte{a, b, c}) {
			if !bytes.HasPrefix(frame, []byte{0xff, 0xd8}) || !bytes.HasSuffix(frame, []byte{0xff, 0xd9}) {
				t.Errorf("a frame lacks SOI or EOI: %x", frame)
			}
		}
	})
}
