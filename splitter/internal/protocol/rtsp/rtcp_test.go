package rtsp

import (
	"math"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// marshalReport returns a compound RTCP packet with a receiver report of the given blocks.
func marshalReport(t testing.TB, blocks ...rtcp.ReceptionReport) []byte {
	t.Helper()
	b, err := rtcp.Marshal([]rtcp.Packet{
		&rtcp.ReceiverReport{SSRC: 99, Reports: blocks}, rtcp.NewCNAMESourceDescription(99, "player"),
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// lastSenderReport returns the LSR value (RFC 3550 §6.4.1) of the newest sender report of a track.
func lastSenderReport(r *flow.Reader, track int) (name uint32) {
	for _, p := range livetest.ReadAll(r, uint8(2*track+1)) {
		_, ntp, _, _ := rtp.ParseSenderReport(p.Bytes)
		name = rtp.CompactNTP(ntp)
	}
	return name
}

// playUntilSynced sends media until the flow has sender reports, and returns the time of the last frame.
func playUntilSynced(f *liveStream, c *proxytest.Camera, from time.Time) (at time.Time) {
	for at = from; f.Flow.FindStart(flow.StartBurst, at).Tracks[0].Report == nil; at = at.Add(40 * time.Millisecond) {
		c.SendFrame(at.Equal(from), 1, at)
		c.SendAudio(at)
	}
	return at.Add(-40 * time.Millisecond)
}

// Receiver reports are stored per track, summarized per viewer, and counted in the histograms.
func TestReceiverReports(t *testing.T) {
	r := newTCPFixture(t, connOptions{})
	start := time.Now().Add(-time.Minute)
	r.feed.Flow.Begin(r.feed.SDP, start)
	from := livetest.NewLiveReader(r.feed.Feed)
	reported := playUntilSynced(r.feed, r.cam, start)
	r.session.playStart = start
	ssrc := [2]uint32{r.feed.Flow.SSRC(0), r.feed.Flow.SSRC(1)}
	receive := func(at time.Time, blocks ...rtcp.ReceptionReport) *live.ReceptionStatus {
		for b := range rtp.ReportBlocks(marshalReport(t, blocks...)) {
			r.session.handleReportBlock(b, at)
		}
		return r.session.reception(at)
	}
	if st := receive(start, rtcp.ReceptionReport{SSRC: 12345, FractionLost: 9}); st != nil {
		t.Errorf("a report block with an unknown SSRC was kept: %+v", st)
	}

	at := reported.Add(3 * time.Second)
	st := receive(at,
		rtcp.ReceptionReport{
			SSRC: ssrc[0], FractionLost: 64, TotalLost: 10, Jitter: 900, LastSenderReport: lastSenderReport(from, 0),
			Delay: 65536 * 29 / 10,
		},
		rtcp.ReceptionReport{SSRC: ssrc[1], FractionLost: 8, TotalLost: 3, Jitter: 4800})
	if st == nil || st.LossRatio != 0.25 || st.Lost != 13 || st.JitterS != 0.1 || st.AgeS != 0 ||
		math.Abs(st.RoundTripS-0.1) > 0.001 {
		t.Errorf("reception %+v, want loss 0.25, 13 lost, jitter 0.1 and RTT 0.1", st)
	}
	// A report within the minimum interval is ignored.
	if st = receive(at.Add(minReportInterval/2),
		rtcp.ReceptionReport{SSRC: ssrc[0], FractionLost: 255}); st.LossRatio != 0.25 {
		t.Errorf("a report within the minimum interval was kept: %+v", st)
	}
	// So is an implausible jitter.
	if st = receive(at.Add(2*minReportInterval),
		rtcp.ReceptionReport{SSRC: ssrc[0], Jitter: math.MaxUint32}); st.JitterS > 1 {
		t.Errorf("an implausible jitter was kept: %+v", st)
	}
	if st = receive(at.Add(3*minReportInterval), rtcp.ReceptionReport{SSRC: ssrc[0], TotalLost: 0xffffff},
		rtcp.ReceptionReport{SSRC: ssrc[1]}); st.Lost != -1 || st.LossRatio != 0 {
		t.Errorf("a negative loss count: %+v", st)
	}
	for _, name := range []string{"viewer_loss_ratio", "viewer_jitter_seconds"} {
		if n := sampleCount(t, r.s, name); n != 4 {
			t.Errorf("%s has %d observations, want 4", name, n)
		}
	}
	if n := sampleCount(t, r.s, "viewer_rtt_seconds"); n != 1 {
		t.Errorf("viewer_rtt_seconds has %d observations, want 1", n)
	}
}

// Handling interleaved RTCP allocates nothing, and oversized or empty packets are ignored.
func TestRTCPAllocatesNothing(t *testing.T) {
	r := newTCPFixture(t, connOptions{})
	playUntilSynced(r.feed, r.cam, time.Now())
	r.play()
	b := marshalReport(t, rtcp.ReceptionReport{SSRC: r.feed.Flow.SSRC(0), Jitter: 5})
	r.Frame(&wire.Frame{Payload: b})
	if n := testing.AllocsPerRun(100, func() { r.Frame(&wire.Frame{Payload: b}) }); n > 0 {
		t.Errorf("%v allocations per report", n)
	}
	r.Frame(&wire.Frame{Payload: make([]byte, 65535)})
	r.Frame(&wire.Frame{Payload: append(make([]byte, maxRTCPBytes), b...)})
	r.Frame(&wire.Frame{Payload: nil})
	if r.session.reports[0].jitter == 0 || r.session.reports[1].at != (time.Time{}) {
		t.Errorf("stored reports: %+v", r.session.reports)
	}
}

func TestInterleavedRTCPReachesSession(t *testing.T) {
	r := newTCPFixture(t, connOptions{})
	playUntilSynced(r.feed, r.cam, time.Now())
	r.play()
	b := marshalReport(t, rtcp.ReceptionReport{SSRC: r.feed.Flow.SSRC(1), FractionLost: 128})
	if _, err := r.client.Write(append([]byte{'$', 3, 0, byte(len(b))}, b...)); err != nil {
		t.Fatal(err)
	}
	r.client.(*net.TCPConn).CloseWrite() //nolint:errcheck // otherwise Serve never returns
	r.connWriter.s.Sessions.NewConn(r.RTSPConn, r.connWriter).Serve(t.Context())
	if st := r.session.Status(); st.Reception == nil || st.Reception.LossRatio != 0.5 {
		t.Errorf("status %+v", st)
	}
}

// A feed's status lists a bounded number of viewers, those with loss or jumps first.
func TestStatusIsBounded(t *testing.T) {
	s := startTestServer(t, testOptions{})
	f, _ := openCameraFeed(t, s, time.Now())
	_, server := smallBufferPair(t)
	rc := proxy.NewRTSPConn(server, &wire.Request{}, &proxy.Viewer{}, nil, func(int) {})
	cn := newConnWriter(s, rc)
	for i := range 3 * live.MaxListedViewers {
		v := newLiveSession(f, cn, nil, &proxytest.Ticket{})
		v.meter.Since = time.Now().Add(-time.Duration(i) * time.Minute)
		if i == 250 {
			v.reports = []receiverReport{{at: time.Now(), loss: 0.01}}
		}
		for i == 260 && v.meter.Jumps() < 3 {
			v.meter.Jumped()
		}
		proxytest.Must(t, f.Subscribe(v))
	}
	st := f.Status()
	if st.Watching != 3*live.MaxListedViewers || len(st.Viewers) != live.MaxListedViewers {
		t.Fatalf("%d viewers with %d listed, want %d and %d", st.Watching, len(st.Viewers), 3*live.MaxListedViewers,
			live.MaxListedViewers)
	}
	if v := st.Viewers; v[0].Reception == nil || v[1].Jumps != 3 || v[2].SinceS > 30 ||
		v[live.MaxListedViewers-1].SinceS > 60*live.MaxListedViewers {
		t.Errorf("the first viewers are %+v, %+v, %+v", v[0], v[1], v[2])
	}
	for _, v := range f.Viewers() {
		f.Unsubscribe(v)
	}
}

func TestReceptionMetricNames(t *testing.T) {
	s := startTestServer(t, testOptions{})
	for _, name := range strings.Fields("viewer_loss_ratio viewer_jitter_seconds viewer_rtt_seconds") {
		if n := sampleCount(t, s, name); n != 0 {
			t.Errorf("%s: %d", name, n)
		}
	}
}

func BenchmarkReceiverReport(b *testing.B) {
	s := startTestServer(b, testOptions{})
	f, c := openCameraFeed(b, s, time.Now())
	playUntilSynced(f, c, time.Now())
	v := newLiveSession(f, &connWriter{}, nil, &proxytest.Ticket{})
	pkt := marshalReport(b, rtcp.ReceptionReport{SSRC: f.Flow.SSRC(0)}, rtcp.ReceptionReport{SSRC: f.Flow.SSRC(1)})
	now := time.Now()
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(minReportInterval)
		for r := range rtp.ReportBlocks(pkt) {
			v.handleReportBlock(r, now)
		}
	}
}

// An ending feed waits one second in total for its stalled viewers, however many there are.
func TestDrainTimeoutIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		waitDrained(t.Context(), byeTimeout, make([]*liveSession, 5), func(*liveSession) bool { return false })
		if d := time.Since(start); d != time.Second {
			t.Errorf("waited for %v", d)
		}
	})
}

// An ending feed waits for a stalled viewer until the timeout, but not for a session that has stopped.
func TestStalledViewerDelaysFeedEnd(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{})
	now := playUntilSynced(r.feed, r.cam, r.at)
	r.play()
	r.fillSocket()
	start := time.Now()
	r.feed.Flow.End(now)
	if r.session.isCaughtUp() {
		t.Fatal("a stalled viewer counts as caught up")
	}
	waitDrained(t.Context(), byeTimeout, []*liveSession{r.session}, (*liveSession).isCaughtUp)
	if d := time.Since(start); d < byeTimeout {
		t.Errorf("waited for %v, want %v", d, byeTimeout)
	}
	r.session.stop(stateEnded)
	if !r.session.isCaughtUp() {
		t.Error("an ended session is not caught up")
	}
}
