package splitter

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Fifty viewers go from place to place. All that comes is shown at its time, numbers go on, and the film's origin is asked for each range
// once. (TestManyViewersSeek of cmd/weir/e2e/bench does it for as long as it is told, over real sockets.)
func TestSeeks(t *testing.T) {
	for _, mode := range []string{"", "#mode=near,every=15s"} {
		synctest.Test(t, func(t *testing.T) {
			c := openCinema(t, mode)
			var playing sync.WaitGroup
			for n := range 50 {
				p := c.enter(t, "")
				p.near = mode != ""
				random := rand.New(rand.NewPCG(1, uint64(n)))
				playing.Go(func() {
					for range 5 {
						p.play(fmt.Sprintf("npt=%.3f-", 40*random.Float64()))
						p.watch(time.Duration(random.Int64N(int64(2 * time.Second))))
					}
					p.Request(200, "TEARDOWN", "")
				})
			}
			playing.Wait()
			c.changes(func() {
				for span, n := range c.reads {
					if n > 1 && span != "bytes=0-0" { // whether it is still that film: a cache answers that
						t.Errorf("%s was asked for %d times", span, n)
					}
				}
			})
		})
	}
}
