package splitter_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/admission"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/front"
	"weir/proxy/server/origintest"
)

// An icecastServer streams numbered MP3 frames. Like Icecast, it starts each connection with a burst of recent frames.
type icecastServer struct {
	mu       sync.Mutex
	newest   int
	requests int
	drop     chan struct{} // closing it ends the current responses
}

const (
	frameSize   = 417
	burstFrames = 150 // sent on connect
)

func mp3Frame(n int) []byte {
	f := make([]byte, frameSize)
	copy(f, "\xff\xfb\x90\xc4")
	binary.BigEndian.PutUint32(f[100:], uint32(n))
	return f
}

func (s *icecastServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/listen.pls" {
		w.Header().Set("Content-Type", "audio/x-scpls")
		io.WriteString(w, "[playlist]\nNumberOfEntries=1\nFile1=http://"+r.Host+"/one\n") //nolint:errcheck
		return
	}
	s.mu.Lock()
	s.requests++
	cut, n := s.drop, max(0, s.newest-burstFrames)
	s.mu.Unlock()
	h := w.Header()
	h.Set("Content-Type", "audio/mpeg")
	h.Set("Icy-Name", "Radio One")
	h.Set("Icy-Genre", "Jazz")
	h.Set("Icy-Metaint", strconv.Itoa(frameSize)) // a title after each frame
	for ; ; n++ {
		s.mu.Lock()
		live := n >= s.newest
		s.newest = max(s.newest, n)
		s.mu.Unlock()
		w.Write(append(append(mp3Frame(n), 2), "StreamTitle='A quiet song';\x00\x00\x00\x00\x00"...)) //nolint:errcheck
		if !live {
			continue
		}
		http.NewResponseController(w).Flush() //nolint:errcheck // the client may have left
		select {
		case <-cut:
			return
		case <-r.Context().Done():
			return
		case <-time.After(10 * time.Millisecond): // somewhat faster than real time
		}
	}
}

func (s *icecastServer) requestCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// dropListeners ends the current responses.
func (s *icecastServer) dropListeners() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.drop)
	s.drop = make(chan struct{})
}

// An Icecast stream is pulled once. Its name and title reach ICY listeners, the status and title.txt.
func TestIcecastMetadata(t *testing.T) {
	t.Parallel()
	station := &icecastServer{drop: make(chan struct{})}
	server := httptest.NewServer(station)
	t.Cleanup(func() { station.dropListeners(); server.Close() })
	e := newUnstartedEdge(t, edgeOptions(),
		proxy.Env{Next: &fileMode{}, Upstream: newBalancer(t, "/radio/one="+server.URL+"/listen.pls"),
			Gate: &proxytest.FakeAdmitter{}, Peers: proxy.Alone})
	extendTimeouts(e.Splitter, edgeOptions())
	proxytest.Background(t, e.Splitter.Run)
	f, _ := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, e.Splitter, &proxytest.FakeAdmitter{})
	url := "http://" + f.HTTPAddr().String() + "/radio/one.mp3"

	const every = 10 * frameSize
	res, b := readStream(t, url, every+1, "Icy-MetaData", "1", "Icy-MetaInt", strconv.Itoa(every))
	if got := res.Header.Get("Icy-Name"); got != "Radio One" {
		t.Errorf("Icy-Name is %q", got)
	}
	title := make([]byte, 16*int(b[every]))
	_, err := io.ReadFull(res.Body, title)
	proxytest.Must(t, err)
	if want := "StreamTitle='A quiet song';"; string(bytes.TrimRight(title, "\x00")) != want {
		t.Errorf("title %q, want %q", title, want)
	}
	if st := e.feedStatus("/radio/one"); st.Title != "A quiet song" {
		t.Errorf("the title in the status is %q", st.Title)
	}
	if got := readBody(t, get(t, strings.TrimSuffix(url, ".mp3")+"/title.txt")); got != "A quiet song" {
		t.Errorf("title.txt is %q", got)
	}
	if n := station.requestCount(); n != 1 {
		t.Errorf("%d requests for the stream, want 1", n)
	}
}

// When an Icecast server drops the connection, listeners continue with the next frame, without a gap or a repeat.
func TestIcecastResume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		station := &icecastServer{drop: make(chan struct{})}
		listener := servePipes(t, station)
		dial := func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
			conn, err := listener.Dial()
			u := &url.URL{Scheme: "http", Host: "radio.example", Path: "/one"}
			return &proxy.Link{Conn: conn, URL: u, Origin: u.Host, Fail: func(error) {}}, err
		}
		e := startPipeEdge(t, edgeOptions(), &proxytest.Upstream{DialFunc: dial})
		body, frame := e.get(t, "/one.mp3").Body, make([]byte, frameSize)
		read := func() int {
			_, err := io.ReadFull(body, frame)
			proxytest.Must(t, err)
			return int(binary.BigEndian.Uint32(frame[100:]))
		}
		first := read()
		for want := first + 1; want < first+600; want++ {
			if got := read(); got != want || !slices.Equal(frame, mp3Frame(want)) {
				t.Fatalf("frame %d follows frame %d", got, want-1)
			}
			if want == first+200 {
				station.dropListeners()
			}
		}
		if n := station.requestCount(); n != 2 {
			t.Errorf("%d requests for the stream, want 2", n)
		}
	})
}

// A source's path may end in .mp3, as on its Icecast server. A source that is off the air is a 404.
func TestSourcePathWithExtension(t *testing.T) {
	t.Parallel()
	station := &icecastServer{drop: make(chan struct{})}
	server, off := httptest.NewServer(station), httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(func() { station.dropListeners(); server.Close(); off.Close() })
	s, err := newSplitter(edgeOptions(),
		proxy.Env{Next: &fileMode{}, Upstream: newBalancer(t, "/one.mp3="+server.URL+"/one", "/off="+off.URL+"/one"),
			Gate: &proxytest.FakeAdmitter{}, Peers: proxy.Alone, Log: proxytest.Logger(t),
			Metrics: prometheus.NewRegistry()})
	proxytest.Must(t, err)
	proxytest.Background(t, s.Run)
	f, _ := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, s, &proxytest.FakeAdmitter{})
	for path, want := range map[string]int{
		"/one.mp3": http.StatusOK, "/one.mp3.mp3": http.StatusOK, "/off.mp3": http.StatusNotFound,
	} {
		if res, _ := readStream(t, "http://"+f.HTTPAddr().String()+path, frameSize); res.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, res.Status, want)
		}
	}
}

// An edge that pulls a radio stream from a peer also gets its titles.
func TestTitleFromPeer(t *testing.T) {
	t.Parallel()
	station := &icecastServer{drop: make(chan struct{})}
	server := httptest.NewServer(station)
	t.Cleanup(func() { station.dropListeners(); server.Close() })
	up := newBalancer(t, "/radio/one="+server.URL+"/one")
	a := startPeer(t, edgeOptions(), up, proxy.Alone)
	b := startPeer(t, edgeOptions(), &peerUpstream{Upstream: up, addr: a.rtspAddr()}, remoteOwner{proxy.Alone})
	edgetest.Watch(t, b.url+"/radio/one", "tcp")
	proxytest.WaitFor(t, "the title", func() bool { return b.feedStatus("/radio/one").Title == "A quiet song" })
	if st := b.feedStatus("/radio/one"); st.Origin != "edge a" {
		t.Errorf("the origin is %s, want the peer", st.Origin)
	}
}

// startStations runs an edge behind admission control, with one station at each path and a camera at /cam.
func startStations(t *testing.T, next *fileMode, paths []string, flags ...string) (url string) {
	station := &icecastServer{drop: make(chan struct{})}
	server := httptest.NewServer(station)
	t.Cleanup(func() { station.dropListeners(); server.Close() })
	sources := []string{"/cam=" + edgetest.Origin(t, origintest.Options{}).URL() + clockPath}
	for _, path := range paths {
		sources = append(sources, path+"="+server.URL+"/one")
	}
	_, url = startGuardedEdge(t, newBalancer(t, sources...), next, flags...)
	return url
}

// A station is served at its own path, whatever that is, and under SHOUTcast's variants of it.
func TestMountPoints(t *testing.T) {
	t.Parallel()
	next := &fileMode{content: map[string]string{"/taken": "a file"}}
	url := startStations(t, next, []string{"/stream", "/;", "/a/live.ogg", "/wrong.aac", "/taken"})
	for _, path := range []string{
		"/stream", "/stream/;", "/stream/;stream.nsv", "/;", "/;stream.mp3", "/;?type=http",
		"/a/live.ogg", "/wrong.aac",
	} {
		res, b := readStream(t, url+path, frameSize)
		if h := res.Header; h.Get("Content-Type") != "audio/mpeg" || h.Get("Icy-Genre") != "Jazz" || b[0] != 0xff {
			t.Errorf("%s: %s, %v", path, res.Status, h)
		}
	}
	for path, want := range map[string]int{"/cam": 404, "/none": 404, "/none/;": 404, "/none.m3u": 404} {
		if res, _ := readStream(t, url+path, 0); res.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, res.Status, want)
		}
	}
	if _, b := readStream(t, url+"/taken", len("a file")); string(b) != "a file" {
		t.Errorf("the origin's file does not take precedence: %q", b)
	}
	if got := get(t, url+"/stream").Request.URL.Path; got != "/stream/" {
		t.Errorf("a browser ends up at %s, want the player page", got)
	}
	for _, path := range []string{"/stream", "/;", "/stream.mp3", "/status-json.xsl"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodOptions, url+path, nil)
		proxytest.Must(t, err)
		req.Header = http.Header{"Origin": {"https://radio.example"}, "Access-Control-Request-Method": {"GET"},
			"Access-Control-Request-Headers": {"icy-metadata"}}
		res, err := http.DefaultClient.Do(req)
		proxytest.Must(t, err)
		if readBody(t, res); res.Header.Get("Access-Control-Allow-Headers") != "icy-metadata" {
			t.Errorf("preflight for %s: %s, %v", path, res.Status, res.Header)
		}
	}
}

// Mount points, playlists and the status need credentials for the station, and a mount point takes its slot.
func TestMountPointsAreAdmitted(t *testing.T) {
	t.Parallel()
	keyFlag, token := signToken(t, admission.Claim{Path: "/one"})
	_, all := signToken(t, admission.Claim{Path: "/"})
	url := startStations(t, &fileMode{}, []string{"/one", "/two", "/;"}, keyFlag, "-admission.per-client=1")
	f := func(target string, want int) {
		t.Helper()
		if res, _ := readStream(t, url+target, 0); res.StatusCode != want {
			t.Errorf("%.30s: %s, want %d", target, res.Status, want)
		}
	}
	for _, path := range []string{"/two", "/two/;", "/;", "/;one", "/two.m3u", "/two/status-json.xsl"} {
		f(path+"?token="+token, http.StatusForbidden)
	}
	for _, path := range []string{"/one", "/one/;stream.mp3", "/one.mp3", "/one/status-json.xsl"} {
		f(path+"?token="+token, http.StatusOK)
	}
	f("/two?token="+all, http.StatusTooManyRequests)
	if got := readBody(t, get(t, url+"/one.m3u?token="+token)); got != url+"/one?token="+token+"\r\n" {
		t.Errorf("the playlist is %q", got)
	}
}

// With the index page off, the status does not reveal stations either.
func TestIcecastStatusWithoutIndex(t *testing.T) {
	t.Parallel()
	station := &icecastServer{drop: make(chan struct{})}
	server := httptest.NewServer(station)
	t.Cleanup(func() { station.dropListeners(); server.Close() })
	o, gate := edgeOptions(), &listingGate{}
	o.Index = "off"
	e := newUnstartedEdge(t, o, proxy.Env{
		Next: &fileMode{}, Upstream: newBalancer(t, "/a/one="+server.URL+"/one"), Gate: gate, Peers: proxy.Alone,
	})
	extendTimeouts(e.Splitter, o)
	proxytest.Background(t, e.Splitter.Run)
	f, _ := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, e.Splitter, gate)
	url := "http://" + f.HTTPAddr().String()
	readStream(t, url+"/a/one", frameSize)
	for target, want := range map[string]bool{
		"/status-json.xsl": false, "/a/status-json.xsl": false,
		"/status-json.xsl?mount=/a/one": true, "/a/one/status-json.xsl": true,
	} {
		if body := readBody(t, get(t, url+target)); strings.Contains(body, "/a/one") != want {
			t.Errorf("%s: %s", target, body)
		}
	}
}

// A listingGate admits everyone, and lists all streams but one.
type listingGate struct {
	proxytest.FakeAdmitter
	hidden string
}

func (g *listingGate) May(_ *proxy.Viewer, path string) bool { return path != g.hidden }

// status-json.xsl has Icecast's shape, and only the running stations that the viewer may hear.
func TestIcecastStatus(t *testing.T) {
	t.Parallel()
	station := &icecastServer{drop: make(chan struct{})}
	server := httptest.NewServer(station)
	t.Cleanup(func() { station.dropListeners(); server.Close() })
	var sources []string
	for _, path := range []string{"/one", "/more/two", "/secret", "/idle"} {
		sources = append(sources, path+"="+server.URL+"/one")
	}
	gate := &listingGate{hidden: "/secret"}
	e := newUnstartedEdge(t, edgeOptions(),
		proxy.Env{Next: &fileMode{}, Upstream: newBalancer(t, sources...), Gate: gate, Peers: proxy.Alone})
	extendTimeouts(e.Splitter, edgeOptions())
	proxytest.Background(t, e.Splitter.Run)
	f, _ := edgetest.Front(t, front.Options{HTTP: "127.0.0.1:0"}, e.Splitter, gate)
	url := "http://" + f.HTTPAddr().String()
	expect := func(target string, want ...string) string {
		t.Helper()
		res := get(t, url+target)
		body := readBody(t, res)
		var got []string
		for _, m := range regexp.MustCompile(`"listenurl":"`+url+`(.*?)"`).FindAllStringSubmatch(body, -1) {
			got = append(got, m[1])
		}
		if !slices.Equal(got, want) || strings.Contains(body, `"source":[`) != (len(want) > 1) ||
			!strings.HasPrefix(body, `{"icestats":`) || res.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s: got %s, want %q", target, body, want)
		}
		return body
	}
	expect("/status-json.xsl")
	for _, path := range []string{"/one", "/more/two", "/secret"} {
		readStream(t, url+path, 10*frameSize)
	}
	expect("/status-json.xsl", "/more/two", "/one")
	expect("/status-json.xsl?mount=/secret")
	expect("/more/status-json.xsl", "/more/two")
	body := expect("/status-json.xsl?mount=/one", "/one")
	for _, want := range []string{
		`"genre":"Jazz"`, `"listeners":1`, `"server_name":"Radio One"`, `"server_type":"audio/mpeg"`,
		`"title":"A quiet song"`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("%s lacks %s", body, want)
		}
	}
}
