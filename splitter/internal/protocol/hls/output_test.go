package hls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/output/remux"
)

// A peer that fails only occasionally, as on a restart, keeps packaging. One that fails repeatedly is abandoned.
func TestFailingPeerIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kept := hashlru.New[live.StreamKey, hls.PlaylistContinuity](1)
		r := &feedOutput{feed: &live.Feed{}, continuities: kept}
		fail := func() {
			m := segmentProvider(&peerSegmentProvider{peer: "a", stop: func() {}})
			r.current.Store(&m)
			r.dropBackend(&m, false)
		}
		for range 3 * maxPeerFailures {
			fail()
			<-time.After(peerFailureTTL + time.Second)
		}
		if r.badPeer != "" {
			t.Error("a peer with occasional failures was abandoned")
		}
		for range maxPeerFailures + 1 {
			fail()
		}
		if r.badPeer != "a" {
			t.Error("a peer that always fails is still used")
		}
	})
}

func TestPlayersOfAFeedAreBounded(t *testing.T) {
	f, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), time.Now())
	out := &feedOutput{feed: f}
	out.current.Store(new(segmentProvider(&peerSegmentProvider{})))
	for i := range maxPlayers + 1 {
		_, err := out.enter(&proxy.Viewer{UserAgent: strconv.Itoa(i)})
		if (err != nil) != (i == maxPlayers) {
			t.Fatalf("player %d: %v", i, err)
		}
	}
	if _, err := out.enter(&proxy.Viewer{UserAgent: "0"}); err != nil {
		t.Errorf("a known player is refused: %v", err)
	}
}

// A source may deliver in batches while all players of its stream poll for whole segments.
func TestFlowIsIdleForStandardPlayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := livetest.CameraFeed(t, livetest.NewRegistry(t, live.RegistryConfig{}, nil), time.Now())
		kept := hashlru.New[live.StreamKey, hls.PlaylistContinuity](1)
		out := newFeedOutput(f, &Config{watched: &sync.Map{}}, kept)
		defer out.Close(t.Context())
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for name, want := range map[string]bool{
			plainName: true, "/" + hls.StandardPlaylist: true, "/weir_0_seg1.m4s": true,
			indexName: false, "/" + hls.LowLatencyPlaylist: false, "/weir_low_video.m3u8": false,
			manifestName: false, "/weir_dash_0123abcd_video_seg_1.m4s": false,
		} {
			if _, err := out.respond(canceled, name, nil); !errors.Is(err, hls.ErrTimeout) {
				t.Errorf("%s: %v, want a timeout", name, err)
			}
			if got := f.Flow.IsIdle(); got != want {
				t.Errorf("after a request for %s, the flow is idle: %t", name, got)
			}
			<-time.After(urgentTTL + time.Second)
		}
		if !f.Flow.IsIdle() {
			t.Error("the flow is not idle after the last urgent request")
		}
		defer remux.ElementaryStage(f).Join(struct{ remux.Output }{}).Leave()
		if f.Flow.IsIdle() {
			t.Error("the flow is idle beside another packager")
		}
	})
}

// A stalledPeer announces responses of size bytes, and never sends their bodies.
type stalledPeer struct{ size int64 }

func (p stalledPeer) AskEdge(_ string, req *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	context.AfterFunc(req.Context(), func() { w.Close() })
	header := http.Header{continuityHeader: {hls.PlaylistContinuity{}.String()}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, ContentLength: p.size, Body: body}, nil
}

func TestRequestsToAPeerAreBounded(t *testing.T) {
	for size, want := range map[int64]int{1: maxPeerRequests, maxPeerReadBytes / 4: 4, maxPeerReadBytes + 1: 0} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			e := &peerSegmentProvider{
				client: stalledPeer{size}, ctx: ctx, stop: stop, requests: &sync.WaitGroup{},
				responses: map[string]*peerResponse{},
			}
			pending := 0
			for i := range want + 10 {
				p := e.request(fmt.Sprint("/weir_seg", i), "", nil)
				if synctest.Wait(); !p.isDone() {
					pending++
				} else if !errors.Is(p.err, hls.ErrTimeout) {
					t.Errorf("request %d: %v", i, p.err)
				}
			}
			if pending != want {
				t.Errorf("%d responses of %d bytes are pending, want %d", pending, size, want)
			}
			e.close()
			e.requests.Wait()
		})
	}
}
