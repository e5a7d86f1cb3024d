package searchtest

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// newDigestPool is newPool for servers that ask viewers for a Digest login.
func newDigestPool(n int, holders ...int) []*server {
	all := newPool(n, holders...)
	for _, s := range all {
		s.isDigest, s.login = true, `Digest nonce="`+s.name+`"`
	}
	return all
}

func TestDigestViewerLogsInWhereTheStreamIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newDigestPool(4)
		e := startEdge(t, servers, nil)
		for range 2 {
			e.wantStatus(404, relayed, "/s")
		}
		if counts, _ := takeRequests(servers); slices.Max(counts) > 2*(len(servers)+1) {
			t.Errorf("requests %v: the viewers went in a circle", counts)
		}
		for _, i := range []int{3, 0, 2, 1} {
			servers[i].setStream("/s", true)
			for range 3 {
				e.wantStatus(200, relayed, "/s").leave()
			}
			servers[i].setStream("/s", false)
			time.Sleep(2 * time.Second)
		}
	})
}

func TestDigestViewerLeavesAFullOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newDigestPool(2, 0, 1)
		for _, s := range servers {
			s.refusal = refusal{method: "SETUP", rtsp: 400}
		}
		servers[0].limit, servers[1].limit = 0, 10
		e := startEdge(t, servers, nil)
		for range 10 {
			e.wantStatus(200, relayed, "/s", "User-Agent", "Lavf")
			time.Sleep(2 * time.Second)
		}
		e.wantStatus(400, relayed, "/s")
	})
}

// ffmpeg answers one challenge per request, so it must not be the viewer that tries an origin again.
func TestFFmpegIsChallengedByTheOriginOfItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newDigestPool(3, 2)
		e := startEdge(t, servers, map[*server]string{servers[2]: "#backup"})
		e.wantStatus(200, relayed, "/s") // it tries both other origins
		for range 5 {
			e.wantStatus(200, relayed, "/s", "User-Agent", "Lavf")
			time.Sleep(45 * time.Second)
		}
	})
}
