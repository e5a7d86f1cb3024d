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
	"time"

	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/splitter"
)

func TestMode(t *testing.T) {
	proxytest.TestMode(t, func(env proxy.Env) (proxy.Mode, error) {
		o := edgeOptions()
		o.Linger = 0
		return splitter.New(o, env)
	})
}

// Fifty viewers who come at once cost the origin one connection and one pull.
func TestViewersShareOnePull(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	watchers := openViewers(t, 50, e.url+clockPath, "tcp")
	edgetest.WaitForPackets(t, watchers, 0, 10)
	if c := origin.Counts(); c.Pulls != 1 || c.Connections != 1 {
		t.Errorf("50 viewers at once: %d pulls on %d connections, want 1 on 1", c.Pulls, c.Connections)
	}
	if st := e.Status().(splitter.Status); st.Viewers != 50 {
		t.Errorf("status counts %d viewers, want 50", st.Viewers)
	}
}

// Fifty requests at once, before anything is known of the path: the origin is asked once.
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
		t.Errorf("50 requests at once: %d connections, %d questions, %d pulls, want 1 each", c.Connections, c.Requests["DESCRIBE"], c.Pulls)
	}
}

// The origin dies under its viewers and comes back: none is disconnected, and
// SSRC, sequence numbers and time stamps go on.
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
			proxytest.WaitFor(t, "feed away", func() bool { return e.feedStatus(clockPath).State == "away" })
			if err := origin.Revive(); err != nil {
				t.Fatal(err)
			}
			proxytest.WaitFor(t, "another pull", func() bool { return origin.Counts().Pulls > 1 && e.feedStatus(clockPath).State == "up" })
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
				t.Errorf("%d pulls after a restart, the feed knows of %d", n, most)
			}
		})
	}
}

// A new viewer gets the last key frame first, without waiting for another, and RTP-Info says
// so truly.
func TestStartsAtKeyframe(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	before := edgetest.Watch(t, e.url+clockPath, "tcp")
	for range 3 {
		waitNextKeyframe(t, before)
		origin.Stall(true) // there is nothing to wait for
		viewers := map[string]*edgetest.Watcher{"tcp": edgetest.Watch(t, e.url+clockPath, "tcp"), "udp": edgetest.Watch(t, e.url+clockPath, "udp")}
		for transport, w := range viewers {
			proxytest.WaitFor(t, transport+": a key frame", func() bool { return w.Stats().FirstKeyAfter > 0 })
		}
		origin.Stall(false)
		for transport, w := range viewers {
			waitPackets(t, 1, 5, w)
			checkStart(t, w, transport)
			w.Leave()
		}
	}
}

// nextKeyFrame waits until a key frame has come that w did not have yet.
func waitNextKeyframe(t testing.TB, w *edgetest.Watcher) {
	t.Helper()
	known := len(w.Received(0))
	proxytest.WaitFor(t, "the next key frame", func() bool {
		return slices.ContainsFunc(w.Received(0)[known:], func(p edgetest.Packet) bool { return rtp.H264.IsKey(p.Head) })
	})
}

// begins reports whether a payload is a key frame's, or of what stands before it.
func startsKeyframe(payload []byte) bool {
	return rtp.H264.IsKey(payload) || rtp.H264.IsFramePrefix(payload)
}

// startsAsTold checks the first packets of a viewer against what he was told of them.
func checkStart(t testing.TB, w *edgetest.Watcher, transport string) {
	t.Helper()
	first := w.Received(0)[0]
	if !startsKeyframe(first.Head) {
		t.Errorf("%s: first packet begins with NAL unit type %d, want a key frame's", transport, first.Head[0]&31)
	}
	for track, tr := range w.Tracks() {
		p := w.Received(track)[0]
		if tr.SSRC == nil || *tr.SSRC != p.SSRC {
			t.Errorf("%s track %d: SSRC %08x, Transport said %v", transport, track, p.SSRC, tr.SSRC)
		}
		if tr.Seq == nil || *tr.Seq != p.Seq {
			t.Errorf("%s track %d: first sequence number %d, RTP-Info said %v", transport, track, p.Seq, tr.Seq)
		}
	}
	if r := w.PlayResponse().Header.Get("Range"); r != "npt=now-" {
		t.Errorf("%s: Range %q in the answer to PLAY, want npt=now-", transport, r)
	}
	if tr := w.Tracks()[0]; tr.RTPTime == nil || *tr.RTPTime != first.Stamp {
		t.Errorf("%s: first time stamp %d, RTP-Info said %v", transport, first.Stamp, tr.RTPTime)
	}
}

// The pull begins with the first viewer and ends a linger after the last.
func TestLinger(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Linger = 300 * time.Millisecond
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	if c := origin.Counts(); c.Connections != 0 {
		t.Fatalf("%d connections before the first viewer", c.Connections)
	}
	w := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 60, w) // longer than the grace between DESCRIBE and SETUP
	left := time.Now()
	w.Leave()
	proxytest.WaitFor(t, "pull ended", func() bool { return origin.Counts().Playing == 0 })
	if d := time.Since(left); d < o.Linger {
		t.Errorf("pull ended %v after the last viewer, want %v", d, o.Linger)
	}
	proxytest.WaitFor(t, "connection closed", func() bool { return origin.Counts().Open == 0 })
	// And it begins anew.
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+clockPath, "tcp"))
	if c := origin.Counts(); c.Pulls != 2 {
		t.Errorf("%d pulls, want 2", c.Pulls)
	}
}

// A viewer who is there within the linger finds the feed as it was.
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
		t.Errorf("%d pulls for a viewer who came back twice, want 1", c.Pulls)
	}
}

// Each way in which there is nothing to see has its code. Only a mute origin is waited for:
// the others are answered long before the time-out.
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
	f("mute origin", untimedDials{newBalancer(t, silentServer.URL())}, clockPath, 504)
	f("wrong password", newBalancer(t, locked.URL()), clockPath, 502)
	f("climbing path", newBalancer(t, origin.URL()), "/live/%2e%2e/clock", 400)
}

// A dead origin is passed over for the next one.
func TestDeadOriginIsSkipped(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, "rtsp://"+proxytest.ClosedAddr(t), origin.URL()))
	waitPackets(t, 0, 5, edgetest.Watch(t, e.url+clockPath, "tcp"))
}

// An unknown path asked for by many costs the origin one question a second.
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
		t.Errorf("20 viewers of an unknown path: the origin was asked %d times, want %d at most", n, most)
	}
}

// Stored streams and back channels are the next rung's.
func TestNonLiveGoesToNextMode(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	for range 3 {
		if got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+"/vod/clip", "CSeq: 1")); !strings.HasPrefix(got[0], "299") {
			t.Errorf("stored stream: %q, want it left", got)
		}
	}
	if n := origin.Counts().Requests["DESCRIBE"]; n != 1 {
		t.Errorf("the origin was asked %d times what it is, want once", n)
	}
	got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 1", "Require: www.onvif.org/ver20/backchannel"))
	if !strings.HasPrefix(got[0], "299") {
		t.Errorf("back channel: %q, want it left", got)
	}
	// On a connection that is ours already, the viewer has to dial again.
	if got := sendRaw(t, e, 2, formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 1"), formatRequest("DESCRIBE", e.url+"/vod/clip", "CSeq: 2")); len(got) != 2 || !strings.HasPrefix(got[1], "end:") {
		t.Errorf("stored stream after a live one: %q, want the connection closed", got)
	}
}

// PAUSE stops the media, PLAY goes on at the live edge with a key frame.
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
		proxytest.WaitFor(t, "silence", func() bool {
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
		first := slices.IndexFunc(w.Received(0)[n:], func(p edgetest.Packet) bool { return p.Seq == *w.Tracks()[0].Seq })
		if first < 0 {
			t.Fatalf("%s: the packet that RTP-Info names does not come", transport)
		}
		if transport == "tcp" && first > 0 {
			t.Errorf("%d packets come before the key frame", first)
		}
		if p := w.Received(0)[n+first]; !startsKeyframe(p.Head) {
			t.Errorf("%s: PLAY after PAUSE begins with NAL unit type %d", transport, p.Head[0]&31)
		}
		if err := w.Play(ctx, "npt=0-"); err != nil { // a second one changes nothing
			t.Error(err)
		}
		w.Leave()
	}
}

// Publishing is refused, and the connection stays.
func TestPublishRefused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	got := sendRaw(t, e, 3, formatRequest("ANNOUNCE", e.url+clockPath, "CSeq: 1", "Content-Type: application/sdp"),
		formatRequest("RECORD", e.url+clockPath, "CSeq: 2", "Session: 1"),
		formatRequest("DESCRIBE", e.url+clockPath, "CSeq: 3"))
	for i, want := range []string{"405", "405", "200"} {
		if i >= len(got) || !strings.HasPrefix(got[i], want) {
			t.Fatalf("answers %q, want 405, 405, 200", got)
		}
	}
}

// The description that viewers get leaks nothing of the origin.
func TestSDPHidesOrigin(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{User: "cam", Password: "secret"})
	u, _ := url.Parse(origin.URL())
	u.User = url.UserPassword("cam", "secret")
	e := startEdge(t, edgeOptions(), newBalancer(t, u.String()))
	got := sendRaw(t, e, 1, formatRequest("DESCRIBE", e.url+clockPath+"?token=abc", "CSeq: 1"))[0]
	for _, want := range []string{"200 OK", "Content-Base: " + e.url + clockPath + "/\n", "a=control:trackID=0", "a=control:trackID=1", "a=range:npt=now-", "sprop-parameter-sets", "Server: Weir"} {
		if !strings.Contains(got, want) {
			t.Errorf("description lacks %q:\n%s", want, got)
		}
	}
	for _, secret := range []string{u.Port(), "secret", "token", "abc"} {
		if strings.Contains(got, secret) {
			t.Errorf("description holds %q:\n%s", secret, got)
		}
	}
}

// A viewer may choose his channels, and one track only.
func TestClientChoosesInterleavedChannels(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	c := dialRaw(t, e)
	id := sessionHeader(c.roundTrip("SETUP", e.url+clockPath+"/trackID=1", "Transport: RTP/AVP/TCP;unicast;interleaved=6-7"))
	c.roundTrip("PLAY", e.url+clockPath, id)
	if frames, others := countFrames(c.In, 20); frames[6] < 15 || len(others) > 0 {
		t.Errorf("audio on channel 6 alone: got channels %v and others %v", frames, others)
	}
}

// The origin changes its SSRCs in the middle of a session: viewers notice nothing, and it is asked
// nothing more.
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

// Loss upstream stays visible: viewers' reports are about their own line too.
func TestUpstreamLossStaysVisible(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	w := edgetest.Watch(t, e.url+clockPath, "tcp")
	waitPackets(t, 0, 10, w)
	origin.Lose(20)
	proxytest.WaitFor(t, "loss", func() bool { return w.Stats().Lost >= 3 })
}

// After the wait, viewers of a source that stays away are let go.
func TestViewersAreDisconnectedAfterWait(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Wait = 700 * time.Millisecond
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	tcp, udp := edgetest.Watch(t, e.url+clockPath, "tcp"), edgetest.Watch(t, e.url+clockPath, "udp")
	waitPackets(t, 0, 10, tcp)
	waitPackets(t, 0, 10, udp)
	origin.Die()
	for _, w := range []*edgetest.Watcher{tcp, udp} {
		proxytest.WaitFor(t, "viewer let go", func() bool { return w.Err() != nil })
	}
	proxytest.WaitFor(t, "feed gone", func() bool { return e.feedStatus(clockPath) == nil })
	if err := origin.Revive(); err != nil {
		t.Fatal(err)
	}
	waitPackets(t, 0, 10, edgetest.Watch(t, e.url+clockPath, "tcp"))
}

// A camera behind TLS and Digest, under a path of its own.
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

// Media may come from the origin over UDP, or by trial.
func TestPullOverUDP(t *testing.T) {
	t.Parallel()
	f := func(transport string, offered bool) {
		t.Helper()
		origin := edgetest.Origin(t, origintest.Options{UDP: offered})
		o := edgeOptions()
		o.Transport = transport
		e := startEdge(t, o, newBalancer(t, origin.URL()))
		w := edgetest.Watch(t, e.url+clockPath, "tcp")
		waitPackets(t, 0, 40, w)
		waitPackets(t, 1, 20, w)
		checkContinuity(t, w.Received(0), 90000, !offered)
	}
	f("udp", true)
	f("auto", true)
	f("auto", false)
}

// A viewer who has gone without a word does not keep his port from the next.
func TestClientPortCanBeReused(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	setup := formatRequest("SETUP", e.url+clockPath+"/trackID=0", "CSeq: 1", "Transport: RTP/AVP;unicast;client_port=20000-20001")
	for range 3 {
		if got := sendRaw(t, e, 1, setup)[0]; !strings.HasPrefix(got, "200") {
			t.Fatalf("SETUP of a port that was used before: %q", got)
		}
	}
}

// A viewer that stops reading is closed after the lag, and the others lose
// nothing.
func TestStalledViewerAffectsNoOthers(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	o := edgeOptions()
	o.Lag = 2 * time.Second // who reads has room for seconds in his socket, besides
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	others := openViewers(t, 4, e.url+clockPath, "tcp")
	slow := dialStalledViewer(t, e)
	proxytest.WaitFor(t, "stuck viewer closed", func() bool { return len(e.feedStatus(clockPath).Viewers) == 4 })
	slow.Close()
	edgetest.WaitForPackets(t, others, 0, 10)
	checkNoLoss(t, e, others...)
}

// stuck is a viewer with the smallest buffers who plays and reads nothing more.
func dialStalledViewer(t testing.TB, e *edge) net.Conn {
	t.Helper()
	d := net.Dialer{Control: smallBuffers}
	c, err := d.Dial("tcp", strings.TrimPrefix(e.url, "rtsp://"))
	if err != nil {
		t.Fatal(err)
	}
	c.Write([]byte(formatRequest("SETUP", e.url+clockPath+"/trackID=0", "CSeq: 1", "Transport: RTP/AVP/TCP;unicast;interleaved=0-1"))) //nolint:errcheck
	a := readResponses(c, 1)[0]
	_, rest, _ := strings.Cut(a, "Session: ")
	id, _, _ := strings.Cut(rest, ";")
	c.Write([]byte(formatRequest("PLAY", e.url+clockPath, "CSeq: 2", "Session: "+id))) //nolint:errcheck
	return c
}

// The status names feeds and their viewers.
func TestStatusListsViewers(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	w, err := rtspclient.Open(context.Background(), rtspclient.Options{URL: e.url + clockPath, UserAgent: "a very special player"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	st := e.feedStatus(clockPath)
	if st.State != "up" || st.Tracks != "H264, mpeg4-generic" || st.Watching != 1 || st.Viewers[0].UserAgent != "a very special player" {
		t.Errorf("status %+v", st)
	}
}
