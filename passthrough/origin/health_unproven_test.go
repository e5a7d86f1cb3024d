package origin

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestOriginThatHasOnlyFailedGetsNoRequest(t *testing.T) {
	f := func(what string, probes map[int][]bool, isAsked bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			b, asked := balancer(t, "-origin", "http://a", "-origin", "http://b"), new(atomic.Int32)
			defer closeIdle(b)
			dir := dirPreferring(t, b, 0)
			servePipes(b, func(addr string, _ *http.Request) (string, time.Duration) {
				if addr == "a:80" {
					asked.Add(1)
				}
				return "404 Not Found", 0 // which starts a search
			})
			for i, results := range probes {
				for _, ok := range results {
					b.recorder.recordProbe(b.table.all()[i], map[bool]error{false: errors.New("503")}[ok], true, 0)
				}
			}
			fetchText(t, b, "GET", dir+"/index.m3u8")
			if got := asked.Load() > 0; got != isAsked {
				t.Errorf("%s: it was asked %d times", what, asked.Load())
			}
		})
	}
	f("beside a healthy origin", map[int][]bool{0: {false}, 1: {true}}, false)
	f("after it has passed one check", map[int][]bool{0: {true, false}, 1: {true}}, true)
	f("as soon as it passes one", map[int][]bool{0: {false, true}, 1: {true}}, true)
	f("while no other is healthy", map[int][]bool{0: {false}, 1: {false}}, true)
}
