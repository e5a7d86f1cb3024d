package searchtest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestCacheBusterDoesNotStopAFailover(t *testing.T) {
	for _, m := range []mode{filled, proxied} {
		for _, lead := range []int64{0, -5000} {
			synctest.Test(t, func(t *testing.T) {
				servers, frozenAt := newServers(2), map[string]*time.Time{}
				for _, s := range servers {
					frozenAt[s.name] = new(time.Time)
					serveFrozen(s, 0, frozenAt[s.name], false, "")
				}
				e := startEdge(t, servers, nil, "-origin.health-interval=0")
				reload := func(times int) (origins map[string]int) {
					origins = map[string]int{}
					for range times {
						<-time.After(time.Second)
						origins[e.originOf(m, fmt.Sprint("/hls/a.m3u8?cb=", time.Now().Unix()))]++
					}
					return origins
				}
				used, other := servers[0], servers[1]
				if got := reload(20); got[other.name] == 20 {
					used, other = other, used
				} else if got[used.name] != 20 {
					t.Errorf("%s: a healthy stream came from %v", m, got)
				}
				serveFrozen(other, lead, frozenAt[other.name], false, "")
				*frozenAt[used.name] = time.Now()
				reload(10)
				if got := reload(150); got[used.name] > 0 {
					t.Errorf("%s, %d: the playlist came from %v", m, lead, got)
				}
			})
		}
	}
}
