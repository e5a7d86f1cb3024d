package splitter_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter"
	"weir/splitter/internal/live"
)

// A simCluster is a camera and a cluster of edges on pipes, for use under synctest. The newest edge owns every path,
// so each edge that joins changes the owner.
type simCluster struct {
	t           *testing.T
	origin      scriptedOrigin
	began       time.Time
	members     []string      // of the ladder /cam for new edges; nil if that is the camera's stream
	timeshift   string        // the value of -timeshift for new edges
	hasReplica  bool          // the camera seems to have one, so that a dial may avoid a server
	hasSpeech   bool          // each audio frame ends with its number
	export      string        // that of -timeshift.export
	publish     string        // that of -publish
	ignore      string        // that of -cache.ignore-query
	hasNoSpares bool          // requests for a copy fail
	dialDelay   time.Duration // of a pull from another edge

	mu             sync.Mutex // guards the fields below, and those of the edges
	edges          []*simEdge
	maxSessions    int  // of the camera; 0 for any number
	dropsFirst     bool // a new session ends the camera's other ones
	isExclusive    bool // the result of Link.IsExclusive
	failures       int  // how many of the next dials fail
	sessions       int
	overlaps       int      // dials while the camera had a session
	avoided        []string // by the last dial of the camera
	cameraConns    []net.Conn
	connsByPath    map[string]net.Conn // the last of each
	deadPath       string              // is refused
	isCameraDown   bool
	isOffAir       bool   // the camera responds, but has no streams
	target, dialed string // the URL of /cam if it is an #always source, now and at the last dial
}

// gossipDelay is how long an announcement takes to reach the other edges.
const gossipDelay = 150 * time.Millisecond

// A simEdge is an edge of a simCluster, and its own proxy.Upstream.
type simEdge struct {
	pipeEdge
	proxy.Peers
	proxy.NoOrigins
	live.NoCatalog
	c            *simCluster
	name         string
	peerHTTP     *http.Transport
	previous     *simEdge    // the old process of an upgrade, or nil
	losesWindow  atomic.Bool // the next request for another edge's HLS segments gets no response
	refusesPulls atomic.Bool // of other edges, as after an upgrade

	claims             []*simClaim
	isDraining, isGone bool
	isCutOff           bool       // from the other edges
	conns              []net.Conn // to and from other edges
	camera             net.Conn   // the last connection to it
}

// A simClaim is an announcement, with the period in which other edges see it.
type simClaim struct {
	key         string
	rank        uint64
	from, until time.Time
}

func newSimCluster(t *testing.T, maxSessions int) *simCluster {
	c := &simCluster{t: t, began: time.Now(), maxSessions: maxSessions, connsByPath: map[string]net.Conn{}}
	c.origin.sdp, c.origin.play = proxytest.SDPVideoAudio, c.play
	t.Cleanup(c.origin.wg.Wait)
	return c
}

// frameInterval is that of the simCluster's camera, which has a keyframe every second.
const frameInterval = 100 * time.Millisecond

// play sends H.264 of one macroblock, and Opus. All sessions get the same frames, each of which ends with its number.
func (c *simCluster) play(conn net.Conn) {
	c.playFrom(conn, uint32(time.Since(c.began)/frameInterval)+1)
}

// playFrom is play from the frame with the given number. Frames that are overdue come in a burst.
func (c *simCluster) playFrom(conn net.Conn, first uint32) {
	var seq [2]uint16
	packet := func(b []byte, track int, ts uint32, isLast bool, payload []byte) []byte {
		seq[track]++
		p := interleavedRTP(byte(2*track), byte(96+track), seq[track], payload)
		if binary.BigEndian.PutUint32(p[8:], ts); !isLast {
			p[5] &^= 0x80
		}
		return append(b, p...)
	}
	for n := first; ; n++ {
		time.Sleep(time.Until(c.began.Add(time.Duration(n) * frameInterval)))
		var b []byte
		slice := binary.BigEndian.AppendUint32(nil, 0x419a002a|n%10<<9)
		if n%10 == 0 {
			b = packet(b, 0, n*9000, false, []byte("\x67\x42\xc0\x1e\x95\xa7\x90"))
			b = packet(b, 0, n*9000, false, []byte("\x68\xce\x38\x80"))
			slice = []byte("\x65\x88\x80\x48\x68")
		}
		b = packet(b, 0, n*9000, true, binary.BigEndian.AppendUint16(slice, uint16(n)|0x8000))
		for i := range uint32(5) {
			opus := []byte{0xfc, 0xff, 0xfe}
			if c.hasSpeech {
				opus = fmt.Appendf(opus, "speech %d.", 5*n+i)
			}
			b = packet(b, 1, n*4800+i*960, false, opus)
		}
		if _, err := conn.Write(b); err != nil {
			return
		}
	}
}

func (e *simEdge) dialCamera(path string) (*proxy.Link, error) {
	c := e.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isOffAir {
		return nil, &proxy.Refusal{Reason: proxy.NotFound}
	}
	if c.failures > 0 {
		c.failures--
		return nil, &proxy.Refusal{Reason: proxy.OriginDown}
	}
	open := 0
	for _, conn := range c.cameraConns {
		if conn.SetWriteDeadline(time.Time{}) != nil { // one end has closed the pipe
			continue
		}
		open++
		c.overlaps++
		if c.dropsFirst {
			conn.Close()
		}
	}
	isFull := open == c.maxSessions && c.maxSessions > 0
	if c.isCameraDown || isFull || path == c.deadPath {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown}
	}
	c.sessions, c.dialed = c.sessions+1, c.target
	client, server := net.Pipe()
	c.connsByPath[path] = server
	e.camera, c.cameraConns = server, append(c.cameraConns, server)
	c.origin.wg.Go(func() {
		c.origin.serve(server)
		c.update(func() { c.sessions-- })
	})
	u := &url.URL{Scheme: "rtsp", Host: "camera", Path: path}
	isExclusive := func() bool { return c.isExclusive }
	return &proxy.Link{Conn: client, URL: u, Origin: "camera", Fail: func(error) {}, IsExclusive: isExclusive}, nil
}

func (c *simCluster) update(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// add starts an edge.
func (c *simCluster) add(name string) *simEdge { return c.start(&simEdge{name: name}) }

func (c *simCluster) start(e *simEdge) *simEdge {
	e.c, e.Peers = c, cmp.Or(e.Peers, proxy.Alone)
	o := splitter.Options{Linger: time.Second, ReconnectTimeout: 30 * time.Second, WriteTimeout: time.Minute,
		Timeout: 5 * time.Second}
	o.Transport, o.Start, o.Publish = "tcp", "burst", c.publish
	o.Ignore = c.ignore
	if c.timeshift != "" {
		o.Timeshift, o.TimeshiftDir, o.TimeshiftDisk = c.timeshift, c.t.TempDir(), 1<<30
		o.TimeshiftExport = c.export
	}
	e.edge = newUnstartedEdge(c.t, o, proxy.Env{Next: proxy.Refuse, Upstream: e, Gate: proxy.Open, Peers: e})
	if c.members != nil {
		e.SetStoredLadders(map[string][]string{"/cam": c.members})
	}
	e.stopSplitter = proxytest.Background(c.t, e.Run)
	transport := func(isPeer bool) *http.Transport {
		return &http.Transport{DisableKeepAlives: true, DialContext: servePipes(c.t, http.HandlerFunc(
			func(w http.ResponseWriter, r *http.Request) {
				v := &proxy.Viewer{Peer: isPeer, Path: r.URL.Path, Query: r.URL.RawQuery, Protocol: "http"}
				v.UserAgent = r.UserAgent()
				e.ServeHTTP(w, r.WithContext(proxy.WithViewer(r.Context(), v)))
			})).DialContext}
	}
	e.client, e.peerHTTP = &http.Client{Transport: transport(false)}, transport(true)
	c.update(func() { c.edges = append(c.edges, e) })
	return e
}

// shutDown stops an edge as SIGTERM does, without waiting for its viewers.
func (e *simEdge) shutDown() {
	e.c.update(func() { e.isDraining = true })
	e.Leave(e.c.t.Context())
	e.c.update(func() { e.isGone = true })
	time.Sleep(3 * time.Second) // for the requests in progress
	e.cutOff(true)
	e.stopSplitter()
}

// cutOff breaks or restores the edge's connections to the other edges.
func (e *simEdge) cutOff(on bool) {
	e.c.update(func() {
		e.isCutOff = on
		for _, conn := range e.conns {
			conn.Close()
		}
	})
}

// reaches reports whether e can connect to o. simCluster.mu must be held.
func (e *simEdge) reaches(o *simEdge) bool { return e != o && !e.isCutOff && !o.isCutOff }

// peer returns the named edge if e can reach it, and registers a connection between the two.
func (e *simEdge) peer(name string, conn net.Conn) (to *simEdge, err error) {
	e.c.update(func() {
		if i := slices.IndexFunc(e.c.edges, func(o *simEdge) bool { return o.name == name && e.reaches(o) }); i >= 0 {
			to = e.c.edges[i]
			e.conns, to.conns = append(e.conns, conn), append(to.conns, conn)
		}
	})
	if to == nil {
		return nil, errors.New("unreachable")
	}
	return to, nil
}

// DialRTSP implements proxy.Upstream.
func (e *simEdge) DialRTSP(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Edge == "" && !w.Direct {
		w.Edge = e.OwnerOf(w.Path)
	}
	if w.Edge == "" {
		e.c.update(func() { e.c.avoided = w.Avoid })
		return e.dialCamera(w.Path)
	}
	time.Sleep(e.c.dialDelay)
	client, server := net.Pipe()
	to, err := e.peer(w.Edge, client)
	if err != nil {
		return nil, err
	}
	if to.refusesPulls.Load() {
		return nil, net.ErrClosed
	}
	u := &url.URL{Scheme: "rtsp", Host: "edge", Path: w.Path}
	first, v := &wire.Request{Method: "OPTIONS", URL: u.String()}, &proxy.Viewer{Path: w.Path, Peer: true}
	e.c.origin.wg.Go(func() {
		defer server.Close()
		to.ServeRTSP(e.c.t.Context(), proxy.NewRTSPConn(tcpAddrConn{server}, first, v, nil, nil))
	})
	return &proxy.Link{Conn: client, URL: u, Origin: w.Edge, Mark: "peer", Fail: func(error) {}}, nil
}

// RoundTrip implements proxy.Upstream.
func (e *simEdge) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	return nil, errors.ErrUnsupported
}

// AskEdge implements proxy.PeerRequester.
func (e *simEdge) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	if e.c.hasNoSpares && strings.HasSuffix(req.URL.Path, "/weir_copy") {
		return nil, errors.ErrUnsupported
	}
	req = req.Clone(req.Context())
	req.URL.Scheme, req.URL.Host = "http", "edge"
	t := &http.Transport{DisableKeepAlives: true}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		near, far := net.Pipe()
		to, err := e.peer(edge, near)
		if err != nil {
			return nil, err
		}
		conn, err := to.peerHTTP.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		e.c.origin.wg.Go(func() { io.Copy(conn, far); conn.Close() }) //nolint:errcheck // either end may close
		e.c.origin.wg.Go(func() { io.Copy(far, conn); far.Close() })  //nolint:errcheck // either end may close
		return near, nil
	}
	res, err := t.RoundTrip(req)
	if err == nil && strings.HasSuffix(req.URL.Path, "/weir_window") && e.losesWindow.Swap(false) {
		res.Body.Close()
		return nil, errors.New("the response was lost")
	}
	return res, err
}

var _ proxy.OldProcess = (*simEdge)(nil)

func (*simEdge) OldProcessFeeds(context.Context, string) bool { return false }
func (*simEdge) OldProcessWaits(string) bool                  { return false }
func (*simEdge) OldProcessFailedOrigin(string) string         { return "" }

// ReadOldProcess returns the segments of the previous process, as the handoff of an upgrade does.
func (e *simEdge) ReadOldProcess(_ context.Context, id string) io.ReadCloser {
	if e.previous == nil {
		return nil
	}
	r, w := io.Pipe()
	go func() { w.CloseWithError(e.previous.Segments(id)(w)) }()
	return r
}

// Announce implements proxy.Directory.
func (e *simEdge) Announce(key string, rank uint64) (withdraw func()) {
	claim := &simClaim{key, rank, time.Now().Add(gossipDelay), time.Now().Add(time.Hour)}
	e.c.update(func() { e.claims = append(e.claims, claim) })
	return func() { e.c.update(func() { claim.until = time.Now().Add(gossipDelay) }) }
}

// Holders implements proxy.Directory.
func (e *simEdge) Holders(key string) []proxy.Holder { return e.holders(key, e.reaches) }

var _ proxy.Membership = (*simEdge)(nil)

func (e *simEdge) AllHolders(key string) []proxy.Holder {
	return e.holders(key, func(o *simEdge) bool { return e.reaches(o) || (o != e && !o.isGone) })
}

func (*simEdge) LastRank(string) (uint64, bool) { return 0, false }
func (*simEdge) LastDeparture() time.Time       { return time.Time{} }
func (*simEdge) CanOwn() bool                   { return true }

// holders returns the claims of the edges that isWanted accepts, the best one first.
func (e *simEdge) holders(key string, isWanted func(*simEdge) bool) (all []proxy.Holder) {
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	for _, o := range e.c.edges {
		for _, c := range o.claims {
			isVisible := !time.Now().Before(c.from) && time.Now().Before(c.until)
			if c.key == key && isVisible && isWanted(o) {
				all = append(all, proxy.Holder{Edge: o.name, Rank: c.rank})
			}
		}
	}
	slices.SortFunc(all, func(a, b proxy.Holder) int {
		if a.Precedes(b) {
			return -1
		}
		return 1
	})
	return all
}

// OwnerOf implements proxy.Directory.
func (e *simEdge) OwnerOf(string) string {
	e.c.mu.Lock()
	defer e.c.mu.Unlock()
	for _, o := range slices.Backward(e.c.edges) {
		switch {
		case o.isDraining:
		case o == e:
			return ""
		case e.reaches(o):
			return o.name
		}
	}
	return ""
}

// Others implements proxy.Origins.
func (e *simEdge) Others(string, ...string) bool { return e.c.hasReplica }

// SourceTarget returns the configuration of /cam.
func (e *simEdge) SourceTarget(string) (target string) {
	e.c.update(func() { target = e.c.target })
	return target
}

// Always implements proxy.Origins.
func (e *simEdge) Always() []string {
	if e.SourceTarget("/cam") == "" {
		return nil
	}
	return []string{"/cam"}
}

func (e *simEdge) Owner(string) (string, bool)        { return e.OwnerOf(""), e.OwnerOf("") == "" }
func (e *simEdge) AwaitAnnouncements(context.Context) {}
func (e *simEdge) Self() string                       { return e.name }
func (e *simEdge) Epoch(string) uint64                { return 0 }
