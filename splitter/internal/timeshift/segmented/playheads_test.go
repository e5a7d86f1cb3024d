package segmented

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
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

// The new process cannot know that the player has skipped a gap, which has expired.
func TestPlayheadOutlivesAnUpgrade(t *testing.T) {
	simulate(t, 10*time.Second, func(t *testing.T, e *edge) {
		s := e.connect(small)
		s.play(8)
		s.disconnect()
		name, old, next := e.variant(e.from(0)), NewPlayheads(), NewPlayheads()
		playlist := func(p Playheads) string {
			f, err := ParseFile(name)
			proxytest.Must(t, err)
			proxytest.Must(t, p.Advance(f, e.snapshot(), time.Now()))
			return e.text(f.Playlist(t.Context(), e.snapshot(), time.Now(), false))
		}
		<-time.After(4 * time.Second)
		s = e.connect(small)
		for at := 18.0; at < 40; at += 2 {
			s.play(at)
			playlist(old)
		}
		s.disconnect()
		want := playlist(old)
		e.stop()
		e.start()
		var state bytes.Buffer
		proxytest.Must(t, old.Export(&state))
		proxytest.Must(t, next.Import(&state))
		if got := playlist(next); got != want || playlist(NewPlayheads()) == want {
			t.Errorf("got\n%s\nwant, and only with the playhead,\n%s", got, want)
		}
	})
}

// The edge with most of a rendition is missing, and its stand-in records only another one.
func TestPlaylistWaitsForItsRendition(t *testing.T) {
	simulate(t, 30*time.Second, func(t *testing.T, whole *edge) {
		partial := &edge{t: t, began: whole.began, dir: t.TempDir(), window: whole.window}
		partial.start()
		defer partial.stop()
		var wg sync.WaitGroup
		wg.Go(func() {
			s := partial.connect(small)
			s.play(6)
			s.disconnect()
			<-time.After(26 * time.Second)
			ladder := hls.NewLadder(muxerOptions())
			ladder.ChooseTargets([]hls.Cadence{{Frame: frameInterval, GOP: s.gop}})
			s.record(ladder.Member("video-2", 0), 0)
			s.play(40)
			s.disconnect()
		})
		s := whole.connect(small)
		s.play(30)
		s.disconnect()
		wg.Wait()

		name, p := whole.variant(whole.from(15)), NewPlayheads()
		f := func(e *edge, want error) {
			t.Helper()
			file, err := ParseFile(name)
			proxytest.Must(t, err)
			if err := p.Advance(file, e.snapshot(), time.Now()); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		f(partial, nil)
		f(partial, nil) // a rendition that has merely ended is no error
		p = NewPlayheads()
		f(whole, nil)
		f(partial, timeshift.ErrEdgeSilent)
		var upgrade bytes.Buffer
		proxytest.Must(t, p.Export(&upgrade))
		p = NewPlayheads()
		proxytest.Must(t, p.Import(&upgrade))
		f(partial, timeshift.ErrEdgeSilent)
		f(whole, nil)
	})
}
