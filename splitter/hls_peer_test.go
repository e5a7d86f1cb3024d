//go:build e2e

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
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// An httpPeerUpstream is a peerUpstream that can also send HTTP requests to the peer.
type httpPeerUpstream struct {
	*peerUpstream
	httpAddr string
	requests atomic.Int64
	isDead   atomic.Bool
}

func (n *httpPeerUpstream) balancer() proxy.Upstream { return n.Upstream }

func (n *httpPeerUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if n.isDead.Load() {
		return n.Upstream.DialRTSP(ctx, w)
	}
	return n.peerUpstream.DialRTSP(ctx, w)
}

func (n *httpPeerUpstream) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	if edge != "edge a" || n.isDead.Load() {
		return nil, errors.New("no such edge")
	}
	n.requests.Add(1)
	req = req.Clone(req.Context())
	req.URL = &url.URL{Scheme: "http", Host: n.httpAddr, Path: req.URL.Path, RawQuery: req.URL.RawQuery}
	req.Header.Set("Weir-Peer", edgetest.PeerToken)
	return http.DefaultTransport.RoundTrip(req)
}

// Two edges serve the same HLS segments from one packager. When the packaging edge dies, the other takes over: the
// target durations stay the same, and the sequence numbers increase.
func TestClusterPackagesHLSOnce(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.SetProtocolFlags("-splitter.hls-window=1h") // no segment expires during the test
	a := startPeer(t, o, newBalancer(t, origin.URL()), proxy.Alone)
	web := a.httpAddr
	up := &httpPeerUpstream{
		peerUpstream: &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: a.rtspAddr()}, httpAddr: web,
	}
	b := startPeer(t, o, up, remoteOwner{proxy.Alone})
	other := b.httpAddr
	playlist := func(host, query string) string {
		t.Helper()
		res := get(t, "http://"+host+clockPath+"/weir_low.m3u8"+query)
		if res.StatusCode != 200 {
			t.Fatalf("%s: %s", host, res.Status)
		}
		return readBody(t, res)
	}
	if index := readBody(t, get(t, "http://"+other+clockPath+"/index.m3u8")); !strings.Contains(index,
		"RESOLUTION=640x360") {
		t.Errorf("the multivariant playlist lacks stream attributes:\n%s", index)
	}
	initial := playlist(other, "")
	first := playlistURIs(initial)[0]
	if !strings.Contains(playlist(web, ""), "_seg") ||
		!strings.Contains(playlist(web, ""), between(first, "weir_", "_seg")) {
		t.Errorf("the edges use different segment names: %s", first)
	}
	before := up.requests.Load()
	for range 10 {
		if got := readBody(t, get(t, "http://"+other+clockPath+"/"+first)); !strings.Contains(got[:8], "moof") {
			t.Errorf("%s starts with %.8q, want a moof box", first, got)
		}
	}
	if n := up.requests.Load() - before; n != 1 {
		t.Errorf("%d requests to the peer for one segment, want 1", n)
	}
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	for _, path := range []string{"/weir_low.m3u8?_HLS_part=1", "/weir_low.m3u8?_HLS_msn=99999999999"} {
		if res := get(t, "http://"+other+clockPath+path); res.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: %s, want 400", path, res.Status)
		}
	}

	up.isDead.Store(true)
	a.stopFront()
	a.stopSplitter()
	after := playlist(other, "?_HLS_msn="+between(initial, "MEDIA-SEQUENCE:", "\n"))
	proxytest.WaitFor(t, "segment names of a new packager", func() bool { // the old playlist may still be cached
		after = playlist(other, "")
		return after != initial && !strings.Contains(after, between(first, "weir_", "_seg"))
	})
	for _, tag := range []string{"TARGETDURATION:", "PART-TARGET=", "PART-HOLD-BACK="} {
		if was, is := between(initial, tag, "\n"), between(after, tag, "\n"); was != is {
			t.Errorf("%s changed from %s to %s", tag, was, is)
		}
	}
	for _, counter := range []string{"MEDIA-SEQUENCE:", "DISCONTINUITY-SEQUENCE:"} {
		was, is := between(initial, counter, "\n"), between(after, counter, "\n")
		if len(is) < len(was) || len(is) == len(was) && is <= was {
			t.Errorf("%s changed from %s to %s", counter, was, is)
		}
	}
	if f := b.feedStatus(clockPath); f.Watching != 1 {
		t.Errorf("one player counts as %d viewers", f.Watching)
	}
}

// A peer of an older version without HLS gets one request, and then the edge packages locally.
func TestPeerWithoutHLSIsNotRetried(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	a := startPeer(t, edgeOptions(), newBalancer(t, origin.URL()), proxy.Alone)
	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	up := &httpPeerUpstream{
		peerUpstream: &peerUpstream{Upstream: newBalancer(t, origin.URL()), addr: a.rtspAddr()},
		httpAddr:     strings.TrimPrefix(old.URL, "http://"),
	}
	other := startPeer(t, edgeOptions(), up, remoteOwner{proxy.Alone}).httpAddr
	for range 3 {
		if list := readBody(t, get(t, "http://"+other+clockPath+"/weir_low.m3u8")); !strings.Contains(list, "#EXTINF") {
			t.Errorf("no media playlist: %s", list)
		}
	}
	if n := up.requests.Load(); n != 1 {
		t.Errorf("%d requests to the peer, want 1", n)
	}
}
