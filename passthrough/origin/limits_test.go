package origin

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/report"
)

// The collectors hold no lock while they send: the receiver may call into the balancer at any time.
func TestScrapeWithThousandsOfSources(t *testing.T) {
	const sources = 5000
	o := parse(t)
	for i := range sources {
		o.Sources = append(o.Sources, fmt.Sprintf("/cam/%d=rtsp://cam%d.example", i, i))
	}
	b := NewBalancer(o, prometheus.NewRegistry(), zap.NewNop())
	metrics, n := make(chan prometheus.Metric), 0
	go func() { (&originCollector{b: b}).Collect(metrics); close(metrics) }()
	for range metrics {
		b.Ping()
		b.Gone("cam4999.example:554")
		n++
	}
	if got := len(status(b)); n != 3*sources || got != sources {
		t.Errorf("%d metrics and %d status entries for %d sources", n, got, sources)
	}
}

func TestErrorTextIsBounded(t *testing.T) {
	b := balancer(t, "-origin", "http://a")
	b.recordFailure(b.all()[0], errors.New(strings.Repeat("x", 2*maxErrorLen)))
	if n := len(status(b)[0].LastError); n != maxErrorLen {
		t.Errorf("kept %d bytes, want %d", n, maxErrorLen)
	}
}

func TestPlaylistCacheIsBounded(t *testing.T) {
	m := newStreamTracker(prometheus.NewRegistry())
	m.cachePlaylist(&multiOriginRequest{cacheID: 1}, cachedPlaylist{text: make([]byte, maxCachedPlaylistBytes+1)})
	if m.lastPlaylists.Len() != 0 {
		t.Error("kept an oversized playlist")
	}
	for i := range uint64(2 * maxCachedPlaylists) {
		m.cachePlaylist(&multiOriginRequest{cacheID: i + 1}, cachedPlaylist{})
	}
	if n := m.lastPlaylists.Len(); n != maxCachedPlaylists {
		t.Errorf("kept %d playlists, want %d", n, maxCachedPlaylists)
	}
}

func TestPathTablesAreBounded(t *testing.T) {
	var args []string
	for i := range sampleSize + 1 {
		args = append(args, "-origin", fmt.Sprintf("http://o%d", i))
	}
	b := balancer(t, args...)
	m, p := b.streams, b.table.pools[0]
	for i := range maxStreamEntries + 1 {
		req := newRequest(t, http.MethodGet, fmt.Sprint("/file", i), nil)
		res := &http.Response{StatusCode: 200, ContentLength: 8, Header: http.Header{"Etag": {`"1"`}},
			Body: io.NopCloser(strings.NewReader("#EXTM3U\n"))}
		m.sniff(req.URL.Path, res)
		io.Copy(io.Discard, res.Body) //nolint:errcheck // reads from memory
		p.sampleByKey(req.URL.Path)
	}
	if m.playlists.Len() != maxStreamEntries ||
		p.sampler.nearest.Len() != maxRendezvousKeys {
		t.Errorf("table sizes: %d, %d", m.playlists.Len(), p.sampler.nearest.Len())
	}
}

func TestInvalidDiscoveriesAreBounded(t *testing.T) {
	b := balancer(t)
	var found []report.DiscoveredOrigin
	for i := range maxInvalidURLs + 1 {
		found = append(found, report.DiscoveredOrigin{URL: fmt.Sprintf("rtsp://name%d", i)})
	}
	if b.Discover(found); len(b.invalid) != maxInvalidURLs {
		t.Errorf("%d URLs are remembered, want %d", len(b.invalid), maxInvalidURLs)
	}
}
