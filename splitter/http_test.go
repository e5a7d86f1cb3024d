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

// Twenty live.mp4 viewers get the same bytes from one pull. Each holds a slot until it disconnects.
func TestViewersShareOneMP4(t *testing.T) {
	t.Parallel()
	gate := &proxytest.FakeAdmitter{}
	e, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{}, gate)
	all := make([]*http.Response, 20)
	for i := range all {
		all[i] = get(t, url+clockPath+"/live.mp4")
		if got := all[i].Header.Get("Content-Type"); all[i].StatusCode != 200 ||
			!strings.HasPrefix(got, `video/mp4; codecs="avc1.`) || !strings.Contains(got, "mp4a.40.2") {
			t.Fatalf("%d, %s", all[i].StatusCode, got)
		}
	}
	if st := e.feedStatus(clockPath); st.Watching != len(all) || len(st.Viewers) != len(all) ||
		st.Viewers[0].Transport != "http" {
		t.Errorf("the status counts %d viewers and lists %d, want %d", st.Watching, len(st.Viewers), len(all))
	}
	// A later viewer may start at a later keyframe, so its bytes are searched for in the first viewer's.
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
			t.Errorf("the bytes of viewer %d differ from the first viewer's", i+1)
		}
	}
	if c := origin.Counts(); c.Pulls != 1 {
		t.Errorf("%d pulls for %d viewers, want 1", c.Pulls, len(all))
	}
	for _, res := range all {
		res.Body.Close()
	}
	proxytest.WaitFor(t, "all viewers have left", func() bool {
		return e.feedStatus(clockPath).Watching == 0 && gate.Count().Closes >= len(all)
	})
	if c := gate.Count(); c.Admits != len(all) || c.Closes != len(all) {
		t.Errorf("%d slots acquired and %d released, want %d each", c.Admits, c.Closes, len(all))
	}
}

// Over a WebSocket, the first message is the MIME type, followed by the init segment and one fragment per message.
// Cross-origin requests are refused, because browsers send cookies with them.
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
	_, res, err := websocket.Dial(t.Context(), url+clockPath+"/live.mp4",
		&websocket.DialOptions{HTTPHeader: http.Header{"Origin": {"http://elsewhere.example"}}})
	if err == nil || res == nil || res.StatusCode != http.StatusForbidden {
		t.Errorf("cross-origin WebSocket: %v, want 403", err)
	}
}

// A fullSocket is a ResponseWriter whose writes block until their deadline.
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

// An HTTP viewer that accepts no data is closed after -splitter.write-timeout, and delays no other viewer.
func TestStalledHTTPViewerIsClosed(t *testing.T) {
	t.Parallel()
	o := edgeOptions()
	o.WriteTimeout = 500 * time.Millisecond
	e, url, _ := startHTTPEdge(t, o, &fileMode{}, proxy.Open)
	other := get(t, url+clockPath+"/live.mp4")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r := httptest.NewRequest(http.MethodGet, clockPath+"/live.mp4", nil)
		e.ServeHTTP(&fullSocket{ResponseWriter: httptest.NewRecorder()},
			r.WithContext(proxy.WithViewer(t.Context(), &proxy.Viewer{Path: clockPath + "/live.mp4"})))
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

func TestPlayerPageWithUnresponsiveHTTPOrigin(t *testing.T) {
	t.Parallel()
	_, url, _ := startHTTPEdge(t, edgeOptions(), &fileMode{hangs: true}, proxy.Open)
	if res := get(t, url+clockPath+"/"); res.StatusCode != 200 {
		t.Errorf("player page: %s, want 200", res.Status)
	}
}

// At a path without a live stream, a slow HTTP origin is waited for, and gets only one request.
func TestSlowOriginPageIsServed(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{"/shop/": "the shop"}, delay: 600 * time.Millisecond}
	_, url, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
	if got := readBody(t, get(t, url+"/shop/")); got != "the shop" || next.count("/shop/") != 1 {
		t.Errorf("got %q after %d requests, want the origin's page after 1", got, next.count("/shop/"))
	}
}

// With -front.index=off, "/" goes to the next mode.
func TestIndexOff(t *testing.T) {
	t.Parallel()
	o := edgeOptions()
	o.Index = "off"
	_, url, _ := startHTTPEdge(t, o, &fileMode{}, proxy.Open)
	if res := get(t, url+"/"); res.StatusCode != 404 {
		t.Errorf("GET /: %s, want the next mode's 404", res.Status)
	}
}

// A hidingGate denies viewers access to one path.
type hidingGate struct {
	proxy.Admitter
	hidden string
}

func (g hidingGate) May(_ *proxy.Viewer, path string) bool { return path != g.hidden }

// The index lists only the streams that the viewer may watch, and causes no connection to an origin.
func TestIndexListsOnlyAuthorizedStreams(t *testing.T) {
	t.Parallel()
	_, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{}, hidingGate{proxy.Open, "/live/video"})
	get(t, url+"/live/video/")
	get(t, url+clockPath+"/")
	before := origin.Counts().Connections
	if got := readBody(t, get(t, url+"/")); !strings.Contains(got, clockPath) || strings.Contains(got, "/live/video") {
		t.Errorf("the index must omit %s and list %s:\n%.300s", "/live/video", clockPath, got)
	}
	if n := origin.Counts().Connections; n != before {
		t.Errorf("the index caused %d connections to the origin", n-before)
	}
}

// A fastPathMode is a next mode with one fixed fast path response.
type fastPathMode struct {
	fileMode
	header string
	done   bool
}

func (h *fastPathMode) Hit(*proxy.FastRequest) *proxy.FastResponse {
	return &proxy.FastResponse{Header: []byte(h.header), Done: func(int64) { h.done = true }}
}

// Fast path responses of the next mode pass through, except for a 404 at a URL that a live stream may have.
func TestFastPathOfNextMode(t *testing.T) {
	t.Parallel()
	f := func(header, path string, passes bool) {
		t.Helper()
		next := &fastPathMode{header: header}
		e, _, _ := startHTTPEdge(t, edgeOptions(), next, proxy.Open)
		if hit := e.Hit(&proxy.FastRequest{Path: path, Viewer: &proxy.Viewer{}}); (hit != nil) != passes ||
			next.done == passes {
			t.Errorf("%.12s for %s: returned: %v, released: %v", header, path, hit != nil, next.done)
		}
	}
	f("HTTP/1.1 200 OK\r\n\r\n", clockPath+"/", true)
	f("HTTP/1.1 200 OK\r\n\r\n", "/seg7.ts", true)
	f("HTTP/1.1 404 Not Found\r\n\r\n", "/seg7.m4s", true)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+".ts", false)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+"/", false)
	f("HTTP/1.1 404 Not Found\r\n\r\n", clockPath+"/live.mp4", false)
}
