package splitter_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Twenty who watch in browsers get the same bytes, and cost the origin one pull. Each is a viewer with a place of
// its own, and who has left is none any more.
func TestViewersShareOneMP4(t *testing.T) {
	t.Parallel()
	gate := &proxytest.Gate{}
	e, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{}, gate)
	all := make([]*http.Response, 20)
	for i := range all {
		all[i] = get(t, url+clockPath+"/live.mp4")
		if got := all[i].Header.Get("Content-Type"); all[i].StatusCode != 200 || !strings.HasPrefix(got, `video/mp4; codecs="avc1.`) || !strings.Contains(got, "mp4a.40.2") {
			t.Fatalf("%d, %s", all[i].StatusCode, got)
		}
	}
	if st := e.feedStatus(clockPath); st.Watching != len(all) || len(st.Viewers) != len(all) || st.Viewers[0].Transport != "http" {
		t.Errorf("status counts %d viewers and shows %d, want %d", st.Watching, len(st.Viewers), len(all))
	}
	// Whoever came later may have begun at a later key frame: what the first one gets has all of it.
	var first []byte
	firstViewerHas := func(some []byte) bool {
		for more := make([]byte, 20_000); len(first) < 1000*len(more); first = append(first, more...) {
			if bytes.Contains(first, some) {
				return true
			}
			_, err := io.ReadFull(all[0].Body, more)
			proxytest.Must(t, err)
		}
		return false
	}
	for i, res := range all[1:] {
		some := make([]byte, 20_000)
		_, err := io.ReadFull(res.Body, some)
		proxytest.Must(t, err)
		if at := bytes.Index(some, []byte("moof")) - 4; !firstViewerHas(some[at:]) {
			t.Errorf("viewer %d gets other bytes than the first one", i+1)
		}
	}
	if c := origin.Counts(); c.Pulls != 1 {
		t.Errorf("%d pulls for %d viewers, want 1", c.Pulls, len(all))
	}
	for _, res := range all {
		res.Body.Close()
	}
	proxytest.WaitFor(t, "all have left", func() bool { return e.feedStatus(clockPath).Watching == 0 && gate.Count().Closes >= len(all) })
	if c := gate.Count(); c.Admits != len(all) || c.Closes != len(all) {
		t.Errorf("%d places taken, %d given back, want %d of each", c.Admits, c.Closes, len(all))
	}
}

// Pages get the same as messages of a WebSocket: the type, and then a piece each. Pages of other hosts get nothing, for
// cookies come with what they ask.
func TestMP4OverWebSocket(t *testing.T) {
	t.Parallel()
	e, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	conn, _, err := websocket.Dial(t.Context(), url+clockPath+"/live.mp4", nil)
	proxytest.Must(t, err)
	conn.SetReadLimit(1 << 20)
	for i, want := range []string{"video/mp4; codecs=", "ftyp", "moof", "moof"} {
		if _, b, err := conn.Read(t.Context()); err != nil || !bytes.Contains(b[:min(len(b), 20)], []byte(want)) {
			t.Errorf("message %d: %.40q, %v, want %q", i, b, err, want)
		}
	}
	conn.CloseNow()
	proxytest.WaitFor(t, "the viewer has left", func() bool { return e.feedStatus(clockPath).Watching == 0 })
	_, res, err := websocket.Dial(t.Context(), url+clockPath+"/live.mp4", &websocket.DialOptions{HTTPHeader: http.Header{"Origin": {"http://elsewhere.example"}}})
	if err == nil || res == nil || res.StatusCode != http.StatusForbidden {
		t.Errorf("a page of another host: %v", err)
	}
}

// A full socket takes the header, and no more.
type fullSocket struct {
	http.ResponseWriter
	until time.Time
}

func (s *fullSocket) SetWriteDeadline(t time.Time) error { s.until = t; return nil }
func (s *fullSocket) Flush()                             {}
func (s *fullSocket) Write([]byte) (int, error) {
	<-time.After(time.Until(s.until))
	return 0, os.ErrDeadlineExceeded
}

// Somebody who takes nothing is let go after the lag, and holds up nobody.
func TestStalledHTTPViewerIsClosed(t *testing.T) {
	t.Parallel()
	o := edgeOptions()
	o.Lag = 500 * time.Millisecond
	e, url, _ := startHTTPEdge(t, o, &fileMode{}, proxy.Open)
	other := get(t, url+clockPath+"/live.mp4")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r := httptest.NewRequest(http.MethodGet, clockPath+"/live.mp4", nil)
		e.ServeHTTP(&fullSocket{ResponseWriter: httptest.NewRecorder()}, r.WithContext(proxy.WithViewer(t.Context(), &proxy.Viewer{Path: clockPath + "/live.mp4"})))
	}()
	some := make([]byte, 100_000)
	if _, err := io.ReadFull(other.Body, some); err != nil {
		t.Errorf("the other viewer: %v", err)
	}
	<-ended
	if n := e.feedStatus(clockPath).Watching; n != 1 {
		t.Errorf("%d viewers are left, want 1", n)
	}
}

// A path of a live stream is a page for browsers, and nothing for others.
func TestPlayerPage(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{"/live/video/": "the origin's page", "/live/radio/live.mp4": "the origin's MP4"}}
	_, url, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
	f := func(path, want string, status int) {
		t.Helper()
		res := get(t, url+path)
		if got := readBody(t, res); res.StatusCode != status || !strings.Contains(got, want) {
			t.Errorf("GET %s: %d, %.300s\nwant %d with %q", path, res.StatusCode, got, status, want)
		}
	}
	get(t, url+clockPath+"/live.mp4") // a stream that nobody watches would end meanwhile on a slow machine
	f(clockPath+"/", "<video", 200)
	f(clockPath+"/?embed", "<video", 200)
	f("/live/video/", "the origin's page", 200) // what an HTTP origin has comes first
	f("/live/radio/live.mp4", "the origin's MP4", 200)
	f("/none/", "the origin has no such file", 404)
	f("/none/live.mp4", "the origin has no such file", 404)
	f(clockPath, "<video", 200) // a forgotten slash
	f("/", `<a href="./live/clock/">/live/clock</a>`, 200)
	for range 3 {
		f(clockPath+"/", "<video", 200)
	}
	res, err := http.Get(url + clockPath + "/") // a tool takes anything
	proxytest.Must(t, err)
	defer res.Body.Close()
	if res.StatusCode != 200 {
		t.Errorf("GET %s/ by a tool: %s, want the page", clockPath, res.Status)
	}
	if n := next.count(clockPath + "/"); n != 1 {
		t.Errorf("the HTTP origin was asked %d times for a page that it does not have, want 1", n)
	}
}

// An HTTP origin that does not answer is not waited for.
func TestPlayerPageWithUnresponsiveHTTPOrigin(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{hangs: true}, proxy.Open)
	if res := get(t, url+clockPath+"/"); res.StatusCode != 200 {
		t.Errorf("the page: %s", res.Status)
	}
}

// A page of an HTTP origin that takes its time is waited for where there is no feed, and asked for once.
func TestSlowOriginPageIsServed(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{"/shop/": "the shop"}, delay: 600 * time.Millisecond}
	_, url, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
	if got := readBody(t, get(t, url+"/shop/")); got != "the shop" || next.count("/shop/") != 1 {
		t.Errorf("%q after %d requests, want the shop after 1", got, next.count("/shop/"))
	}
}

// With -front.index off the edge lists nothing.
func TestIndexOff(t *testing.T) {
	t.Parallel()
	o := edgeOptions()
	o.Index = "off"
	_, url, _ := startHTTPEdge(t, o, &fileMode{}, proxy.Open)
	if res := get(t, url+"/"); res.StatusCode != 404 {
		t.Errorf("GET /: %s, want the next rung's 404", res.Status)
	}
}

// A choosy gate keeps a stream from viewers.
type hidingGate struct {
	proxy.Admitter
	hidden string
}

func (g hidingGate) May(_ *proxy.Viewer, path string) bool { return path != g.hidden }

// The list of streams has those only that the viewer may see, and costs no camera a question.
func TestIndexListsOnlyAuthorizedStreams(t *testing.T) {
	t.Parallel()
	_, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{}, hidingGate{proxy.Open, "/live/video"})
	get(t, url+"/live/video/")
	get(t, url+clockPath+"/")
	before := origin.Counts().Connections
	if got := readBody(t, get(t, url+"/")); !strings.Contains(got, clockPath) || strings.Contains(got, "/live/video") {
		t.Errorf("the list has %s, or lacks %s:\n%.300s", "/live/video", clockPath, got)
	}
	if n := origin.Counts().Connections; n != before {
		t.Errorf("the list made %d connections to the origin", n-before)
	}
}

// A hits has one answer at hand.
type fastPathMode struct {
	fileMode
	header string
	done   bool
}

func (h *fastPathMode) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte(h.header), Done: func(int64) { h.done = true }}
}

// Quick hits of the next rung pass, but for a 404 of what may be a feed's.
func TestFastPathOfNextMode(t *testing.T) {
	t.Parallel()
	f := func(header, path string, passes bool) {
		t.Helper()
		next := &fastPathMode{header: header}
		e, _, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
		if hit := e.Hit(&proxy.FastRequest{Path: path, Viewer: &proxy.Viewer{}}); (hit != nil) != passes || next.done == passes {
			t.Errorf("%.12s for %s: passes: %v, given back: %v", header, path, hit != nil, next.done)
		}
	}
	f("HTTP/1.1 200 OK\r\n\r\n", clockPath+"/", true)
	f("HTTP/1.1 200 OK\r\n\r\n", "/seg7.ts", true)
	f("HTTP/1.1 404 Not Found\r\n\r\n", "/seg7.m4s", true)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+".ts", false)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+"/", false)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+"/live.mp4", false)
}
