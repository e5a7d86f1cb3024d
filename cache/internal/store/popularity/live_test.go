package popularity

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLiveSegmentKeepsItsCountWhileListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, w := New(1<<30), Window{Rendition: 1, Segments: 2, Duration: time.Minute}
		key := func(segment uint64, n int) Key { return KeyOf(segment<<32|segment, n, Traits{}) }
		for segment := range uint64(3) {
			e.Store(key(segment+1, 0), w)
			e.Count(Request{Key: key(segment+1, 0)})
			e.Count(Request{Key: key(segment+1, 1)})
		}
		if e.Score(key(1, 1)) != 0 || e.Score(key(2, 1)) == 0 {
			t.Errorf("the unlisted segment scores %v, and a listed one %v", e.Score(key(1, 1)), e.Score(key(2, 1)))
		}
		<-time.After(2 * time.Minute)
		e.Store(key(9, 0), Window{})
		if score := e.Score(key(3, 0)); score != 0 || len(e.live.listed) > 0 {
			t.Errorf("after the end, the last segment scores %v", score)
		}
	})
}

func TestLiveSetIsBounded(t *testing.T) {
	e := New(1 << 30)
	for n := range uint64(maxListed + 10) {
		e.Store(KeyOf(n, 0, Traits{}), Window{Segments: 2 * maxListed, Duration: time.Hour})
	}
	if n := len(e.live.listed[0]); n != maxListed {
		t.Errorf("%d segments are tracked", n)
	}
}
