package segmented

import (
	"fmt"
	"testing"
	"time"

	"weir/splitter/internal/timeshift"
)

// A player that has reached the second edge's recording stays there, with or without that of the first.
func TestPlayheadOutlivesAnEdge(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	whole := timeline{{Start: at(0), End: at(100)}}
	partial := timeline{{Start: at(0), End: at(10)}, {Start: at(40), End: at(100)}}
	f := func(recorded timeline, due, want int64) {
		t.Helper()
		v := View{Range: timeshift.Range{Start: at(5)}, Began: at(55), playhead: playhead{at(due), at(100)}}
		if got := recorded.timeAt(v.dueOffset(recorded, at(102))); !got.Equal(at(want)) {
			t.Errorf("2 s after %d, the player is at %d, want %d", due, got.Unix(), want)
		}
	}
	f(whole, 50, 52)
	f(partial, 50, 52)
	f(partial, 20, 42)
	f(whole, 42, 44)
}

func TestDelayedPlaylistHasConsecutiveNumbers(t *testing.T) {
	all := []*timeshift.Segment{{Number: 1}, {Number: 2}, {Number: 7}, {Number: 8}, {Number: 20}}
	for around, want := range []string{"1-2", "1-2", "7-8", "7-8", "20-20", "20-20"} {
		some := consecutive(all, around)
		if got := fmt.Sprint(some[0].Number, "-", some[len(some)-1].Number); got != want {
			t.Errorf("around index %d: %s, want %s", around, got, want)
		}
	}
}
