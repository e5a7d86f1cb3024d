//go:build e2e

package api

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/proxy/monitor/stream"
)

func TestListedPullsAreBounded(t *testing.T) {
	live := []stream.ActiveStream{
		{Key: stream.Key{Path: "/a"}, Origin: "edge b"},
		{Key: stream.Key{Path: "/here"}, Origin: "primary publisher"},
		{Key: stream.Key{Path: "/there"}, Origin: "backup publisher at edge c"},
	}
	want := []ClusterPull{{"/here", "", "primary publisher"}, {"/a", "b", ""}, {"/there", "c", "backup publisher"}}
	if got := listPulls(live); !slices.Equal(got, want) {
		t.Errorf("pulls %v", got)
	}
	for i := range 5000 {
		live = append(live, stream.ActiveStream{Key: stream.Key{Path: fmt.Sprint("/cam/", i)}, Origin: "10.0.0.1:554"})
	}
	if got := listPulls(live); len(got) != maxListedPulls || got[len(got)-1].Peer != "" {
		t.Errorf("%d pulls, the last %v", len(got), got[len(got)-1])
	}
}

func TestHistoryKeepsLastHour(t *testing.T) {
	var l loadSampleLog
	for i := range 2 * maxSamples {
		l.add(LoadSample{Time: time.Unix(int64(i), 0), Viewers: i})
	}
	if all := l.after(time.Time{}); len(all) != maxSamples || len(l.after(all[maxSamples-2].Time)) != 1 {
		t.Errorf("%d samples", len(all))
	}
}
