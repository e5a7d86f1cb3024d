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

// sites are whose pages viewers watch on.
var sites = []string{"https://one.example", "https://two.example", "https://three.example:8443"}

// TestHLSViewersCostOnePlaylist: whoever watches a live stream, however many, the
// origin is asked for its playlist twice in a target duration, and for each
// segment once; every viewer gets every segment, whole and in time.
func TestHLSViewersCostOnePlaylist(t *testing.T) {
	f := func(name, control string, viewers int) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runHLSViewers(t, control, viewers) })
		})
	}
	f("200 viewers", "", 200)
	f("no-cache", "no-cache", 25) // on the playlist, as many packagers send it
}

// TestHLSViewersAtOnce: viewers of a whole edge who ask for a segment while the origin still has
// them wait cost it one request, too, and all get it.
func TestConcurrentSegmentRequestsCollapse(t *testing.T) {
	const viewers = 50
	var requesting sync.WaitGroup
	requesting.Add(viewers)
	segment := bytes.Repeat([]byte("media"), 40000)
	origin := harness.StartCountingOrigin(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requesting.Wait()
		w.Header().Set("Content-Type", "video/mp2t")
		w.Write(segment) //nolint:errcheck // the viewers see it
	}))
	edge := harness.StartCacheEdge(t, origin.URL)
	got := make([]error, viewers)
	var wg sync.WaitGroup
	for i := range got {
		wg.Go(func() {
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { requesting.Done() }})
			got[i] = getExactly(ctx, fmt.Sprintf("%s/live/1.ts?token=viewer-%d", edge, i), segment)
		})
	}
	wg.Wait()
	if err := errors.Join(got...); err != nil {
		t.Error(err)
	}
	origin.WantNoViewerData(t)
	if n := origin.WantEachOnce(t, "segment", func(string) bool { return true }); n != 1 {
		t.Errorf("the origin is asked for %d things, want the segment alone", n)
	}
}

// takes returns an error unless the answer to url is want.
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
		join := start.Add(time.Millisecond + time.Duration(i)*target/time.Duration(viewers)) // not as a segment appears
		wg.Go(func() { all[i].watch(t.Context(), join, end) })
	}
	wg.Wait()
	took := time.Since(start)
	stalest := checkViewers(t, s, all, end)
	origin.WantNoViewerData(t)
	segments := origin.WantEachOnce(t, "segment", func(requests string) bool { return strings.Contains(requests, ".ts") })
	playlists := origin.Total("/live/index.m3u8")
	if atMost := int(took/(target/2)) + 2; playlists > atMost && !*harness.Direct {
		t.Errorf("%d requests for the playlist at the origin in %v, want at most %d: one for each half target duration", playlists, took, atMost)
	}
	t.Logf("%d viewers in %v: %d playlists and %d segments asked of the origin; stalest playlist %v", viewers, took, playlists, segments, stalest)
}

// check asserts that every viewer got all, and in time, and returns how stale the
// stalest playlist was.
func checkViewers(t testing.TB, s *harness.LiveHLSOrigin, viewers []*hlsViewer, end time.Time) (stalest time.Duration) {
	t.Helper()
	want := s.Newest(end.Add(-s.Target - s.Target/4)) // seen at the last reload, at the latest
	var problems []string
	for i, v := range viewers {
		if v.err != nil || v.next <= want {
			problems = append(problems, fmt.Sprintf("viewer %d: %v; got segments %d to %d, want %d at the least", i, v.err, v.from, v.next-1, want))
		}
		stalest = max(stalest, v.stale)
	}
	harness.ReportErrors(t, problems)
	if stalest > s.Target {
		t.Errorf("a playlist was stale by %v, want at most a target duration, %v", stalest, s.Target)
	}
	return stalest
}

// A surfer asks an edge for things as the page of a site does.
type browserClient struct {
	client *http.Client
	token  string
	site   string
}

func newBrowserClient(client *http.Client, i int) browserClient {
	return browserClient{client: client, token: fmt.Sprintf("viewer-%d", i), site: sites[i%len(sites)]}
}

// get returns the body of what is there. ref is relative to path; the token is
// the viewer's own, whatever ref has.
func (s *browserClient) get(ctx context.Context, path, ref string) (body []byte, sum harness.Hash, at *url.URL, err error) {
	u, err := url.Parse("http://edge.example" + path)
	if err == nil {
		u, err = u.Parse(ref)
	}
	if err != nil {
		return nil, harness.Hash{}, nil, err
	}
	q := u.Query()
	q.Set("token", s.token)
	u.RawQuery = q.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, harness.Hash{}, nil, err
	}
	req.Header.Set("Origin", s.site)
	res, err := s.client.Do(req)
	if err != nil {
		return nil, harness.Hash{}, nil, err
	}
	defer res.Body.Close()
	body, sum, err = readAll(res.Body)
	switch allowed := res.Header.Get("Access-Control-Allow-Origin"); {
	case err != nil:
		return nil, harness.Hash{}, nil, fmt.Errorf("%s: %w", u, err)
	case res.StatusCode != http.StatusOK:
		return nil, harness.Hash{}, nil, fmt.Errorf("%s: %s", u, res.Status)
	case allowed != "*" && allowed != s.site:
		return nil, harness.Hash{}, nil, fmt.Errorf("%s: only %q may read it, not %s", u, allowed, s.site)
	}
	return body, sum, u, nil
}

// media returns a media playlist. No other viewer's token may be in it.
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

// An hlsViewer loads a sliding stream as RFC 8216 §6.3 asks of players, and
// checks what comes.
type hlsViewer struct {
	browserClient
	stream *harness.LiveHLSOrigin

	last       int // newest segment of the playlist before, -1 at first
	from, next int // segments: the first fetched, and the one to fetch next
	stale      time.Duration
	err        error
}

// watch begins at join and begins nothing after end.
func (v *hlsViewer) watch(ctx context.Context, join, end time.Time) {
	for at := join; at.Before(end) && v.err == nil; {
		if !harness.SleepUntil(ctx, at) {
			v.err = ctx.Err()
			return
		}
		start := time.Now()
		changed, err := v.reload(ctx)
		v.err = err
		// §6.3.4: the target duration after a change, half of it after none.
		at = start.Add(v.stream.Target)
		if !changed {
			at = start.Add(v.stream.Target / 2)
		}
	}
}

// reload loads the playlist and the segments that are new.
func (v *hlsViewer) reload(ctx context.Context) (changed bool, err error) {
	m, err := v.media(ctx, "/live/index.m3u8", "")
	if err != nil {
		return false, err
	}
	// Behind the newest is one that has been there for so long.
	last := m.MediaSequence + len(m.Segments) - 1
	v.stale = max(v.stale, time.Since(v.stream.Published(last+1)))
	switch {
	case v.last < 0:
		v.from = max(last-2, m.MediaSequence) // §6.3.3: not nearer to the end
		v.next = v.from
	case last < v.last:
		return false, fmt.Errorf("playlist went back from segment %d to %d", v.last, last)
	case m.MediaSequence > v.next:
		return false, fmt.Errorf("playlist begins with segment %d, when %d was not yet fetched", m.MediaSequence, v.next)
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

// fetch gets the next segment.
func (v *hlsViewer) fetch(ctx context.Context, ref string) error {
	_, got, u, err := v.get(ctx, "/live/index.m3u8", ref)
	if err == nil && got != sha256.Sum256(v.stream.Segments[v.next]) {
		err = fmt.Errorf("%s: not what the origin has", u)
	}
	return err
}

// A handled is a http.RoundTripper to a handler without a socket, so that time can be made up
// (testing/synctest).
type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper. The answer is there when all of it is, with its length and
// its time, as a server has it.
func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	in := r.Clone(proxy.WithViewer(r.Context(), &proxy.Viewer{Protocol: "http", Path: r.URL.Path, Query: r.URL.RawQuery}))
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

// cached returns a client of an edge's cache that stands before an origin, all without sockets:
// with -direct, of the origin itself.
func cachingClient(t testing.TB, origin http.Handler) *http.Client {
	t.Helper()
	if *harness.Direct {
		return &http.Client{Transport: handlerTransport{origin}}
	}
	env := proxytest.Env(t)
	env.Upstream = &proxytest.Upstream{RoundTripFunc: handlerTransport{origin}.RoundTrip}
	return &http.Client{Transport: handlerTransport{harness.StartCacheMode(t, env)}}
}

// readAll reads a body and tells its hash.
func readAll(r io.Reader) ([]byte, harness.Hash, error) {
	b, err := io.ReadAll(r)
	return b, sha256.Sum256(b), err
}
