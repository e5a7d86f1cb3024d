//go:build e2e

package replay

import (
	"flag"
	"io"
	"runtime"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

var testsPast = flag.Bool("past", false, "run the tests that need a window of hours")

// newLongFixture returns a window that repeats a source for four hours, up to a minute ago.
func newLongFixture(t *testing.T, s source) *fixture {
	if !*testsPast {
		t.Skip("needs -past")
	}
	f := newFixture(t, maxClipDuration+time.Minute)
	for at := 0.; at < maxClipDuration.Seconds(); at += 6 {
		f.record("main", at, s[:150], 50, "v", "a")
	}
	return f
}

func TestLongestClipOfThePast(t *testing.T) {
	f := newLongFixture(t, embedded(t))
	for name, isMP4 := range map[string]bool{"MP4": true, "MPEG-TS": false} {
		began := time.Now()
		proxytest.Must(t, f.clips.Serve(t.Context(), f.request(0, maxClipDuration.Seconds(), isMP4), func(c *Clip) {
			t.Logf("%s of %d MB: first byte after %v, index of %d MB", name, c.Size/1e6, time.Since(began), c.memory()/1e6)
			_, err := io.CopyN(io.Discard, c.NewReader(t.Context(), func(int) {}), c.Size)
			proxytest.Must(t, err)
		}))
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.Logf("the heap has reached %d MB", m.HeapSys/1e6)
	if m.HeapSys > 2*maxClipMemory {
		t.Error("want at most twice the bound of the index")
	}
}
