package splitter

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

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/hls"
)

type buggyPackager struct{ armed, closed bool }

func (p *buggyPackager) Close() { p.closed = true }

func (p *buggyPackager) Work(int) bool {
	if p.armed {
		panic("injected")
	}
	return false
}

func TestPanicInPackagerEndsOneOutput(t *testing.T) {
	panics := proxytest.WatchPanics(t, proxy.ScopeFanout)
	env := proxytest.Env(t)
	env.Log = panics.Log
	s, err := New(newTestSplitter(t, Options{}).opt, env)
	proxytest.Must(t, err)
	work(t, s)
	f, cam := feedOf(t, s, time.Now())
	out := &output[*buggyPackager]{feed: f, kind: kind[*buggyPackager]{
		read: (*flow.Flow).Read,
		pack: func(*flow.Reader, []sdp.Media) (*buggyPackager, error) { return &buggyPackager{}, nil },
	}}
	first, err := out.Acquire()
	proxytest.Must(t, err)
	first.armed = true
	cam.SendFrame(true, 1, time.Now())
	panics.Expect("buggyPackager")
	proxytest.WaitFor(t, "a new packager for the next viewer", func() bool {
		next, err := out.Acquire()
		defer out.Release(next)
		return err == nil && next != first
	})
	if !first.closed {
		t.Error("the viewers of the failed packager were not disconnected")
	}
}

// A collector may block in a send until another collector has returned, so it must hold no lock then.
func TestCollectorHoldsNoLockWhileSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestSplitter(t, Options{})
		feedOf(t, s, time.Now())
		metrics := make(chan prometheus.Metric)
		go func() { s.met.streams.Collect(metrics); close(metrics) }()
		for open := true; open; _, open = <-metrics {
			synctest.Wait()
			if !s.met.streams.mu.TryLock() {
				t.Fatal("the collector holds its lock while it sends")
			}
			s.met.streams.mu.Unlock()
			s.Ping()
		}
	})
}

func TestPlayersOfAFeedAreBounded(t *testing.T) {
	f, _ := feedOf(t, newTestSplitter(t, Options{}), time.Now())
	f.hlsOutput.made.Store(new(maker(&edgeHLS{})))
	for i := range maxPlayers + 1 {
		_, err := f.hlsOutput.enter(&proxy.Viewer{UserAgent: strconv.Itoa(i)})
		if (err != nil) != (i == maxPlayers) {
			t.Fatalf("player %d: %v", i, err)
		}
	}
	if _, err := f.hlsOutput.enter(&proxy.Viewer{UserAgent: "0"}); err != nil {
		t.Errorf("a known player is refused: %v", err)
	}
}

// A stalledPeer announces responses of size bytes, and never sends their bodies.
type stalledPeer struct{ size int64 }

func (p stalledPeer) AskEdge(_ string, req *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	context.AfterFunc(req.Context(), func() { w.Close() })
	header := http.Header{liveField: {hls.Terms{}.String()}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, ContentLength: p.size, Body: body}, nil
}

func TestRequestsToAPeerAreBounded(t *testing.T) {
	for size, want := range map[int64]int{1: maxEdgeRequests, maxEdgeAnswer / 4: 4, maxEdgeAnswer + 1: 0} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			e := &edgeHLS{edges: stalledPeer{size}, ctx: ctx, stop: stop, asking: &sync.WaitGroup{}, passages: map[string]*passage{}}
			pending := 0
			for i := range want + 10 {
				p := e.passage(fmt.Sprint("/weir_seg", i), "")
				if synctest.Wait(); !p.has() {
					pending++
				} else if !errors.Is(p.err, hls.ErrLate) {
					t.Errorf("request %d: %v", i, p.err)
				}
			}
			if pending != want {
				t.Errorf("%d responses of %d bytes are pending, want %d", pending, size, want)
			}
			e.close()
			e.asking.Wait()
		})
	}
}
