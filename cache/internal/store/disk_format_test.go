package store

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestFileHeaderRoundTrip(t *testing.T) {
	f := func(h fileHeader) {
		t.Helper()
		h.bodyOffset = diskBlocks(fixedHeaderSize + int64(len(h.meta)))
		b := h.append(nil)
		got, err := readHeader(bytes.NewReader(b), h.bodyOffset+h.length, make([]byte, diskBlock))
		if err != nil || !reflect.DeepEqual(got, h) {
			t.Errorf("readHeader(%+v) = %+v, %v", h, got, err)
		}
		if h.bodyOffset < int64(len(b)) || h.bodyOffset%diskBlock != 0 {
			t.Errorf("a header of %d bytes and the body at %d", len(b), h.bodyOffset)
		}
	}
	f(fileHeader{meta: []byte{}})
	f(fileHeader{id: 1<<64 - 1, n: 1<<31 - 1, revision: 1<<32 - 1, length: 1 << 40, sum: 3, meta: []byte("{}")})
	f(fileHeader{meta: make([]byte, diskBlock-fixedHeaderSize)})
	f(fileHeader{meta: make([]byte, diskBlock-fixedHeaderSize+1)})
	f(fileHeader{meta: make([]byte, maxMetaSize)})
}

func TestDiskNames(t *testing.T) {
	f := func(name string, want chunkFileID, tag string, ok bool) {
		t.Helper()
		got, gotMark, gotOK := parseName(name)
		if gotOK != ok || ok && (got != want || gotMark != tag) {
			t.Errorf("parseName(%q) = %v, %q, %v, want %v, %q, %v", name, got, gotMark, gotOK, want, tag, ok)
		}
	}
	c := chunkFileID{0x0123456789abcdef, 12}
	f("0123456789abcdef.12", c, "", true)
	f("0123456789abcdef.12.MARK.tmp", c, "MARK", true)
	f("0123456789abcdef.0", chunkFileID{c.id, 0}, "", true)
	f("0123456789abcdef.012", chunkFileID{}, "", false)
	f("0123456789abcdef.-1", chunkFileID{}, "", false)
	f("0123456789abcdef.+1", chunkFileID{}, "", false)
	f("0123456789abcdef.2147483648", chunkFileID{}, "", false)
	f("0123456789ABCDEF.1", chunkFileID{}, "", false)
	f("123456789abcdef.1", chunkFileID{}, "", false)
	f("0123456789abcdef", chunkFileID{}, "", false)
	f("0123456789abcdef.1.tmp", chunkFileID{}, "", false)
	f("0123456789abcdef.1.x", chunkFileID{}, "", false)
	f("holiday.jpg", chunkFileID{}, "", false)
	f(".tmp", chunkFileID{}, "", false)
	f("", chunkFileID{}, "", false)
	if got := c.subdir(); got != "01" {
		t.Errorf("subdirectory of %v = %q", c, got)
	}
}

func FuzzFileHeader(f *testing.F) {
	h := fileHeader{id: 1, n: 2, revision: 3, length: 10, sum: 4, meta: []byte(`{"ID":1}`)}
	h.bodyOffset = diskBlocks(fixedHeaderSize + int64(len(h.meta)))
	good := h.append(nil)
	f.Add(good, h.bodyOffset+h.length)
	f.Add(good[:fixedHeaderSize], h.bodyOffset)
	f.Add([]byte(diskMagic), int64(0))
	f.Add([]byte(strings.Repeat("\xff", 100)), int64(-1))
	f.Fuzz(func(t *testing.T, b []byte, size int64) {
		size = max(0, size)
		h, err := readHeader(bytes.NewReader(b), size, make([]byte, diskBlock))
		if err != nil {
			if !errors.Is(err, errCorrupt) {
				t.Errorf("readHeader: %v", err)
			}
			return
		}
		if h.bodyOffset+h.length != size || h.bodyOffset%diskBlock != 0 || h.bodyOffset < fixedHeaderSize {
			t.Errorf("readHeader of a file of %d: %+v", size, h)
		}
		if again := h.append(nil); !bytes.HasPrefix(b, again) {
			t.Errorf("readHeader(%q) = %+v, which is %q", b, h, again)
		}
		if m, err := decode(h.meta, newTestRecord()); err == nil {
			if _, err := encode(m); err != nil && len(h.meta) < maxMetaSize/4 {
				t.Errorf("encode(%+v): %v", m, err)
			}
		}
	})
}

func FuzzDiskMeta(f *testing.F) {
	b, _ := encode(diskMetaOf(1))
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decode(b, newTestRecord())
		if err != nil {
			return
		}
		again, err := encode(m)
		if err != nil {
			return // too long, or a year that JSON cannot encode
		}
		if got, err := decode(again, newTestRecord()); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("decode(%q) = %+v, which becomes %+v, %v", b, m, got, err)
		}
	})
}
