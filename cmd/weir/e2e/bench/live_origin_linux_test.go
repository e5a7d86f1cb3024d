//go:build e2e

package bench

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy/proxytest"
)

// pullsRow is the row in which the server is an edge that pulls its streams from nginx-rtmp.
const pullsRow = "pulls"

// startOrigin returns the origin for one round, or nil if the row has none.
func (r liveRow) startOrigin(b *testing.B) *liveTarget {
	if r.hasCameras() {
		return startMediaMTX(b, liveRow{})
	}
	if r.name != pullsRow && r.name != forwardsRow {
		return nil
	}
	return startLiveNginx(b, liveRow{})
}

func (t *liveTarget) rtmpServer() string { return strings.TrimSuffix(t.urls["rtmp"], "/live/s%d") }

// measureFirstFrame requests streams that are not yet pulled from an edge with three origins, and at the same moment
// from the origin that has them. nginx-rtmp starts at the next keyframe, so a late request costs either nothing or a
// whole GOP. The figure is therefore the mean over requests that are spread evenly over the GOP.
func measureFirstFrame(b *testing.B, clip string) {
	const streams, bar = 100, 300 * time.Millisecond
	var origin *liveTarget
	var flags []string
	for range 3 {
		origin = startLiveNginx(b, liveRow{})
		flags = append(flags, "-origin", origin.rtmpServer())
	}
	edge := liveWeir(newBinary(b), flags...)(b, liveRow{})
	load := newLiveLoad(b.Context())
	defer load.stop()
	proxytest.Must(b, load.publishRTMP(origin.urls["rtmp"], streams, clip))
	var direct, pulled [streams]time.Duration
	var viewers sync.WaitGroup
	for i := range spread(streams, 4*liveGOP) {
		viewers.Go(func() { direct[i] = load.timeFirstFrame(b, fmt.Sprintf(origin.urls["rtmp"], i)) })
		viewers.Go(func() { pulled[i] = load.timeFirstFrame(b, fmt.Sprintf(edge.urls["rtmp"], i)) })
	}
	viewers.Wait()
	var later time.Duration
	for i := range streams {
		later += (pulled[i] - direct[i]) / streams
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(later.Seconds()*1000, "ms-later")
	if later > bar {
		b.Errorf("the first frame comes %v later than directly, want at most %v", later, bar)
	}
}

// timeFirstFrame returns how long an RTMP viewer waits for video.
func (l *liveLoad) timeFirstFrame(b *testing.B, url string) time.Duration {
	began := time.Now()
	r, err := (&liveClient{load: l}).dialRTMP(url)
	if err == nil {
		defer r.conn.Close()
		r.send(tag{kind: tagCommand, body: amf("play", 3, nil, r.key, -2000)})
		for r.err == nil && !r.next().isFrame() {
		}
		err = r.err
	}
	if err != nil {
		b.Errorf("%s: %v", url, err)
	}
	return time.Since(began)
}
