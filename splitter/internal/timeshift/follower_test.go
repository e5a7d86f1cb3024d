package timeshift

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// A spare that takes over has a full window, which slides while its recording waits for the other edges. If it missed a
// segment, the later ones would get numbers that the failed edge has used.
func TestFullWindowIsRecordedWithItsNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edge, began := (&testCluster{t: t}).add("a", t.TempDir()), time.Now()
		m := hls.New(hls.Options{IsRecorded: true})
		init := mp4.InitSegmentOf(&mp4.TrackConfig{Track: media.VideoTrack(media.H264), CodecString: "avc1.64001F"})
		addKeyframes := func(from, to int) {
			for second := from; second < to; second++ {
				time.Sleep(time.Second)
				var b mp4.FragmentBuilder
				b.StartTrack(1, int64(second)*90000)
				b.Add([]byte("frame"), 90000, 0, true)
				at := time.Duration(second) * time.Second
				m.Add(&mp4.Fragment{Head: init, Key: true, Begins: at, Lasts: time.Second, Bytes: b.Fragment(1)})
			}
		}
		addKeyframes(0, 40)
		inherited, _, err := m.Segments(t.Context())
		proxytest.Must(t, err)

		r := edge.Record("/cam")
		var following sync.WaitGroup
		following.Go(func() { proxytest.Must(t, r.Follow(t.Context(), m)) })
		rival := edge.cluster.add("b", t.TempDir())
		rival.Announce(joiningPrefix+"/cam", 1) // the recording waits for joinTimeout
		addKeyframes(40, 50)
		m.Seal()
		following.Wait()
		r.Close()

		all, err := edge.mustWindow("/cam").Segments(t.Context(), MainRendition, Range{Start: began})
		proxytest.Must(t, err)
		live, _, err := m.Segments(t.Context())
		proxytest.Must(t, err)
		first, last := inherited[0].Number, live[len(live)-1].Number
		if all[0].Number != first || len(all) != int(last-first+1) {
			t.Errorf("%d segments from %d on, want %d to %d", len(all), all[0].Number, first, last)
		}
	})
}
