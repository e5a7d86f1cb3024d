package live_test

import (
	"context"
	"encoding/binary"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

func TestProbeListsTheStreamsOfAnMPEGTS(t *testing.T) {
	r := livetest.NewRegistry(t, live.RegistryConfig{Pull: func(ctx context.Context, f *live.Feed) error {
		f.Attach(proxytest.ParseSDP(t, proxytest.SDPHead+"m=video 0 RTP/AVP 33\r\na=rtpmap:33 MP2T/90000\r\n"))
		f.MarkUp(live.Origin{})
		<-ctx.Done()
		return nil
	}}, livetest.NoBatch)
	r.JoinGrace = time.Hour
	f, err := r.Open(t.Context(), live.StreamKey{Path: "/tv"})
	proxytest.Must(t, err)
	if tracks, isComplete := f.ProbeTracks(); len(tracks) != 1 || isComplete {
		t.Errorf("without media: %+v, complete: %v", tracks, isComplete)
	}
	seq := 0
	for ts := range slices.Chunk(livetest.Clip(t), 7*tsrtp.PacketSize) {
		pkt := livetest.RTPPacket(33, seq, ts)
		binary.BigEndian.PutUint32(pkt[4:], uint32(seq*900))
		f.Flow.Packet(0, pkt, time.Now())
		seq++
	}
	proxytest.WaitFor(t, "the packets are published", func() bool {
		_, isComplete := f.ProbeTracks()
		return isComplete
	})
	got := f.Stats().Tracks
	if len(got) != 2 || got[0].Codec != "H.264" || got[0].Height == 0 || got[0].FrameRate != 25 ||
		got[1].Codec != "AAC" || got[1].SampleRate == 0 {
		t.Errorf("tracks %+v", got)
	}
}

// A source that sends its backlog in a burst has the same bit rate as one that sends in real time.
func TestBitRateIsMeasuredInMediaTime(t *testing.T) {
	for _, interval := range []time.Duration{40 * time.Millisecond, 4 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f, camera := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), time.Now())
			for i := range 400 {
				now := <-time.After(interval)
				camera.SendFrame(i%50 == 0, 20, now)
				f.ObserveMedia(now, now)
				got := f.BitRate()
				isKnown := got > 3.9e6 && got < 4.2e6
				if !isKnown && (i > 30 || int(got) != f.SDP.BitRate()) {
					t.Fatalf("frame %d, at intervals of %v: %v, want 4 Mbit/s", i, interval, got)
				}
			}
		})
	}
}

// A packagedOutput reports a packager and its spares, as the HLS output does in a cluster.
type packagedOutput struct{}

func (packagedOutput) Close(context.Context) {}

func (packagedOutput) AddFeedStatus(st *live.FeedStatus) {
	st.Packager = "edge b"
	st.Spares = []string{"edge c", "edge a"}
}

func TestRunningStreamNamesItsPackagerAndSpares(t *testing.T) {
	r := livetest.NewRegistry(t, live.RegistryConfig{}, nil)
	f, _ := livetest.CameraFeed(t, r, time.Now())
	expect := func(want stream.Packaging) {
		t.Helper()
		running := r.Running()[0]
		for _, got := range []stream.Packaging{running.Packaging, running.Stats().Packaging} {
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%+v, want %+v", got, want)
			}
		}
	}
	expect(stream.Packaging{})
	kind := live.OutputKind[packagedOutput]{New: func(*live.Feed) packagedOutput { return packagedOutput{} }}
	kind.Of(f)
	expect(stream.Packaging{Packager: "b", Spares: []string{"a", "c"}})
}
