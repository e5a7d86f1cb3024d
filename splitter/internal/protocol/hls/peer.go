package hls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/dash"
	"weir/splitter/hls"
	"weir/splitter/internal/live"
)

// An edgeHLS has the HLS and the DASH of a feed from the edge that the feed comes from: a stream is packaged once in a cluster,
// and has the same names at all edges. What many players ask for is asked for once there.
type edgeHLS struct {
	edge   string // as in proxy.Link.Origin
	edges  proxy.PeerRequester
	feed   live.Key
	log    *zap.Logger
	ctx    context.Context // of what is asked for: whoever was the first to ask may leave
	stop   context.CancelFunc
	asking *sync.WaitGroup // the output's

	reading atomic.Int64 // bytes reserved for the responses that are being read

	mu       sync.Mutex
	known    hls.Continuity
	passages map[string]*passage // by what was asked for
}

// A passage is an answer from another edge.
type passage struct {
	came  chan struct{} // closed when the rest is there
	a     *hls.Response
	err   error
	until time.Time // it is good until then
}

// liveField is where an edge says that it asks for the playlists of a live stream, and not for a file of an origin. It says, as does
// the answer, what players have been promised: hls.Terms. Edges that know nothing of that leave the field out.
const liveField = "Weir-Live"

var (
	errElsewhere = errors.New("the edge does not make playlists of the stream now")
	errNever     = fmt.Errorf("%w, nor later", errElsewhere)
)

const (
	// maxEdgeTries is how often edges may fail to package a feed until the feed's own edge does.
	maxEdgeTries = 5
	// edgeMemory is how long that an edge has failed counts.
	edgeMemory = time.Minute
	// passageFresh is how long an answer is given to others that changes at any time.
	passageFresh = 250 * time.Millisecond
	// maxEdgeRequests bounds the requests that are pending or cached. Clients can invent names and directives.
	maxEdgeRequests = 1024
	// maxEdgeAnswer bounds the bytes of all responses that are being read at once. No segment is that large.
	maxEdgeAnswer = 256 << 20
	// maxPassages is how many bytes of answers are kept for others when a new question is asked. One segment or playlist
	// may be asked for by many names.
	maxPassages = 128 << 20
)

// elsewhere is who packages at the edge that the feed comes from; nil if this edge is to do it. r.mu is held.
func (r *hlsOutput) elsewhere(terms hls.Continuity) maker {
	edges, ok := proxy.As[proxy.PeerRequester](r.feed.Upstream)
	edge := r.feed.Peer()
	if !ok || edge == "" || edge == r.alone {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background()) // close ends it
	return &edgeHLS{edge: edge, edges: edges, feed: r.feed.Key, log: r.feed.Log, ctx: ctx, stop: stop, asking: &r.asking, known: terms, passages: map[string]*passage{}}
}

func (e *edgeHLS) work() bool { return false }

func (e *edgeHLS) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stop()
}

func (e *edgeHLS) terms() hls.Continuity {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.known
}

func (e *edgeHLS) ask(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	about := url.Values{}
	for _, directive := range []string{"_HLS_msn", "_HLS_part"} {
		if v := query.Get(directive); v != "" && strings.HasSuffix(name, ".m3u8") {
			about.Set(directive, v)
		}
	}
	p := e.passage(name, about.Encode())
	select {
	case <-p.came:
		return p.a, p.err
	case <-ctx.Done():
		return nil, hls.ErrTimeout
	}
}

// passage is the answer to a question, which is asked if it is new.
func (e *edgeHLS) passage(name, query string) *passage {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, key := time.Now(), name+"?"+query
	if p := e.passages[key]; p != nil && !p.old(now) {
		return p
	}
	e.forget(now)
	p := &passage{came: make(chan struct{}), err: errElsewhere}
	if len(e.passages) >= maxEdgeRequests {
		p.err = hls.ErrTimeout
	}
	if e.ctx.Err() != nil || len(e.passages) >= maxEdgeRequests {
		close(p.came)
		return p
	}
	e.passages[key] = p
	e.asking.Go(func() { e.fetch(p, name, query) })
	return p
}

// forget drops answers that are old, and others where there are too many; mu is held.
func (e *edgeHLS) forget(now time.Time) {
	total := 0
	maps.DeleteFunc(e.passages, func(_ string, p *passage) bool {
		if p.old(now) {
			return true
		}
		n := p.size()
		total += n
		return n > 0 && total > maxPassages
	})
}

func (p *passage) old(now time.Time) bool { return p.has() && now.After(p.until) }

// has reports whether the answer is there.
func (p *passage) has() bool {
	select {
	case <-p.came:
		return true
	default:
		return false
	}
}

// size is how many bytes are kept.
func (p *passage) size() int {
	if !p.has() || p.a == nil {
		return 0
	}
	return p.a.Size()
}

// fetch asks the other edge.
func (e *edgeHLS) fetch(p *passage, name, query string) {
	defer close(p.came)
	defer proxy.Recover(e.log, proxy.ScopePackager, nil) // p.err is still errElsewhere
	p.a, p.err = e.get(name, query)
	p.until = time.Now().Add(passageFresh)
	if p.err == nil && p.a.Keeps > 0 {
		p.until = time.Now().Add(p.a.Keeps)
	}
}

func (e *edgeHLS) get(name, query string) (*hls.Response, error) {
	query = strings.Trim(e.feed.Query+"&"+query, "&")
	req := (&http.Request{Method: http.MethodGet, URL: &url.URL{Path: e.feed.Path + name, RawQuery: query}, Header: http.Header{}}).WithContext(e.ctx)
	req.Header.Set(liveField, e.terms().String())
	req.Header.Set("User-Agent", "Weir")
	res, err := e.edges.AskEdge(e.edge, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errElsewhere, err)
	}
	defer res.Body.Close()
	terms, err := hls.ParseContinuity(res.Header.Get(liveField))
	switch {
	case err != nil && res.StatusCode == http.StatusServiceUnavailable:
		return nil, errElsewhere
	case err != nil:
		return nil, errNever
	}
	e.mu.Lock()
	e.known = terms
	e.mu.Unlock()
	if err := refusedBy(res); err != nil {
		return nil, err
	}
	b, err := e.read(res)
	if err != nil {
		return nil, err
	}
	return &hls.Response{Type: res.Header.Get("Content-Type"), Pieces: [][]byte{b}, Keeps: keeps(res.Header.Get("Cache-Control"))}, nil
}

// read returns the body of a response. Edges always state its length.
func (e *edgeHLS) read(res *http.Response) ([]byte, error) {
	if res.ContentLength < 0 {
		return nil, errNever
	}
	defer e.reading.Add(-res.ContentLength)
	if e.reading.Add(res.ContentLength) > maxEdgeAnswer || res.ContentLength > maxEdgeAnswer {
		return nil, hls.ErrTimeout
	}
	b := make([]byte, res.ContentLength)
	if _, err := io.ReadFull(res.Body, b); err != nil {
		return nil, fmt.Errorf("%w: %w", errElsewhere, err)
	}
	return b, nil
}

// refusedBy reads what refuseHLS has said; nil for an answer.
func refusedBy(res *http.Response) error {
	switch {
	case res.StatusCode == http.StatusOK:
		return nil
	case res.StatusCode == http.StatusBadRequest:
		return hls.ErrDirectives
	case res.StatusCode == http.StatusNotFound:
		return hls.ErrNotFound
	case res.Header.Get("Cache-Control") == "no-store":
		return dash.ErrRetry
	}
	return hls.ErrTimeout
}

// keeps reads what cacheControl has said.
func keeps(control string) time.Duration {
	seconds, _ := strconv.Atoi(strings.TrimPrefix(control, "max-age=")) // what changes at any time has more to say
	return time.Duration(seconds) * time.Second
}
