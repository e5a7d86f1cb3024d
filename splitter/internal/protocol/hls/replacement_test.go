package hls

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/web"
)

func playRadio(o *feedOutput, from, to int) {
	for n := from; n < to; n++ {
		sendRadioFrame(n, o)
		<-time.After(20 * time.Millisecond)
		synctest.Wait()
	}
}

func TestReplacementRepeatsNothing(t *testing.T) {
	const published = 300
	f := func(name string, wantsHistory bool, before func(*feedOutput)) {
		synctest.Test(t, func(t *testing.T) {
			o := newRecordedRadio(t, nil)
			playRadio(o, 0, published)
			before(o)
			m, err := o.ensureBackend()
			proxytest.Must(t, err)
			playRadio(o, published, 2*published)
			all, _, err := (*m).(localProvider).muxers()[0].Segments(t.Context())
			proxytest.Must(t, err)
			first := binary.BigEndian.Uint16(all[0].Tracks()[0].Append(nil)[1:])
			if hasHistory := first < published; hasHistory != wantsHistory {
				t.Errorf("%s: the playlist starts at frame %d", name, first)
			}
		})
	}
	f("the packager has failed", false, func(o *feedOutput) {
		o.Flush(nil)
		state := hls.PlaylistContinuity{Part: time.Second, Segment: 2}
		m := segmentProvider(&peerSegmentProvider{state: state, stop: func() {}})
		o.current.Store(&m)
		o.dropBackend(&m, false)
	})
	f("a peer has lost it", false, func(o *feedOutput) { o.adoptContinuity(http.Header{cutoffHeader: {"0s"}}) })
	f("that was long ago", true, func(o *feedOutput) { o.adoptContinuity(http.Header{cutoffHeader: {"1m"}}) })
}

// A slowSealer lets the requests that its seal has woken run before the output removes it.
type slowSealer struct{ *localSegmentProvider }

func (p slowSealer) local() localProvider { return p }

func (p slowSealer) seal() *hls.Muxer {
	m := p.localSegmentProvider.seal()
	for range 10000 {
		runtime.Gosched()
	}
	return m
}

func TestFirstPlayerSurvivesUpgrade(t *testing.T) {
	testFirstPlayerSurvivesUpgrade(t, time.Hour)
	testFirstPlayerSurvivesUpgrade(t, 0)
}

func testFirstPlayerSurvivesUpgrade(t *testing.T, window time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		o, done := newRadio(t, nil, window), make(chan error, 1)
		go func() {
			_, err := o.respond(t.Context(), indexName, nil)
			done <- err
		}()
		playRadio(o, 0, 50)
		slow := segmentProvider(slowSealer{(*o.current.Load()).(*localSegmentProvider)})
		o.current.Store(&slow)
		proxytest.Must(t, o.Transfer(io.Discard))
		playRadio(o, 50, 300)
		proxytest.Must(t, <-done)
	})
}

// A drainingEdge serves a feed to a peer, and cancels each request after a timeout.
type drainingEdge struct {
	out     *feedOutput
	feeds   *live.Registry
	timeout time.Duration
}

func (e drainingEdge) AskEdge(_ string, req *http.Request) (*http.Response, error) {
	s := &server{Config: Config{Router: web.NewRouter(web.Config{Feeds: e.feeds, Gate: proxy.Open})}}
	s.outputs.New = func(*live.Feed) *feedOutput { return e.out }
	ctx, cancel := context.WithCancel(proxy.WithViewer(req.Context(), &proxy.Viewer{Peer: true}))
	defer cancel()
	defer time.AfterFunc(e.timeout, cancel).Stop()
	w := httptest.NewRecorder()
	s.serveFeed(w, req.WithContext(ctx), e.out.feed, req.URL.Path)
	return w.Result(), nil
}

// A peer that has missed the packager's move still has requests at the old edge when the drain of that edge ends.
func TestPeerRepeatsRequestThatDrainCancels(t *testing.T) {
	f := func(name string, drain time.Duration, want error) {
		synctest.Test(t, func(t *testing.T) {
			edge := drainingEdge{newRecordedRadio(t, nil), livetest.NewRegistry(t, live.RegistryConfig{}, nil), drain}
			peer := &peerSegmentProvider{client: edge, ctx: t.Context()}
			if _, err := peer.get(t.Context(), name, ""); err != want { //nolint:errorlint // errPeerUnsupported wraps it
				t.Errorf("%s, with a drain of %v: %v, want %v", name, drain, err, want)
			}
		})
	}
	for _, name := range []string{indexName, "/" + hls.LowLatencyPlaylist} {
		f(name, time.Second, errPeerUnavailable)
		f(name, time.Hour, hls.ErrTimeout)
	}
}

// A standInUpstream is a cluster with one other edge, which has a younger claim.
type standInUpstream struct {
	proxy.Upstream
	proxy.Directory
	standIn *feedOutput
}

func (standInUpstream) Self() string                   { return "a" }
func (standInUpstream) Announce(string, uint64) func() { return func() {} }
func (standInUpstream) Holders(string) []proxy.Holder {
	return []proxy.Holder{{Edge: "b", Rank: 1 << 60}}
}

func (u standInUpstream) AskEdge(string, *http.Request) (*http.Response, error) {
	var b bytes.Buffer
	err := u.standIn.handOver(&b, "a", false)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(&b)}, err
}

// An edge that has stalled sees no change of the claims, although another one has packaged meanwhile.
func TestStalledPackagerPassesItsStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		standIn := newRecordedRadio(t, nil)
		stalled := newRecordedRadio(t, standInUpstream{Upstream: proxytest.Env(t).Upstream, standIn: standIn})
		for _, o := range []*feedOutput{stalled, standIn} {
			_, err := o.ensureBackend()
			proxytest.Must(t, err)
			playRadio(o, 0, 300)
		}
		seen := standIn.continuity()
		stalled.adoptContinuity(http.Header{continuityHeader: {seen.String()}})
		synctest.Wait()
		if got := stalled.continuity().Number; got < seen.Number {
			t.Errorf("the media sequence goes back by %d", seen.Number-got)
		}
		for n := 300; n < 600; n++ { // the backlog
			sendRadioFrame(n, stalled)
		}
		playRadio(stalled, 600, 740)
		if isStarting(*stalled.current.Load()) {
			t.Error("players wait for more than one segment")
		}
	})
}

// An upgradedUpstream has an old process, and another edge whose claim has the given rank.
type upgradedUpstream struct {
	standInUpstream
	proxy.OldProcess
	rank, oldReads atomic.Uint64
}

func (u *upgradedUpstream) Holders(string) []proxy.Holder {
	return []proxy.Holder{{Edge: "b", Rank: u.rank.Load()}}
}

func (u *upgradedUpstream) ReadOldProcess(context.Context, string) io.ReadCloser {
	u.oldReads.Add(1)
	return io.NopCloser(bytes.NewReader([]byte{0})) // the number of windows
}

// An old process may package a stream for as long as it runs, with a playlist that no player has seen.
func TestWindowOfOldProcessIsOutdatedByAnotherEdge(t *testing.T) {
	const older, younger = 1, 1 << 60
	for firstRank, want := range map[uint64]uint64{older: 0, younger: 1} {
		synctest.Test(t, func(t *testing.T) {
			u := &upgradedUpstream{}
			u.Upstream, u.standIn = proxytest.Env(t).Upstream, newRecordedRadio(t, nil)
			u.rank.Store(firstRank)
			o := newRecordedRadio(t, u)
			_, err := o.ensureBackend()
			proxytest.Must(t, err)
			u.rank.Store(younger)
			playRadio(o, 0, 300)
			if got := u.oldReads.Load(); got != want || o.continuity().Part == 0 {
				t.Errorf("rank %d: %d requests to the old process, want %d; %v", firstRank, got, want, o.continuity())
			}
		})
	}
}

func TestNewProcessRelaysRequestForWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{Config: Config{OldProcess: &upgradedUpstream{}}, startedAt: time.Now()}
		ctx := proxy.WithViewer(t.Context(), &proxy.Viewer{Peer: true})
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/radio"+windowName, nil)
		r.Header.Set(successorHeader, "b")
		s.serveWindows(w, r, nil)
		if w.Code != http.StatusOK || w.Body.String() != "\x00" {
			t.Errorf("got %d %q, want the response of the old process", w.Code, w.Body)
		}
		<-time.After(time.Minute)
		if s.relayWindows(w, r) {
			t.Error("an outdated window was relayed")
		}
	})
}

// Without history, the new process could not find the frame at which a recording continues.
func TestEarlyPlayerDoesNotHastenHandoverOfRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &upgradedUpstream{}
		u.Upstream = proxytest.Env(t).Upstream
		o := newRecordedRadio(t, u)
		_, err := o.fetchWindows(t.Context(), oldProcess, successorHeader)
		if age := time.Since(o.feed.Since()); err != nil || age != recordDelay {
			t.Errorf("the window was fetched after %v, want %v: %v", age, recordDelay, err)
		}
	})
}

// After a stall, an edge may take over from its stand-in before it has read what the source has sent meanwhile.
func TestReplacementSkipsBacklogOfStall(t *testing.T) {
	f := func(name string, backlog, want int) {
		synctest.Test(t, func(t *testing.T) {
			o := newRecordedRadio(t, nil)
			playRadio(o, 0, 300)
			<-time.After(12 * time.Second)
			o.adoptContinuity(http.Header{cutoffHeader: {"0s"}})
			m, err := o.ensureBackend()
			proxytest.Must(t, err)
			for n := range backlog {
				<-time.After(time.Millisecond)
				sendRadioFrame(300+n, o)
			}
			playRadio(o, 300+backlog, want+300)
			all, _, err := (*m).(localProvider).muxers()[0].Segments(t.Context())
			proxytest.Must(t, err)
			first := int(binary.BigEndian.Uint16(all[0].Tracks()[0].Append(nil)[1:]))
			if first < want || first > want+10 {
				t.Errorf("%s: the playlist starts at frame %d, want %d", name, first, want)
			}
		})
	}
	f("a backlog", 630, 900)
	f("a source that has paused loses 4 s", 0, 490)
}

// The players return from the stand-in, and need the windows of both edges.
func TestOutputLingersAfterStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newRecordedRadio(t, nil)
		o.cfg.Linger = 10 * time.Second
		p, err := o.enter(&proxy.Viewer{})
		proxytest.Must(t, err)
		o.players.done(p)
		for _, wantsBackend := range []bool{true, false} {
			<-time.After(12 * time.Second)
			o.Flush(nil)
			if hasBackend := o.current.Load() != nil; hasBackend != wantsBackend {
				t.Errorf("packaging: %t, want %t", hasBackend, wantsBackend)
			}
		}
	})
}
