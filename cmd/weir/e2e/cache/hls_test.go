//go:build e2e

package cache

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bluenviron/gohlslib/v2/pkg/playlist"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// sites are the values of the viewers' Origin headers.
var sites = []string{"https://one.example", "https://two.example", "https://three.example:8443"}

// For any number of live viewers, the origin gets two playlist requests per target duration and one request per
// segment. Every viewer gets every segment intact and on time.
func TestHLSViewersCostOnePlaylist(t *testing.T) {
	f := func(name, control string, viewers int) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runHLSViewers(t, control, viewers) })
		})
	}
	f("200 viewers", "", 200)
	f("no-cache", "no-cache", 25) // on the playlist, as many packagers send it
}

// Requests for a segment that arrive over real sockets while the origin is still responding share one fill. Unless the
// operator permits that, the first viewer's own request precedes it, and each other viewer is checked.
func TestConcurrentSegmentRequestsCollapse(t *testing.T) {
	t.Run("public", func(t *testing.T) { checkCollapse(t, 1, 1, "-rule", "/#public") })
	t.Run("default", func(t *testing.T) { checkCollapse(t, 2, 51) })
}

func checkCollapse(t *testing.T, wantFills, wantRequests int, flags ...string) {
	const viewers = 50
	var requesting sync.WaitGroup
	requesting.Add(viewers)
	segment := bytes.Repeat([]byte("media"), 40000)
	origin := harness.StartCountingOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requesting.Wait()
		w.Header().Set("Content-Type", "video/mp2t")
		w.Write(segment) //nolint:errcheck // the clients see the failure
	}))
	edge := harness.StartCacheEdge(t, origin.URL, flags...)
	got := make([]error, viewers)
	var wg sync.WaitGroup
	for i := range got {
		wg.Go(func() {
			ctx := httptrace.WithClientTrace(t.Context(),
				&httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { requesting.Done() }})
			got[i] = getExactly(ctx, fmt.Sprintf("%s/live/1.ts?token=viewer-%d", edge, i), segment)
		})
	}
	wg.Wait()
	if err := errors.Join(got...); err != nil {
		t.Error(err)
	}
	origin.WantNoViewerData(t)
	requests := origin.WantEachOnce(t, "segment", func(string) bool { return true })
	if fills := len(origin.Requests(isFill)); fills != wantFills || requests != wantRequests {
		t.Errorf("%d fills among %d requests at the origin, want %d and %d", fills, requests, wantFills, wantRequests)
	}
}

func isFill(request string) bool { return !strings.HasSuffix(request, " bytes=0-0") }

// getExactly returns an error unless url responds with 200 and the body want.
func getExactly(ctx context.Context, url string, want []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || !bytes.Equal(body, want) {
		return fmt.Errorf("%s: %s, %d bytes: %w", url, res.Status, len(body), err)
	}
	return nil
}

func runHLSViewers(t testing.TB, control string, viewers int) {
	const target, length = 2 * time.Second, 12 * time.Second
	s := harness.NewLiveHLSOrigin(target, length+5*time.Second)
	s.CacheControl = control
	origin := harness.NewCountingOrigin(s)
	client := cachingClient(t, origin)
	start := time.Now()
	end := start.Add(length)
	all := make([]*hlsViewer, viewers)
	var wg sync.WaitGroup
	for i := range all {
		all[i] = &hlsViewer{browserClient: newBrowserClient(client, i), stream: s, last: -1}
		// offset from the moment when a segment appears
		join := start.Add(time.Millisecond + time.Duration(i)*target/time.Duration(viewers))
		wg.Go(func() { all[i].watch(t.Context(), join, end) })
	}
	wg.Wait()
	took := time.Since(start)
	stalest := checkViewers(t, s, all, end)
	origin.WantNoViewerData(t)
	segments := origin.WantEachOnce(t, "segment", func(requests string) bool {
		return strings.Contains(requests, ".ts")
	})
	playlists := origin.Total("/live/index.m3u8")
	if atMost := int(took/(target/2)) + 2; playlists > atMost && !*harness.Direct {
		t.Errorf("%d playlist requests at the origin in %v, want at most %d: two per target duration",
			playlists, took, atMost)
	}
	t.Logf("%d viewers in %v: %d playlist and %d segment requests at the origin; stalest playlist %v", viewers, took,
		playlists, segments, stalest)
}

// checkViewers checks that every viewer got all segments on time, and returns the greatest playlist staleness.
func checkViewers(t testing.TB, s *harness.LiveHLSOrigin, viewers []*hlsViewer, end time.Time) (stalest time.Duration) {
	t.Helper()
	want := s.Newest(end.Add(-s.Target - s.Target/4)) // the last reload must have listed this segment
	var problems []string
	for i, v := range viewers {
		if v.err != nil || v.next <= want {
			problems = append(problems, fmt.Sprintf("viewer %d: %v; got segments %d to %d, want %d at the least", i,
				v.err, v.from, v.next-1, want))
		}
		stalest = max(stalest, v.stale)
	}
	harness.ReportErrors(t, problems)
	if stalest > s.Target {
		t.Errorf("a playlist was stale by %v, want at most a target duration, %v", stalest, s.Target)
	}
	return stalest
}

// A browserClient sends cross-origin requests with a per-viewer token, like a player on a web page.
type browserClient struct {
	client *http.Client
	token  string
	site   string
}

func newBrowserClient(client *http.Client, i int) browserClient {
	return browserClient{client: client, token: fmt.Sprintf("viewer-%d", i), site: sites[i%len(sites)]}
}

// get fetches ref, resolved against path, with the client's own token. It checks the status and the CORS header.
func (s *browserClient) get(
	ctx context.Context, path, ref string,
) (body []byte, sum harness.BodyHash, at *url.URL, err error) {
	u, err := url.Parse("http://edge.example" + path)
	if err == nil {
		u, err = u.Parse(ref)
	}
	if err != nil {
		return nil, harness.BodyHash{}, nil, err
	}
	q := u.Query()
	q.Set("token", s.token)
	u.RawQuery = q.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, harness.BodyHash{}, nil, err
	}
	req.Header.Set("Origin", s.site)
	res, err := s.client.Do(req)
	if err != nil {
		return nil, harness.BodyHash{}, nil, err
	}
	defer res.Body.Close()
	body, sum, err = readAll(res.Body)
	switch allowed := res.Header.Get("Access-Control-Allow-Origin"); {
	case err != nil:
		return nil, harness.BodyHash{}, nil, fmt.Errorf("%s: %w", u, err)
	case res.StatusCode != http.StatusOK:
		return nil, harness.BodyHash{}, nil, fmt.Errorf("%s: %s", u, res.Status)
	case allowed != "*" && allowed != s.site:
		return nil, harness.BodyHash{}, nil, fmt.Errorf("%s: only %q may read it, not %s", u, allowed, s.site)
	}
	return body, sum, u, nil
}

// media fetches a media playlist, which must not contain another viewer's token.
func (s *browserClient) media(ctx context.Context, path, ref string) (*playlist.Media, error) {
	body, _, u, err := s.get(ctx, path, ref)
	if err != nil {
		return nil, err
	}
	if n := bytes.Count(body, []byte("token=")) - bytes.Count(body, []byte("token="+s.token)); n > 0 {
		return nil, fmt.Errorf("%s: has another viewer's token:\n%s", u, body)
	}
	p, err := playlist.Unmarshal(body)
	if err != nil {
		return nil, fmt.Errorf("%s: %w in\n%s", u, err, body)
	}
	m, ok := p.(*playlist.Media)
	if !ok {
		return nil, fmt.Errorf("%s: not a media playlist:\n%s", u, body)
	}
	return m, nil
}

// An hlsViewer plays a LiveHLSOrigin as RFC 8216 §6.3 requires, and verifies the segments.
type hlsViewer struct {
	browserClient
	stream *harness.LiveHLSOrigin

	last       int // newest segment of the previous playlist; -1 at first
	from, next int // the first segment fetched, and the next one to fetch
	stale      time.Duration
	err        error
}

// watch plays from the time join, and starts no request after end.
func (v *hlsViewer) watch(ctx context.Context, join, end time.Time) {
	for at := join; at.Before(end) && v.err == nil; {
		if !harness.SleepUntil(ctx, at) {
			v.err = ctx.Err()
			return
		}
		start := time.Now()
		changed, err := v.reload(ctx)
		v.err = err
		// RFC 8216 §6.3.4: reload after one target duration if the playlist changed, and otherwise after half of one.
		at = start.Add(v.stream.Target)
		if !changed {
			at = start.Add(v.stream.Target / 2)
		}
	}
}

// reload fetches the playlist and its new segments.
func (v *hlsViewer) reload(ctx context.Context) (changed bool, err error) {
	m, err := v.media(ctx, "/live/index.m3u8", "")
	if err != nil {
		return false, err
	}
	// Staleness is the time since the origin published the segment after the last listed one.
	last := m.MediaSequence + len(m.Segments) - 1
	v.stale = max(v.stale, time.Since(v.stream.Published(last+1)))
	switch {
	case v.last < 0:
		v.from = max(last-2, m.MediaSequence) // RFC 8216 §6.3.3: at least three segments from the end
		v.next = v.from
	case last < v.last:
		return false, fmt.Errorf("playlist went back from segment %d to %d", v.last, last)
	case m.MediaSequence > v.next:
		return false, fmt.Errorf("playlist begins with segment %d, when %d was not yet fetched",
			m.MediaSequence, v.next)
	}
	changed = last != v.last
	v.last = last
	for ; v.next <= last; v.next++ {
		if err := v.fetch(ctx, m.Segments[v.next-m.MediaSequence].URI); err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// fetch fetches and verifies the next segment.
func (v *hlsViewer) fetch(ctx context.Context, ref string) error {
	_, got, u, err := v.get(ctx, "/live/index.m3u8", ref)
	if err == nil && got != sha256.Sum256(v.stream.Segments[v.next]) {
		err = fmt.Errorf("%s: differs from the origin's segment", u)
	}
	return err
}

// A handlerTransport is an http.RoundTripper that calls a handler without a socket, so that it works under
// testing/synctest.
type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper. It buffers the whole response, and adds Date and Content-Length as a server
// would.
func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	in := r.Clone(proxy.WithViewer(r.Context(),
		&proxy.Viewer{Protocol: "http", Path: r.URL.Path, Query: r.URL.RawQuery}))
	in.RequestURI = r.URL.RequestURI()
	rec := httptest.NewRecorder()
	h.ServeHTTP(rec, in)
	res := rec.Result()
	res.Request = r
	res.Header.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	if res.StatusCode == http.StatusOK {
		res.ContentLength = int64(rec.Body.Len())
		res.Header.Set("Content-Length", fmt.Sprint(res.ContentLength))
	}
	return res, nil
}

// cachingClient returns a client whose requests go through the cache to origin, without sockets. With -direct, they go
// straight to origin.
func cachingClient(t testing.TB, origin http.Handler) *http.Client {
	t.Helper()
	if *harness.Direct {
		return &http.Client{Transport: handlerTransport{origin}}
	}
	env := proxytest.Env(t)
	env.Upstream = &proxytest.Upstream{RoundTripFunc: handlerTransport{origin}.RoundTrip}
	return &http.Client{Transport: handlerTransport{harness.StartCacheMode(t, env)}}
}

// readAll returns a body and its hash.
func readAll(r io.Reader) ([]byte, harness.BodyHash, error) {
	b, err := io.ReadAll(r)
	return b, sha256.Sum256(b), err
}
