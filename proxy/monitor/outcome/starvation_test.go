package outcome

import (
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// Clients 1 and 2 are players, and lose their slots after 30 s. An alert comes after 15 s, and stays until media is
// served.
func TestPlayersWithoutMedia(t *testing.T) {
	f := func(name, want string, second func(r *Recorder, i int)) (gone string) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := New(Config{
				StreamOf: func(v *proxy.Viewer) (string, bool) {
					return path.Dir(v.Path), v.Addr != proxytest.Addr(3) && time.Since(began) < 30*time.Second
				},
				IsStreaming: func(stream string) bool { return stream == "/rtsp" },
				NoteGone:    func(path string) { gone = path },
			})
			for i := range 120 {
				second(r, i)
				got, isDue := alertsOf(r), i >= 15 && want != ""
				if isDue != (got != "") || isDue && !strings.Contains(got, want) {
					t.Fatalf("%s: after %d s: %q, want %q", name, i, got, want)
				}
				<-time.After(time.Second)
			}
			serve(r, "/live/1.ts", 1)
			serve(r, "/rtsp/1.ts", 1)
			if r.symptoms.isWatching.Load() {
				t.Errorf("%s: still watched after media: %q", name, alertsOf(r))
			}
		})
		return gone
	}
	answer := func(r *Recorder, path string, status int, clients ...int) {
		for _, client := range clients {
			rec := response(path, status)
			rec.Viewer.Addr, rec.Viewer.Query = proxytest.Addr(client), "token=a"
			r.Add(rec)
		}
	}
	f("the origin blocks the edge", "the origin responds with status 403", func(r *Recorder, _ int) {
		answer(r, "/live/i.m3u8", 403, 1, 2)
		answer(r, "/live/i.m3u8", 400, 1)
	})
	f("the edge refuses all players", "viewers_failing", func(r *Recorder, i int) {
		r.Add(refusal("/live/i.m3u8", 1+i%2, proxy.Unauthorized, nil))
	})
	f("one viewer's link has expired at the edge", "", func(r *Recorder, _ int) {
		r.Add(refusal("/live/i.m3u8", 1, proxy.Unauthorized, nil))
	})
	f("one viewer's link has expired at the origin", "", func(r *Recorder, _ int) {
		answer(r, "/live/i.m3u8", 200, 1)
		answer(r, "/live/1.ts", 403, 1)
	})
	f("one player keeps no cookies", "", func(r *Recorder, _ int) {
		answer(r, "/live/i.m3u8", 200, 1)
		r.Add(refusal("/live/1.ts", 1, proxy.Unauthorized, nil))
	})
	f("another player gets media", "", func(r *Recorder, i int) {
		answer(r, "/live/i.m3u8", 403, 1, 2)
		serve(r, "/live/1.jpg", i%10/9)
	})
	f("a session gets media", "", func(r *Recorder, _ int) { answer(r, "/rtsp/i.m3u8", 403, 1, 2) })
	f("a paused player", "", func(r *Recorder, i int) {
		answer(r, "/live/i.m3u8", 200, 1)
		if i < 5 {
			answer(r, "/live/1.ts", 404, 1)
		}
	})
	f("an encoder ends its event", "", func(r *Recorder, _ int) {
		for _, rec := range []*Record{refusal("/live/i.m3u8", 1, proxy.OriginDown, nil), response("/live/i.m3u8", 503)} {
			rec.SetResponse(rec.Status, http.Header{stream.EventOverHeader: {"1"}})
			r.Add(rec)
		}
	})
	scanned := f("a scanner", "", func(r *Recorder, i int) {
		answer(r, fmt.Sprintf("/live/%d.ts", i), 404, 3)
		answer(r, "/other/i.m3u8", 404, 3)
	})
	ended := f("an event that ends", "", func(r *Recorder, _ int) {
		answer(r, "/live/1.ts", 404, 1, 2)
		answer(r, "/live/i.m3u8", 404, 1, 2)
	})
	if scanned != "" || ended != "/live/i.m3u8" {
		t.Errorf("gone: %q for a scanner, and %q for a player", scanned, ended)
	}
}
