//go:build e2e

package rtsp

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// A trackPacket is an RTP packet that a viewer received on a track.
type trackPacket struct {
	track int
	pkt   []byte
}

// checkInstantStart checks that got starts with the cached GOP, whose timestamps are compressed into the 20 ms before
// the newest frame. The live frames and audio must follow unchanged and without gaps.
func checkInstantStart(
	t *testing.T, o *flow.StartPoint, cam *proxytest.Camera, got []trackPacket, frameCount, live int,
) {
	t.Helper()
	newest := cam.TS[0] - 3600*uint32(live) // of the last frame before PLAY
	var burst []trackPacket
	for len(burst) < len(got) && len(burst) < 4*frameCount {
		burst = append(burst, got[len(burst)])
	}
	var last uint32
	for i, p := range burst {
		ts := rtp.Timestamp(p.pkt)
		switch before := int32(newest - ts); {
		case p.track != 0:
			t.Fatalf("packet %d of the burst belongs to track %d", i, p.track)
		case before < 0 || before > 90*20:
			t.Fatalf("packet %d of the burst is %d ticks before the live edge", i, before)
		case i > 0 && i%4 != 0 && ts != last:
			t.Fatalf("packet %d has another timestamp than its frame", i)
		case i > 0 && i%4 == 0 && int32(ts-last) <= 0:
			t.Fatalf("the timestamp of frame %d does not increase", i/4)
		}
		last = rtp.Timestamp(p.pkt)
	}
	if last != newest {
		t.Errorf("the burst ends at timestamp %d, but the newest frame has %d", last, newest)
	}
	if want := o.Tracks[0]; !want.Known || want.Seq != rtp.Seq(got[0].pkt) ||
		want.Timestamp != rtp.Timestamp(got[0].pkt) {
		t.Errorf("RTP-Info has seq %d and rtptime %d, but the first packet has %d and %d", want.Seq, want.Timestamp,
			rtp.Seq(got[0].pkt), rtp.Timestamp(got[0].pkt))
	}
	next := map[int]uint16{0: o.Tracks[0].Seq, 1: o.Tracks[1].Seq}
	for i, p := range got {
		if rtp.Seq(p.pkt) != next[p.track] {
			t.Fatalf("packet %d has sequence number %d on track %d, want %d", i, rtp.Seq(p.pkt), p.track, next[p.track])
		}
		next[p.track]++
	}
	for track, seq := range cam.Seq[:2] {
		if int(next[track]) != int(seq) {
			t.Errorf("track %d ends before sequence number %d, want %d", track, next[track], seq)
		}
	}
	if last := got[len(got)-1]; rtp.Timestamp(last.pkt) != cam.TS[last.track] {
		t.Errorf("the timestamps at the live edge differ from the origin's")
	}
}

// An instant start works over TCP, with the ring's channels and with others.
func TestInstantStart(t *testing.T) {
	t.Parallel()
	f := func(channels ...int) {
		t.Helper()
		r := newTCPFixture(t, connOptions{channels: channels})
		r.connWriter.s.cfg.Start = flow.StartInstant
		sendGOP(t, r.feed, r.cam, 50)
		r.play()
		sendGOP(t, r.feed, r.cam, 3)
		const want = 53*4 + 3*2
		var got []trackPacket
		for len(got) < want {
			m, ok := r.nextMessage().(*wire.Frame)
			if !ok || m.Channel%2 == 1 {
				continue
			}
			for track, ch := range r.session.channels {
				if ch == int(m.Channel) {
					got = append(got, trackPacket{track, bytes.Clone(m.Payload)})
				}
			}
		}
		checkInstantStart(t, r.startPoint, r.cam, got, 50, 3)
	}
	f(0, 2)
	f(2, 0)
	f(8, 16)
}

func TestInstantStartUDP(t *testing.T) {
	t.Parallel()
	r := newUDPFixture(t, "127.0.0.1:0")
	r.s.cfg.Start = flow.StartInstant
	const frameCount = 25 // fits in the socket buffer
	sendGOP(t, r.feed, r.cam, frameCount)
	r.play()
	sendGOP(t, r.feed, r.cam, 3)
	var got []trackPacket
	for range (frameCount + 3) * 4 {
		got = append(got, trackPacket{0, readDatagram(r.rtp[0])})
	}
	for range 3 * 2 {
		got = append(got, trackPacket{1, readDatagram(r.rtp[1])})
	}
	checkInstantStart(t, r.startPoint, r.cam, got, frameCount, 3)
}

func TestInstantStartAudioOnly(t *testing.T) {
	r := newTCPFixture(t, connOptions{channels: []int{-1, 0}})
	r.connWriter.s.cfg.Start = flow.StartInstant
	sendGOP(t, r.feed, r.cam, 50)
	r.play()
	sendGOP(t, r.feed, r.cam, 1)
	f, ok := r.nextMessage().(*wire.Frame)
	for ok && f.Channel%2 == 1 {
		f, ok = r.nextMessage().(*wire.Frame)
	}
	if !ok || f.Channel != 0 || rtp.Seq(f.Payload) != r.startPoint.Tracks[1].Seq {
		t.Errorf("the first packet is %+v, but RTP-Info has seq %d", f, r.startPoint.Tracks[1].Seq)
	}
}

// A viewer that stops reading a low bit rate stream is closed after Config.Lag, although its socket buffer would last a
// minute.
func TestStalledViewerOfLowBitRateStream(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs TCP_INFO")
	}
	const lag = time.Second
	r := newTCPFixture(t, connOptions{lag: lag})
	if err := r.connWriter.TCP().SetWriteBuffer(1 << 20); err != nil {
		t.Fatal(err)
	}
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	start, last := time.Now(), time.Time{}
	proxytest.WaitFor(t, "the viewer is closed", func() bool {
		if time.Since(last) > 200*time.Millisecond { // too little to fill the socket buffer
			last = time.Now()
			r.cam.SendFrame(false, 1, r.at)
		}
		return r.session.wasSlow.Load()
	})
	if took := time.Since(start); took < lag {
		t.Errorf("closed after %v", took)
	}
}

// A viewer that has caught up is served by the workers again, even after its old write deadline has passed.
func TestCaughtUpViewerReturnsToWorkers(t *testing.T) {
	t.Parallel()
	r := newTCPFixture(t, connOptions{lag: 5 * time.Second})
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	r.readFrames(8)
	for range 2 {
		r.fillSocket()
		r.readFrames(40 * 8)
		r.waitIdle()
		<-time.After(r.lag + 50*time.Millisecond)
		before := r.waits.Load()
		r.cam.SendFrame(false, 2, r.at)
		r.readFrames(2)
		if r.waits.Load() != before {
			t.Error("a viewer that has caught up is still on the slow path")
		}
	}
}

// A viewer that accepts a little data now and then is not closed.
func TestTricklingViewerStays(t *testing.T) {
	t.Parallel()
	const lag = 8 * time.Second
	r := newTCPFixture(t, connOptions{lag: lag})
	r.cam.SendFrame(true, 8, r.at)
	r.play()
	r.fillSocket()
	tick := time.NewTicker(lag / 12)
	defer tick.Stop()
	for start := time.Now(); time.Since(start) < 3*lag/2; <-tick.C {
		r.readFrames(12)
	}
	r.connWriter.mu.Lock()
	defer r.connWriter.mu.Unlock()
	if r.err != nil {
		t.Errorf("closed: %v", r.err)
	}
}
