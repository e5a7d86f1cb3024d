//go:build e2e

package replay

import (
	"bytes"
	"flag"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

var (
	testsPast = flag.Bool("past", false, "run the tests that need a window of hours")
	windowDir = flag.String("window", "", "the `directory` that TestPrepareWindow fills")
)

// TestPrepareWindow records three hours of /tv, up to now, for TestPlayersStayInThePast of the browser tests.
func TestPrepareWindow(t *testing.T) {
	if *windowDir == "" {
		t.Skip("needs -window")
	}
	encode := func(options string) source {
		ts, err := exec.Command("ffmpeg", strings.Fields("-v error -f lavfi -i color=s=64x48 -f lavfi -i sine=r=48000 "+
			"-t 9 -c:v libx264 -preset ultrafast -g 50 -b:a 16k "+options+" -f mpegts -")...).Output()
		proxytest.Must(t, err)
		return demux(t, ts)[:200]
	}
	plain, other, damaged := encode("-c:a aac"), encode("-s 96x64 -c:a libopus"), encode("-c:a aac")
	frame := damaged[0].Head.Frames(damaged[10].Bytes)[0].Data
	copy(frame[5:], bytes.Repeat([]byte{0x80}, len(frame)))
	f := newFixtureIn(t, *windowDir, 3*time.Hour)
	for at := 0.; at < 3*3600; at += 8 {
		s, keys := plain, []string{"v", "a"}
		switch at {
		case 2000, 2008:
			continue
		case 4000:
			keys = keys[:1]
		case 8000:
			s = other
		case 9000:
			s = damaged
		}
		if slices.Contains([]float64{2016, 4000, 4008, 8000, 8008}, at) {
			f.run++
		}
		f.record("main", at, s, 50, keys...)
	}
}

func TestLongestClipOfThePast(t *testing.T) {
	if !*testsPast {
		t.Skip("needs -past")
	}
	f, s := newFixture(t, maxClipDuration+time.Minute), embedded(t)
	for at := 0.; at < maxClipDuration.Seconds(); at += 6 {
		f.record("main", at, s[:150], 50, "v", "a")
	}
	for name, isMP4 := range map[string]bool{"MP4": true, "MPEG-TS": false} {
		began := time.Now()
		proxytest.Must(t, f.clips.Serve(t.Context(), f.request(0, maxClipDuration.Seconds(), isMP4), func(c *Clip) {
			t.Logf("%s of %d MB: first byte after %v, index of %d MB",
				name, c.Size/1e6, time.Since(began), c.memory()/1e6)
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
