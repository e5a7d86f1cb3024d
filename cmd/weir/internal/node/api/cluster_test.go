//go:build e2e

package api

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"testing"
	"time"

	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

func TestListedPullsAreBounded(t *testing.T) {
	live := []stream.ActiveStream{
		{Key: stream.Key{Path: "/a"}, Origin: "edge b"},
		{Key: stream.Key{Path: "/here"}, Origin: "primary publisher"},
		{Key: stream.Key{Path: "/there"}, Origin: "backup publisher at edge c"},
	}
	want := []ClusterPull{
		{Stream: "/here", Input: "primary publisher"},
		{Stream: "/a", Peer: "b"},
		{Stream: "/there", Peer: "c", Input: "backup publisher"},
	}
	if got := listPulls(live); !reflect.DeepEqual(got, want) {
		t.Errorf("pulls %v", got)
	}
	for i := range 5000 {
		live = append(live, stream.ActiveStream{Key: stream.Key{Path: fmt.Sprint("/cam/", i)}, Origin: "10.0.0.1:554"})
	}
	if got := listPulls(live); len(got) != maxListedPulls || got[len(got)-1].Peer != "" {
		t.Errorf("%d pulls, the last %v", len(got), got[len(got)-1])
	}
}

func TestStreamsAndPullsNameThePackager(t *testing.T) {
	for want, p := range map[string]stream.Packaging{
		`"packager":"b","spares":["a","c"]`: {Packager: "b", Spares: []string{"a", "c"}},
		``:                                  {},
	} {
		pulls := listPulls([]stream.ActiveStream{{Packaging: p}})
		for _, object := range []any{pulls[0], Stream{Stats: stream.Stats{Packaging: p}}} {
			text, err := json.Marshal(object)
			proxytest.Must(t, err)
			if got := packagingFields.Find(text); string(got) != want {
				t.Errorf("%s has %q, want %q", text, got, want)
			}
		}
	}
}

var packagingFields = regexp.MustCompile(`"packager":"\w*"(,"spares":\[.*?\])?|"spares":`)

func TestHistoryKeepsLastHour(t *testing.T) {
	var l loadSampleLog
	for i := range 2 * maxSamples {
		l.add(LoadSample{Time: time.Unix(int64(i), 0), Viewers: i})
	}
	if all := l.after(time.Time{}); len(all) != maxSamples || len(l.after(all[maxSamples-2].Time)) != 1 {
		t.Errorf("%d samples", len(all))
	}
}
