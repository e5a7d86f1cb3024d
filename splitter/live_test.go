package splitter_test

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/splitter"
	"weir/splitter/internal/live"
)

func TestMode(t *testing.T) {
	proxytest.TestMode(t, func(env proxy.Env) (proxy.Mode, error) {
		o := edgeOptions()
		o.Linger = 0
		return newSplitter(o, env)
	})
}

// Fifty concurrent viewers cost the origin one connection and one pull.
func TestViewersShareOnePull(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	watchers := openViewers(t, 50, e.url+clockPath, "tcp")
	edgetest.WaitForPackets(t, watchers, 0, 10)
	if c := origin.Counts(); c.Pulls != 1 || c.Connections != 1 {
		t.Errorf("50 concurrent viewers: %d pulls on %d connections, want 1 on 1", c.Pulls, c.Connections)
	}
	if st := e.Status().(splitter.Status); st.Viewers != 50 {
		t.Errorf("the status counts %d viewers, want 50", st.Viewers)
	}
}

// Fifty concurrent DESCRIBEs of a new path cause one DESCRIBE at the origin.
func TestConcurrentDescribesAreCoalesced(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	conns := make([]rawClient, 50)
	for i := range conns {
		conns[i] = dialRaw(t, e)
	}
	for _, c := range conns {
		c.Send("DESCRIBE", clockPath)
	}
	for _, c := range conns {
		c.WantStatus(200)
	}
	if c := origin.Counts(); c.Connections != 1 || c.Requests["DESCRIBE"] != 1 || c.Pulls != 1 {
		t.Errorf("50 concurrent requests: %d connections, %d DESCRIBEs and %d pulls, want 1 each", c.Connections,
			c.Requests["DESCRIBE"], c.Pulls)
	}
}

// Viewers stay connected while the origin restarts. SSRCs, sequence numbers and timestamps continue.
func TestOriginRestart(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "udp"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			origin := edgetest.Origin(t, origintest.Options{})
			e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
			watchers := openViewers(t, 10, e.url+clockPath, transport)
			edgetest.WaitForPackets(t, watchers, 0, 30)
			origin.Die()
			proxytest.WaitFor(t, "the feed is away", func() bool { return e.feedStatus(clockPath).State == "away" })
			if err := origin.Revive(); err != nil {
				t.Fatal(err)
			}
			proxytest.WaitFor(t, "a second pull", func() bool {
				return origin.Counts().Pulls > 1 && e.feedStatus(clockPath).State == "up"
			})
			edgetest.WaitForPackets(t, watchers, 0, 60)
			edgetest.WaitForPackets(t, watchers, 1, 10)
			for _, w := range watchers {
				if err := w.Err(); err != nil {
					t.Errorf("viewer ended: %v", err)
				}
				for track, rate := range []float64{90000, 48000} {
					checkContinuity(t, w.Received(track), rate, transport == "tcp")
				}
			}
			if n, most := origin.Counts().Pulls, e.feedStatus(clockPath).Pulls; n > int(most) {
				t.Errorf("%d pulls after a restart, but the feed counts %d", n, most)
			}
		})
	}
}

// startsKeyframe reports whether an H.264 payload is a keyframe, or a NAL unit that precedes a frame.
func startsKeyframe(payload []byte) bool {
	return rtp.H264.IsKey(payload) || rtp.H264.IsFramePrefix(payload)
}

// A pull starts with the first viewer, and ends the linger time after the last.
func TestLinger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		camera, o := newPipeCamera(t), edgeOptions()
		o.Linger = 300 * time.Millisecond
		e := startPipeEdge(t, o, camera)
		expect := func(when string, dials, open int) {
			t.Helper()
			if synctest.Wait(); camera.Dials() != dials || int(camera.open.Load()) != open {
				t.Errorf("%s: %d connections with %d open, want %d with %d", when, camera.Dials(), camera.open.Load(),
					dials, open)
			}
		}
		expect("before the first viewer", 0, 0)
		w := e.watch(t, "/cam")
		time.Sleep(2 * live.DefaultJoinGrace)
		w.Leave()
		time.Sleep(o.Linger - time.Millisecond)
		expect("within the linger time", 1, 1)
		time.Sleep(time.Millisecond)
		expect("after the linger time", 1, 0)
		waitPackets(t, 0, 5, e.watch(t, "/cam"))
		expect("with a new viewer", 2, 1)
	})
}

// A viewer that returns within the linger time joins the same pull.
func TestReturningViewerReusesPull(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for range 3 {
		w := edgetest.Watch(t, e.url+clockPath, "tcp")
		waitPackets(t, 0, 5, w)
		w.Leave()
	}
	if c := origin.Counts(); c.Pulls != 1 {
		t.Errorf("%d pulls for a viewer that returned twice, want 1", c.Pulls)
	}
}

// Each reason why a stream is unavailable has its status code. Only an unresponsive origin makes the viewer wait for
// the timeout.
func TestErrorStatusCodes(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	silentServer := edgetest.Origin(t, origintest.Options{})
	silentServer.Mute(true)
	locked := edgetest.Origin(t, origintest.Options{User: "u", Password: "p"})
	f := func(what string, up proxy.Upstream, path string, want int) {
		t.Helper()
		o := edgeOptions()
		if want == 504 {
			o.Timeout = 300 * time.Millisecond
		}
		e := startEdge(t, o, up)
		got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+path, "CSeq: 7"))[0]
		if !strings.HasPrefix(got, fmt.Sprint(want, " ")) || !strings.Contains(got, "CSeq: 7\n") {
			t.Errorf("%s: %q, want %d", what, got, want)
		}
		if want > 500 && want != 502 && !strings.Contains(got, "Retry-After: ") {
			t.Errorf("%s: no Retry-After in %q", what, got)
		}
	}
	f("unknown path", newBalancer(t, origin.URL()), "/live/nothing", 404)
	f("no origin", newBalancer(t), clockPath, 404)
	f("dead origin", newBalancer(t, "rtsp://"+proxytest.ClosedAddr(t)), clockPath, 503)
	f("unresponsive origin", untimedDials{newBalancer(t, silentServer.URL())}, clockPath, 504)
	f("wrong password", newBalancer(t, strings.Replace(locked.URL(), "//", "//u:wrong@", 1)), clockPath, 502)
	f("path traversal", newBalancer(t, origin.URL()), "/live/%2e%2e/clock", 400)
}

func TestDeadOriginIsSkipped(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, "rtsp://"+proxytest.ClosedAddr(t), origin.URL()))
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+clockPath, "tcp"))
}

// Many requests for an unknown path cost the origin at most one DESCRIBE per second.
func TestNotFoundIsCached(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	start := time.Now()
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+"/live/nothing", "CSeq: 1")) })
	}
	wg.Wait()
	if n, most := origin.Counts().Requests["DESCRIBE"], 2+int(time.Since(start)/time.Second); n > most {
		t.Errorf("%d DESCRIBEs at the origin for 20 viewers of an unknown path, want at most %d", n, most)
	}
}

// Recordings and ONVIF backchannels are passed to the next mode.
func TestNonLiveGoesToNextMode(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for range 3 {
		got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+"/vod/clip", "CSeq: 1"))
		if !strings.HasPrefix(got[0], "299") {
			t.Errorf("recording: %q, want the next mode's response", got)
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != 1 {
		t.Errorf("%d DESCRIBEs at the origin, want 1", n)
	}
	got := sendRaw(t, e, 1,
		formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 1", "Require: www.onvif.org/ver20/backchannel"))
	if !strings.HasPrefix(got[0], "299") {
		t.Errorf("backchannel: %q, want the next mode's response", got)
	}
	// A connection that the splitter already serves cannot be passed on, so the client must reconnect.
	if got := sendRaw(t, e, 2, formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 1"),
		formatRequest("DESCRIBE", e.url+"/vod/clip", "CSeq: 2")); len(got) != 2 || !strings.HasPrefix(got[1], "end:") {
		t.Errorf("recording after a live stream: %q, want the connection closed", got)
	}
}

// PAUSE stops the media, and PLAY resumes at the live edge with a keyframe.
func TestPauseAndPlay(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for _, transport := range []string{"tcp", "udp"} {
		w := edgetest.Watch(t, e.url+clockPath, transport)
		waitPackets(t, 0, 30, w)
		ctx := context.Background()
		if err := w.Pause(ctx); err != nil {
			t.Fatal(err)
		}
		if st := e.feedStatus(clockPath); st.Viewers[len(st.Viewers)-1].State != "paused" {
			t.Errorf("%s: state %q after PAUSE", transport, st.Viewers[len(st.Viewers)-1].State)
		}
		proxytest.WaitFor(t, "the media stops", func() bool {
			n := len(w.Received(0))
			quiet := time.NewTimer(200 * time.Millisecond)
			<-quiet.C
			return len(w.Received(0)) == n
		})
		n := len(w.Received(0))
		if err := w.Play(ctx, "npt=now-"); err != nil {
			t.Fatal(err)
		}
		waitPackets(t, 0, 30, w)
		first := slices.IndexFunc(w.Received(0)[n:], func(p edgetest.Packet) bool {
			return p.Seq == *w.Tracks()[0].Seq
		})
		if first < 0 {
			t.Fatalf("%s: the packet named in RTP-Info never arrives", transport)
		}
		if transport == "tcp" && first > 0 {
			t.Errorf("%d packets precede the keyframe", first)
		}
		if p := w.Received(0)[n+first]; !startsKeyframe(p.Head) {
			t.Errorf("%s: PLAY after PAUSE starts with NAL unit type %d", transport, p.Head[0]&31)
		}
		if err := w.Play(ctx, "npt=0-"); err != nil { // a repeated PLAY is accepted
			t.Error(err)
		}
		w.Leave()
	}
}

// ANNOUNCE and RECORD get 405, and the connection stays usable.
func TestPublishRefused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	got := sendRaw(t, e, 3, formatRequest("ANNOUNCE", e.url+clockPath, "CSeq: 1", "Content-Type: application/sdp"),
		formatRequest("RECORD", e.url+clockPath, "CSeq: 2", "Session: 1"),
		formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 3"))
	for i, want := range []string{"405", "405", "200"} {
		if i >= len(got) || !strings.HasPrefix(got[i], want) {
			t.Fatalf("responses %q, want 405, 405 and 200", got)
		}
	}
}

// The DESCRIBE response reveals neither the origin's address nor any credentials.
func TestSDPHidesOrigin(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{User: "cam", Password: "secret"})
	u, _ := url.Parse(origin.URL())
	u.User = url.UserPassword("cam", "secret")
	e := startEdge(t, edgeOptions(), newBalancer(t, u.String()))
	got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+clockPath+"?token=abc", "CSeq: 1"))[0]
	for _, want := range []string{
		"200 OK", "Content-Base: " + e.url + clockPath + "/\n", "a=control:trackID=0", "a=control:trackID=1",
		"a=range:npt=now-", "sprop-parameter-sets", "Server: Weir",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the response lacks %q:\n%s", want, got)
		}
	}
	got = strings.ReplaceAll(got, e.url, "") // the edge may have the origin's port, at another address
	for _, secret := range []string{u.Hostname(), ":" + u.Port(), "secret", "token", "abc"} {
		if strings.Contains(got, secret) {
			t.Errorf("the response leaks %q:\n%s", secret, got)
		}
	}
}

// A client may set up a single track, on interleaved channels of its choice.
func TestClientChoosesInterleavedChannels(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=1",
		"Transport: RTP/AVP/TCP;unicast;interleaved=6-7"))
	c.roundTrip("PLAY", e.url+clockPath, id)
	if frames, others := countFrames(c.In, 20); frames[6] < 15 || len(others) > 0 {
		t.Errorf("frames by channel %v with strays %v, want only audio on channel 6", frames, others)
	}
}

// When the origin changes its SSRCs during a session, viewers see a continuous stream, and there is no new pull.
func TestChangedSSRC(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	w := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 10, w)
	origin.ChangeSSRC()
	waitPackets(t, 0, 60, w)
	checkContinuity(t, w.Received(0), 90000, true)
	if err := w.Err(); err != nil || origin.Counts().Pulls != 1 {
		t.Errorf("viewer ended: %v; %d pulls, want 1", err, origin.Counts().Pulls)
	}
}

// Upstream loss remains visible to viewers as gaps in the sequence numbers.
func TestUpstreamLossStaysVisible(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	w := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 10, w)
	origin.Lose(20)
	proxytest.WaitFor(t, "the viewer detects the loss", func() bool { return w.Stats().Lost >= 3 })
}

// Viewers are disconnected when their source stays away for -splitter.reconnect-timeout.
func TestViewersAreDisconnectedAfterWait(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.ReconnectTimeout = 700 * time.Millisecond
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	tcp, udp := edgetest.Watch(t, e.url+clockPath, "tcp"), edgetest.Watch(t, e.url+clockPath, "udp")
	waitPackets(t, 0, 10, tcp)
	waitPackets(t, 0, 10, udp)
	origin.Die()
	for _, w := range []*edgetest.Watcher{tcp, udp} {
		proxytest.WaitFor(t, "the viewer is disconnected", func() bool { return w.Err() != nil })
	}
	proxytest.WaitFor(t, "the end of the feed", func() bool { return e.feedStatus(clockPath) == nil })
	if err := origin.Revive(); err != nil {
		t.Fatal(err)
	}
	waitPackets(t, 0, 10, edgetest.Watch(t, e.url+clockPath, "tcp"))
}

// A source may need RTSPS and credentials, and have another path than the one that viewers request.
func TestPullWithTLSAndDigest(t *testing.T) {
	t.Parallel()
	cfg, pool := selfSignedTLS(t)
	origin := edgetest.Origin(t, origintest.Options{Addr: "127.0.0.1:0", TLS: cfg, User: "cam", Password: "secret"})
	u, _ := url.Parse(origin.URL())
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		var d net.Dialer
		c, err := d.DialContext(ctx, "tcp", u.Host)
		if err != nil {
			return nil, err
		}
		far := &url.URL{Scheme: "rtsps", User: url.UserPassword("cam", "secret"), Host: u.Host, Path: clockPath}
		return &proxy.Link{Conn: c, URL: far, TLS: pool, Origin: u.Host, Fail: func(error) {}}, nil
	}}
	e := startEdge(t, edgeOptions(), up)
	waitPackets(t, 0, 10, edgetest.Watch(t, e.url+"/cam/door", "tcp"))
}

// A session that was not torn down does not block its client ports for the next one.
func TestClientPortCanBeReused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	setup := formatRequest("SETUP", e.url+clockPath+"/trackID=0", "CSeq: 1",
		"Transport: RTP/AVP;unicast;client_port=20000-20001")
	for range 3 {
		if got := sendRaw(t, e, 1, setup)[0]; !strings.HasPrefix(got, "200") {
			t.Fatalf("SETUP with a reused client port: %q", got)
		}
	}
}

func TestStatusListsViewers(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	w, err := rtspclient.Open(context.Background(),
		rtspclient.Options{URL: e.url + clockPath, UserAgent: "a very special player"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	st := e.feedStatus(clockPath)
	if st.State != "up" || st.Tracks != "H264, mpeg4-generic" || st.Watching != 1 ||
		st.Viewers[0].UserAgent != "a very special player" {
		t.Errorf("status %+v", st)
	}
}
