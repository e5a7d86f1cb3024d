package rules

import (
	"bytes"
	"io"
	"math"
	"mime"
	mimepart "mime/multipart"
	"slices"
	"strings"
	"testing"
)

// See RFC 9110 §14.1.1, §14.1.2 and §14.2, and RFC 8673 §2.
func TestParseRange(t *testing.T) {
	f := func(header string, want ...RangeSpec) {
		t.Helper()
		got, ok := ParseRange(header)
		if ok != (len(want) > 0) || !slices.Equal(got, want) {
			t.Errorf("parseRange(%.60q) = %v, %v, want %v", header, got, ok, want)
		}
	}
	f("bytes=0-99", RangeSpec{0, 100})
	f("bytes=0-0", RangeSpec{0, 1})
	f("bytes=5-", RangeSpec{5, -1})
	f("bytes=-5", RangeSpec{-1, 5})
	f("bytes=-0", RangeSpec{-1, 0})
	f("BYTES=007-8", RangeSpec{7, 9})
	f("bytes=0-1,3-4 ,\t-1", RangeSpec{0, 2}, RangeSpec{3, 5}, RangeSpec{-1, 1})
	f("bytes=,0-1,,", RangeSpec{0, 2})
	f("bytes= 0-1 ", RangeSpec{0, 2})

	f("bytes=7-9007199254740991", RangeSpec{7, 1 << 53})
	f("bytes=0-9223372036854775806", RangeSpec{0, math.MaxInt64})
	f("bytes=0-9223372036854775807", RangeSpec{0, math.MaxInt64})
	f("bytes=0-99999999999999999999999", RangeSpec{0, math.MaxInt64})
	f("bytes=99999999999999999999999-", RangeSpec{math.MaxInt64, -1})
	f("bytes=-99999999999999999999999", RangeSpec{-1, math.MaxInt64})

	f("")
	f("bytes")
	f("bytes=")
	f("bytes=,")
	f("bytes=-")
	f("bytes=1")
	f("bytes=2-1")
	f("bytes=0-1,2-1")
	f("bytes=--1")
	f("bytes=1-2-3")
	f("bytes=0 - 1")
	f("bytes=+0-1")
	f("bytes=0x1-2")
	f("bytes=0-1;q=1")
	f("bytes:0-1")
	f("items=0-1")
	f("bytes 0-1/2")
	f("bytes=0-1, bytes=2-3")
	f("bytes=" + strings.Repeat("0-0,", maxRanges+1))

	got, ok := ParseRange("bytes=" + strings.Repeat("0-0,", maxRanges))
	if !ok || len(got) != maxRanges {
		t.Errorf("%d ranges: %v, %v", maxRanges, got, ok)
	}
}

// See RFC 9110 §14.1.2 and §15.5.17.
func TestResolve(t *testing.T) {
	f := func(header string, size int64, wantWhole bool, want ...ByteRange) {
		t.Helper()
		specs, ok := ParseRange(header)
		got, whole := Resolve(specs, size)
		if !ok || whole != wantWhole || !slices.Equal(got, want) {
			t.Errorf("resolve(%q, %d) = %v, %v, want %v, %v", header, size, got, whole, want, wantWhole)
		}
	}
	f("bytes=0-9", 100, false, ByteRange{0, 10})
	f("bytes=0-", 100, false, ByteRange{0, 100})
	f("bytes=99-", 100, false, ByteRange{99, 100})
	f("bytes=90-200", 100, false, ByteRange{90, 100})
	f("bytes=90-9007199254740991", 100, false, ByteRange{90, 100})
	f("bytes=0-99999999999999999999", 100, false, ByteRange{0, 100})
	f("bytes=-10", 100, false, ByteRange{90, 100})
	f("bytes=-200", 100, false, ByteRange{0, 100})
	f("bytes=-99999999999999999999", 100, false, ByteRange{0, 100})

	f("bytes=100-", 100, false)
	f("bytes=100-200", 100, false)
	f("bytes=-0", 100, false)
	f("bytes=99999999999999999999-", 100, false)
	f("bytes=0-", 0, false)
	f("bytes=-1", 0, true) // the whole, empty object
	f("bytes=-0", 0, false)

	f("bytes=50-59,0-9", 100, false, ByteRange{50, 60}, ByteRange{0, 10})
	f("bytes=0-9,10-19", 100, false, ByteRange{0, 10}, ByteRange{10, 20})
	f("bytes=0-9,200-300,-0,-10", 100, false, ByteRange{0, 10}, ByteRange{90, 100})
	f("bytes=0-9,9-19", 100, true)
	f("bytes=50-59,0-50", 100, true)
	f("bytes=0-,0-", 100, true)
	f("bytes=0-,-1", 100, true)
	f("bytes=0-98,98-99,1-1", 100, true)
}

// See RFC 9110 §14.4.
func TestParseContentRange(t *testing.T) {
	f := func(header string, want ByteRange, wantSize int64, wantOK bool) {
		t.Helper()
		s, size, ok := ParseContentRange(header)
		if s != want || size != wantSize || ok != wantOK {
			t.Errorf("parseContentRange(%q) = %v, %d, %v, want %v, %d, %v", header, s, size, ok, want, wantSize, wantOK)
		}
	}
	f("bytes 0-99/1000", ByteRange{0, 100}, 1000, true)
	f("bytes 0-99/100", ByteRange{0, 100}, 100, true)
	f("Bytes 5-5/*", ByteRange{5, 6}, -1, true)
	f("bytes */1000", ByteRange{}, 1000, true)
	f("bytes */0", ByteRange{}, 0, true)
	f("bytes 0-9223372036854775805/9223372036854775806", ByteRange{0, math.MaxInt64 - 1}, math.MaxInt64-1, true)

	bad := func(header string) {
		t.Helper()
		f(header, ByteRange{}, 0, false)
	}
	bad("")
	bad("bytes")
	bad("bytes 0-99")
	bad("bytes 0-99/")
	bad("bytes */*")
	bad("bytes -5/100")
	bad("bytes 5-/100")
	bad("bytes 5-4/100")
	bad("bytes 0-100/100")
	bad("bytes 0-0/0")
	bad("bytes 0-1/-5")
	bad("bytes 0-1/x")
	bad("bytes=0-1/2")
	bad("bytes: 0-1/2")
	bad("items 0-1/2")
	bad("bytes 0-1,3-4/10")
	bad("bytes  0-1/2")
	bad("bytes 0 - 1/2")
	bad("bytes 0-99999999999999999999/*")
	bad("bytes */99999999999999999999")
}

func TestContentRange(t *testing.T) {
	f := func(s ByteRange, size int64, want string) {
		t.Helper()
		if got := ContentRange(s, size); got != want {
			t.Errorf("contentRange(%v, %d) = %q, want %q", s, size, got, want)
		}
	}
	f(ByteRange{0, 100}, 1000, "bytes 0-99/1000")
	f(ByteRange{5, 6}, -1, "bytes 5-5/*")
	f(ByteRange{}, 1000, "bytes */1000")
	f(ByteRange{}, 0, "bytes */0")
}

// mime/multipart can read each range from the body, and Length is exact.
func TestMultipart(t *testing.T) {
	object := []byte("0123456789abcdefghijklmnopqrstuvwxyz")
	f := func(contentType string, spans ...ByteRange) {
		t.Helper()
		m := NewMultipart(spans, int64(len(object)), contentType)
		var body bytes.Buffer
		for i, s := range spans {
			body.WriteString(m.Heads[i])
			body.Write(object[s.From:s.To])
		}
		body.WriteString(m.Tail)
		if int64(body.Len()) != m.Length {
			t.Errorf("%v: length %d, want %d", spans, m.Length, body.Len())
		}
		media, params, err := mime.ParseMediaType(m.ContentType)
		if err != nil || media != "multipart/byteranges" {
			t.Fatalf("content type %q: %v", m.ContentType, err)
		}
		r := mimepart.NewReader(&body, params["boundary"])
		for _, s := range spans {
			checkPart(t, r, contentType, ContentRange(s, int64(len(object))), object[s.From:s.To])
		}
		if _, err := r.NextPart(); err != io.EOF {
			t.Errorf("%v: after the last part: %v, want its end", spans, err)
		}
	}
	f("video/mp4", ByteRange{0, 10}, ByteRange{20, 36})
	f("text/plain; charset=utf-8", ByteRange{30, 31}, ByteRange{5, 6}, ByteRange{0, 2})
	f("", ByteRange{0, 1}, ByteRange{2, 3})
	f("video/mp4", ByteRange{0, 36})
}

func checkPart(t *testing.T, r *mimepart.Reader, contentType, contentRange string, want []byte) {
	t.Helper()
	part, err := r.NextRawPart()
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(part)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("a part holds %q, %v, want %q", got, err, want)
	}
	if ct, cr := part.Header.Get("Content-Type"), part.Header.Get("Content-Range"); ct != contentType ||
		cr != contentRange {
		t.Errorf("a part is of %q, %q, want %q, %q", ct, cr, contentType, contentRange)
	}
}

func TestMultipartBoundaries(t *testing.T) {
	spans := []ByteRange{{0, 1}, {2, 3}}
	if a, b := NewMultipart(spans, 9, ""), NewMultipart(spans, 9, ""); a.ContentType == b.ContentType {
		t.Errorf("two responses have the same boundary: %q", a.ContentType)
	}
}

func FuzzRange(f *testing.F) {
	f.Add("bytes=0-99,-5,7-", int64(100))
	f.Add("bytes=0-99999999999999999999,99999999999999999999-", int64(math.MaxInt64))
	f.Add("bytes=,,-0", int64(0))
	f.Fuzz(func(t *testing.T, header string, size int64) {
		size = max(size, 0)
		specs, ok := ParseRange(header)
		if ok != (len(specs) > 0) || len(specs) > maxRanges {
			t.Fatalf("parseRange(%q) = %v, %v", header, specs, ok)
		}
		spans, whole := Resolve(specs, size)
		left := size
		for _, s := range spans {
			if s.From < 0 || s.From >= s.To || s.To > size {
				t.Errorf("resolve(%q, %d) = %v: not within it", header, size, spans)
			}
			left -= s.To - s.From
		}
		if left < 0 || whole && len(spans) > 0 {
			t.Errorf("resolve(%q, %d) = %v, %v: more than there is", header, size, spans, whole)
		}
	})
}

func FuzzContentRange(f *testing.F) {
	f.Add("bytes 0-99/1000")
	f.Add("bytes 5-5/*")
	f.Add("BYTES */1000")
	f.Add("bytes 0-9223372036854775806/9223372036854775807")
	f.Fuzz(func(t *testing.T, header string) {
		s, size, ok := ParseContentRange(header)
		if !ok {
			return
		}
		if s.From < 0 || s.To < s.From || size >= 0 && s.To > size || size < -1 {
			t.Errorf("parseContentRange(%q) = %v, %d", header, s, size)
		}
		text := ContentRange(s, size)
		if again, sizeAgain, ok := ParseContentRange(text); !ok || again != s || sizeAgain != size {
			t.Errorf("parseContentRange(%q) = %v, %d, but of %q %v, %d", header, s, size, text, again, sizeAgain)
		}
	})
}
