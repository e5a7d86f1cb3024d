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
	go func() { (&named{b: b}).Collect(metrics); close(metrics) }()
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
	b.failed(b.all()[0], errors.New(strings.Repeat("x", 2*maxErrorLen)))
	if n := len(status(b)[0].LastError); n != maxErrorLen {
		t.Errorf("kept %d bytes, want %d", n, maxErrorLen)
	}
}

func TestPlaylistCacheIsBounded(t *testing.T) {
	m := newStreamMemory(prometheus.NewRegistry())
	m.keep(&stream{text: 1}, lastPlaylist{text: make([]byte, maxLastText+1)})
	if m.lastPlaylists.Len() != 0 {
		t.Error("kept an oversized playlist")
	}
	for i := range uint64(2 * maxLastPlaylists) {
		m.keep(&stream{text: i + 1}, lastPlaylist{})
	}
	if n := m.lastPlaylists.Len(); n != maxLastPlaylists {
		t.Errorf("kept %d playlists, want %d", n, maxLastPlaylists)
	}
}

func TestPathTablesAreBounded(t *testing.T) {
	var args []string
	for i := range few + 1 {
		args = append(args, "-origin", fmt.Sprintf("http://o%d", i))
	}
	b := balancer(t, args...)
	m, p := b.memory, b.directory.pools[0]
	for i := range maxMirrors + 1 {
		req := newRequest(t, http.MethodGet, fmt.Sprint("/file", i), nil)
		res := &http.Response{StatusCode: 200, ContentLength: 8, Header: http.Header{"Etag": {`"1"`}},
			Body: io.NopCloser(strings.NewReader("#EXTM3U\n"))}
		m.reads(req, res, b.all()[0])
		m.sniff(req.URL.Path, res)
		io.Copy(io.Discard, res.Body) //nolint:errcheck // reads from memory
		p.near(req.URL.Path)
	}
	if m.mirrors.Len() != maxMirrors || m.playlists.Len() != maxMarks || p.roll.nearest.Len() != maxNearest {
		t.Errorf("table sizes: %d, %d, %d", m.mirrors.Len(), m.playlists.Len(), p.roll.nearest.Len())
	}
}

func TestInvalidDiscoveriesAreBounded(t *testing.T) {
	b := balancer(t)
	var found []report.Found
	for i := range maxUnfit + 1 {
		found = append(found, report.Found{URL: fmt.Sprintf("rtsp://name%d", i)})
	}
	if b.Discover(found); len(b.unfit) != maxUnfit {
		t.Errorf("%d URLs are remembered, want %d", len(b.unfit), maxUnfit)
	}
}
