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
type peerBackend struct {
	peer     string // as in proxy.Link.Origin
	client   proxy.PeerRequester
	feed     live.Key
	log      *zap.Logger
	ctx      context.Context // of what is asked for: whoever was the first to ask may leave
	stop     context.CancelFunc
	requests *sync.WaitGroup // the output's

	reading atomic.Int64 // bytes reserved for the responses that are being read

	mu        sync.Mutex
	state     hls.Continuity
	responses map[string]*peerResponse // by what was asked for
}

// A passage is an answer from another edge.
type peerResponse struct {
	done    chan struct{} // closed when the rest is there
	res     *hls.Response
	err     error
	expires time.Time // it is good until then
}

// liveField is where an edge says that it asks for the playlists of a live stream, and not for a file of an origin. It says, as does
// the answer, what players have been promised: hls.Terms. Edges that know nothing of that leave the field out.
const continuityHeader = "Weir-Live"

var (
	errPeerUnavailable = errors.New("the edge does not make playlists of the stream now")
	errPeerUnsupported = fmt.Errorf("%w, nor later", errPeerUnavailable)
)

const (
	// maxEdgeTries is how often edges may fail to package a feed until the feed's own edge does.
	maxPeerFailures = 5
	// edgeMemory is how long that an edge has failed counts.
	peerFailureTTL = time.Minute
	// passageFresh is how long an answer is given to others that changes at any time.
	playlistTTL = 250 * time.Millisecond
	// maxEdgeRequests bounds the requests that are pending or cached. Clients can invent names and directives.
	maxPeerRequests = 1024
	// maxEdgeAnswer bounds the bytes of all responses that are being read at once. No segment is that large.
	maxPeerReadBytes = 256 << 20
	// maxPassages is how many bytes of answers are kept for others when a new question is asked. One segment or playlist
	// may be asked for by many names.
	maxPeerCacheBytes = 128 << 20
)

// elsewhere is who packages at the edge that the feed comes from; nil if this edge is to do it. r.mu is held.
func (r *output) newPeerBackend(state hls.Continuity) backend {
	edges, ok := proxy.As[proxy.PeerRequester](r.feed.Upstream)
	edge := r.feed.Peer()
	if !ok || edge == "" || edge == r.badPeer {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background()) // close ends it
	return &peerBackend{peer: edge, client: edges, feed: r.feed.Key, log: r.feed.Log, ctx: ctx, stop: stop, requests: &r.requests, state: state, responses: map[string]*peerResponse{}}
}

func (e *peerBackend) work() bool { return false }

func (e *peerBackend) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stop()
}

func (e *peerBackend) continuity() hls.Continuity {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.state
}

func (e *peerBackend) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	about := url.Values{}
	for _, directive := range []string{"_HLS_msn", "_HLS_part"} {
		if v := query.Get(directive); v != "" && strings.HasSuffix(name, ".m3u8") {
			about.Set(directive, v)
		}
	}
	p := e.request(name, about.Encode())
	select {
	case <-p.done:
		return p.res, p.err
	case <-ctx.Done():
		return nil, hls.ErrTimeout
	}
}

// passage is the answer to a question, which is asked if it is new.
func (e *peerBackend) request(name, query string) *peerResponse {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, key := time.Now(), name+"?"+query
	if p := e.responses[key]; p != nil && !p.isExpired(now) {
		return p
	}
	e.evict(now)
	p := &peerResponse{done: make(chan struct{}), err: errPeerUnavailable}
	if len(e.responses) >= maxPeerRequests {
		p.err = hls.ErrTimeout
	}
	if e.ctx.Err() != nil || len(e.responses) >= maxPeerRequests {
		close(p.done)
		return p
	}
	e.responses[key] = p
	e.requests.Go(func() { e.fetch(p, name, query) })
	return p
}

// forget drops answers that are old, and others where there are too many; mu is held.
func (e *peerBackend) evict(now time.Time) {
	total := 0
	maps.DeleteFunc(e.responses, func(_ string, p *peerResponse) bool {
		if p.isExpired(now) {
			return true
		}
		n := p.size()
		total += n
		return n > 0 && total > maxPeerCacheBytes
	})
}

func (p *peerResponse) isExpired(now time.Time) bool { return p.isDone() && now.After(p.expires) }

// has reports whether the answer is there.
func (p *peerResponse) isDone() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// size is how many bytes are kept.
func (p *peerResponse) size() int {
	if !p.isDone() || p.res == nil {
		return 0
	}
	return p.res.Size()
}

// fetch asks the other edge.
func (e *peerBackend) fetch(p *peerResponse, name, query string) {
	defer close(p.done)
	defer proxy.Recover(e.log, proxy.ScopePackager, nil) // p.err is still errElsewhere
	p.res, p.err = e.get(name, query)
	p.expires = time.Now().Add(playlistTTL)
	if p.err == nil && p.res.Keeps > 0 {
		p.expires = time.Now().Add(p.res.Keeps)
	}
}

func (e *peerBackend) get(name, query string) (*hls.Response, error) {
	query = strings.Trim(e.feed.Query+"&"+query, "&")
	req := (&http.Request{Method: http.MethodGet, URL: &url.URL{Path: e.feed.Path + name, RawQuery: query}, Header: http.Header{}}).WithContext(e.ctx)
	req.Header.Set(continuityHeader, e.continuity().String())
	req.Header.Set("User-Agent", "Weir")
	res, err := e.client.AskEdge(e.peer, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errPeerUnavailable, err)
	}
	defer res.Body.Close()
	state, err := hls.ParseContinuity(res.Header.Get(continuityHeader))
	switch {
	case err != nil && res.StatusCode == http.StatusServiceUnavailable:
		return nil, errPeerUnavailable
	case err != nil:
		return nil, errPeerUnsupported
	}
	e.mu.Lock()
	e.state = state
	e.mu.Unlock()
	if err := peerError(res); err != nil {
		return nil, err
	}
	b, err := e.read(res)
	if err != nil {
		return nil, err
	}
	return &hls.Response{Type: res.Header.Get("Content-Type"), Pieces: [][]byte{b}, Keeps: parseMaxAge(res.Header.Get("Cache-Control"))}, nil
}

// read returns the body of a response. Edges always state its length.
func (e *peerBackend) read(res *http.Response) ([]byte, error) {
	if res.ContentLength < 0 {
		return nil, errPeerUnsupported
	}
	defer e.reading.Add(-res.ContentLength)
	if e.reading.Add(res.ContentLength) > maxPeerReadBytes || res.ContentLength > maxPeerReadBytes {
		return nil, hls.ErrTimeout
	}
	b := make([]byte, res.ContentLength)
	if _, err := io.ReadFull(res.Body, b); err != nil {
		return nil, fmt.Errorf("%w: %w", errPeerUnavailable, err)
	}
	return b, nil
}

// refusedBy reads what refuseHLS has said; nil for an answer.
func peerError(res *http.Response) error {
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
func parseMaxAge(control string) time.Duration {
	seconds, _ := strconv.Atoi(strings.TrimPrefix(control, "max-age=")) // what changes at any time has more to say
	return time.Duration(seconds) * time.Second
}
