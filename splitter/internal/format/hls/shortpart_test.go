package hls

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// reloadAt returns the response to a blocking reload, and how long that has waited.
func reloadAt(t *testing.T, m *Muxer, directives string) (text string, waited time.Duration) {
	t.Helper()
	query, err := url.ParseQuery(directives)
	proxytest.Must(t, err)
	began := time.Now()
	a, err := m.Get(t.Context(), LowLatencyPlaylist, query)
	proxytest.Must(t, err)
	return string(a.Pieces[0]), time.Since(began)
}

// cutAfter returns a muxer whose segment 103 has ended at a keyframe after the given number of frames, in one burst
// with two parts of the next segment. A full part has 5 frames, and a regular GOP 50.
func cutAfter(frames int) *Muxer {
	m := newTestMuxer(Options{Part: 200 * time.Millisecond, Terms: PlaylistContinuity{Number: 100}})
	camera := newFragmentSource(40*time.Millisecond, 50)
	m.Add(camera.next(2*50 + 1)...)
	m.Add(camera.next(49 + 5)...)
	camera.gop = 3*50 + frames
	m.Add(camera.next(frames - 5 + 11)...)
	return m
}

func listsSegment(text string, number int) bool {
	return strings.Contains(text, fmt.Sprint("_seg", number, "."))
}

func TestShortLastPartIsListedBeforeItsSegmentEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := cutAfter(52)
		whole := get(t, m, LowLatencyPlaylist)
		for _, text := range []string{whole, get(t, m, StandardPlaylist)} {
			if !listsSegment(text, 103) {
				t.Fatalf("a request without directives lacks segment 103:\n%s", text)
			}
		}
		if text, _ := reloadAt(t, m, "_HLS_msn=103"); text != whole {
			t.Errorf("a request for the whole segment gets:\n%s", text)
		}

		untilEnd, _, _ := strings.Cut(whole, "_seg103.")
		untilEnd = untilEnd[:strings.LastIndex(untilEnd, "#EXTINF")]
		shortPart := untilEnd[strings.LastIndex(untilEnd, "#EXT-X-PART:"):]
		nextPart := attribute(whole[len(untilEnd):], "URI")
		for _, part := range []int{1, 10} {
			text, waited := reloadAt(t, m, fmt.Sprint("_HLS_msn=103&_HLS_part=", part))
			wantEnd := shortPart + `#EXT-X-PRELOAD-HINT:TYPE=PART,URI="` + nextPart + "\"\n"
			if waited != 0 || !strings.HasSuffix(text, wantEnd) {
				t.Errorf("part %d, after %v:\n%s\nwant at once, and with the end:\n%s", part, waited, text, wantEnd)
			}
			if got, want := tag(text, "MEDIA-SEQUENCE"), tag(whole, "MEDIA-SEQUENCE"); got != want {
				t.Errorf("part %d: the media sequence is %s, want %s", part, got, want)
			}
		}

		if text, waited := reloadAt(t, m, "_HLS_msn=103&_HLS_part=11"); text != whole || waited != m.continuity.Part {
			t.Errorf("the next part, after %v:\n%s\nwant the whole playlist after %v", waited, text, m.continuity.Part)
		}
		if _, waited := reloadAt(t, m, "_HLS_msn=103&_HLS_part=11"); waited != 0 {
			t.Errorf("a later player waits for %v", waited)
		}
		<-time.After(m.continuity.Part + time.Millisecond)
		if text, _ := reloadAt(t, m, "_HLS_msn=103&_HLS_part=1"); text != whole {
			t.Errorf("a player that is two parts late gets an old playlist:\n%s", text)
		}
	})
}

func TestSegmentEndIsNotDelayed(t *testing.T) {
	f := func(name string, m func() *Muxer) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				muxer := m()
				for _, directives := range []string{"_HLS_msn=103&_HLS_part=1", "_HLS_msn=104&_HLS_part=0"} {
					if text, waited := reloadAt(t, muxer, directives); waited != 0 || !listsSegment(text, 103) {
						t.Errorf("%s, after %v:\n%s\nwant segment 103 at once", directives, waited, text)
					}
				}
			})
		})
	}
	f("regular GOP", func() *Muxer { return cutAfter(50) })
	f("irregular GOP of whole parts", func() *Muxer { return cutAfter(55) })
	f("the source has stopped", func() *Muxer {
		m := cutAfter(52)
		m.Pause()
		return m
	})
	f("the muxer is sealed", func() *Muxer {
		m := cutAfter(52)
		m.Seal()
		return m
	})
}
