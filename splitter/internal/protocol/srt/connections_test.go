package srt

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

func TestSeriesEndWithTheLabelOfTheirStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 2 * proxy.MaxLabelValues
		all := NewConnections(livetest.NewRegistry(t, live.RegistryConfig{}, nil))
		for i := range n + 1 {
			counters := all.feeds.Counters(fmt.Sprint("/", i%n)) // the first stream returns
			all.ended[account{counters, stream.SRTViewer}] = totals{packets: uint64(i)}
			<-time.After(time.Second)
		}
		got := all.bySeries()
		if first := got[series{"/0", stream.SRTViewer}]; len(got) != proxy.MaxLabelValues || first.packets != n {
			t.Errorf("%d series, and the first stream has %+v", len(got), first)
		}
	})
}
