package forward_test

import (
	"fmt"
	"testing"

	"weir/proxy/protocol/forward"
)

func TestParseContentRange(t *testing.T) {
	f := func(s string, first, last, size int64) {
		t.Helper()
		want := forward.ContentRange{First: first, Last: last, Size: size}
		if got, ok := forward.ParseContentRange(s); !ok || got != want {
			t.Errorf("ParseContentRange(%q) = %v, %v, want %v", s, got, ok, want)
		}
	}
	f("bytes 0-0/1", 0, 0, 1)
	f("Bytes 5-9/10", 5, 9, 10)
	f("bytes 5-9/9223372036854775807", 5, 9, 1<<63-1)
	f("bytes 0-1/*", 0, 1, -1)
	f("bytes */10", 0, -1, 10)
	for _, bad := range []string{
		"", "bytes", "bytes 0-0", "bytes 0-1/1", "bytes 2-1/10", "bytes */*", "items 0-1/10", "bytes=0-1/10",
		"bytes  0-1/10", "bytes 0-1/10 ", "bytes +0-1/10", "bytes -0-1/10", "bytes 0x0-1/10", "bytes 0-1/10/11",
		"bytes 0-1-2/10", "bytes 0-1/9223372036854775808", "bytes 0-1, 5-6/10", "bytes 0-9223372036854775807/*",
	} {
		if got, ok := forward.ParseContentRange(bad); ok {
			t.Errorf("ParseContentRange(%q) = %v, want an error", bad, got)
		}
	}
}

func FuzzParseContentRange(f *testing.F) {
	f.Add("bytes 0-0/1")
	f.Add("bytes 5-9/*")
	f.Add("bytes 18446744073709551615-0/1")
	f.Fuzz(func(t *testing.T, s string) {
		r, ok := forward.ParseContentRange(s)
		if !ok {
			return
		}
		if r.First < 0 || r.Len() < 0 || r.Size < -1 || r.Size >= 0 && r.Last >= r.Size {
			t.Errorf("ParseContentRange(%q) = %v", s, r)
		}
		again, ok := forward.ParseContentRange(fmt.Sprintf("bytes %d-%d/%d", r.First, r.Last, r.Size))
		if r.Len() > 0 && r.Size >= 0 && (!ok || again != r) {
			t.Errorf("ParseContentRange(%q) = %v, which formats and parses to %v", s, r, again)
		}
	})
}
