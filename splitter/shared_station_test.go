package splitter_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// listenWithRange requests a URL, and keeps reading the response.
func (e pipeEdge) listenWithRange(t *testing.T, path, span string) *http.Response {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://edge"+path, nil)
	proxytest.Must(t, err)
	req.Header.Set("Range", span)
	res, err := e.client.Do(req)
	proxytest.Must(t, err)
	proxytest.Go(t, func(context.Context) {
		defer res.Body.Close()
		io.Copy(io.Discard, res.Body) // it ends with the test
	})
	return res
}

func TestRangeFromStartJoinsStation(t *testing.T) {
	f := func(name string, hasRanges bool, first, span string, wantStatus int, wantConns int64) {
		synctest.Test(t, func(t *testing.T) {
			var conns atomic.Int64
			station := newCheckingStation(&linkChecker{}, "no-cache")
			e, _ := startTier(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if hasRanges && r.Header.Get("Range") == span { // as Icecast-KH does
					w.Header().Set("Content-Type", "audio/mpeg")
					w.Header().Set("Icy-Name", "Radio One")
					http.ServeContent(w, r, "", time.Time{}, strings.NewReader("audio"))
					return
				}
				conns.Add(1)
				defer conns.Add(-1)
				station(w, r)
			}))
			e.listenWithRange(t, "/radio", first)
			for range 5 {
				if res := e.listenWithRange(t, "/radio", span); res.StatusCode != wantStatus {
					t.Errorf("%s: %s", name, res.Status)
				}
			}
			<-time.After(5 * time.Second)
			if conns.Load() != wantConns {
				t.Errorf("%s: %d connections, want %d", name, conns.Load(), wantConns)
			}
		})
	}
	f("only Safari", false, "bytes=0-1", "bytes=0-1", 200, 1)
	f("a longer range", false, "bytes=0-65535", "bytes=0-65535", 200, 1)
	f("already shared", true, "", "bytes=0-1", 200, 1)
	f("a file, or a station that is not shared", true, "bytes=0-1", "bytes=0-1", 206, 0)
	f("a later start", false, "", "bytes=100-", 200, 6)
}

func TestPrivateStationRaisesAlert(t *testing.T) {
	f := func(cacheControl, rule string, listeners int, wantConns int64, wantAlert bool) {
		synctest.Test(t, func(t *testing.T) {
			var conns atomic.Int64
			station := newCheckingStation(&linkChecker{}, cacheControl)
			e, _ := startTier(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				conns.Add(1)
				defer conns.Add(-1)
				station(w, r)
			}))
			e.setRule(t, rule)
			for range listeners {
				e.listen(t, "/radio")
			}
			<-time.After(20 * time.Second)
			alerts := e.UnsharedAlerts()
			isNamed := strings.Contains(alerts, "Cache-Control: private") && strings.Contains(alerts, "-source")
			if conns.Load() != wantConns || isNamed != wantAlert || (alerts != "") != wantAlert {
				t.Errorf("%s, rule %q: %d connections; alerts: %q", cacheControl, rule, conns.Load(), alerts)
			}
		})
	}
	f("no-store, no-cache, private", "", 5, 5, true)
	f("no-store, no-cache", "", 5, 1, false)
	f("private", "", 2, 2, false)
	f("private", "/radio#ttl=0", 5, 5, false)
}
