package splitter_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// near is via with the HTTP door of the other edge.
type near struct {
	*via
	http  string
	asked atomic.Int64
	dead  atomic.Bool
}

func (n *near) Unwrap() proxy.Upstream { return n.via.Upstream }

func (n *near) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if n.dead.Load() {
		return n.Upstream.DialRTSP(ctx, w)
	}
	return n.via.DialRTSP(ctx, w)
}

func (n *near) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	if edge != "edge a" || n.dead.Load() {
		return nil, errors.New("no such edge")
	}
	n.asked.Add(1)
	req = req.Clone(req.Context())
	req.URL = &url.URL{Scheme: "http", Host: n.http, Path: req.URL.Path, RawQuery: req.URL.RawQuery}
	req.Header.Set("Weir-Peer", edgetest.PeerToken)
	return http.DefaultTransport.RoundTrip(req)
}

// Players at two edges have one packager, and the same names. When its edge dies, those of the other one go on: what they were
// promised holds, and no number goes back.
func TestOnePackager(t *testing.T) {
	t.Parallel()
	proxytest.Tries(t, 3, onePackager) // segments are kept for 12 s
}

func onePackager(t testing.TB) {
	or := edgetest.Origin(t, origintest.Options{})
	a := newPeer(t, edgeOptions(), balancer(t, or.URL()), proxy.Alone)
	web := a.web
	up := &near{via: &via{Upstream: balancer(t, or.URL()), to: a.host()}, http: web}
	b := newPeer(t, edgeOptions(), up, elsewhere{proxy.Alone})
	other := b.web
	low := func(host, query string) string {
		t.Helper()
		res := get(t, "http://"+host+clock+"/weir_low.m3u8"+query)
		if res.StatusCode != 200 {
			t.Fatalf("%s: %s", host, res.Status)
		}
		return text(t, res)
	}
	if index := text(t, get(t, "http://"+other+clock+"/index.m3u8")); !strings.Contains(index, "RESOLUTION=640x360") {
		t.Errorf("what the stream needs is missing:\n%s", index)
	}
	here := low(other, "")
	first := lines(here)[0]
	if !strings.Contains(low(web, ""), "_seg") || !strings.Contains(low(web, ""), between(first, "weir_", "_seg")) {
		t.Errorf("the edges have other names: %s", first)
	}
	before := up.asked.Load()
	for range 10 {
		if got := text(t, get(t, "http://"+other+clock+"/"+first)); !strings.Contains(got[:8], "moof") {
			t.Errorf("%s is %.8q", first, got)
		}
	}
	if n := up.asked.Load() - before; n != 1 {
		t.Errorf("a segment was asked for %d times, want once", n)
	}
	if n := or.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	for _, path := range []string{"/weir_low.m3u8?_HLS_part=1", "/weir_low.m3u8?_HLS_msn=99999999999"} {
		if res := get(t, "http://"+other+clock+path); res.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: %s, want 400", path, res.Status)
		}
	}

	up.dead.Store(true)
	a.stopFront()
	a.stopSplitter()
	after := low(other, "?_HLS_msn="+between(here, "MEDIA-SEQUENCE:", "\n"))
	proxytest.WaitFor(t, "names of another packager", func() bool { // what was made before may be known still
		after = low(other, "")
		return after != here && !strings.Contains(after, between(first, "weir_", "_seg"))
	})
	for _, promise := range []string{"TARGETDURATION:", "PART-TARGET=", "PART-HOLD-BACK="} {
		if was, is := between(here, promise, "\n"), between(after, promise, "\n"); was != is {
			t.Errorf("%s was %s, and is %s now", promise, was, is)
		}
	}
	for _, grows := range []string{"MEDIA-SEQUENCE:", "DISCONTINUITY-SEQUENCE:"} {
		was, is := between(here, grows, "\n"), between(after, grows, "\n")
		if len(is) < len(was) || len(is) == len(was) && is <= was {
			t.Errorf("%s was %s, and is %s now", grows, was, is)
		}
	}
	if f := b.feed(clock); f.Watching != 1 {
		t.Errorf("one player counts as %d viewers", f.Watching)
	}
}

// An edge of a version that has no HLS is not asked for it again.
func TestEdgeWithoutHLS(t *testing.T) {
	t.Parallel()
	or := edgetest.Origin(t, origintest.Options{})
	a := newPeer(t, edgeOptions(), balancer(t, or.URL()), proxy.Alone)
	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	up := &near{via: &via{Upstream: balancer(t, or.URL()), to: a.host()}, http: strings.TrimPrefix(old.URL, "http://")}
	other := newPeer(t, edgeOptions(), up, elsewhere{proxy.Alone}).web
	for range 3 {
		if list := text(t, get(t, "http://"+other+clock+"/weir_low.m3u8")); !strings.Contains(list, "#EXTINF") {
			t.Errorf("no playlist: %s", list)
		}
	}
	if n := up.asked.Load(); n != 1 {
		t.Errorf("the edge was asked %d times, want once", n)
	}
}
