package publish_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

const (
	failback  = 10 * time.Second
	gop       = 2 * time.Second // of edgetest.SendMarked
	reconnect = 30 * time.Second
	otherSDP  = proxytest.SDPHead + proxytest.SDPH264 + "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 PCMA/8000\r\n"
)

// sources is an upstream with configured sources, by path. Each sends video with the mark 's'.
type sources struct {
	proxy.Upstream
	proxy.NoOrigins
	live.NoCatalog
	proxy.Successor
	targets    map[string]string
	isUpgraded *atomic.Bool
	stall      *atomic.Int64
}

func (s sources) HasSuccessor() bool {
	proxy.Sleep(context.Background(), time.Duration(s.stall.Swap(0)))
	return s.isUpgraded.Load()
}

func (s sources) Source(path string) bool         { return s.targets[path] != "" }
func (s sources) SourceTarget(path string) string { return s.targets[path] }

// A node is a hub with its registry, in a synctest bubble.
type node struct {
	*publish.Hub
	t    *testing.T
	gate proxytest.FakeAdmitter
	logs *observer.ObservedLogs

	isUpgraded *atomic.Bool  // a successor has every path, like a source
	stall      *atomic.Int64 // how long the next decision of a selector takes
}

// withNode runs a test with -publish /live/ and /loop/#fallback=/slate. An origin has the stream /live/origin,
// and /live/vod/* is VOD.
func withNode(t *testing.T, test func(t *testing.T, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		rules, err := publish.ParseRules("/live/ /live/vod/talks/ /loop/#fallback=/slate /loop/listed#fallback=/slate")
		proxytest.Must(t, err)
		up := sources{isUpgraded: new(atomic.Bool), stall: new(atomic.Int64), targets: map[string]string{
			"/live/camera": "rtsp://a", "/live/gate": "rtsp://a#fallback", "/slate": "rtsp://a",
		}}
		core, logs := observer.New(zap.InfoLevel)
		n := &node{t: t, logs: logs, isUpgraded: up.isUpgraded, stall: up.stall}
		n.Hub = publish.NewHub(publish.Config{
			Rules: rules, Gate: &n.gate, Upstream: up, Log: zap.New(core), Metrics: prometheus.NewRegistry(),
			Origins: up,
			Timeout: 5 * time.Second, ReconnectTimeout: reconnect, FailbackDelay: failback,
			IsAsset: func(path string) bool { return strings.HasPrefix(path, "/live/vod/") },
			Pull: func(ctx context.Context, f *live.Feed) error {
				if !up.Source(f.Path) && f.Path != "/live/origin" && f.StreamKey != live.SuccessorKey(f.Path) {
					return &proxy.Refusal{Reason: proxy.NoOrigin}
				}
				camera := proxytest.NewCamera(f.Attach(proxytest.ParseSDP(t, proxytest.SDPVideoAudio)).Packet)
				f.MarkUp(live.Origin{Name: "camera"})
				edgetest.SendMarked(ctx, camera, 's')
				return nil
			},
		})
		n.Feeds = livetest.NewRegistry(t, live.RegistryConfig{
			Pull: n.Pull, Publishing: n.Hub, Upstream: up, Origins: up, Catalog: up, Log: zap.New(core),
			Neighbors: proxy.Neighbors{Successor: up},
		}, livetest.NoBatch)
		test(t, n)
	})
}

// wait advances the bubble's clock.
func wait(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// An encoder is a live.Source that a test can freeze or kill.
type encoder struct {
	sdp  *sdp.Session
	send func(context.Context, *proxytest.Camera)
	sink live.Sink // set before send is called

	freeze, kill context.CancelFunc
	sending      context.Context
	alive        context.Context
	result       error      // of Run, if not io.EOF
	ended        chan error // the result of Publisher.Run
}

func (*encoder) Features() live.SourceFeatures { return live.SourceFeatures{} }

func (e *encoder) Description() *sdp.Session { return e.sdp }
func (e *encoder) Close()                    {}

func (e *encoder) Run(ctx context.Context, to live.Sink) error {
	defer context.AfterFunc(ctx, e.kill)()
	camera := proxytest.NewCamera(to.Packet)
	camera.Renumber()
	e.sink = to
	e.send(e.sending, camera)
	<-e.alive.Done()
	return cmp.Or(e.result, io.EOF)
}

func (n *node) accept(target string) (*publish.Publisher, error) {
	v := proxytest.NewViewer("rtsp", "", 1)
	v.Path, v.Query, _ = strings.Cut(target, "?")
	return n.Accept(n.t.Context(), v)
}

func (n *node) publish(target string, mark byte) *encoder {
	n.t.Helper()
	return n.publishWith(target, proxytest.SDPVideoAudio,
		func(ctx context.Context, c *proxytest.Camera) { edgetest.SendMarked(ctx, c, mark) })
}

func (n *node) publishWith(target, text string, send func(context.Context, *proxytest.Camera)) *encoder {
	n.t.Helper()
	p, err := n.accept(target)
	proxytest.Must(n.t, err)
	e := &encoder{sdp: proxytest.ParseSDP(n.t, text), send: send, ended: make(chan error, 1)}
	e.alive, e.kill = context.WithCancel(context.Background())
	e.sending, e.freeze = context.WithCancel(e.alive)
	proxytest.Go(n.t, func(context.Context) {
		defer p.Close()
		e.ended <- p.Run(e)
	})
	synctest.Wait()
	return e
}

// A viewer checks that the video of a feed is continuous, and records its longest pause.
type viewer struct {
	livetest.IdleViewer
	t    *testing.T
	feed *live.Feed

	mu      sync.Mutex
	reader  flow.Reader
	last    []byte // RTP packet
	lastAt  time.Time
	longest time.Duration
	lag     time.Duration // how much further the timestamps have advanced than the clock
}

func (n *node) watch(path string) *viewer {
	n.t.Helper()
	f, err := n.Feeds.Open(n.t.Context(), live.StreamKey{Path: path})
	proxytest.Must(n.t, err)
	v := &viewer{t: n.t, feed: f, reader: *livetest.NewLiveReader(f)}
	proxytest.Must(n.t, f.Subscribe(v))
	n.t.Cleanup(f.Flow.Join(v))
	return v
}

func (v *viewer) Flush(flow.DatagramBatch) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range livetest.ReadAll(&v.reader, 0) {
		if v.last != nil {
			step := time.Duration(int32(p.Timestamp-rtp.Timestamp(v.last))) * time.Second / 90000
			nal, mark := rtp.Payload(p.Bytes)[0], rtp.Payload(p.Bytes)[1]
			if p.Seq != rtp.Seq(v.last)+1 || p.SSRC != rtp.SSRC(v.last) || step <= 0 ||
				mark != rtp.Payload(v.last)[1] && nal != 0x65 {
				v.t.Errorf("packet % x cannot follow % x", p.Bytes, v.last)
			}
			v.longest, v.lag = max(v.longest, time.Since(v.lastAt)), v.lag+step-time.Since(v.lastAt)
		}
		v.last, v.lastAt = p.Bytes, time.Now()
	}
	return false
}

// want checks that the viewer sees an encoder now, with no pause longer than limit since the last call.
func (v *viewer) want(mark byte, limit time.Duration) {
	v.t.Helper()
	v.mu.Lock()
	defer v.mu.Unlock()
	if got := rtp.Payload(v.last)[1]; got != mark || max(v.longest, time.Since(v.lastAt)) > limit ||
		v.lag.Abs() > 300*time.Millisecond || v.feed.State() != live.Up {
		v.t.Fatalf("the feed is %s; saw %c %v ago, after a pause of %v, with a lag of %v; want %c within %v",
			v.feed.State(), got, time.Since(v.lastAt), v.longest, v.lag, mark, limit)
	}
	v.longest = 0
}

func (n *node) wantPublishers(want string) {
	n.t.Helper()
	var got []string
	for _, p := range n.Publishers(false) {
		got = append(got, string(p.Role)+" "+string(p.State))
	}
	if strings.Join(got, ", ") != want {
		n.t.Errorf("publishers: %q, want %s", got, want)
	}
}

const (
	afterKill   = 200 * time.Millisecond
	afterFreeze = 1200 * time.Millisecond
)

func TestStalledEdgeKeepsItsInput(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		publishWithPause := func(target string, mark byte, pause time.Duration) {
			n.publishWith(target, proxytest.SDPVideoAudio, func(ctx context.Context, c *proxytest.Camera) {
				before, cancel := context.WithTimeout(ctx, gop)
				defer cancel()
				edgetest.SendMarked(before, c, mark)
				n.stall.Store(int64(3 * time.Second))
				proxytest.WaitFor(t, "the stall", func() bool { return n.stall.Load() == 0 })
				proxy.Sleep(ctx, pause)
				edgetest.SendMarked(ctx, c, mark)
			})
		}
		publishWithPause("/live/a", 'p', 3300*time.Millisecond)
		publishWithPause("/live/a?backup=1", 'b', 3*time.Second)
		n.watch("/live/a")
		wait(4 * gop)
		if n.logs.FilterMessage("switching the input").Len() > 0 {
			t.Error("the backup has taken over")
		}
	})
}

func TestBackupTakesOverAndPrimaryReturns(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/live/a?backup=1", 'b')
		primary := n.publish("/live/a", 'p')
		v := n.watch("/live/a")
		wait(13 * time.Second) // in mid-GOP
		v.want('p', afterKill)
		n.wantPublishers("backup standby, primary active")

		primary.kill()
		wait(afterKill)
		v.want('b', afterKill)
		if alerts := n.Feeds.BackupAlerts(); len(alerts) != 1 || alerts[0].Path != "/live/a" {
			t.Errorf("alerts with the backup on air: %+v", alerts)
		}

		for range 5 { // a primary that keeps failing is not shown
			primary = n.publish("/live/a", 'p')
			wait(failback - time.Second)
			v.want('b', afterKill)
			primary.kill()
		}
		primary = n.publish("/live/a", 'p')
		wait(failback + gop + afterKill)
		v.want('p', afterKill)
		if alerts := n.Feeds.BackupAlerts(); alerts != nil {
			t.Errorf("alerts after the failback: %+v", alerts)
		}

		wait(gop) // the backup cannot take over within a GOP that it has already shown
		primary.freeze()
		wait(afterFreeze)
		v.want('b', afterFreeze)
		n.wantPublishers("backup active, primary silent")
		if err := <-primary.ended; !errors.Is(err, live.ErrNoMedia) {
			t.Errorf("the frozen encoder ended with %v", err)
		}
		if feeds := n.Feeds.Status().Feeds; len(feeds) != 1 || len(n.Feeds.Running()) != 1 {
			t.Errorf("inputs appear in the status: %+v", feeds)
		}
	})
}

func TestBackupThatConnectsAfterTheFailure(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary := n.publish("/live/a", 'p')
		v := n.watch("/live/a")
		wait(time.Second)
		primary.kill()
		wait(20 * time.Second)
		backup := n.publish("/live/a?backup=true", 'b')
		wait(time.Second)
		v.want('b', 20*time.Second+afterKill)

		backup.kill()
		wait(reconnect + time.Second)
		if _, err := n.Feeds.Open(t.Context(), v.feed.StreamKey); v.feed.State() != live.Ended ||
			proxytest.ReasonOf(err) != proxy.NotFound {
			t.Errorf("without publishers the feed is %s, and a new viewer gets %v", v.feed.State(), err)
		}
		n.publish("/live/a", 'p')
		n.watch("/live/a") // the 404 is not remembered
		if c := n.gate.Count(); c.Admits != 3 || c.Closes != 2 {
			t.Errorf("admission: %+v", c)
		}
	})
}

func TestDeliberateEndIsNoFailure(t *testing.T) {
	for result, want := range map[error]bool{io.EOF: true, publish.ErrEnded: false} {
		withNode(t, func(t *testing.T, n *node) {
			e := n.publish("/live/a", 'p')
			v := n.watch("/live/a")
			wait(time.Second)
			e.result = result
			e.kill()
			wait(reconnect - time.Second)
			if status := v.feed.Progress.Status(); (status.State == stream.Failed) != want {
				t.Errorf("after %q, the stream is %s", result, status.Label())
			}
			if v.feed.IsOver() == want {
				t.Errorf("after %q, the event is over: %v", result, want)
			}
		})
	}
}

func TestSilentEncoderIsStalledAndNotMissing(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		e := n.publish("/live/a", 'p')
		v := n.watch("/live/a")
		wait(time.Second)
		e.freeze()
		wait(reconnect - time.Second)
		status := v.feed.Progress.Status()
		if status.State != stream.Failed || !strings.Contains(status.LastError, "the encoder has stalled") {
			t.Errorf("the stream is %s: %s", status.Label(), status.LastError)
		}
	})
}

func TestFallbackAtOriginPassesItsEndOn(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		v := n.watch("/live/origin")
		pulled := n.Feeds.Active(live.InputKey("/live/origin", "fallback"))
		for _, isOver := range []bool{true, false} {
			pulled.SetOver(isOver)
			wait(2 * time.Second)
			if v.feed.IsOver() != isOver {
				t.Errorf("the event is over: %v, want %v", v.feed.IsOver(), isOver)
			}
		}
	})
}

func TestReconnectReplacesOnlyASilentConnection(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		first := n.publish("/live/a", '1')
		v := n.watch("/live/a")
		wait(3 * time.Second)
		if _, err := n.accept("/live/a"); proxytest.ReasonOf(err) != proxy.AlreadyPublished {
			t.Errorf("a second encoder got %v", err)
		}
		v.want('1', afterKill)

		first.freeze()
		n.publish("/live/a", '2')
		wait(time.Second)
		v.want('2', afterFreeze+afterKill)
		if err := <-first.ended; !strings.Contains(err.Error(), "replaced") {
			t.Errorf("the old connection ended with %v", err)
		}
	})
}

func TestViewersOfAnOldProcessDoNotWaitForAnEncoder(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		encoder := n.publish("/live/a", 'p')
		v, withFallback := n.watch("/live/a"), n.watch("/loop/a")
		n.Yield()
		wait(3 * time.Second)
		v.want('p', afterKill)
		encoder.kill()
		wait(time.Second)
		if v.feed.State() != live.Ended || withFallback.feed.State() != live.Up {
			t.Errorf("the feed is %v, and one with a fallback %v", v.feed.State(), withFallback.feed.State())
		}
	})
}

func TestOldProcessKeepsOnlyItsPrimary(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary := n.publish("/live/a", 'p')
		n.publish("/live/a?backup=1", 'b')
		n.publish("/live/b?backup=1", 'b')
		v, onBackup := n.watch("/live/a"), n.watch("/live/b")
		n.isUpgraded.Store(true)
		n.Yield()
		wait(5 * time.Second)
		v.want('p', afterKill)
		onBackup.want('s', afterKill)
		primary.kill()
		wait(3 * time.Second)
		v.want('s', 2*time.Second+afterKill) // at its next keyframe
	})
}

func TestOldProcessRepeatsNoKeyframe(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary := n.publish("/live/a", 'p')
		v := n.watch("/live/a")
		n.isUpgraded.Store(true)
		n.Yield()
		successor, err := n.Feeds.Open(t.Context(), live.SuccessorKey("/live/a")) // with the primary's GOP phase
		proxytest.Must(t, err)
		defer successor.Hold()()
		wait(gop + 70*time.Millisecond)
		primary.kill()
		wait(gop / 2)
		if n.logs.FilterMessage("switching the input").Len() > 0 {
			t.Error("the successor has taken over at a keyframe that viewers have had")
		}
		wait(gop)
		v.want('s', gop)
	})
}

func TestFallbacks(t *testing.T) {
	for _, path := range []string{"/live/gate", "/live/origin", "/loop/a"} {
		withNode(t, func(t *testing.T, n *node) {
			v := n.watch(path)
			wait(time.Second)
			v.want('s', afterKill)
			backup := n.publish(path+"?backup=1", 'b')
			wait(5 * time.Second)
			v.want('b', afterKill)
			if feeds := n.Feeds.All(); len(feeds) != 2 {
				t.Errorf("%s: %d feeds; the fallback is still pulled", path, len(feeds))
			}
			backup.kill()
			wait(time.Second)
			v.want('s', 2*afterKill)
		})
	}
}

func TestTimesOfAFallback(t *testing.T) {
	for path, isConfigured := range map[string]bool{"/live/gate": true, "/live/origin": false, "/loop/a": true} {
		withNode(t, func(t *testing.T, n *node) {
			want := func(isFallback bool, from, to time.Duration) {
				t.Helper()
				got := n.IsFallbackBetween(path, time.Now().Add(-from*time.Second), time.Now().Add(-to*time.Second))
				if got != (isFallback && isConfigured) {
					t.Errorf("%s from %d to %d s ago: got %v", path, from, to, got)
				}
			}
			n.watch(path)
			wait(5 * time.Second)
			encoder := n.publish(path, 'a')
			wait(5 * time.Second)
			want(true, 7, 5)
			want(false, 6, 4)
			want(false, 2, 0)
			encoder.kill()
			wait(5 * time.Second)
			want(false, 7, 5)
			want(false, 6, 4)
			want(true, 5, 3)
			want(true, 0, 0)
		})
	}
}

func TestInventedPathsBelowAFallbackAreBounded(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/loop/show", 'p').kill()
		wait(time.Minute)
		var first *viewer
		for i := range 10 {
			first = cmp.Or(first, n.watch(fmt.Sprint("/loop/x", i)))
		}
		_, err := n.Feeds.Open(t.Context(), live.StreamKey{Path: "/loop/y"})
		if proxytest.ReasonOf(err) != proxy.NotFound || n.logs.FilterMessageSnippet("too many paths").Len() != 1 {
			t.Errorf("one path too many: %v", err)
		}
		for path, want := range map[string]bool{"/loop/x0": true, "/loop/show": false, "/loop/listed": false} {
			v := n.watch(path)
			wait(time.Second)
			v.want('s', afterKill)
			if n.Feeds.IsFallbackOnly(path) != want {
				t.Errorf("%s: IsFallbackOnly is not %v", path, want)
			}
		}

		n.publish("/loop/x0", 'p')
		wait(time.Second)
		first.want('p', afterKill)
		n.watch("/loop/z") // in the place of x0
	})
}

func TestVODPathsRefusePublishers(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		_, err := n.accept("/live/vod/clip")
		if proxytest.ReasonOf(err) != proxy.ReadOnly || n.IsOpen("/live/vod/clip") {
			t.Errorf("at an asset's path: %v", err)
		}
		n.publish("/live/vod/talks/a", 'p')
		n.watch("/live/vod/talks/a")
	})
}

func TestRefusals(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		f := func(target string, want proxy.Reason) {
			t.Helper()
			if _, err := n.accept(target); proxytest.ReasonOf(err) != want || proxy.Refused(err).Detail == "" {
				t.Errorf("%s: %v, want %s with a detail", target, err, want)
			}
		}
		f("/other/s3cret?token=s3cret", proxy.ReadOnly)
		f("/lively", proxy.ReadOnly)
		f("/live/camera", proxy.ReadOnly)
		f("/live/a?backup=s3cret", proxy.BadRequest)
		n.gate.RefuseAdmit = &proxy.Refusal{Reason: proxy.Full}
		f("/live/a", proxy.Full)
		f("/live/a", proxy.Full) // the first has not kept the path
		n.gate.RefuseCheck = &proxy.Refusal{Reason: proxy.Unauthorized}
		f("/live/s3cret", proxy.Unauthorized)
		for _, v := range []*proxy.Viewer{{Path: "/live/a"}, {Path: "/live/a", Publish: true, Peer: true}} {
			if _, err := n.Admit(t.Context(), v); proxytest.ReasonOf(err) != proxy.Forbidden {
				t.Errorf("%+v: %v", v, err)
			}
		}
		leaks := n.logs.Filter(func(e observer.LoggedEntry) bool {
			return strings.Contains(fmt.Sprint(e.ContextMap()), "s3cret")
		})
		if leaks.Len() > 0 || n.logs.FilterMessage("publisher refused").Len() != 9 {
			t.Errorf("log: %+v", n.logs.All())
		}
		if _, err := n.accept("/live/a"); !strings.Contains(proxy.Refused(err).Detail, "password or token") {
			t.Errorf("an encoder with a wrong password is shown %q", proxy.Refused(err).Detail)
		}
	})
}

func TestViewersCannotRequestAnInput(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/live/a?backup=1", 'b')
		input := live.InputKey("/live/a", n.Publishers(false)[0].ID)
		for _, isPeer := range []bool{false, true} {
			v := &proxy.Viewer{Path: input.Path, Query: input.Query, Peer: isPeer}
			f, err := n.Feeds.OpenFor(t.Context(), v, n.Feeds.KeyOf(v.Path, v.Query, nil))
			if err != nil || f.IsInput() != isPeer {
				t.Errorf("peer %v: %+v, %v", isPeer, f, err)
			}
		}
	})
}

func TestLogNamesAnInputByItsPublisherID(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/live/a", 'p')
		if n.logs.FilterField(zap.String("input", n.Publishers(false)[0].ID)).Len() == 0 ||
			n.logs.FilterFieldKey("query").Len() > 0 {
			t.Errorf("log: %+v", n.logs.All())
		}
	})
}

func TestOtherTracksRestartTheFeed(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		primary := n.publish("/live/a", 'p')
		v := n.watch("/live/a")
		n.publishWith("/live/a?backup=1", otherSDP,
			func(ctx context.Context, c *proxytest.Camera) { edgetest.SendMarked(ctx, c, 'b') })
		if n.logs.FilterMessageSnippet("will disconnect the viewers").Len() != 1 {
			t.Error("no warning when the backup connected")
		}
		wait(2 * failback)
		v.want('p', afterKill)
		primary.kill()
		wait(time.Second)
		if next := n.watch("/live/a"); v.feed.State() != live.Ended || next.feed.SDP.Media[1].Encoding != "PCMA" {
			t.Errorf("the old feed is %s, and the new one has %+v", v.feed.State(), next.feed.SDP.Media)
		}
	})
}

// sendEvery returns an encoder's send function for a frame interval and a GOP length.
func sendEvery(interval time.Duration, gop int) func(context.Context, *proxytest.Camera) {
	return func(ctx context.Context, c *proxytest.Camera) {
		for i := 0; i == 0 || proxy.Sleep(ctx, interval); i++ {
			c.TS[0] += uint32(interval*90000/time.Second) - 3600
			c.SendFrame(i%gop == 0, 1, time.Now())
		}
	}
}

func TestLongKeyframeIntervalIsLogged(t *testing.T) {
	for gop, warnings := range map[int]int{50: 0, 100: 0, 250: 1, 1e6: 1} {
		withNode(t, func(t *testing.T, n *node) {
			n.publishWith("/live/a", proxytest.SDPVideoAudio, sendEvery(40*time.Millisecond, gop))
			wait(25 * time.Second)
			interval := n.Publishers(false)[0].KeyframeInterval
			if got := n.logs.FilterMessageSnippet("keyframe interval").Len(); got != warnings ||
				gop < 250 && interval != float64(gop)/25 {
				t.Errorf("GOP of %d frames: %d warnings, and an interval of %v s", gop, got, interval)
			}
		})
	}
}

func TestLowFrameRateIsNoStall(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publishWith("/live/a", proxytest.SDPVideoAudio, sendEvery(2*time.Second, 1))
		wait(5 * time.Second)
		n.publish("/live/a?backup=1", 'b')
		for range 100 {
			wait(300 * time.Millisecond)
			if p := n.Publishers(false)[0]; p.State != stream.PublisherActive {
				t.Fatalf("the primary is %s", p.State)
			}
		}
	})
}

func TestParseRules(t *testing.T) {
	for list, want := range map[string]string{
		"": "[]",
		"/ /a/b/#origin /a#fallback=/vod/my%20clip": "[{/  false} {/a/b  true} {/a /vod/my clip false}]",
		"live":                 "live: expected one path",
		"/a,/b":                "expected one path",
		"/live/*":              "expected one path",
		"/a /a/":               "given twice",
		"/a#always":            "unknown option; use fallback",
		"/a#fallback=rtsp://b": "fallback: expected one path",
	} {
		rules, err := publish.ParseRules(list)
		if got := fmt.Sprint(rules, err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", list, got, want)
		}
	}
}

func TestRecordedStreamGetsTheEncodersFirstGOP(t *testing.T) {
	withNode(t, func(t *testing.T, n *node) {
		n.publish("/live/show", 'a')
		wait(gop + gop/2)
		n.Feeds.SetTimeshiftRules(live.TimeshiftRules{{Path: "/live/show", Window: time.Hour}})
		r := n.watch("/live/show").feed.Flow.NewHistoryReader()
		if frames := len(livetest.ReadAll(&r, 0)); frames < 75 {
			t.Errorf("the history has %d frames", frames)
		}
	})
}
