package outcome

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/policy/search"
)

func TestStatusClasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, m := newRecorder(), NewOriginMetrics(nil).NewMeter("o:80", true)
		for _, status := range []int{200, 206, 304, 403, 403, 404, 502} {
			r.Add(response("/a", status))
			m.Add(search.Answer{Verdict: search.OfStatus(status), Status: status}, 0)
		}
		fromPeer := response("/a", 403)
		fromPeer.Viewer.Peer = true
		r.Add(fromPeer)
		counts := map[string]uint64{"none": 0, "1xx": 0, "2xx": 2, "3xx": 1, "4xx": 3, "5xx": 1}
		if got := r.StatusCounts(); !maps.Equal(got, counts) {
			t.Errorf("viewers got %v, want %v", got, counts)
		}

		m.AddFailure() // has no status
		want := OriginResults{Requests: 8, Failures: 2, Status2xx: 2, Status3xx: 1, Status4xx: 3, Status5xx: 1}
		if got := m.Recent(); got != want {
			t.Errorf("the origin sent %+v, want %+v", got, want)
		}
		<-time.After(windowDuration)
		if got := m.Recent(); got != (OriginResults{}) {
			t.Errorf("after the window: %+v", got)
		}
	})
}
