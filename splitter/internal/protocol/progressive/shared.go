package progressive

import (
	"bytes"
	"context"
	"hash/maphash"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

const (
	// openTimeout is how long a station's first listener waits for the pull before it is proxied instead.
	openTimeout = 5 * time.Second
	// unsharedTTL is how long a URL is not pulled again after a failure.
	unsharedTTL = 30 * time.Second
	// maxPostponed bounds the URLs whose next probe or pull is postponed.
	maxPostponed = 4096
)

// A responseSharer stands before the next mode, and serves the endless responses of HTTP origins from one feed per URL.
//
// No URL shows that its response is endless, so the first viewers are proxied, through a responseTap that moves them to
// the feed. Later viewers join the feed after a check, for as long as it is up. One whose address or link fails that
// is proxied, and so gets the origin's refusal as it is.
type responseSharer struct {
	*server
	next http.Handler
	seed maphash.Seed

	mu        sync.Mutex                      // makes claimProbe atomic
	postponed *hashlru.Map[uint64, time.Time] // by the hash of a feed's key
}

func (s *server) newResponseSharer(next http.Handler) http.Handler {
	postponed := hashlru.New[uint64, time.Time](maxPostponed)
	return &responseSharer{server: s, next: next, seed: maphash.MakeSeed(), postponed: postponed}
}

// ServeHTTP implements http.Handler.
func (s *responseSharer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.mayShare(r) {
		s.next.ServeHTTP(w, r)
		return
	}
	v := live.WithHeader(proxy.ViewerFrom(r.Context()), r.Header)
	key := s.Feeds.ResponseKey(v, r.URL)
	isPersonal := s.isPersonal(r, key)
	if f := s.Feeds.Active(key); f != nil && f.State() == live.Up && !isPersonal {
		shared := sharedResponses.Of(f).Load()
		if shared != nil && shared.suits(r) && mayJoin(r.Context(), v, f) {
			shared.serve(w, r, f)
			return
		}
	}
	(&responseTap{ResponseWriter: w, sharer: s, req: r, viewer: v, key: key, isPersonal: isPersonal}).serve()
}

// mayJoin reports whether the origin lets v have the feed.
func mayJoin(ctx context.Context, v *proxy.Viewer, f *live.Feed) bool {
	return f.CheckListener(ctx, v.Addr.Addr()) == nil && f.CheckViewer(ctx, v) == nil
}

// isPersonal reports whether r has a header that asks for a response of the viewer's own, and that no rule declares.
func (s *responseSharer) isPersonal(r *http.Request, key live.StreamKey) bool {
	hasLogin, hasCookie := r.Header["Authorization"] != nil, r.Header["Cookie"] != nil
	if rule := s.Feeds.CredentialRule(key.Path); rule != nil && key.IsGuarded() {
		hasLogin = hasLogin && !slices.Contains(rule.Headers, "Authorization")
		hasCookie = hasCookie && !slices.Contains(rule.Headers, "Cookie") && rule.Cookies == nil
	}
	return hasLogin || hasCookie
}

// mayShare reports whether a pull would ask the origin for the same as r does, apart from credentials.
func (s *responseSharer) mayShare(r *http.Request) bool {
	v, path, span := proxy.ViewerFrom(r.Context()), r.URL.Path, r.Header.Get("Range")
	switch {
	case r.Method != http.MethodGet, span != "" && !strings.HasPrefix(span, rangeFromStart):
	case v.Peer, v.Recorded, v.Route.Kind == proxy.RouteVOD:
	case r.Header["Upgrade"] != nil:
	case playlist.Of(path).IsManifest(), r.URL.RawPath != "", !proxy.IsCleanPath(path):
	default:
		ttl, isSet := s.Rules().AppendMatches(nil, path).TTL()
		isBypassed := isSet && ttl == 0
		return !isBypassed && !s.Origins.KeepsHost()
	}
	return false
}

// rangeFromStart is the Range of a request for the whole response, and the prefix of any other range from byte 0.
const rangeFromStart = "bytes=0-"

// hasBoundedRange reports whether a request that passes mayShare asks for only the first bytes. Safari asks a station
// for bytes=0-1, and keeps listening after a 200.
func hasBoundedRange(r *http.Request) bool { return len(r.Header.Get("Range")) > len(rangeFromStart) }

func (s *responseSharer) postpone(key live.StreamKey, d time.Duration) {
	s.postponed.Add(maphash.Comparable(s.seed, key), time.Now().Add(d))
}

func (s *responseSharer) isPostponed(key live.StreamKey) bool {
	until, _ := s.postponed.Get(maphash.Comparable(s.seed, key))
	return time.Now().Before(until)
}

// claimProbe reports whether the caller may probe a URL, which no other viewer may then do for d.
func (s *responseSharer) claimProbe(key live.StreamKey, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isPostponed(key) {
		return false
	}
	s.postpone(key, d)
	return true
}

// Two responses are compared in their first headSize bytes, but not in the first metadataSize, which may have a date.
const headSize, metadataSize = 4 << 10, 1 << 10

// hasMovedOn probes a URL, and reports whether its response now starts with other media than head. That of a file, a
// segment or a viewer's own session does not, however slowly it arrives.
func (s *responseSharer) hasMovedOn(ctx context.Context, v *proxy.Viewer, key live.StreamKey, head []byte) bool {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	req := &http.Request{
		Method: http.MethodGet, URL: &url.URL{Path: key.Path, RawQuery: key.OriginQuery()},
		Header: http.Header{"User-Agent": {"Weir"}},
	}
	if key.IsGuarded() {
		c := s.Feeds.CredentialOf(v, key)
		req.URL.RawQuery = c.Key().OriginQuery()
		maps.Copy(req.Header, c.Header())
	}
	res, err := s.Upstream.Fetch(req.WithContext(ctx), proxy.FetchOptions{})
	if err != nil {
		return false
	}
	defer res.Body.Close() //nolint:errcheck // read-only
	if res.StatusCode != http.StatusOK || !fetch.IsShareable(res.Header) {
		s.postpone(key, unsharedTTL)
		return false
	}
	current := make([]byte, headSize)
	_, err = io.ReadFull(res.Body, current)
	return err == nil && !bytes.Equal(current[metadataSize:], head[metadataSize:])
}

// open returns the feed of key for v, or nil if it cannot be pulled.
func (s *responseSharer) open(ctx context.Context, v *proxy.Viewer, key live.StreamKey) *live.Feed {
	f, err := s.Feeds.OpenFor(ctx, v, key)
	if err == nil {
		return f
	}
	if ctx.Err() == nil && proxy.Refused(err).Reason != proxy.TooMany { // a quota concerns only this viewer
		s.postpone(key, unsharedTTL)
	}
	return nil
}

// A feedHandler serves a feed in one format.
type feedHandler func(http.ResponseWriter, *http.Request, *live.Feed)

// A sharedResponse says how a feed stands in for the origin's response.
type sharedResponse struct {
	header    http.Header // the origin's
	site      string      // the Origin header of the request that header responds to
	handler   feedHandler
	isStation bool
}

// A sharedResponseOutput is empty until a viewer has been moved to the feed.
type sharedResponseOutput struct{ atomic.Pointer[sharedResponse] }

// Close implements live.Output.
func (*sharedResponseOutput) Close(context.Context) {}

var sharedResponses = live.OutputKind[*sharedResponseOutput]{
	New: func(*live.Feed) *sharedResponseOutput { return new(sharedResponseOutput) },
}

// isPerResponse reports whether a header is not copied from the origin's response. The feed has the ICY headers.
func isPerResponse(name string, _ []string) bool {
	switch name {
	case "Date", "Age", "Expires", "Cache-Control", "Cache-Status", "Connection", "Transfer-Encoding", "Accept-Ranges",
		live.VerdictHeader:
		return true
	}
	return isICYHeader(name)
}

func isICYHeader(name string) bool {
	return strings.HasPrefix(name, "Icy-") || strings.HasPrefix(name, "Ice-")
}

// suits reports whether the response is right for the range of r, and its CORS headers for the site of r.
func (s *sharedResponse) suits(r *http.Request) bool {
	if hasBoundedRange(r) && !s.isStation {
		return false
	}
	site := r.Header.Get("Origin")
	return site == "" || site == s.site || s.header.Get("Access-Control-Allow-Origin") == "*"
}

func (s *sharedResponse) serve(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	r = r.Clone(r.Context())
	r.URL.RawQuery = string(live.AudioOriginal) // the viewer's query is meant for the origin
	f.AddVerdictHeader(live.WithHeader(proxy.ViewerFrom(r.Context()), r.Header), w.Header().Set)
	s.handler(&originHeaderWriter{ResponseWriter: w, origin: s.header}, r, f)
}

// An originHeaderWriter gives a successful response the origin's header, and so its CORS policy.
type originHeaderWriter struct {
	http.ResponseWriter
	origin    http.Header
	isStarted bool
}

// Unwrap supports http.ResponseController.
func (w *originHeaderWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *originHeaderWriter) WriteHeader(code int) {
	if code == http.StatusOK {
		w.Header().Del("Access-Control-Allow-Origin")
		maps.Copy(w.Header(), w.origin.Clone())
	}
	w.isStarted = true
	w.ResponseWriter.WriteHeader(code)
}

// Write implements io.Writer.
func (w *originHeaderWriter) Write(b []byte) (int, error) {
	if !w.isStarted {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}
