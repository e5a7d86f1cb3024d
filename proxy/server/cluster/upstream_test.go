package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A peerFixture is an Upstream with a fake origin and one peer, named "far", that owns every key.
type peerFixture struct {
	*Upstream
	t      *testing.T
	server *httptest.Server
	conns  atomic.Int64 // connections that the peer has accepted
	isHung atomic.Bool  // the peer accepts requests, but never responds
	isDead atomic.Bool  // the peer closes the connection of each request
	delay  atomic.Int64 // of its responses to probes
	origin proxytest.Upstream
}

func newPeerFixture(t *testing.T, serve http.HandlerFunc) *peerFixture {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := newPeerFixtureOn(t, l, serve)
	r.headerTimeout, r.probeTimeout = proxytest.Timeout, proxytest.Timeout
	return r
}

// pull opens an RTSP link to the peer. It retries, because a busy machine may exceed the dial timeout.
func (r *peerFixture) pull() *proxy.Link {
	r.t.Helper()
	var err error
	for range 20 {
		var link *proxy.Link
		if link, err = r.DialRTSP(r.t.Context(), proxy.DialRequest{Path: "/cam"}); err == nil {
			return link
		}
		r.mu.Lock()
		clear(r.excluded)
		r.mu.Unlock()
	}
	r.t.Fatal(err)
	return nil
}

// newPeerFixtureOn is like newPeerFixture, but the peer uses the given listener.
func newPeerFixtureOn(t *testing.T, l net.Listener, serve http.HandlerFunc) *peerFixture {
	t.Helper()
	self := nodeConfig{name: "self", options: Options{KeyFile: keyFile(t, 'a')}}.build(t)
	r := &peerFixture{t: t}
	r.server = &httptest.Server{
		Listener: l, Config: &http.Server{Handler: r.hangable(serve), DisableGeneralOptionsHandler: true},
	}
	r.server.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			r.conns.Add(1)
		}
	}
	r.server.Start()
	self.dial = func(ctx context.Context, _ *Node, _ string) (net.Conn, error) {
		if pipes, ok := l.(*proxytest.PipeListener); ok {
			return pipes.DialContext(ctx, "tcp", "")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	}
	node := func(name string, modes ...string) Node {
		return Node{Identity: Identity{Name: name, ID: newID(name), Role: Edge, Modes: modes},
			State: Alive, Self: name == "self", contact: &contact{}}
	}
	v := &membershipView{edges: []Node{node("self"), node("far", "cache", "splitter")}}
	v.nodes = v.edges
	self.views.last.Store(v)
	r.Upstream = upstreamOf(self, &r.origin)
	t.Cleanup(func() {
		r.http.CloseIdleConnections()
		r.server.CloseClientConnections()
		r.server.Close()
		self.kill()
	})
	return r
}

// hangable wraps serve so that it responds to probes, and blocks while isHung is set.
func (r *peerFixture) hangable(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		switch {
		case r.isHung.Load():
			<-req.Context().Done()
		case r.isDead.Load():
			panic(http.ErrAbortHandler)
		case req.Method != http.MethodOptions:
			serve(w, req)
		default:
			proxy.Sleep(req.Context(), time.Duration(r.delay.Load()))
		}
	}
}

// get requests path with a sharing key, and returns the body.
func (r *peerFixture) get(path string, key string) (body string, err error) {
	r.t.Helper()
	req, _ := http.NewRequestWithContext(r.t.Context(), http.MethodGet, path, nil)
	res, err := r.Fetch(req, proxy.FetchOptions{SharedKey: key})
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return string(b), err
}

func fakeResponse(code int, body string, fields ...string) *http.Response {
	h := http.Header{}
	for i := 0; i < len(fields); i += 2 {
		h.Set(fields[i], fields[i+1])
	}
	return &http.Response{
		StatusCode: code, Header: h, Body: io.NopCloser(strings.NewReader(body)), ContentLength: int64(len(body)),
	}
}

// A peer gets the path with its original encoding. Its response is used only if it confirms that encoding.
func TestPeerRequestKeepsPathEncoding(t *testing.T) {
	t.Parallel()
	f := func(path, want string) {
		t.Helper()
		r := newPeerFixture(t, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.RawPath != "" {
				w.Header().Set("Weir-Path", req.URL.RawPath)
			}
			io.WriteString(w, "peer "+req.RequestURI) //nolint:errcheck
		})
		r.origin.RoundTripFunc = func(req *http.Request) (*http.Response, error) {
			return fakeResponse(200, "origin "+proxy.OriginalPath(req.URL)), nil
		}
		if body, err := r.get(path, "cache:/"); body != want || err != nil {
			t.Errorf("%s: %q, %v, want %q", path, body, err, want)
		}
	}
	f("/a+b.mp4?c=1&b=2", "peer /a+b.mp4?c=1&b=2")
	f("/a%2Bb.mp4?c=1&b=2", "peer /a%2Bb.mp4?c=1&b=2")
	f("/o/a%2Fb/", "peer /o/a%2Fb/")
}

func TestRequestGoesToOwner(t *testing.T) {
	t.Parallel()
	var r *peerFixture
	r = newPeerFixture(t, func(w http.ResponseWriter, req *http.Request) {
		if !r.c.VerifyPeerToken(req.Header.Get("Weir-Peer"), "/a/b c.ts") {
			t.Errorf("invalid peer token %q", req.Header.Get("Weir-Peer"))
		}
		fmt.Fprint(w, "far ", req.URL.RequestURI())
	})
	r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
	f := func(key, want string) {
		t.Helper()
		if got, err := r.get("/a/b%20c.ts?x=1", key); got != want || err != nil {
			t.Errorf("with key %q: %q, %v, want %q", key, got, err, want)
		}
	}
	f("cache:/a", "far /a/b%20c.ts?x=1")
	f("", "origin")
	f("passthrough:/a", "origin") // no edge runs this mode
	for _, method := range []string{http.MethodHead, http.MethodPost} {
		req, _ := http.NewRequestWithContext(t.Context(), method, "/a", nil)
		if res, err := r.Fetch(req, proxy.FetchOptions{SharedKey: "cache:/a"}); err != nil || res.ContentLength != 6 {
			t.Errorf("%s did not go to the origin: %v", method, err)
		}
	}
}

func TestConfirmationsStayBetweenEdges(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(proxy.SchemeHeader, "https")
		w.Header().Set(proxy.PathHeader, "/%61")
		fmt.Fprint(w, "far")
	})
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "/%61", nil)
	req.Header.Set("X-Forwarded-Proto", "https")
	res, err := r.Fetch(req, proxy.FetchOptions{SharedKey: "cache:/a"})
	proxytest.Must(t, err)
	body, _ := io.ReadAll(res.Body)
	res.Body.Close()
	if string(body) != "far" || res.Header[proxy.SchemeHeader] != nil || res.Header[proxy.PathHeader] != nil {
		t.Errorf("%q with %v", body, res.Header)
	}
}

func TestPeerRefusalFallsBackToOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := proxytest.NewPipeListener()
		code := http.StatusOK
		r := newPeerFixtureOn(t, pipes, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })
		r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
		for code = range map[int]bool{401: true, 403: true, 429: true, 500: true, 502: true, 503: true, 504: true} {
			if got, err := r.get("/a", "cache:/a"); got != "origin" || err != nil {
				t.Errorf("after %d of the peer: %q, %v", code, got, err)
			}
		}
		code = http.StatusNotFound
		if got, _ := r.get("/a", "cache:/a"); got != "" {
			t.Errorf("a peer's 404 must be passed on, got %q", got)
		}
		if n := r.conns.Load(); n != 1 {
			t.Errorf("%d connections: refusals must not exclude a peer", n)
		}
	})
}

func TestDeadPeerIsExcluded(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, nil)
	r.isDead.Store(true)
	r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
	for range 3 {
		if got, err := r.get("/a", "cache:/a"); got != "origin" || err != nil {
			t.Fatalf("%q, %v", got, err)
		}
		r.mu.Lock()
		for id := range r.excluded { // the test may outlast exclusionTTL
			r.excluded[id] = r.excluded[id].Add(10 * proxytest.Timeout)
		}
		r.mu.Unlock()
	}
	if n := r.conns.Load(); n > 2 { // the request and the probe
		t.Errorf("an excluded peer got requests, %d connections", n)
	}
	if s := r.status(); len(s.Excluded) != 1 || s.Excluded[0] != "far" || s.Fallbacks != 1 {
		t.Errorf("sharing = %+v", s)
	}
	r.mu.Lock()
	for id := range r.excluded {
		r.excluded[id] = time.Now()
	}
	r.mu.Unlock()
	before := r.conns.Load()
	r.get("/a", "cache:/a") //nolint:errcheck // only the connection matters
	if r.conns.Load() == before {
		t.Error("the exclusion never ended")
	}
}

// A slow response falls back to the origin, but does not count against the peer.
func TestSlowResponseDoesNotExcludePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := proxytest.NewPipeListener()
		r := newPeerFixtureOn(t, pipes, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/slow" {
				<-req.Context().Done()
				return
			}
			fmt.Fprint(w, "far")
		})
		r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
		for _, path := range []string{"/slow", "/fast"} {
			want := map[string]string{"/slow": "origin", "/fast": "far"}[path]
			if got, err := r.get(path, "cache:"+path); got != want || err != nil {
				t.Errorf("%s: %q, %v, want %q", path, got, err, want)
			}
		}
		if s := r.status(); len(s.Excluded) != 0 {
			t.Errorf("excluded: %v", s.Excluded)
		}
	})
}

// A draining peer is expected to stop, so its exclusion is no warning.
func TestDrainingPeerIsExcludedWithoutWarning(t *testing.T) {
	for state, want := range map[State]int{Alive: 1, Draining: 0} {
		core, logs := observer.New(zap.WarnLevel)
		u := &Upstream{c: &Cluster{log: zap.New(core)}, excluded: map[ID]time.Time{}}
		dialed := Node{Identity: Identity{Name: "far", ID: newID("far")}, State: Alive}
		u.c.views.last.Store(&membershipView{nodes: []Node{{Identity: dialed.Identity, State: state}}})
		u.exclude(&dialed, io.EOF)
		if logs.Len() != want || len(u.excluded) != 1 {
			t.Errorf("%s: %d warnings and %d exclusions, want %d and 1", state, logs.Len(), len(u.excluded), want)
		}
	}
}

// Open links to a draining peer are signaled to reconnect. Closed ones are not.
func TestLinksMigrateFromDrainingPeer(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	link := r.pull()
	defer link.Close()
	gone := r.pull()
	r.migrateLinks()
	for l := range r.links {
		if l.leaveTimer != nil {
			t.Fatal("a link to a healthy edge is migrating")
		}
	}
	gone.Close()
	was := r.c.currentView()
	now := &membershipView{nodes: slices.Clone(was.nodes), edges: was.edges}
	now.nodes[1].State = Draining
	r.c.views.last.Store(now)
	r.migrateLinks()
	select {
	case <-link.Leave:
	case <-time.After(proxytest.Timeout):
		t.Fatal("the link was not signaled")
	}
	select {
	case <-gone.Leave:
		t.Error("a closed link was signaled")
	default:
	}
	link.Close()
	if len(r.links) != 0 {
		t.Errorf("%d links are kept", len(r.links))
	}
}

// If a peer fails in the middle of a body, the origin takes over, provided that it has the same file.
func TestBodyResumesAtOrigin(t *testing.T) {
	t.Parallel()
	file := make([]byte, 300_000)
	rand.Read(file) //nolint:errcheck // never fails
	etag := `"v1"`
	ranged := ""
	r := newPeerFixture(t, func(w http.ResponseWriter, req *http.Request) {
		from := 0
		w.Header().Set("Etag", etag)
		if v := req.Header.Get("Range"); v != "" {
			fmt.Sscanf(v, "bytes=%d-", &from) //nolint:errcheck // the test controls the input
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, len(file)-1, len(file)))
			w.Header().Set("Content-Length", strconv.Itoa(len(file)-from))
			w.WriteHeader(http.StatusPartialContent)
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(file)-from))
		w.Write(file[from : from+100_000]) //nolint:errcheck // the response is aborted anyway
		panic(http.ErrAbortHandler)
	})
	r.origin.RoundTripFunc = func(req *http.Request) (*http.Response, error) {
		ranged = req.Header.Get("Range") + " " + req.Header.Get("If-Range")
		var from, to int
		fmt.Sscanf(ranged, "bytes=%d-%d", &from, &to) //nolint:errcheck // the test controls the input
		if to == 0 {                                  // an open-ended range
			to = len(file) - 1
		}
		return fakeResponse(206, string(file[from:to+1]), "Content-Range",
			fmt.Sprintf("bytes %d-%d/%d", from, to, len(file)), "Etag", `"v1"`), nil
	}
	f := func(rangeOf, tag string, want []byte, complete bool) {
		t.Helper()
		r.excluded, etag, ranged = map[ID]time.Time{}, tag, ""
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "/a", nil)
		if rangeOf != "" {
			req.Header.Set("Range", rangeOf)
		}
		res, err := r.Fetch(req, proxy.FetchOptions{SharedKey: "cache:/a"})
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		got, err := io.ReadAll(res.Body)
		if complete != (err == nil) || !bytes.HasPrefix(want, got) || complete && len(got) != len(want) {
			t.Errorf("range %q, tag %s: %d bytes of %d, %v; the origin got %q", rangeOf, tag, len(got),
				len(want), err, ranged)
		}
	}
	f("", `"v1"`, file, true)
	f("bytes=50000-", `"v1"`, file[50000:], true)
	f("", `"v2"`, file, false)   // the origin's file has changed
	f("", `W/"v1"`, file, false) // a weak ETag does not guarantee the same bytes
	f("", "", file, false)
}

func TestPullGoesToOwner(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	errOrigin := errors.New("the origin")
	r.origin.DialFunc = func(context.Context, proxy.DialRequest) (*proxy.Link, error) { return nil, errOrigin }
	link := r.pull()
	link.Close()
	fallbacks := r.status().Fallbacks
	if !r.c.VerifyPeerToken(link.Mark, "/cam") || link.URL.Path != "/cam" || link.Origin != "edge far" ||
		link.TLS != nil {
		t.Errorf("link = %+v", link)
	}
	direct := func(w proxy.DialRequest) {
		t.Helper()
		if _, err := r.DialRTSP(t.Context(), w); !errors.Is(err, errOrigin) {
			t.Errorf("%+v: %v", w, err)
		}
	}
	direct(proxy.DialRequest{Path: "/cam", Direct: true})
	direct(proxy.DialRequest{Path: "/cam", Origin: "10.0.0.1:554"})
	r.isDead.Store(true)
	link.Fail(errors.New("went silent"))
	direct(proxy.DialRequest{Path: "/cam"})
	r.excluded = map[ID]time.Time{}
	r.server.Close()
	direct(proxy.DialRequest{Path: "/cam"})
	if r.status().Fallbacks != fallbacks+1 {
		t.Errorf("sharing = %+v", r.status())
	}
}

// Edges that lose the same owner agree on the next one.
func TestNextOwner(t *testing.T) {
	edges := []Node{}
	for i := range 5 {
		name := fmt.Sprint("edge", i)
		edges = append(edges, Node{
			Identity: Identity{Name: name, ID: newID(name), Role: Edge, Modes: []string{"splitter"}}, State: Alive,
		})
	}
	first := selectOwner(edges, "splitter", "splitter:/cam", skipNone)
	lost := func(n *Node) bool { return n.ID == first.ID }
	next := selectOwner(edges, "splitter", "splitter:/cam", lost)
	if next == nil || next.ID == first.ID {
		t.Fatalf("next owner = %v", next)
	}
	for i := range edges { // from each edge's own view
		edges[i].Self = true
		if again := selectOwner(edges, "splitter", "splitter:/cam", lost); again.ID != next.ID {
			t.Errorf("%s thinks it is %s, others %s", edges[i].Name, again.Name, next.Name)
		}
		edges[i].Self = false
	}
}

func TestSharingDisabled(t *testing.T) {
	var origin proxytest.Upstream
	f := func(what string, o Options) {
		t.Helper()
		p := nodeConfig{name: "a", options: o}.build(t)
		defer p.kill()
		p.opt.Share = o.Share
		if upstreamOf(p, &origin) != nil {
			t.Errorf("%s: the edge has an Upstream through its peers", what)
		}
	}
	f("without keys", Options{})
	f("off", Options{Share: "off", KeyFile: keyFile(t, 'a')})
}

func TestLocalFilesAreNotFetchedFromPeers(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "far") })
	r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "local"), nil }
	r.isLocal = func(path string) bool { return strings.HasPrefix(path, "/vod/") }
	for path, want := range map[string]string{"/vod/a/index.m3u8": "local", "/hls/index.m3u8": "far"} {
		if got, err := r.get(path, "cache:/a"); got != want {
			t.Errorf("%s: %q, %v, want %q", path, got, err, want)
		}
	}
}

// upstreamOf returns the Upstream of a node whose origins have no health checks and no local folders.
func upstreamOf(n *testNode, next proxy.Upstream) *Upstream {
	return n.Upstream(next, proxy.NoOrigins{}, proxy.NoOrigins{}.IsLocal)
}
