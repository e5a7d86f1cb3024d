package store

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A compression that failed for lack of memory is retried after a delay.
func TestGzipIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ram, err := NewRAM(8<<20, 64<<10, "2q")
		if err != nil {
			t.Fatal(err)
		}
		defer ram.Close()
		text := strings.Repeat("#EXTINF:4,\n", 5000)
		o := &Object{}
		o.Init(&Tiers{RAM: ram, Slice: 1 << 20, Filled: new(atomic.Uint64)},
			&fakeInfo{meta: BaseMetadata{Size: int64(len(text)), Chunk: 64 << 10}}, "list")
		b := &Fill{To: -1}
		b.Begin(o)
		if err := b.Run(t.Context(), strings.NewReader(text)); err != nil {
			t.Fatal(err)
		}
		r := o.NewReader(0, -1) // pins the object in RAM
		defer r.Close()
		b.End(nil)
		f := func(when string, want bool) {
			t.Helper()
			c := o.Gzipped(t.Context())
			if (c != nil) != want {
				t.Errorf("%s: compressed %v, want %v", when, c != nil, want)
			}
			if c != nil {
				c.Unpin()
			}
		}
		ram.Yield(2 * ram.Limit())
		f("without room", false)
		ram.Yield(0)
		f("at once", false)
		time.Sleep(gzipRetryDelay + time.Second)
		f("later", true)
	})
}
