package renumber

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

var expand = strings.NewReplacer(" ", "\n", "SEQ", "#EXT-X-MEDIA-SEQUENCE", "COUNT", "#EXT-X-DISCONTINUITY-SEQUENCE",
	"BREAK", "#EXT-X-DISCONTINUITY", "+", "#EXTINF:2,\n", "KEY", `#EXT-X-KEY:METHOD=AES-128,URI="k"`)

func text(short string) string {
	return "#EXTM3U\n" + expand.Replace(short) + "\n#EXT-X-TARGETDURATION:2\n"
}

func TestApply(t *testing.T) {
	f := func(from Numbers, in, want string) {
		t.Helper()
		h, err := playlist.ReadHLS([]byte(text(in)))
		if err != nil || IsPossible(h) != (want != "") {
			t.Fatalf("%s: error %v, want %q", in, err, want)
		}
		o := Offset{From: from, To: Numbers{100, 3}}
		if got := string(o.Apply([]byte(text(in)), h)); want != "" && got != text(want) {
			t.Errorf("%s: got\n%swant\n%s", in, got, text(want))
		}
	}
	f(Numbers{0, 0}, "+a0 +a1", "SEQ:100 COUNT:2 BREAK +a0 +a1")
	f(Numbers{0, 1}, "SEQ:0 BREAK +a0", "SEQ:100 COUNT:2 BREAK +a0")
	f(Numbers{0, 1}, "SEQ:1 +a1 BREAK +a2", "SEQ:101 COUNT:3 +a1 BREAK +a2")
	f(Numbers{0, 1}, "SEQ:3 COUNT:2 +a3", "SEQ:103 COUNT:4 +a3")
	f(Numbers{9, 1}, "SEQ:7 KEY,IV=0x1 +a7 +http://o/a8 BREAK +a9", "SEQ:100 COUNT:2 KEY,IV=0x1 BREAK +a9")
	f(Numbers{1, 0}, "#EXT-X-CUE-OUT:30 +a0 +a1 #EXT-X-CUE-OUT:9 +a2", "SEQ:100 COUNT:2 BREAK +a1 #EXT-X-CUE-OUT:9 +a2")
	f(Numbers{}, "KEY +a0", "")
	f(Numbers{}, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES +a0", "")
}

func TestTablesAgreeAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := NewTable(), NewTable()
		a.Use(1, Offset{Origin: "o", To: Numbers{Sequence: 8}})
		b.Use(1, Offset{Origin: "o", To: Numbers{Sequence: 7}})
		for range 100 {
			a.Merge(b.All())
			b.Merge(a.All())
			if a.Get(1) != b.Get(1) || a.Get(1).To.Sequence != 8 {
				t.Fatalf("the edges have %+v and %+v", a.Get(1), b.Get(1))
			}
			proxy.Sleep(t.Context(), time.Minute)
			b.Use(1, b.Get(1))
		}
		proxy.Sleep(t.Context(), TTL)
		for id := range uint64(maxOffsets + 1) {
			if got := b.Use(id+2, Offset{Origin: "o"}); got != (id < maxOffsets) {
				t.Fatalf("offset %d has room: %v", id, got)
			}
		}
	})
}

func FuzzApply(f *testing.F) {
	f.Add(text("SEQ:1 +a1 BREAK +a2"))
	f.Fuzz(func(t *testing.T, in string) {
		o := Offset{From: Numbers{2, 1}, To: Numbers{100, 3}}
		h, err := playlist.ReadHLS([]byte(in))
		if err != nil || !IsPossible(h) || o.Next(h) == 0 {
			return
		}
		if out := o.Apply([]byte(in), h); len(out) > len(in)+128 {
			t.Errorf("%d bytes become %d", len(in), len(out))
		}
	})
}
