package fetch

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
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

// A slowReader blocks for 8 s, during which the process has heartbeats unless it is stopped.
type slowReader struct {
	cadence   *live.Cadence
	isStopped bool
}

func (r slowReader) Read([]byte) (int, error) {
	const interval = 200 * time.Millisecond
	for i := range 40 {
		if i == 0 || !r.isStopped {
			r.cadence.Heartbeat(time.Now().Add(interval))
		}
		<-time.After(interval)
	}
	return 0, io.EOF
}

func TestStopOfProcessStartsNoPacing(t *testing.T) {
	for _, isStopped := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := &BurstPacer{Cadence: new(live.Cadence)}
			for range 2 {
				b.read(slowReader{b.Cadence, isStopped}, nil) // only the wait matters
				if b.isPacing() == isStopped {
					t.Errorf("stopped %v, pacing %v", isStopped, b.isPacing())
				}
			}
		})
	}
}
