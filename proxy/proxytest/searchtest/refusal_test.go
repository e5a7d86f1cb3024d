package searchtest

import (
	"net/http"
	"testing"
	"testing/synctest"
)

func TestExpiredLinkDoesNotReachTheBackup(t *testing.T) {
	for _, c := range []struct {
		target string
		header []string
		want   int
	}{
		{"/a.mp4?md5=x&expires=1", nil, 410},
		{"/a.mp4?md5=x", []string{"Range", "bytes=1-", "If-Range", `"a"`}, 410},
		{"/a/i.m3u8?md5=x&session=unknown", nil, 410},
		{"/a/1.ts", []string{"Authorization", "Bearer x"}, 410},
		{"/a/1.key", []string{"Cookie", "link=x"}, 410},
		{"/a.mp4", nil, 200},
		{"/a/1.ts?v=2&CMCD=x&_=1", []string{"X-Playback-Session-Id", "x"}, 200},
	} {
		for _, m := range []mode{proxied, filled} {
			synctest.Test(t, func(t *testing.T) {
				servers := newServers(2)
				servers[0].handler = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGone) }
				servers[1].handler = func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("media")) }
				e := startEdge(t, servers, map[*server]string{servers[1]: "#backup"}, "-origin.health-interval=0")
				if got := e.request(m, "GET", c.target, "", c.header...).Code; got != c.want {
					t.Errorf("%s, %v: got %d", m, c, got)
				}
			})
		}
	}
}
