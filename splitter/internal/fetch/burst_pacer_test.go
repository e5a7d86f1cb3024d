package fetch

import (
	"testing"
	"time"

	"weir/splitter/internal/format/tsrtp"
)

func TestPaceFollowsThePauses(t *testing.T) {
	const s, backlog, steady = time.Second, 0, 40 * time.Millisecond
	var b BurstPacer
	now := time.Now()
	speedOf := func(p *tsrtp.Pacer) string {
		switch {
		case p == nil:
			return "unpaced"
		case p.Speedup < 0.5:
			return "real time"
		}
		return "fast"
	}
	// read has the source deliver after a wait, and again once a second for as long as lasting.
	read := func(wait, lasting time.Duration, want string) {
		t.Helper()
		var got string
		for end := now.Add(lasting); !now.After(end); now = now.Add(max(wait, s)) {
			got = speedOf(b.afterRead(now, now.Add(wait)))
		}
		if got != want {
			t.Errorf("after waits of %v for %v: %s, want %s", wait, lasting, got, want)
		}
	}
	read(steady, time.Minute, "unpaced")
	read(5*s, 0, "fast") // a single hiccup
	read(steady, time.Minute, "unpaced")
	read(5*s, 0, "fast")
	read(8*s, 0, "real time")
	read(s/2, time.Hour, "real time")
	read(backlog, 16*s, "fast") // as with a PCR that runs fast
	read(steady, 16*s, "unpaced")
}
