package admission

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A site is a mode behind a Gate. The query of a request describes the response.
type site struct {
	*Gate
	t        *testing.T
	handler  proxy.Handler
	requests int // that have reached the origin, if they come one at a time
	watching sync.WaitGroup
	recorded atomic.Uint64 // refusals
}

func newSite(t *testing.T, g *Gate) *site {
	s := &site{Gate: g, t: t}
	s.handler = s.Wrap(&siteMode{site: s}, nil)
	return s
}

func withSite(t *testing.T, flags []string, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, newTestGate(t, flags...))
		test(s)
		s.watching.Wait()
		s.slots.sample(time.Now().Add(time.Hour))
		if st := s.slots; st.visitors+len(st.streamPaths)+len(st.channels)+len(st.http) != 0 {
			t.Errorf("left are %d visitors, %v, %v and %d slots", st.visitors, st.streamPaths, st.channels, len(st.http))
		}
		s.pages.Range(func(v, _ any) bool {
			t.Errorf("the request for %s is left", v.(*proxy.Viewer).Path)
			return true
		})
	})
}

var mebibyte = strings.Repeat(" ", 1<<20)

type siteMode struct {
	proxytest.NextHandler
	site *site
	mu   sync.Mutex
}

func (m *siteMode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ticket, refusal := proxy.AdmitHTTP(m.site.Gate, w, r)
	if refusal != nil {
		return
	}
	defer ticket.Close()
	m.mu.Lock()
	m.site.requests++
	m.mu.Unlock()
	if r.Form.Has("missing") {
		ticket.Failed()
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", r.FormValue("type"))
	if length := r.FormValue("length"); length != "" {
		w.Header().Set("Content-Length", length)
	}
	pause, _ := time.ParseDuration(r.FormValue("pause"))
	size, _ := strconv.Atoi(r.FormValue("size"))
	pieces := []string{cmp.Or(r.FormValue("head"), "a")}
	for range size {
		pieces = append(pieces, mebibyte)
	}
	for _, piece := range append(pieces, "b") {
		if _, err := w.Write([]byte(piece)); err != nil {
			panic(http.ErrAbortHandler)
		}
		<-time.After(pause)
	}
}

func (m *siteMode) Hit(p *proxy.FastRequest) *proxy.FastResponse {
	ticket, err := proxy.AdmitFast(m.site.Gate, p, false)
	if err != nil {
		return nil
	}
	header := "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Type: " + p.Query + "\r\n\r\n"
	return &proxy.FastResponse{Header: []byte(header), Done: func(int64) { ticket.Close() }}
}

type siteWriter struct {
	*httptest.ResponseRecorder
	site *site
}

func (w siteWriter) RecordRefusal(*proxy.Refusal) { w.site.recorded.Add(1) }

// get returns the status of a client's request, or 0 if the response is aborted. The parameters method and user
// describe the request.
func (s *site) get(client int, target string) (status int) {
	r, w := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
	v := proxytest.NewViewer("http", r.URL.Path, client)
	v.Method = cmp.Or(r.FormValue("method"), http.MethodGet)
	v.Subject = r.FormValue("user")
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			panic(p)
		}
	}()
	s.handler.ServeHTTP(siteWriter{w, s}, r.WithContext(proxy.WithViewer(r.Context(), v)))
	if w.Code != http.StatusOK && strings.HasSuffix(w.Body.String(), "b") {
		s.t.Errorf("%s: a refusal has the body %q", target, w.Body)
	}
	return w.Code
}

func (s *site) want(status, client int, target string) {
	s.t.Helper()
	if got := s.get(client, target); got != status {
		s.t.Errorf("client %d, %s: status %d, want %d", client, target, got, status)
	}
}

func (s *site) wantSlots(want map[string]int) {
	s.t.Helper()
	got := map[string]int{}
	for _, stream := range s.slots.streamStatuses() {
		got[stream.Path] = stream.Viewers
	}
	if !maps.Equal(got, want) {
		s.t.Errorf("the slots are %v, want %v", got, want)
	}
}

const (
	poster = "/Images/Primary?type=image/jpeg&length=2"
	film   = "/films/a.mp4?type=video/mp4&length=2"
	radio  = "/radio/one?type=audio/mpeg"
)

func TestVisitorCountsOnce(t *testing.T) {
	withSite(t, []string{"-admission.max-viewers=2", "-admission.per-client=1", "-admission.per-stream=1"}, func(s *site) {
		browse := func(client int) {
			for n, target := range []string{
				poster, "/?type=text/html", "/app.js?type=text/javascript&length=2", "/api?type=application/json",
				"/a.woff2?type=application/octet-stream&length=2", "/index.php?type=text/html",
			} {
				s.want(http.StatusOK, client, fmt.Sprint("/", n, target))
			}
		}
		browse(1)
		browse(2)
		s.wantSlots(map[string]int{pagesStream: 2})
		s.want(http.StatusServiceUnavailable, 3, poster)
		s.want(http.StatusOK, 1, film)
		browse(1)
		s.want(http.StatusServiceUnavailable, 2, film)
		s.wantSlots(map[string]int{pagesStream: 1, "/films/a.mp4": 1})
		s.want(http.StatusTooManyRequests, 1, radio)
		session, err := s.admit(proxytest.NewViewer("rtsp", "/cam", 2))
		proxytest.Must(s.t, err)
		defer session.Close()
		s.wantSlots(map[string]int{"/cam": 1, "/films/a.mp4": 1})
	})
}

// Browsing does not keep the place at a stream that has ended.
func TestPagesDoNotProlongAStream(t *testing.T) {
	withSite(t, nil, func(s *site) {
		s.want(http.StatusOK, 1, film)
		for range 3 {
			advance(s.o.SessionTimeout / 2)
			s.slots.sample(time.Now())
			s.want(http.StatusOK, 1, poster)
		}
		s.wantSlots(map[string]int{pagesStream: 1})
	})
}

func TestPagesCountTowardNoUser(t *testing.T) {
	withSite(t, []string{"-admission.per-user=1"}, func(s *site) {
		s.want(http.StatusOK, 1, poster+"&user=anna")
		s.want(http.StatusOK, 2, film+"&user=anna")
		s.want(http.StatusOK, 3, poster+"&user=anna")
		s.want(http.StatusTooManyRequests, 3, film+"&user=anna")
	})
}

func TestVisitorKeepsItsPlaceIfItsStreamIsMissing(t *testing.T) {
	withSite(t, []string{"-admission.max-viewers=1"}, func(s *site) {
		s.want(http.StatusOK, 1, poster)
		s.want(http.StatusNotFound, 1, "/live/index.m3u8?missing")
		s.want(http.StatusServiceUnavailable, 2, poster)
		s.want(http.StatusOK, 1, film)
	})
}

func TestPostIsNotRefusedAfterItsEffect(t *testing.T) {
	withSite(t, []string{"-admission.per-client=1"}, func(s *site) {
		s.want(http.StatusOK, 1, film)
		s.want(http.StatusOK, 1, "/api/order?method=POST&type=application/pdf")
		s.want(http.StatusTooManyRequests, 1, radio+"&method=POST")
	})
}

func TestKickedVisitorGetsNoPagesBesideAStream(t *testing.T) {
	withSite(t, nil, func(s *site) {
		s.want(http.StatusOK, 1, poster)
		s.slots.kick(formatID(s.slots.lastID), time.Now().Add(time.Minute))
		s.want(http.StatusOK, 1, film)
		s.want(http.StatusForbidden, 1, poster)
	})
}

func TestPosterThatItsStreamOvertakesTakesNoSlot(t *testing.T) {
	withSite(t, []string{"-admission.per-client=1"}, func(s *site) {
		runWithCPU(s.t, s.Gate, 0.93)
		for s.shedder.Viewers.TryTake() {
		}
		var requests sync.WaitGroup
		requests.Go(func() { s.want(http.StatusOK, 1, film) })
		synctest.Wait()
		requests.Go(func() { s.want(http.StatusOK, 1, poster) })
		requests.Wait()
		s.wantSlots(map[string]int{"/films/a.mp4": 1})
	})
}

func TestVisitorCountsOnceInACluster(t *testing.T) {
	withRosters(t, 2, false, []string{"-admission.max-viewers=1"}, func(t *testing.T, c *rosterCluster) {
		sites := []*site{newSite(t, c.edges[0].Gate), newSite(t, c.edges[1].Gate)}
		for n, target := range []string{poster, film, poster} {
			sites[n%2].want(http.StatusOK, 1, target)
			advance(2 * time.Second)
			for _, e := range c.edges {
				if viewers := e.roster.Len(); viewers != 1 {
					t.Errorf("after %s, %s counts %d viewers", target, e.name, viewers)
				}
			}
		}
		sites[0].want(http.StatusServiceUnavailable, 2, poster)
	})
}

func TestVisitorWithTheLastPlaceIsNotRedirected(t *testing.T) {
	withRosters(t, 1, true, []string{"-admission.per-edge=1"}, func(t *testing.T, c *rosterCluster) {
		s := newSite(t, c.edges[0].Gate)
		s.want(http.StatusOK, 1, poster)
		for client, want := range map[int]bool{1: false, 2: true} {
			id := s.identify(proxytest.NewViewer("http", livePlaylist, client))
			if s.needsOtherEdge(&id) != want {
				t.Errorf("client %d needs another edge: %v", client, !want)
			}
		}
	})
}

// These have the name of a page.
func TestOtherResponsesKeepTheirLimits(t *testing.T) {
	for target, refusal := range map[string]int{
		radio: 503, "/s/get.php?type=video/mp2t": 503, "/s/a.jpg?type=video/mp2t&length=2": 503,
		"/s/a.jpg?type=image/jpeg&length=99999999": 503, "/s/cam.jpg?type=multipart/x-mixed-replace": 503,
		"/s/events?type=text/event-stream": 503, "/s/file?type=application/octet-stream&length=2": 503,
		"/s/listed.jpg?type=image/jpeg&length=2": 503, "/tv?type=text/html&pause=11s&head=G%1F": 0,
	} {
		withSite(t, []string{"-admission.per-stream=1"}, func(s *site) {
			s.streams.Add("/s/index.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXTINF:2,\nlisted.jpg\n"))
			s.want(http.StatusOK, 1, target)
			s.want(http.StatusOK, 2, poster)
			s.want(http.StatusServiceUnavailable, 2, target)
			if s.requests != 2 {
				t.Errorf("%s: the origin has had a request for a stream that is known to be full", target)
			}
			name, query, _ := strings.Cut(target, "?")
			if name != "/s/listed.jpg" {
				s.want(refusal, 3, path.Join(path.Dir(name), "other-"+path.Base(name))+"?"+query)
			}
			s.want(http.StatusOK, 2, "/s/poster.jpg?type=image/jpeg&length=2")
		})
	}
}

func TestKickCoversAStreamWithoutAnExtension(t *testing.T) {
	withSite(t, nil, func(s *site) {
		s.want(http.StatusOK, 1, radio)
		s.slots.kick(formatID(s.slots.lastID), time.Now().Add(time.Minute))
		s.want(http.StatusOK, 1, poster)
		s.want(http.StatusForbidden, 1, radio)
	})
}

func TestPagesOnTheFastPath(t *testing.T) {
	withSite(t, []string{"-admission.per-stream=1"}, func(s *site) {
		isHit := func(client int, path, mediaType string) bool {
			p := &proxy.FastRequest{Path: path, Query: mediaType, Viewer: proxytest.NewViewer("http", path, client)}
			p.Viewer.Method = http.MethodGet
			h := s.handler.(proxy.FastHandler).Hit(p)
			if h != nil {
				h.Done(0)
			}
			return h != nil
		}
		if !isHit(1, "/a/p", "image/png") || !isHit(1, "/b/p", "image/png") || !isHit(2, "/c/song", "audio/mpeg") {
			t.Error("a request is no hit")
		}
		if isHit(1, "/c/other", "audio/mpeg") {
			t.Error("a full stream has been served")
		}
		s.wantSlots(map[string]int{pagesStream: 1, "/c": 1})
	})
}

// An edge with room for few viewers serves a page whose files come at once, and still paces its stream.
func TestPagesAtOnceTakeOneTurn(t *testing.T) {
	withSite(t, nil, func(s *site) {
		runWithCPU(s.t, s.Gate, 0.93)
		for s.shedder.Viewers.TryTake() {
		}
		began := time.Now()
		var requests sync.WaitGroup
		for n := range 100 {
			requests.Go(func() { s.want(http.StatusOK, 1, fmt.Sprint("/", n, poster)) })
		}
		requests.Wait()
		if waited := time.Since(began); waited > time.Second/2 || s.slots.audience().Viewers != 0 {
			t.Errorf("waited %v; %+v", waited, s.slots.audience())
		}
		for s.shedder.Viewers.TryTake() {
		}
		began = time.Now()
		s.want(http.StatusOK, 1, film)
		if time.Since(began) == 0 {
			t.Error("the stream has not waited")
		}
	})
}

// Listeners that arrive together do not know yet that the path is a stream, and are still paced.
func TestCrowdOfAStreamWithoutAnExtensionIsPaced(t *testing.T) {
	withSite(t, nil, func(s *site) {
		runWithCPU(s.t, s.Gate, 0.9)
		for s.shedder.Viewers.TryTake() {
		}
		var listeners sync.WaitGroup
		for n := range 100 {
			listeners.Go(func() { s.get(1+n, radio) })
		}
		advance(time.Second / 2)
		if n := s.slots.audience().Viewers; n == 0 || n > 30 {
			t.Errorf("%d listeners after two samples", n)
		}
		listeners.Wait()
	})
}

func TestBegunDocumentFinishesAtALimit(t *testing.T) {
	const cut = 0
	for query, want := range map[string]int{
		"type=application/xml&size=6":               http.StatusOK,
		"type=text/html&pause=59s":                  http.StatusOK,
		"type=application/json&size=63":             http.StatusOK,
		"type=text/xml&size=6&head=%1F%8B%08":       http.StatusOK, // gzip
		"type=text/xml&size=6&head=%FF%FE<%00t%00v": http.StatusOK, // UTF-16
		"type=application/json&size=64":             cut,
		"type=text/html&pause=61s":                  cut,
		"type=text/html&size=6&head=G%1F%FF%10":     cut, // MPEG-TS
		"type=text/html&pause=11s&head=FLV%01":      cut,
		"type=text/plain&size=6":                    cut,
	} {
		withSite(t, []string{"-admission.per-client=1", "-admission.session-timeout=5m"}, func(s *site) {
			s.want(http.StatusOK, 1, film)
			s.want(want, 1, "/xmltv.php?"+query)
			s.wantSlots(map[string]int{"/films/a.mp4": 1})
			counted, recorded := s.refusals.byReason[proxy.TooMany], s.recorded.Load()
			if counted != recorded || (recorded == 1) != (want == cut) {
				t.Errorf("%s: %d refusals are counted, and %d recorded", query, counted, recorded)
			}
		})
	}
}

func TestLongDocumentTakesAStreamsSlotIfThereIsRoom(t *testing.T) {
	for query, stream := range map[string]string{"size=3": pagesStream, "size=5": "/epg", "pause=11s": "/epg"} {
		withSite(t, nil, func(s *site) {
			s.want(http.StatusOK, 1, "/epg/xmltv.php?type=application/xml&"+query)
			s.wantSlots(map[string]int{stream: 1})
		})
	}
}
