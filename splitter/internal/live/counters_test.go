package live_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// sentBytes returns the bytes sent by stream label, and their total.
func sentBytes(t *testing.T, reg prometheus.Gatherer) (byLabel map[string]float64, total float64) {
	families, err := reg.Gather()
	proxytest.Must(t, err)
	byLabel = map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			switch f.GetName() {
			case "weir_splitter_stream_sent_bytes_total":
				byLabel[m.GetLabel()[0].GetValue()] = m.GetCounter().GetValue()
			case "weir_splitter_sent_bytes_total":
				total = m.GetCounter().GetValue()
			}
		}
	}
	return byLabel, total
}

// One stream runs throughout, while three times as many short ones as there are labels send one byte each.
func TestEndedStreamsGiveTheirLabelsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3 * proxy.MaxLabelValues
		reg := prometheus.NewPedanticRegistry()
		r := livetest.NewRegistry(t, live.RegistryConfig{
			Metrics: reg, Pull: func(ctx context.Context, f *live.Feed) error {
				f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio))
				f.MarkUp(live.Origin{Name: "origin"})
				<-ctx.Done()
				return nil
			},
		}, livetest.NoBatch)
		open := func(path string) *live.Feed {
			f, err := r.Open(t.Context(), live.StreamKey{Path: path})
			proxytest.Must(t, err)
			f.Counters.Sent(1)
			return f
		}
		defer open("/always").Hold()()
		download := r.Counters("/recording")
		for i := range n {
			open(fmt.Sprint("/short/", i)).WaitEnded(t.Context())
			<-time.After(time.Second)
		}
		download.Sent(7)
		byLabel, total := sentBytes(t, reg)
		if len(byLabel) != proxy.MaxLabelValues+1 || total != n+1+7 {
			t.Errorf("%d series, and %v bytes in total", len(byLabel), total)
		}
		for label, want := range map[string]float64{
			"/always": 1, fmt.Sprint("/short/", n-1): 1, "/short/0": 0, proxy.OverflowLabel: 7,
		} {
			if byLabel[label] != want {
				t.Errorf("%s has sent %v bytes, want %v", label, byLabel[label], want)
			}
		}

		for i := range proxy.MaxLabelValues - 1 {
			defer open(fmt.Sprint("/long/", i)).Hold()()
		}
		if label := open("/one-too-many").Counters.Label(); label != proxy.OverflowLabel {
			t.Errorf("a stream has taken the label %s, although all are in use", label)
		}
	})
}

// configuredSources is an upstream with only these sources.
type configuredSources struct {
	proxy.NoOrigins
	paths []string
}

func (s *configuredSources) Sources() []string       { return s.paths }
func (s *configuredSources) Source(path string) bool { return slices.Contains(s.paths, path) }

// Each event has a source that is removed afterward. The camera is never watched, and keeps its series.
func TestRemovedSourcesGiveTheirLabelsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg, sources := prometheus.NewPedanticRegistry(), &configuredSources{paths: []string{"/cam"}}
		r := livetest.NewRegistry(t, live.RegistryConfig{Metrics: reg, Origins: sources}, livetest.NoBatch)
		r.Counters("/cam").Sent(7)
		const n = 2 * proxy.MaxLabelValues
		for i := range n {
			path := fmt.Sprint("/event/", i)
			sources.paths = []string{"/cam", path}
			r.Counters(path).Sent(1)
		}
		sources.paths = []string{"/cam"}
		<-time.After(time.Hour)
		byLabel, total := sentBytes(t, reg)
		if len(byLabel) != proxy.MaxLabelValues+2 || byLabel["/cam"] != 7 || total != n+7 {
			t.Errorf("%d series, %v bytes of the camera, and %v in total", len(byLabel), byLabel["/cam"], total)
		}
	})
}
