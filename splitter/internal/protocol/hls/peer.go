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
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/host"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/live"
)

// A peerSegmentProvider fetches a feed's HLS and DASH from the edge that packages it. A stream thus has the same
// segment names on all edges. Identical requests of players are collapsed into one.
type peerSegmentProvider struct {
	peer     string // as in proxy.Link.Origin
	client   proxy.PeerRequester
	feed     live.StreamKey
	log      *zap.Logger
	ctx      context.Context // for requests to the peer, which outlive the player that caused them
	stop     context.CancelFunc
	requests *sync.WaitGroup // owned by the output
	cutoff   time.Time       // see handoverState
	unlisted playlistEnd     // likewise
	isEnded  bool            // it belongs to an endedStream

	reading   atomic.Int64 // bytes reserved for the responses that are being read
	playlists lastPlaylists

	mu        sync.Mutex
	state     hls.PlaylistContinuity
	listing   listing
	responses map[string]*peerResponse // by name and query
}

// A peerResponse is a pending or cached response from the packaging edge.
type peerResponse struct {
	done    chan struct{} // closed when the other fields are set
	res     *hls.Response
	err     error
	expires time.Time
}

// continuityHeader tells a peer edge that a request is for the HLS or DASH output of a live stream, and not for an
// origin's file. Its value is the sender's hls.Continuity, in both request and response. Edges without HLS output omit
// it.
const continuityHeader = "Weir-Live"

// cutoffHeader has the age of the sender's handoverState.cutoff, as a Go duration.
const cutoffHeader = "Weir-Cutoff"

// endedHeader says that the sender has lost the stream, and asks for its last files.
const endedHeader = "Weir-Ended"

var (
	errPeerUnavailable = errors.New("the peer edge is not packaging the stream")
	errPeerUnsupported = fmt.Errorf("%w: it has no HLS output", errPeerUnavailable)
)

const (
	// maxPeerFailures is how often a peer may fail before this edge packages the feed itself.
	maxPeerFailures = 5
	// peerFailureTTL is how long a failure of a peer edge counts toward maxPeerFailures.
	peerFailureTTL = time.Minute
	// playlistTTL is how long a response without a max-age is shared between players.
	playlistTTL = 250 * time.Millisecond
	// maxPeerRequests limits the requests to a peer edge that are pending or cached, since clients can invent any
	// number of file names and LL-HLS directives.
	maxPeerRequests = 1024
	// maxPeerReadBytes bounds the bytes of all responses that are being read at once. No segment is that large.
	maxPeerReadBytes = 256 << 20
	// maxPeerCacheBytes limits the cached responses. It is enforced at each new request.
	maxPeerCacheBytes = 128 << 20
)

// newPeerBackend returns a backend that fetches from an edge. o.canAskEdges must be true.
func (o *feedOutput) newPeerBackend(edge string, state hls.PlaylistContinuity) segmentProvider {
	ctx, stop := context.WithCancel(context.Background()) // canceled by close
	return &peerSegmentProvider{
		peer: edge, client: o.feed.Edges, feed: o.feed.StreamKey, log: o.feed.Log, ctx: ctx, stop: stop,
		requests: &o.requests, state: state, cutoff: o.cutoff, responses: map[string]*peerResponse{},
		unlisted: o.unlisted, listing: listing{seen: o.seen},
	}
}

func (pp *peerSegmentProvider) edge() string { return pp.peer }

func (pp *peerSegmentProvider) local() localProvider { return nil }

func (pp *peerSegmentProvider) work() {}

func (pp *peerSegmentProvider) close() {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	pp.stop()
}

func (pp *peerSegmentProvider) continuity() hls.PlaylistContinuity {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	return pp.state
}

func (pp *peerSegmentProvider) lastListing() listing {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	return pp.listing
}

func (pp *peerSegmentProvider) respond(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
	desc := url.Values{}
	for _, directive := range []string{"_HLS_msn", "_HLS_part"} {
		if v := query.Get(directive); v != "" && strings.HasSuffix(name, ".m3u8") {
			desc.Set(directive, v)
		}
	}
	if isPolled(name, query) {
		pp.playlists.poll(name, time.Now())
	}
	p := pp.request(name, desc.Encode(), outcome.TraceOf(ctx))
	if !proxy.Wait(ctx, p.done) {
		return nil, hls.ErrTimeout
	}
	return p.res, p.err
}

// request returns the pending or cached response for a file, and starts a fetch if there is none.
func (pp *peerSegmentProvider) request(name, query string, trace *outcome.Trace) *peerResponse {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	now, key := time.Now(), name+"?"+query
	if p := pp.responses[key]; p != nil && !p.isExpired(now) {
		return p
	}
	pp.evict(now)
	p := &peerResponse{done: make(chan struct{}), err: errPeerUnavailable}
	if len(pp.responses) >= maxPeerRequests {
		p.err = hls.ErrTimeout
	}
	if pp.ctx.Err() != nil || len(pp.responses) >= maxPeerRequests {
		close(p.done)
		return p
	}
	pp.responses[key] = p
	pp.requests.Go(func() { pp.fetch(outcome.WithTrace(pp.ctx, trace), p, name, query) })
	return p
}

// evict drops expired responses, and further ones beyond maxPeerCacheBytes. pp.mu must be held.
func (pp *peerSegmentProvider) evict(now time.Time) {
	total := 0
	maps.DeleteFunc(pp.responses, func(_ string, p *peerResponse) bool {
		if p.isExpired(now) {
			return true
		}
		n := p.size()
		total += n
		return n > 0 && int64(total) > host.Budget(maxPeerCacheBytes)
	})
}

// dropPlaylists drops the cached responses without a max-age, because the peer is known to have newer ones.
func (pp *peerSegmentProvider) dropPlaylists() {
	pp.mu.Lock()
	defer pp.mu.Unlock()
	maps.DeleteFunc(pp.responses, func(_ string, p *peerResponse) bool { return p.size() > 0 && p.res.Keeps == 0 })
}

func (p *peerResponse) isExpired(now time.Time) bool { return p.isDone() && now.After(p.expires) }

// isDone reports whether the fetch has finished.
func (p *peerResponse) isDone() bool { return proxy.IsClosed(p.done) }

// size returns the size of the response in bytes, or 0 if its fetch is pending or has failed.
func (p *peerResponse) size() int {
	if !p.isDone() || p.res == nil {
		return 0
	}
	return p.res.Size()
}

// fetch requests a file from the peer edge, and stores the response or the error in p.
func (pp *peerSegmentProvider) fetch(ctx context.Context, p *peerResponse, name, query string) {
	defer close(p.done)
	defer proxy.Recover(pp.log, proxy.ScopePackager, nil) // p.err is still errPeerUnavailable
	p.res, p.err = pp.get(ctx, name, query)
	p.expires = time.Now().Add(playlistTTL)
	if p.err == nil && p.res.Keeps > 0 {
		p.expires = time.Now().Add(p.res.Keeps)
	}
}

func (pp *peerSegmentProvider) get(ctx context.Context, name, directives string) (*hls.Response, error) {
	query := strings.Trim(pp.feed.Query+"&"+directives, "&")
	req := newPeerRequest(ctx, &url.URL{Path: pp.feed.Path + name, RawQuery: query}, pp.continuity())
	if !pp.cutoff.IsZero() {
		req.Header.Set(cutoffHeader, time.Since(pp.cutoff).Truncate(time.Millisecond).String())
	}
	known := pp.lastListing()
	if known.seen > 0 {
		req.Header.Set(seenHeader, strconv.FormatInt(known.seen, 10))
	}
	if pp.unlisted.number > 0 && !known.hasResponded {
		pp.unlisted.addTo(req.Header)
	}
	if pp.isEnded {
		req.Header.Set(endedHeader, "1")
	}
	res, err := pp.client.AskEdge(pp.peer, req)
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
	pp.mu.Lock()
	if state.Part > 0 { // otherwise the peer has no playlist yet
		pp.state = state
	}
	if res.StatusCode == http.StatusOK {
		pp.listing.update(res.Header, state, time.Now())
	}
	open := pp.listing.open.number
	pp.mu.Unlock()
	if err := peerError(res); err != nil {
		return nil, err
	}
	b, err := pp.read(res)
	if err != nil {
		return nil, err
	}
	a := &hls.Response{
		Type: res.Header.Get("Content-Type"), Pieces: [][]byte{b}, Keeps: parseMaxAge(res.Header.Get("Cache-Control")),
	}
	if directives == "" && pp.playlists.update(name, a, open) {
		pp.request(lastSegmentOf(b), "", nil) // players are about to ask for it
	}
	return a, nil
}

func newPeerRequest(ctx context.Context, u *url.URL, state hls.PlaylistContinuity) *http.Request {
	header := http.Header{continuityHeader: {state.String()}, "User-Agent": {"Weir"}, live.CredentialHeader: {"1"}}
	return (&http.Request{Method: http.MethodGet, URL: u, Header: header}).WithContext(ctx)
}

// read returns the body of a response. Edges always state its length.
func (pp *peerSegmentProvider) read(res *http.Response) ([]byte, error) {
	if res.ContentLength < 0 {
		return nil, errPeerUnsupported
	}
	defer pp.reading.Add(-res.ContentLength)
	if pp.reading.Add(res.ContentLength) > maxPeerReadBytes || res.ContentLength > maxPeerReadBytes {
		return nil, hls.ErrTimeout
	}
	b := make([]byte, res.ContentLength)
	if _, err := io.ReadFull(res.Body, b); err != nil {
		return nil, fmt.Errorf("%w: %w", errPeerUnavailable, err)
	}
	return b, nil
}

// peerError converts the status code of a peer edge back to the error that caused it there, or returns nil for 200. It
// is the inverse of server.refuse.
func peerError(res *http.Response) error {
	switch {
	case res.StatusCode == http.StatusOK:
		return nil
	case res.StatusCode == http.StatusBadRequest:
		return hls.ErrDirectives
	case res.StatusCode == http.StatusNotFound:
		return hls.ErrNotFound
	case res.StatusCode == http.StatusUnsupportedMediaType:
		text, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10)) // the status is enough
		_, detail, _ := strings.Cut(strings.TrimSpace(string(text)), ": ")
		return &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: detail}
	case res.Header.Get("Cache-Control") == "no-store":
		return dash.ErrRetry
	}
	return hls.ErrTimeout
}

// parseMaxAge is the inverse of web.CacheControl.
func parseMaxAge(control string) time.Duration {
	// the value for a TTL of 0 does not parse, which yields 0
	seconds, _ := strconv.Atoi(strings.TrimPrefix(control, "max-age="))
	return time.Duration(seconds) * time.Second
}
