// Package searchtest tests the search through the real modes. Beside the internal tests of package search, these tests
// would make go test compile every mode a second time.
package searchtest

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/cache"
	"weir/passthrough"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/httprule"
	"weir/splitter"
)

// roundTrip is the time that a connection to a server takes, and each of its responses.
const roundTrip = 20 * time.Millisecond

// A refusal is how a full server says so: the RTSP method that fails, and the status for RTSP and HTTP.
type refusal struct {
	method     string
	rtsp, http int
}

var refusals = []refusal{
	{"DESCRIBE", 453, 503}, {"DESCRIBE", 503, 429}, {"SETUP", 453, 503}, {"SETUP", 400, 509}, {"PLAY", 453, 503},
}

// A server is an in-memory origin of RTSP and HLS. A stream /s has the playlist /s/index.m3u8.
type server struct {
	name       string
	refusal    refusal
	missing    int    // the status of DESCRIBE for a stream that it lacks
	login      string // the Authorization that it requires, if any
	query      string // the query that DESCRIBE needs, if any
	isDigest   bool   // its login is a Digest whose nonce is its name
	moreTracks string // of its SDP
	isSlow     bool   // it never responds
	handler    http.HandlerFunc

	mu       sync.Mutex
	streams  map[string]bool
	limit    int // of RTSP sessions; HTTP requests are refused at the limit, too
	isDown   bool
	conns    map[net.Conn]string // the stream of each connection's session, or ""
	requests int                 // other than health checks and keep-alives
}

func newServers(n int) (all []*server) {
	for i := range n {
		all = append(all, &server{
			name: fmt.Sprint("o", i), refusal: refusals[0], missing: 404, limit: 1 << 20,
			streams: map[string]bool{}, conns: map[net.Conn]string{},
		})
	}
	return all
}

// setStream starts or ends a stream. Its end closes its sessions.
func (s *server) setStream(name string, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams[name] = on
	for c, stream := range s.conns {
		if stream == name && !on {
			c.Close()
			delete(s.conns, c)
		}
	}
}

// setDown stops or starts the server. It starts without streams.
func (s *server) setDown(isDown bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isDown = isDown
	for c := range s.conns {
		c.Close()
	}
	clear(s.conns)
	clear(s.streams)
}

func (s *server) isFull() bool {
	sessions := 0
	for _, stream := range s.conns {
		if stream != "" {
			sessions++
		}
	}
	return sessions >= s.limit
}

func (s *server) canServe(stream string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams[stream] && !s.isFull()
}

// takeRequests returns the number of requests since the last call.
func (s *server) takeRequests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.requests
	s.requests = 0
	return n
}

func (s *server) accept(wg *sync.WaitGroup, serve func(net.Conn)) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isDown {
		return nil, syscall.ECONNREFUSED
	}
	pipe, far := net.Pipe()
	near := &orderedPipe{pipe, make(chan struct{}, 1)}
	s.conns[far] = ""
	wg.Go(func() {
		if s.isSlow {
			io.Copy(io.Discard, far) //nolint:errcheck // until the edge gives up
		} else {
			serve(far)
		}
		far.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, far)
	})
	return near, nil
}

// statusFor returns the status of an RTSP request, and starts the session of a SETUP.
func (s *server) statusFor(c net.Conn, req *wire.Request, stream string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.Method != "DESCRIBE" && req.Method != "SETUP" && req.Method != "PLAY" {
		return 200
	}
	s.requests++
	switch {
	case req.Header.Get("Authorization") != s.login:
		return 401
	case req.Method == "DESCRIBE" && !strings.HasSuffix(req.URL, s.query):
		return 403
	case !s.streams[stream]:
		return s.missing
	case s.isFull() && s.refusal.method == req.Method:
		return s.refusal.rtsp
	}
	if _, isOpen := s.conns[c]; isOpen && req.Method == "PLAY" {
		s.conns[c] = stream
	}
	return 200
}

const audioSDP = "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\nm=audio 0 RTP/AVP 0\r\na=control:trackID=0\r\n"

func (s *server) serveRTSP(c net.Conn) {
	var media sync.WaitGroup
	defer media.Wait()
	defer c.Close()
	for in := wire.NewReader(bufio.NewReader(c)); ; {
		m, err := in.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		time.Sleep(roundTrip)
		stream, _, _ := proxy.RequestTarget(req)
		res := &wire.Response{Code: s.statusFor(c, req, stream), Phrase: "Phrase"}
		res.Header.Add("CSeq", req.Header.Get("CSeq"))
		switch {
		case res.Code == 401 && s.isDigest:
			res.Header.Add("WWW-Authenticate", s.login)
		case res.Code == 401:
			res.Header.Add("WWW-Authenticate", `Basic realm="`+s.name+`"`)
		case res.Code != 200:
		case req.Method == "DESCRIBE":
			res.Header.Add("Content-Type", "application/sdp")
			res.Body = []byte(audioSDP + s.moreTracks)
		case req.Method == "SETUP":
			res.Header.Add("Session", "12345678")
			res.Header.Add("Transport", req.Header.Get("Transport"))
		}
		c.Write(res.Append(nil)) //nolint:errcheck // the next read fails
		if res.Code == 400 {     // as MediaMTX does
			return
		}
		if res.Code == 200 && req.Method == "PLAY" {
			media.Go(func() { sendAudio(c) })
		}
	}
}

// sendAudio sends five packets a second until c is closed.
func sendAudio(c net.Conn) {
	for n := uint32(0); ; n++ {
		ts := n * 1600
		frame := []byte{
			'$', 0, 0, 13, 0x80, 0, byte(n >> 8), byte(n),
			byte(ts >> 24), byte(ts >> 16), byte(ts >> 8), byte(ts), 0, 0, 0, 1, 0,
		}
		if _, err := c.Write(frame); err != nil {
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func (s *server) serveHTTP(c net.Conn) {
	for in := bufio.NewReader(c); ; {
		req, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		body, _ := io.ReadAll(req.Body)
		req.Body = io.NopCloser(strings.NewReader(string(body)))
		time.Sleep(roundTrip)
		s.mu.Lock()
		s.requests++
		s.mu.Unlock()
		w := httptest.NewRecorder()
		if s.handler != nil {
			s.handler(w, req)
		} else {
			s.serveHLS(w, req)
		}
		res := w.Result()
		res.ContentLength, res.Request = int64(w.Body.Len()), req
		if req.Method == http.MethodHead {
			res.ContentLength, _ = strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64)
		}
		if res.Header.Get("Icy-Name") != "" { // a stream, which lasts until the edge disconnects
			res.ContentLength, res.Body = -1, io.NopCloser(silence{})
		}
		res.Write(c) //nolint:errcheck // the next read fails
	}
}

// silence is an endless body of 100 bytes a second.
type silence struct{}

func (silence) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return copy(p, make([]byte, 100)), nil
}

func (s *server) serveHLS(w http.ResponseWriter, req *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case req.Header.Get("Authorization") != s.login:
		w.Header().Set("WWW-Authenticate", `Basic realm="`+s.name+`"`)
		w.WriteHeader(401)
	case !s.streams[strings.TrimSuffix(req.URL.Path, "/index.m3u8")]:
		w.WriteHeader(404)
	case s.isFull():
		w.WriteHeader(s.refusal.http)
	default:
		fmt.Fprint(w, livePlaylist("seg", time.Now().Unix()))
	}
}

// livePlaylist returns a playlist of one-second segments that ends with the given number.
func livePlaylist(name string, last int64) string {
	const format = "#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXTINF:1,\n%s-%[1]d.ts\n"
	return fmt.Sprintf(format, last, name)
}

// A mode is a way in which a viewer reaches an origin.
type mode string

const (
	pulled  mode = "pulled"
	relayed mode = "relayed"
	filled  mode = "filled"
	proxied mode = "proxied"
)

var modes = []mode{pulled, relayed, filled, proxied}

// An edge is the real balancer and the real modes in front of in-memory servers.
type edge struct {
	*origin.Balancer
	t        *testing.T
	servers  map[string]*server
	handlers map[mode]proxy.Handler
	builders map[mode]builtin.Builder
	env      proxy.Env
	gateAPI  http.Handler // see startWithGate
	viewers  atomic.Uint32
	work     sync.WaitGroup
}

// startEdge must be called in a synctest bubble. options has the #options of some servers.
func startEdge(t *testing.T, servers []*server, options map[*server]string, args ...string) *edge {
	e := newEdge(t, servers, options, args...)
	e.start()
	return e
}

// newEdge is startEdge for a caller that changes the edge before its start.
func newEdge(t *testing.T, servers []*server, options map[*server]string, args ...string) *edge {
	e := &edge{t: t, servers: map[string]*server{}, handlers: map[mode]proxy.Handler{}}
	t.Cleanup(func() {
		for _, s := range e.servers {
			s.setDown(true)
		}
		e.work.Wait()
	})
	args = append(args, "-splitter.udp=", "-passthrough.udp=", "-passthrough.flush-interval=0", "-origin.dns-interval=0",
		"-cache.memory=16MiB")
	for i, s := range servers {
		host := fmt.Sprint("192.0.2.", i+1)
		e.servers[host] = s
		args = append(args, "-origin", "rtsp://"+host+options[s], "-origin", "http://"+host+options[s])
	}
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	origins := origin.Flags(fs)
	httprule.Flags(fs)
	newSplitter := splitter.Flags(fs)
	e.builders = map[mode]builtin.Builder{
		relayed: passthrough.Flags(fs), filled: cache.Flags(fs),
		pulled: func(env builtin.Env) (proxy.Mode, error) { return newSplitter(env, nil) },
	}
	proxytest.Must(t, fs.Parse(args))
	e.Balancer = origin.NewBalancer(*origins, prometheus.NewRegistry(), zap.NewNop())
	e.Dial = e.dial
	e.env = proxy.Env{
		Next: proxy.Refuse, Upstream: e, Gate: proxy.Open, Peers: proxy.Alone, Log: zap.NewNop(),
		Metrics: prometheus.NewRegistry(),
	}
	return e
}

func (e *edge) start() {
	proxytest.Background(e.t, e.Run)
	for _, name := range []mode{relayed, filled, pulled} {
		m, err := e.builders[name](builtin.Env{Env: e.env, Origins: e, Catalog: e, Uplink: e.Uplink()})
		proxytest.Must(e.t, err)
		proxytest.Background(e.t, m.Run)
		e.handlers[name], e.env.Next = m, m
	}
	e.handlers[proxied] = e.handlers[relayed]
}

func (e *edge) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	if !proxy.Sleep(ctx, roundTrip) {
		return nil, ctx.Err()
	}
	host, port, _ := net.SplitHostPort(addr)
	s, serve := e.servers[host], (*server).serveRTSP
	if port == "80" {
		serve = (*server).serveHTTP
	}
	c, err := s.accept(&e.work, func(c net.Conn) { serve(s, c) })
	if dialed, ok := ctx.Value(dialedKey{}).(*sync.Map); ok && err == nil {
		dialed.Store(addr, c)
	}
	return c, err
}

type dialedKey struct{}

// DialRTSP puts the pipe into the balancer's link, which itself holds only TCP sockets.
func (e *edge) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	dialed := new(sync.Map)
	link, err := e.Balancer.DialRTSP(context.WithValue(ctx, dialedKey{}, dialed), w)
	if err == nil {
		c, _ := dialed.Load(link.Origin)
		link.Conn = linkConn{c.(net.Conn), link.Conn}
	}
	return link, err
}

type linkConn struct {
	net.Conn
	counted io.Closer
}

func (c linkConn) Close() error {
	c.counted.Close()
	return c.Conn.Close()
}

// A viewer is the outcome of a player's start.
type viewer struct {
	status    int // of the request that failed, or 200; 0 if the connection was closed
	challenge string
	wait      time.Duration
	leave     func()
}

// play starts a viewer of a stream, which may have a query. header has alternating names and values.
func (e *edge) play(m mode, stream string, header ...string) (v viewer) {
	began := time.Now()
	if m == pulled || m == relayed {
		v = e.playRTSP(m, stream, header)
	} else {
		w := e.request(m, "GET", stream+"/index.m3u8", "", header...)
		v = viewer{status: w.Code, challenge: w.Header().Get("WWW-Authenticate"), leave: func() {}}
	}
	v.wait = time.Since(began)
	return v
}

var viewerAddr = netip.MustParseAddrPort("198.51.100.1:50000")

// httpViewerStay is how long a viewer reads an endless response.
const httpViewerStay = 5 * time.Minute

func (e *edge) request(m mode, method, target, body string, header ...string) *httptest.ResponseRecorder {
	w, req := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
	if body == "" {
		req.Body = http.NoBody
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	e.serve(m, w, req, &proxy.Viewer{Addr: viewerAddr, Protocol: "http", Path: req.URL.Path})
	return w
}

// serve passes a request to a mode. An aborted response stays incomplete.
func (e *edge) serve(m mode, w http.ResponseWriter, req *http.Request, v *proxy.Viewer) {
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint
			panic(p)
		}
	}()
	ctx, cancel := context.WithTimeout(proxy.WithViewer(context.Background(), v), httpViewerStay)
	defer cancel()
	e.handlers[m].ServeHTTP(w, req.WithContext(ctx))
}

const overTCP = "RTP/AVP/TCP;interleaved=0-1"

func (e *edge) playRTSP(m mode, stream string, header []string) viewer {
	near, far := net.Pipe()
	u, _ := url.Parse(stream)
	request := func(method, path string, more ...string) *wire.Request {
		req := &wire.Request{Method: method, URL: "rtsp://edge" + path}
		for all := append(append(more, "CSeq", "1"), header...); len(all) > 0; all = all[2:] {
			req.Header.Add(all[0], all[1])
		}
		return req
	}
	n := e.viewers.Add(1) // one client may open only a few pulls at once
	addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 50000)
	who := &proxy.Viewer{Addr: addr, Protocol: "rtsp", Path: u.Path, Query: u.RawQuery}
	proxytest.Go(e.t, func(ctx context.Context) {
		e.handlers[m].ServeRTSP(ctx, proxy.NewRTSPConn(viewerConn{far}, request("DESCRIBE", stream), who, nil, nil))
	})
	v, session := viewer{leave: func() { near.Close() }}, []string(nil)
	p := player{conn: near, in: wire.NewReader(bufio.NewReader(near))}
	for _, next := range []func() *wire.Request{
		func() *wire.Request { return request("DESCRIBE", stream) },
		func() *wire.Request {
			return request("SETUP", u.Path+"/trackID=0", "Transport", overTCP)
		},
		func() *wire.Request { return request("PLAY", u.Path, session...) },
	} {
		res := p.do(next())
		v.status, v.challenge = res.Code, res.Header.Get("WWW-Authenticate")
		if v.status != 200 {
			v.leave()
			return v
		}
		id, _, _ := strings.Cut(res.Header.Get("Session"), ";")
		session = []string{"Session", id}
	}
	e.work.Go(func() { io.Copy(io.Discard, near) }) //nolint:errcheck // until either side leaves
	return v
}

// A player sends RTSP requests, and answers a Digest challenge by repeating it.
type player struct {
	conn  net.Conn
	in    *wire.Reader
	login string
}

// do returns the final response to req. It answers the first challenge and stale ones, but as ffmpeg only one.
func (p *player) do(req *wire.Request) *wire.Response {
	attempts := 100
	if req.Header.Get("User-Agent") == "Lavf" {
		attempts = 2
	}
	for {
		out := *req
		if p.login != "" {
			out.Header = append(slices.Clip(req.Header), wire.Field{Name: "Authorization", Value: p.login})
		}
		p.conn.Write(out.Append(nil)) //nolint:errcheck // the read fails
		res := nextResponse(p.in)
		challenge, isStale := strings.CutSuffix(res.Header.Get("WWW-Authenticate"), ", stale=true")
		canAnswer := strings.HasPrefix(challenge, "Digest") && (p.login == "" || isStale)
		if attempts--; !canAnswer || attempts == 0 {
			return res
		}
		p.login = challenge
	}
}

func nextResponse(in *wire.Reader) *wire.Response {
	for {
		m, err := in.Next()
		if err != nil {
			return &wire.Response{}
		}
		if res, ok := m.(*wire.Response); ok {
			return res
		}
	}
}

type viewerConn struct{ net.Conn }

func (viewerConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(viewerAddr) }

// wantNoEjection fails the test if an origin has ever been ejected.
func (e *edge) wantNoEjection() {
	e.t.Helper()
	for _, s := range e.Servers() {
		if s.Ejections > 0 {
			e.t.Errorf("%s origin %s was ejected after: %s", s.Scheme, s.Name, s.LastError)
		}
	}
}

// inEachMode runs f in a bubble for each mode.
func inEachMode(t *testing.T, f func(t *testing.T, m mode)) {
	for _, m := range modes {
		t.Run(string(m), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { f(t, m) }) })
	}
}

// An orderedPipe lets its writers wait on a channel. The mutex of net.Pipe would stop simulated time.
type orderedPipe struct {
	net.Conn
	writing chan struct{}
}

func (p *orderedPipe) Write(b []byte) (int, error) {
	p.writing <- struct{}{}
	defer func() { <-p.writing }()
	return p.Conn.Write(b)
}
