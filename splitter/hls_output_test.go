package splitter

import (
	"testing"
	"testing/synctest"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/splitter/hls"
)

// An edge that is restarted now and then goes on packaging for the others. One that fails again and again does not.
func TestEdgeThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kept, err := lru.New[name, hls.Continuity](1)
		if err != nil {
			t.Fatal(err)
		}
		r := &hlsOutput{feed: &feed{}, kept: kept}
		fail := func() {
			m := maker(&edgeHLS{edge: "a", stop: func() {}})
			r.made.Store(&m)
			r.leave(&m, false)
		}
		for range 3 * maxEdgeTries {
			fail()
			<-time.After(edgeMemory + time.Second)
		}
		if r.alone != "" {
			t.Error("an edge that failed once in a while is not asked any more")
		}
		for range maxEdgeTries + 1 {
			fail()
		}
		if r.alone != "a" {
			t.Error("an edge that always fails is asked again")
		}
	})
}
