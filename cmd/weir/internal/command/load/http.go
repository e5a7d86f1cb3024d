package load

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	// requestTimeout limits the dial, the TLS handshake and the wait for response headers.
	requestTimeout = 10 * time.Second
	// maxAttempts is the number of consecutive failures after which a viewer gives up.
	maxAttempts = 4
	// retryDelay is the pause after a failed request.
	retryDelay = time.Second
	// maxLatencySamples limits the number of request latencies that are stored, across all viewers.
	maxLatencySamples = 1 << 20
)

// An httpClient is a simulated HTTP viewer with its own connections and cookies. It plays an HLS playlist, and
// downloads any other URL repeatedly.
type httpClient struct {
	url          *url.URL
	http         *http.Client
	parser       *playlist.Parser // shared by all viewers
	buf          []byte
	maxLatencies int // this viewer's share of maxLatencySamples
	start        time.Time
	hasMedia     bool // a byte of media has arrived

	bytes   atomic.Uint64
	mu      sync.Mutex
	current clientStats
	due     time.Time // when the playback buffer runs empty; zero before playback starts

	audio atomic.Pointer[httpClient] // loads a separate audio rendition
}

func newHTTPClient(u *url.URL, tlsConfig *tls.Config, keep int) *httpClient {
	jar, _ := cookiejar.New(nil) // never fails
	return &httpClient{url: u, maxLatencies: keep, http: &http.Client{Jar: jar, Transport: &http.Transport{
		DialContext:     (&net.Dialer{Timeout: requestTimeout}).DialContext,
		TLSClientConfig: tlsConfig, ForceAttemptHTTP2: true, DisableCompression: true, MaxIdleConnsPerHost: 2,
		TLSHandshakeTimeout: requestTimeout, ResponseHeaderTimeout: requestTimeout,
	}}}
}

// progress implements client.
func (c *httpClient) progress() (opened bool, bytes uint64) {
	n := c.bytes.Load()
	if audio := c.audio.Load(); audio != nil {
		n += audio.bytes.Load()
	}
	return n > 0, n
}

// stats implements client.
func (c *httpClient) stats() clientStats {
	stats := c.ownStats()
	if audio := c.audio.Load(); audio != nil {
		stats.addAudio(audio.ownStats())
	}
	return stats
}

// ownStats returns the statistics without those of the audio rendition.
func (c *httpClient) ownStats() clientStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	stats := c.current
	stats.latencies, stats.errors = slices.Clone(stats.latencies), maps.Clone(stats.errors)
	if now := time.Now(); !c.due.IsZero() && now.After(c.due) { // stalled right now
		stats.stalls++
		stats.stallTime += now.Sub(c.due)
	}
	return stats
}

// update calls change with the statistics locked.
func (c *httpClient) update(change func(stats *clientStats)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.current)
}

// markMilestone records when the viewer first reached a startup milestone, such as its first playlist or first media
// byte.
func (c *httpClient) markMilestone(which int) {
	c.update(func(stats *clientStats) {
		if stats.milestones[which] == 0 {
			stats.milestones[which] = time.Since(c.start)
		}
	})
}

// watch implements client.
func (c *httpClient) watch(ctx context.Context) error {
	defer c.http.CloseIdleConnections()
	c.start, c.buf = time.Now(), make([]byte, ChunkSize)
	first, err := c.get(ctx, fetchTarget{url: c.url, playlist: true})
	switch {
	case err != nil:
	case first.playlist == nil:
		c.markMilestone(milestonePlayable)
		for err == nil {
			err = c.getWithRetry(ctx, fetchTarget{url: c.url})
		}
	default:
		err = (&hlsPlayer{httpClient: c}).play(ctx, first)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// getWithRetry fetches a resource, and retries after a failure.
func (c *httpClient) getWithRetry(ctx context.Context, w fetchTarget) error {
	return retry(ctx, func() error {
		_, err := c.get(ctx, w)
		return err
	})
}

// retry calls try until it succeeds, has failed maxAttempts times or ctx is done, and returns its last result.
func retry(ctx context.Context, try func() error) error {
	for attempt := 1; ; attempt++ {
		err := try()
		if err == nil || attempt == maxAttempts || !proxy.Sleep(ctx, retryDelay) {
			return err
		}
	}
}

// A fetchTarget is a URL, or a byte range of one, to fetch.
type fetchTarget struct {
	url           *url.URL
	offset, limit int64 // byte range, if limit is not 0
	playlist      bool  // keep the body if it is a playlist
	isBlocking    bool  // a blocking reload, whose latency does not measure the server
	kind          string
}

// A response is the result of fetching a resource.
type response struct {
	url      *url.URL // after redirects
	playlist []byte   // nil unless the body is a playlist
}

// get fetches a resource completely, and records its latency or error.
func (c *httpClient) get(ctx context.Context, w fetchTarget) (g response, err error) {
	began := time.Now()
	g, err = c.fetch(ctx, w)
	if ctx.Err() != nil {
		return g, ctx.Err()
	}
	if err != nil && w.kind != "" {
		err = fmt.Errorf("%s: %w", w.kind, err)
	}
	took := time.Since(began)
	c.update(func(stats *clientStats) {
		stats.requests++
		switch {
		case err != nil:
			stats.errors = stats.errors.with(errorReason(err, c.url), 1)
		case w.isBlocking:
		case len(stats.latencies) < c.maxLatencies:
			stats.latencies = append(stats.latencies, took)
		default:
			stats.latencies[stats.requests%uint64(c.maxLatencies)] = took
		}
	})
	return g, err
}

func (c *httpClient) fetch(ctx context.Context, w fetchTarget) (g response, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(IdleTimeout, func() { cancel(ErrIdle) })
	defer idle.Stop()
	res, err := c.http.Do(w.request(ctx))
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // the URL may hold a token
		}
		return g, err
	}
	defer res.Body.Close()
	body := NewBody(ctx, res.Body, idle, &RateLimiter{})
	if err := w.check(res); err != nil {
		return g, err
	}
	g.url = res.Request.URL
	if w.playlist && IsPlaylist(res.Header.Get("Content-Type"), g.url.Path) {
		g.playlist, err = c.readPlaylist(body)
		return g, err
	}
	return g, c.discard(body)
}

func (t *fetchTarget) request(ctx context.Context) *http.Request {
	r := (&http.Request{Method: http.MethodGet, URL: t.url,
		Header: http.Header{"User-Agent": {userAgent}}}).WithContext(ctx)
	if t.limit > 0 {
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", t.offset, t.offset+t.limit-1))
	}
	return r
}

func (t *fetchTarget) check(res *http.Response) error {
	want := http.StatusOK
	if t.limit > 0 {
		want = http.StatusPartialContent
	}
	if res.StatusCode == want {
		return nil
	}
	if t.limit > 0 && res.StatusCode == http.StatusOK {
		return errors.New("200 OK in response to a range request")
	}
	return errors.New(res.Status)
}

// readPlaylist reads a playlist of at most playlist.MaxSize bytes.
func (c *httpClient) readPlaylist(body io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(body, playlist.MaxSize+1))
	c.bytes.Add(uint64(len(text)))
	if err == nil && len(text) > playlist.MaxSize {
		err = fmt.Errorf("playlist too large: over %d bytes", playlist.MaxSize)
	}
	return text, err
}

// discard reads and counts a media body.
func (c *httpClient) discard(body io.Reader) error {
	for {
		n, err := body.Read(c.buf)
		c.bytes.Add(uint64(n))
		if n > 0 && !c.hasMedia {
			c.hasMedia = true
			c.markMilestone(milestoneFirstData)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
