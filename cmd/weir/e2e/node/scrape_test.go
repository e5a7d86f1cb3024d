//go:build e2e

package node

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

var scrapes = flag.Int("scrapes", 10, "TestSurvivesScrapes: `number` of scrapes of /metrics; tier 3 does 1000")

// TestSurvivesScrapes scrapes an edge with 5,000 configured sources while viewers come and go. Afterwards the edge
// must be live and start a stream that has not run before.
func TestSurvivesScrapes(t *testing.T) {
	t.Parallel()
	const sources, scrapers, viewers = 5000, 2, 4
	camera, host := edgetest.Origin(t, origintest.Options{}), proxytest.Host()
	var config strings.Builder
	for i := range sources {
		fmt.Fprintf(&config, "source: /cam/%d=%s/live/clock#probe=off\n", i, camera.URL())
	}
	proxytest.Start(t,
		exec.Command(harness.Binary(t), "-config", proxytest.File(t, "weir.yaml", []byte(config.String())),
			"-rtsp", host+harness.RTSPPort, "-http", "", "-admin", host+harness.AdminPort, "-splitter.udp", "",
			"-passthrough.udp", "",
			"-splitter.linger", "100ms", "-splitter.timeout", "1m", "-splitter.write-timeout", "1m", "-origin.timeout", "1m"))
	client := &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: proxytest.Timeout}
	defer client.CloseIdleConnections()
	get := func(path string) error {
		res, err := client.Get("http://" + host + harness.AdminPort + path)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if _, err = io.Copy(io.Discard, res.Body); err == nil && res.StatusCode != http.StatusOK {
			err = fmt.Errorf("GET %s: %s", path, res.Status)
		}
		return err
	}
	play := func(source int64) error {
		url := fmt.Sprintf("rtsp://%s/cam/%d", host+harness.RTSPPort, source)
		w, err := edgetest.Open(rtspclient.Options{URL: url, Timeout: proxytest.Timeout})
		if err == nil {
			edgetest.WaitForPackets(t, []*edgetest.Watcher{w}, 0, 25)
			w.Leave()
		}
		return err
	}
	proxytest.WaitFor(t, "the edge to start", func() bool { return get("/livez") == nil })

	var visits, scraped atomic.Int64
	var all sync.WaitGroup
	repeat := func(step func() error) {
		for !t.Failed() && (scraped.Load() < int64(*scrapes) || visits.Load() < 2*viewers) {
			if err := step(); err != nil {
				t.Error(err)
			}
		}
	}
	for range viewers {
		all.Go(func() { repeat(func() error { return play(1 + visits.Add(1)%(sources-1)) }) })
	}
	for range scrapers {
		all.Go(func() { repeat(func() error { scraped.Add(1); return get("/metrics") }) })
	}
	all.Wait()
	t.Logf("%d scrapes, %d viewers", scraped.Load(), visits.Load())
	proxytest.Must(t, errors.Join(get("/livez"), get("/status.json"), play(0)))
	cpu, err := harness.Metric(host+harness.AdminPort, "process_cpu_seconds_total")
	t.Logf("the edge used %.1f s of CPU (%v)", cpu, err)
}
