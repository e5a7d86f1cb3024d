package splitter_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/front"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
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
	s, err := splitter.New(edgeOptions(),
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
