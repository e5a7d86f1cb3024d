package searchtest

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// serveFrozen makes s serve a live playlist, whose numbers are offset by lead, until *frozenAt. If isDated is set, it
// sends Last-Modified, and responds to conditional requests.
func serveFrozen(s *server, lead int64, frozenAt *time.Time, isDated bool, end string) {
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".ts") {
			fmt.Fprint(w, s.name)
			return
		}
		at, tail := time.Now(), ""
		if !frozenAt.IsZero() {
			at, tail = *frozenAt, end
		}
		if isDated {
			w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("Last-Modified", at.UTC().Format(http.TimeFormat))
		}
		if isDated && r.Header.Get("If-Modified-Since") == w.Header().Get("Last-Modified") {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		fmt.Fprint(w, livePlaylist("a", at.Unix()+lead)+tail+"#"+s.name)
	}
}

// originOf returns the name of the server whose playlist a viewer gets.
func (e *edge) originOf(m mode, playlist string) string {
	body := e.request(m, "GET", playlist, "").Body.String()
	return body[strings.LastIndex(body, "#")+1:]
}

// A frozen playlist gives way to the one origin of 16 where it is live, however that numbers its segments, and stays
// there. Its segments follow.
func TestFrozenPlaylist(t *testing.T) {
	for _, lead := range []int64{0, 5000, -5000} {
		for _, isDated := range []bool{false, true} {
			t.Run(fmt.Sprint(lead, isDated), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testFrozenPlaylist(t, lead, isDated) })
			})
		}
	}
}

func testFrozenPlaylist(t *testing.T, lead int64, isDated bool) {
	servers, frozenAt := newServers(16), time.Time{}
	for _, s := range servers {
		serveFrozen(s, 0, &frozenAt, isDated, "")
	}
	e := startEdge(t, servers, nil, "-origin.health-interval=0")
	first, live := e.originOf(proxied, "/hls/a.m3u8"), servers[0]
	if first == live.name {
		live = servers[1]
	}
	serveFrozen(live, lead, new(time.Time), isDated, "")
	frozenAt = time.Now()
	for e.originOf(proxied, "/hls/a.m3u8") != live.name {
		if time.Sleep(time.Second); time.Since(frozenAt) > 9*time.Second {
			t.Fatal("the playlist is still frozen")
		}
	}
	if got := e.request(proxied, "GET", "/hls/a-1.ts", "").Body.String(); got != live.name {
		t.Errorf("its segment came from %s, want %s", got, live.name)
	}
	takeRequests(servers)
	for range 130 {
		time.Sleep(time.Second)
		if got := e.originOf(proxied, "/hls/a.m3u8"); got != live.name {
			t.Fatalf("after %v the playlist came from %s, want %s", time.Since(frozenAt), got, live.name)
		}
	}
	if counts, sum := takeRequests(servers); sum > 132 {
		t.Errorf("130 reloads caused the requests %v, want one more a minute", counts)
	}
	e.wantNoEjection()
}

// The cache revalidates its copy, so a frozen origin responds with 304.
func TestFrozenPlaylistBehindTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers, frozenAt := newServers(2), map[string]*time.Time{"o0": {}, "o1": {}}
		for _, s := range servers {
			serveFrozen(s, 0, frozenAt[s.name], true, "")
		}
		e := startEdge(t, servers, nil)
		first := e.originOf(filled, "/a.m3u8")
		*frozenAt[first] = time.Now()
		for e.originOf(filled, "/a.m3u8") == first {
			if time.Sleep(time.Second); time.Since(*frozenAt[first]) > 6*time.Second {
				t.Fatal("the playlist is still frozen")
			}
		}
	})
}

func TestEndAtOneOriginIsNotTheEnd(t *testing.T) {
	for _, endsEverywhere := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			servers, ends := newServers(2), map[string]*time.Time{"o0": {}, "o1": {}}
			for _, s := range servers {
				serveFrozen(s, 0, ends[s.name], true, "#EXT-X-ENDLIST\n")
			}
			e := startEdge(t, servers, nil)
			first := e.originOf(proxied, "/a.m3u8")
			for name, end := range ends {
				if name == first || endsEverywhere {
					*end = time.Now()
				}
			}
			time.Sleep(time.Second)
			body := e.request(proxied, "GET", "/a.m3u8", "").Body.String()
			if strings.Contains(body, "ENDLIST") != endsEverywhere {
				t.Errorf("ended everywhere: %v, playlist:\n%s", endsEverywhere, body)
			}
		})
	}
}

// nginx-rtmp puts all streams into one directory.
func TestStreamsOfOneDirectoryAtDifferentOrigins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newServers(4)
		for i, s := range servers {
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				if name := fmt.Sprint("cam", i); strings.HasPrefix(r.URL.Path, "/hls/"+name) {
					fmt.Fprint(w, livePlaylist(name, time.Now().Unix()))
				} else {
					http.NotFound(w, r)
				}
			}
		}
		e := startEdge(t, servers, nil)
		for round := range 10 {
			for i := range servers {
				for _, name := range []string{"/hls/cam%d.m3u8", fmt.Sprintf("/hls/cam%%d-%d.ts", time.Now().Unix())} {
					if w := e.request(proxied, "GET", fmt.Sprintf(name, i), ""); w.Code != 200 {
						t.Fatalf(name+": %d", i, w.Code)
					}
				}
			}
			if counts, sum := takeRequests(servers); round > 0 && sum != 8 {
				t.Errorf("round %d: requests %v, want two at each origin", round, counts)
			}
			time.Sleep(time.Second)
		}
	})
}

// serveSessions makes s issue a session with each multivariant playlist, and require it for all else.
func serveSessions(s *server, inCookie bool) {
	issued := map[string]bool{}
	s.handler = func(w http.ResponseWriter, r *http.Request) {
		id := fmt.Sprintf("session=%s-%d", s.name, len(issued))
		switch {
		case !strings.HasSuffix(r.URL.Path, "/index.m3u8"):
			if !issued[r.URL.RawQuery+r.Header.Get("Cookie")] {
				w.WriteHeader(401)
			}
			return
		case inCookie:
			w.Header().Set("Set-Cookie", id+"; Path=/")
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nhd/v.m3u8\n")
		default:
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nhd/v.m3u8?"+id+"\n")
		}
		issued[id] = true
	}
}

// A session's requests reach its origin from any directory, and also through an edge that has not seen it begin.
func TestPlaylistSessionStaysAtItsOrigin(t *testing.T) {
	for _, inCookie := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			servers := newServers(4)
			for _, s := range servers {
				serveSessions(s, inCookie)
			}
			e, other := startEdge(t, servers, nil), startEdge(t, servers, nil)
			for i := range 20 {
				dir := fmt.Sprint("/s", i)
				w := e.request(proxied, "GET", dir+"/index.m3u8", "")
				cookie, _, _ := strings.Cut(w.Header().Get("Set-Cookie"), ";")
				_, query, _ := strings.Cut(strings.TrimSpace(w.Body.String()), "?")
				get := func(e *edge, name string) (requests int) {
					t.Helper()
					takeRequests(servers)
					if w := e.request(proxied, "GET", dir+name+"?"+query, "", "Cookie", cookie); w.Code != 200 {
						t.Fatalf("%s%s with %s%s: %d", dir, name, query, cookie, w.Code)
					}
					time.Sleep(3 * roundTrip) // for the other requests of a search
					_, requests = takeRequests(servers)
					return requests
				}
				for edge, limit := range map[*edge]int{e: 3, other: 3 + len(servers) - 1} {
					if n := get(edge, "/hd/v.m3u8") + get(edge, "/hd/1/seg1.ts") + get(edge, "/key"); n > limit {
						t.Errorf("%d origin requests for 3 of the session, want at most %d", n, limit)
					}
				}
			}
		})
	}
}

func TestWHEPSessionStaysAtItsOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newPool(4, 1, 2)
		for _, s := range servers {
			sessions := map[string]bool{}
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				offer, _ := io.ReadAll(r.Body)
				switch {
				case r.Method == "POST" && string(offer) == "v=0" && s.canServe("/s"):
					location := fmt.Sprintf("/s/whep/%s%c", s.name, 'a'+len(sessions))
					sessions[location] = true
					w.Header().Set("Location", location)
					w.WriteHeader(201)
				case !sessions[r.URL.Path]:
					http.NotFound(w, r)
				}
			}
		}
		e, other := startEdge(t, servers, nil), startEdge(t, servers, nil)
		for range 20 {
			w := e.request(proxied, "POST", "/s/whep", "v=0", "Content-Type", "application/sdp")
			if w.Code != 201 {
				t.Fatalf("POST: %d", w.Code)
			}
			takeRequests(servers)
			location := w.Header().Get("Location")
			patch := e.request(proxied, "PATCH", location, "a=x", "Content-Type", "application/trickle-ice-sdpfrag")
			if _, n := takeRequests(servers); patch.Code != 200 || n != 1 {
				t.Errorf("PATCH: %d after %d origin requests", patch.Code, n)
			}
			if w := other.request(proxied, "DELETE", location, ""); w.Code != 200 {
				t.Errorf("DELETE through another edge: %d", w.Code)
			}
		}
	})
}

// The first origin takes seconds to start a stream on demand, and the hedge finds that the other lacks it.
func TestSlowOriginIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newPool(2, 0)
		servers[0].handler = func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(8 * time.Second)
			servers[0].serveHLS(w, r)
		}
		e := startEdge(t, servers, nil)
		e.wantStatus(200, proxied, "/s")
		time.Sleep(time.Second)
		e.wantStatus(200, proxied, "/s")
	})
}

// A mount's name need not have an extension, and its only request may be hours old.
func TestStatusNamesAnIcecastMountWhileItPlays(t *testing.T) {
	for _, m := range []mode{filled, proxied} {
		synctest.Test(t, func(t *testing.T) {
			servers := newServers(2)
			servers[1].handler = func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "audio/mpeg")
				w.Header().Set("Icy-Name", "Radio")
			}
			e := startEdge(t, servers, nil)
			e.work.Go(func() { e.request(m, "GET", "/radio", "") })
			for _, want := range []string{"192.0.2.2:80/radio", ""} {
				time.Sleep(httpViewerStay - time.Minute)
				if got := e.listedStreams(); got != want {
					t.Errorf("%s: streams %q, want %q", m, got, want)
				}
			}
		})
	}
}
