package dash

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
)

// newLadder returns a ladder whose two renditions have different clocks, and a function that runs both.
func newLadder(t *testing.T) (_ *Ladder, run func(frames int)) {
	l := hls.NewLadder(hls.Options{})
	l.ChooseTargets([]hls.Cadence{{Frame: 40 * time.Millisecond, GOP: time.Second}})
	l.Open()
	a, b := newPipeline(t, &camera{}), newPipeline(t, &camera{skew: 0.001})
	a.muxer, b.muxer = l.Member("video-1", 0), l.Member("video-11", 0)
	return NewLadder(l, ""), func(frames int) {
		for range frames {
			a.step()
			b.step()
			time.Sleep(40 * time.Millisecond)
		}
	}
}

// A ladder with the same segments under other IDs serves each file of the first one, from the right rendition.
func TestLadderSubstitute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, runFirst := newLadder(t)
		second, runSecond := newLadder(t)
		go runFirst(25*8 + 3)
		runSecond(25*8 + 3)
		synctest.Wait()
		res, err := first.Manifest(t.Context())
		proxytest.Must(t, err)
		var m struct {
			Tracks []representation `xml:"Period>AdaptationSet>Representation"`
		}
		proxytest.Must(t, xml.Unmarshal(bytes.Join(res.Pieces, nil), &m))
		if len(m.Tracks) != 4 {
			t.Fatalf("%d tracks, want 4", len(m.Tracks))
		}
		for _, track := range m.Tracks {
			names := []string{track.Template.Init}
			for _, s := range track.Template.S {
				names = append(names, strings.Replace(track.Template.Media, "$Time$", fmt.Sprint(s.T), 1))
			}
			for _, name := range names {
				want, err := first.Get(t.Context(), name)
				proxytest.Must(t, err)
				got, err := second.Substitute(t.Context(), name)
				proxytest.Must(t, err)
				if got.Keeps != 0 || !bytes.Equal(bytes.Join(got.Pieces, nil), bytes.Join(want.Pieces, nil)) {
					t.Errorf("the substitute for %s differs, or may be cached (%v)", name, got.Keeps)
				}
			}
		}
		all, _, err := first.source.Members()[0].Segments(t.Context())
		proxytest.Must(t, err)
		at, duration := spanOf(&all[len(all)-1], "0")
		next := strings.Replace(m.Tracks[0].Template.Media, "$Time$", fmt.Sprint(at+duration), 1)
		unknown := strings.Replace(next, "video-1", "video-2", 1)
		if _, err := second.Substitute(t.Context(), unknown); !errors.Is(err, hls.ErrNotFound) {
			t.Errorf("%s: %v, want %v", unknown, err, hls.ErrNotFound)
		}
		go runSecond(25 * 2)
		if _, err := second.Substitute(t.Context(), next); !errors.Is(err, ErrRetry) {
			t.Errorf("the segment after the last one: %v, want %v", err, ErrRetry)
		}
		time.Sleep(2 * time.Second)
	})
}
