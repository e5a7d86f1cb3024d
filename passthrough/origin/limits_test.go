package origin

import (
	"errors"
	"fmt"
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
	go func() { (&originCollector{table: b.table, states: b.states}).Collect(metrics); close(metrics) }()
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
	b.recorder.recordFailure(b.table.all()[0], errors.New(strings.Repeat("x", 2*maxErrorLen)))
	if n := len(status(b)[0].LastError); n != maxErrorLen {
		t.Errorf("kept %d bytes, want %d", n, maxErrorLen)
	}
}

func TestRendezvousCacheIsBounded(t *testing.T) {
	var args []string
	for i := range sampleSize + 1 {
		args = append(args, "-origin", fmt.Sprintf("http://o%d", i))
	}
	b := balancer(t, args...)
	p := b.table.pools[0]
	for i := range maxRendezvousKeys + 1 {
		p.sampleByKey(fmt.Sprint("/file", i))
	}
	if n := p.sampler.nearest.Len(); n != maxRendezvousKeys {
		t.Errorf("%d keys are remembered, want %d", n, maxRendezvousKeys)
	}
}

func TestInvalidDiscoveriesAreBounded(t *testing.T) {
	b := balancer(t)
	var found []report.DiscoveredOrigin
	for i := range maxInvalidURLs + 1 {
		found = append(found, report.DiscoveredOrigin{URL: fmt.Sprintf("rtsp://name%d", i)})
	}
	if b.Discover(found); len(b.discovery.invalid) != maxInvalidURLs {
		t.Errorf("%d URLs are remembered, want %d", len(b.discovery.invalid), maxInvalidURLs)
	}
}
