package pull

import (
	"context"
	"errors"
	"net"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A lateAudioSource has audio from 20 s after it has connected. Like an RTMP source, it describes that at once only if
// it is expected.
type lateAudioSource struct {
	sdp, complete *sdp.Session
	expected      live.ExpectedTracks
}

func (*lateAudioSource) Features() live.SourceFeatures { return live.SourceFeatures{} }

func (s *lateAudioSource) Description() *sdp.Session { return s.sdp }
func (s *lateAudioSource) Close()                    {}

func (s *lateAudioSource) Run(ctx context.Context, to live.Sink) error {
	const audioDelay = 20 * time.Second
	camera := proxytest.NewCamera(to.Packet)
	for start := time.Now(); proxy.Sleep(ctx, 100*time.Millisecond); {
		camera.SendFrame(true, 1, time.Now())
		isSurprised := len(s.sdp.Media) == 1 || s.expected.Timeout < audioDelay
		if isSurprised && time.Since(start) > audioDelay {
			s.sdp = s.complete
			return errors.New("the tracks have changed")
		}
	}
	return ctx.Err()
}

func TestLateTrackRestartsTheFeedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newTestPuller(testOptions{})
		u.cfg.Open = func(_ context.Context, _ *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
			s := &lateAudioSource{parseSDP(t, sdpHead+sdpH264), parseSDP(t, sdpVideoAudio), o.Expected}
			if o.Expected.SDP != nil {
				s.sdp = o.Expected.SDP
			}
			return s, nil
		}
		up := &proxytest.Upstream{DialFunc: func(context.Context, proxy.DialRequest) (*proxy.Link, error) {
			conn, _ := net.Pipe()
			return &proxy.Link{Conn: conn, Origin: "a", URL: &url.URL{Scheme: "rtmp"}, Fail: func(error) {}}, nil
		}}
		n := node{livetest.NewRegistry(t, live.RegistryConfig{Pull: u.Pull, Upstream: up}, livetest.NoBatch), u}
		for tracks, want := range []live.FeedState{live.Ended, live.Up} {
			f := n.open(t, "/cam")
			proxytest.Must(t, f.err)
			f.addViewer()
			<-time.After(2 * time.Minute)
			if len(f.SDP.Media) != tracks+1 || f.State() != want {
				t.Fatalf("feed %d has %d tracks, and is %s", tracks+1, len(f.SDP.Media), f.State())
			}
		}
	})
}
