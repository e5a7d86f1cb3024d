package splitter_test

import (
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/splitter"
)

// cnameOf returns the CNAME in a sender's compound RTCP packet.
func cnameOf(t testing.TB, compound []byte) string {
	t.Helper()
	ps, err := rtcp.Unmarshal(compound)
	if err != nil || len(ps) < 2 {
		t.Fatalf("%v, %v", ps, err)
	}
	d, ok := ps[1].(*rtcp.SourceDescription)
	if !ok || len(d.Chunks) != 1 || len(d.Chunks[0].Items) != 1 {
		t.Fatalf("no SDES with one item: %v", ps)
	}
	return d.Chunks[0].Items[0].Text
}

// When a feed ends, its TCP and UDP viewers get an RTCP BYE before their connections close. Each feed has one CNAME of
// its own.
func TestByeWhenFeedEnds(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{Live: []string{"/live/other"}})
	o := edgeOptions()
	o.ReconnectTimeout = 100 * time.Millisecond
	e := startEdge(t, o, newBalancer(t, origin.URL()))
	var feeds [][]*edgetest.Watcher
	for _, path := range []string{clockPath, "/live/other"} {
		ws := append(openViewers(t, 5, e.url+path, "tcp"), openViewers(t, 5, e.url+path, "udp")...)
		edgetest.WaitForPackets(t, ws, 0, 40)
		feeds = append(feeds, ws)
	}
	origin.Die()
	names := map[string]int{}
	for _, ws := range feeds {
		checkByes(t, ws, names)
	}
}

// Viewers get an RTCP BYE at shutdown, whether the splitter or the front stops first.
func TestByeOnShutdown(t *testing.T) {
	t.Parallel()
	f := func(stop func(e *edge)) {
		t.Helper()
		origin := edgetest.Origin(t, origintest.Options{})
		e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
		ws := append(openViewers(t, 5, e.url+clockPath, "tcp"), openViewers(t, 5, e.url+clockPath, "udp")...)
		edgetest.WaitForPackets(t, ws, 0, 10)
		edgetest.WaitForPackets(t, ws, 1, 10)
		stop(e)
		checkByes(t, ws, map[string]int{})
	}
	f(func(e *edge) { e.stopSplitter() })
	f(func(e *edge) { e.stopFront() })
}

// checkByes checks that each viewer ends after a BYE for both tracks, and that they all see one CNAME that is not yet
// in names.
func checkByes(t testing.TB, ws []*edgetest.Watcher, names map[string]int) {
	t.Helper()
	before := len(names)
	for i, w := range ws {
		proxytest.WaitFor(t, "the viewer is disconnected", func() bool { return w.Err() != nil })
		reports := w.Reports()
		byes := map[uint32]bool{}
		for _, r := range reports {
			names[cnameOf(t, r)]++
			ps, _ := rtcp.Unmarshal(r)
			if len(ps) == 3 {
				_, sr := ps[0].(*rtcp.SenderReport)
				if bye, ok := ps[2].(*rtcp.Goodbye); ok && sr && len(bye.Sources) == 1 {
					byes[bye.Sources[0]] = true
				}
			}
		}
		if len(byes) != 2 || !byes[w.Received(0)[0].SSRC] || !byes[w.Received(1)[0].SSRC] {
			t.Errorf("viewer %d got BYE for %v, want both tracks (%d RTCP packets)", i, byes, len(reports))
		}
	}
	if n := len(names) - before; n != 1 {
		t.Errorf("a feed has %d new CNAMEs, want 1: %v", n, names)
	}
}

// receiverReport returns a compound RTCP packet with one report block for ssrc.
func receiverReport(ssrc uint32, loss uint8, lsr uint32) []byte {
	b, _ := rtcp.Marshal([]rtcp.Packet{&rtcp.ReceiverReport{SSRC: 5, Reports: []rtcp.ReceptionReport{
		{SSRC: ssrc, FractionLost: loss, TotalLost: 77, Jitter: 450, LastSenderReport: lsr}}},
		rtcp.NewCNAMESourceDescription(5, "x")})
	return b
}

// Receiver reports over TCP and UDP appear in the status with their round-trip time. Malformed packets between them are
// ignored.
func TestReceiverReportsInStatus(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	// once the tracks are in sync, PLAY brings sender reports
	waitPackets(t, 0, 40, edgetest.Watch(t, e.url+clockPath, "tcp"))
	status := func(transport string) *splitter.ReceptionStatus {
		for _, v := range e.feedStatus(clockPath).Viewers {
			// the first viewer also reports, but without loss
			if v.Transport == transport && v.Reception != nil && v.Reception.Lost > 0 {
				return v.Reception
			}
		}
		return nil
	}
	check := func(transport string) {
		t.Helper()
		proxytest.WaitFor(t, transport+": reception in the status", func() bool { return status(transport) != nil })
		r := status(transport)
		if r.LossRatio != 0.125 || r.Lost != 77 || r.JitterS != 0.005 || r.RoundTripS <= 0 ||
			r.RoundTripS > proxytest.Timeout.Seconds() {
			t.Errorf("%s: %+v", transport, *r)
		}
	}
	// reportOn returns a receiver report for the first sender report from next that was built after PLAY. Older ones
	// come from the GOP cache, and yield no round-trip time. The first report that follows the response can be one.
	reportOn := func(next func() []byte) []byte {
		played := time.Now()
		for {
			sr := next()
			if rtp.FromNTP(binary.BigEndian.Uint64(sr[8:])).After(played) {
				return receiverReport(binary.BigEndian.Uint32(sr[4:]), 32, binary.BigEndian.Uint32(sr[10:]))
			}
		}
	}

	tcp := dialRaw(t, e)
	set := tcp.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overTCP)
	tcp.roundTrip("PLAY", e.url+clockPath, sessionHeader(set))
	rr := reportOn(func() []byte {
		for {
			m, err := tcp.In.Next()
			if err != nil {
				t.Fatal(err)
			}
			if f, ok := m.(*wire.Frame); ok && f.Channel == 1 {
				return f.Payload
			}
		}
	})
	frames := []byte("$\x01\x00\x03abc$\x07\x00\x00")
	frames = append(append(frames, '$', 1, 0, byte(len(rr))), rr...)
	tcp.Write(string(frames))
	check("tcp")

	sock, port := listenUDPPair(t)
	udp := dialRaw(t, e)
	set = udp.roundTrip("SETUP", e.url+clockPath+"/trackID=0", overUDP(port))
	udp.roundTrip("PLAY", e.url+clockPath, sessionHeader(set))
	sock.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck
	var from net.Addr
	rr = reportOn(func() []byte {
		buf := make([]byte, 2000)
		n, addr, err := sock.ReadFrom(buf)
		if err != nil {
			t.Fatal(err)
		}
		from = addr
		return buf[:n]
	})
	for _, b := range [][]byte{{}, {0x80}, []byte("garbage"), receiverReport(1, 1, 1), rr} {
		sock.WriteTo(b, from) //nolint:errcheck
	}
	check("udp")
	if n := e.counterValue(t, "weir_splitter_garbled_total"); n != 3 {
		t.Errorf("%v malformed datagrams counted, want 3", n)
	}
	if res := udp.roundTrip("OPTIONS", e.url+clockPath); res.Code != 200 {
		t.Errorf("status %d after garbage, want 200", res.Code)
	}
}

// A viewer of a running feed gets sender reports that map both tracks to one clock.
func TestSenderReports(t *testing.T) {
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	e := startEdge(t, edgeOptions(), newBalancer(t, origin.URL()))
	before := edgetest.Watch(t, e.url+clockPath, "tcp")
	proxytest.WaitFor(t, "the feed's tracks are synchronized", func() bool { return len(before.Reports()) >= 2 })
	for _, transport := range []string{"tcp", "udp"} {
		w := edgetest.Watch(t, e.url+clockPath, transport)
		waitPackets(t, 0, 10, w)
		checkTrackSync(t, w, before)
	}
}

// The first viewer gets sender reports within a second of PLAY, even if the origin sends none.
func TestFirstSenderReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := startPipeEdge(t, edgeOptions(), newPipeCamera(t)).watch(t, "/cam")
		time.Sleep(time.Second)
		synctest.Wait()
		if n := len(w.Reports()); n < 2 {
			t.Fatalf("%d sender reports in the first second, want one for each track", n)
		}
		checkTrackSync(t, w, w)
	})
}

// checkTrackSync checks that w's sender reports map an audio and a video packet that arrived together to about the same
// time. order is a TCP viewer, which sees the packets in the order of sending.
func checkTrackSync(t testing.TB, w, order *edgetest.Watcher) {
	t.Helper()
	proxytest.WaitFor(t, "sender reports of both tracks", func() bool { return len(w.Reports()) >= 2 })
	waitPackets(t, 1, 1, order)
	audio, video := order.Received(1), order.Received(0)
	a := audio[len(audio)-1]
	v := video[0]
	for _, p := range video {
		if p.At.Before(a.At) {
			v = p
		}
	}
	rate := map[uint32]float64{v.SSRC: 90000, a.SSRC: 48000}
	at := map[uint32]func(ts uint32) time.Time{}
	for _, r := range w.Reports() {
		if r[1] == 200 {
			ssrc, ntp, ref := binary.BigEndian.Uint32(r[4:]), rtp.FromNTP(binary.BigEndian.Uint64(r[8:])),
				binary.BigEndian.Uint32(r[16:])
			at[ssrc] = func(ts uint32) time.Time {
				return ntp.Add(time.Duration(float64(int32(ts-ref)) / rate[ssrc] * 1e9))
			}
		}
	}
	if len(at) != 2 || at[v.SSRC] == nil || at[a.SSRC] == nil {
		t.Fatalf("sender reports of %d tracks, want both", len(at))
	}
	// The tolerance is wide because either packet may have been delayed. Package flow tests the exact mapping.
	videoTime, audioTime := at[v.SSRC](v.Stamp), at[a.SSRC](a.Stamp)
	if d := videoTime.Sub(audioTime); d.Abs() > time.Second {
		t.Errorf("the sender reports put the tracks %v apart", d)
	}
	if d := time.Since(videoTime); d.Abs() > proxytest.Timeout {
		t.Errorf("the sender reports are %v off the wall clock", d)
	}
}
