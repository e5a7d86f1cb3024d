package flow

import (
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pion "github.com/pion/rtp"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// A camera is a flow without receivers, together with a source that feeds it.
type camera struct {
	*Flow
	*proxytest.Camera
	bursts []time.Time // publication times; guarded by mu
}

func newCamera(t testing.TB, text string) *camera {
	t.Helper()
	c := &camera{}
	c.Flow = newFlow(parseSDP(t, text), "weir", func() { c.bursts = append(c.bursts, time.Now()) })
	c.Camera = proxytest.NewCamera(c.Packet)
	if c.video.track < 0 {
		c.Sound = 0
	}
	t.Cleanup(c.stop)
	return c
}

// reconnect starts a new epoch with a new SSRC, sequence numbers and timestamps.
func (c *camera) reconnect(now time.Time) {
	c.Flow.newEpoch(now)
	c.Renumber()
}

// marshalRTP marshals p. Unlike pion, it can set the padding bit without adding padding.
func marshalRTP(p *pion.Packet) []byte {
	padded := p.Padding
	p.Padding = false
	b, err := p.Marshal()
	if err != nil {
		panic(err)
	}
	if p.Padding = padded; padded {
		b[0] |= 0x20
	}
	return b
}

// A ringPacket is a packet read from the ring, with its parsed header.
type ringPacket struct {
	ch     uint8
	seq    uint16
	ts     uint32
	ssrc   uint32
	marker bool
	bytes  []byte
}

// readPackets advances at to the live edge and returns the packets of the given channels, or of all if none is given.
func readPackets(at *ringCursor, channels ...uint8) (got []ringPacket) {
	for {
		pkt, ch, after := at.packet()
		if pkt == nil {
			return got
		}
		*at = after
		if len(channels) == 0 || slices.Contains(channels, ch) {
			got = append(got, ringPacket{ch, rtp.Seq(pkt), rtp.Timestamp(pkt), rtp.SSRC(pkt), rtp.Marker(pkt), pkt})
		}
	}
}

// In each epoch the gate opens at the first keyframe, or after gateTimeout.
func TestKeyframeGate(t *testing.T) {
	now := time.Now()
	f := func(what, text string, want int, play func(c *camera)) {
		t.Helper()
		c := newCamera(t, text)
		at := startCursor(c.ring)
		c.newEpoch(now)
		play(c)
		c.flush(now)
		if got := readPackets(&at, 0, 2); len(got) != want {
			t.Errorf("%s: %d packets pass, want %d", what, len(got), want)
		}
	}
	f("audio before the keyframe", avSDP, 0, func(c *camera) {
		c.SendAudio(now)
		c.SendFrame(false, 2, now)
		c.SendAudio(now)
	})
	f("a keyframe", avSDP, 4, func(c *camera) {
		c.SendAudio(now)
		c.SendFrame(true, 2, now)
		c.SendAudio(now)
		c.SendFrame(false, 1, now)
	})
	f("for not quite too long", avSDP, 0, func(c *camera) {
		c.SendAudio(now.Add(gateTimeout))
		c.SendFrame(false, 1, now.Add(gateTimeout))
	})
	f("for too long", avSDP, 2, func(c *camera) {
		c.SendAudio(now.Add(gateTimeout + 1))
		c.SendFrame(false, 1, now.Add(gateTimeout+1))
	})
	f("the next epoch, where audio resumes at once", avSDP, 4, func(c *camera) {
		c.SendFrame(true, 1, now)
		c.reconnect(now.Add(time.Second))
		c.SendAudio(now.Add(time.Second))
		c.SendFrame(false, 1, now.Add(2*time.Second))
		c.SendFrame(true, 1, now.Add(3*time.Second))
		c.SendAudio(now.Add(3 * time.Second))
	})
	f("an epoch that continues the GOP", avSDP, 2, func(c *camera) {
		c.SendFrame(true, 1, now)
		c.reconnect(now.Add(time.Second))
		c.Resume()
		c.SendFrame(false, 1, now.Add(time.Second))
	})
	f("no video", radioSDP, 1, func(c *camera) { c.SendAudio(now) })
	f("unknown video", h261SDP, 2, func(c *camera) { c.SendAudio(now); c.SendFrame(false, 1, now) })
	f("a keyframe of another track", avSDP, 0, func(c *camera) { c.Send(1, now, true, 0x65, 0x88) })
}

// A new viewer starts with the whole access unit of the last keyframe, including its parameter sets.
func TestStartHasParameterSets(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	c.SendFrame(true, 3, now)
	c.SendFrame(false, 3, now)
	c.SendAudio(now)
	c.TS[0] += 3600
	first := c.Seq[0]
	c.Send(0, now, false, 0x09, 0x10) // access unit delimiter
	c.SendAudio(now)
	c.Send(0, now, false, 0x67, 0x42) // SPS, then PPS
	c.Send(0, now, false, 0x68, 0xce)
	c.Send(0, now, true, 0x65, 0x88)
	c.SendFrame(false, 1, now)
	at := c.FindStart(StartBurst, now).at
	got := readPackets(&at)
	if len(got) != 6 || got[0].ch != 0 || got[0].seq != first {
		t.Errorf("a viewer starts with packet %d of track %d (%d packets), want %d of 0 (6)", got[0].seq, got[0].ch,
			len(got), first)
	}
}

// No viewer starts with video from a source that has disconnected.
func TestSourceLostDropsGOPCache(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	c.SendFrame(false, 1, now)
	c.SourceLost()
	if o := c.FindStart(StartBurst, now); !o.waiting || o.at != (ringCursor{}) {
		t.Error("a viewer starts at the old source's keyframe")
	}
	c.reconnect(now)
	c.SendFrame(true, 1, now)
	at := c.FindStart(StartBurst, now).at
	if got := readPackets(&at, 0); len(got) != 1 || got[0].bytes[12] != 0x65 {
		t.Errorf("a viewer starts with %d packets, want the new keyframe", len(got))
	}
}

func TestBurstBoundaries(t *testing.T) {
	f := func(what string, want int, play func(c *camera, now time.Time)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			c := newCamera(t, avSDP)
			c.newEpoch(time.Now())
			c.SendFrame(true, 1, time.Now())
			before := c.burstCount()
			play(c, time.Now())
			if got := c.burstCount() - before; got != want {
				t.Errorf("%s: %d bursts, want %d", what, got, want)
			}
		})
	}
	f("the end of a frame", 1, func(c *camera, now time.Time) { c.SendFrame(false, 10, now) })
	f("each end of a frame", 3, func(c *camera, now time.Time) {
		for range 3 {
			c.SendFrame(false, 10, now)
		}
	})
	f("no marker yet", 0, func(c *camera, now time.Time) { c.Send(0, now, false, make([]byte, 1000)...) })
	f("an audio marker", 0, func(c *camera, now time.Time) { c.SendAudio(now); c.SendAudio(now) })
	f("64 KiB", 3, func(c *camera, now time.Time) {
		for range 200 { // 200 KB of one frame
			c.Send(0, now, false, make([]byte, 1000)...)
		}
	})
	f("64 KiB and the marker", 4, func(c *camera, now time.Time) { c.SendFrame(true, 200, now) })
	f("the end of a source", 1, func(c *camera, now time.Time) {
		c.Send(0, now, false, make([]byte, 1000)...)
		c.reconnect(now)
	})
}

// burstCount returns the number of publications so far.
func (c *camera) burstCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.bursts)
}

// nextBurstDelay returns the time until the next publication.
func (c *camera) nextBurstDelay(t *testing.T) time.Duration {
	t.Helper()
	start, n := time.Now(), c.burstCount()
	<-time.After(200 * time.Millisecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.bursts) == n {
		t.Error("nothing was published in 200 ms")
		return 0
	}
	return c.bursts[n].Sub(start)
}

// Without a marker bit, the timer publishes a burst after 1.25 frame intervals, or after a fixed delay if there is no
// such interval.
func TestBurstHoldDelay(t *testing.T) {
	f := func(what, text string, between time.Duration, frameCount int, want time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			c := newCamera(t, text)
			c.newEpoch(time.Now())
			for range frameCount {
				c.SendFrame(true, 3, time.Now())
				<-time.After(between)
			}
			synctest.Wait()
			c.SendAudio(time.Now())
			if got := c.nextBurstDelay(t); (got - want).Abs() > want/50 {
				t.Errorf("%s: published after %v, want %v", what, got, want)
			}
			c.SendAudio(time.Now())
			if got := c.nextBurstDelay(t); (got - want).Abs() > want/50 {
				t.Errorf("%s, once more: published after %v, want %v", what, got, want)
			}
		})
	}
	f("the first frame", avSDP, 0, 1, firstHoldDelay)
	f("25 fps", avSDP, 40*time.Millisecond, 2, 50*time.Millisecond)
	f("25 fps for long", avSDP, 40*time.Millisecond, 250, 50*time.Millisecond)
	f("50 fps", avSDP, 20*time.Millisecond, 10, 25*time.Millisecond)
	f("5 fps", avSDP, 200*time.Millisecond, 10, maxHoldDelay)
	f("a frame every two seconds", avSDP, 2*time.Second, 10, firstHoldDelay)
	f("a radio", radioSDP, 0, 0, audioHoldDelay)
}

// While video arrives, audio causes no bursts of its own.
func TestAudioSharesVideoBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCamera(t, avSDP)
		c.newEpoch(time.Now())
		at := startCursor(c.ring)
		const frameCount = 250
		for n := range frameCount {
			c.SendFrame(n%50 == 0, 5, time.Now())
			for _, d := range []time.Duration{1, 20, 19} { // two audio packets per frame
				<-time.After(d * time.Millisecond)
				synctest.Wait()
				if d != 19 {
					c.SendAudio(time.Now())
				}
			}
		}
		if n := c.burstCount(); n != frameCount {
			t.Errorf("%d frames went out in %d bursts", frameCount, n)
		}
		if n := len(readPackets(&at, 2)); n != 2*frameCount-2 {
			t.Errorf("%d audio packets are published, want all but the last two of %d", n, 2*frameCount)
		}
	})
}

// After stop, nothing is published and no timer is left running.
func TestStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCamera(t, radioSDP)
		c.SendAudio(time.Now())
		c.stop()
		<-time.After(time.Second)
		synctest.Wait()
		if c.burstCount() != 0 {
			t.Error("published after the end")
		}
	})
}

// Upstream loss stays visible as sequence gaps. Across epochs, sequence numbers continue and the SSRC stays the same.
func TestSequenceContinuesAcrossReconnects(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	at := startCursor(c.ring)
	c.newEpoch(now)
	var want []uint16
	for life := range 4 {
		c.SendFrame(true, 1, now)
		c.Seq[0] += 7 // lost upstream
		c.SendFrame(false, 2, now)
		c.Seq[0] += 60000
		c.SendFrame(false, 1, now)
		if life == 0 {
			want = []uint16{0}
		} else {
			want = append(want, want[len(want)-1]+1)
		}
		n := want[len(want)-1]
		want = append(want, n+8, n+9, n+60010)
		now = now.Add(time.Second)
		c.reconnect(now)
	}
	// A jump of 60000 is a step back by 5536, so that packet is late and the next epoch does not continue from it.
	want = want[:0]
	for life := range uint16(4) {
		n := life * 10
		want = append(want, n, n+8, n+9, n+60010)
	}
	ssrc := c.tracks[0].num.SSRC
	for i, p := range readPackets(&at, 0) {
		if p.seq != want[i] || p.ssrc != ssrc {
			t.Errorf("packet %d has sequence number %d, SSRC %x, want %d, %x", i, p.seq, p.ssrc, want[i], ssrc)
		}
	}
}

// Unusable packets are counted and dropped without affecting the others.
func TestUnusablePackets(t *testing.T) {
	now := time.Now()
	f := func(what string, track int, pkt *pion.Packet) {
		t.Helper()
		c := newCamera(t, avSDP)
		at := startCursor(c.ring)
		c.newEpoch(now)
		c.SendFrame(true, 1, now)
		c.Packet(track, marshalRTP(pkt), now)
		c.SendFrame(false, 1, now)
		got := readPackets(&at)
		if len(got) != 2 || got[1].seq != got[0].seq+1 || got[1].ts-got[0].ts != 3600 || c.dropped != 1 {
			t.Errorf("%s: %d packets pass, %d were dropped", what, len(got), c.dropped)
		}
	}
	hdr := pion.Header{Version: 2, PayloadType: 96, SequenceNumber: 50000, Timestamp: 1 << 20}
	f("too long for a frame", 0, &pion.Packet{Header: hdr, Payload: make([]byte, 65536-12)})
	f("a track there is none of", 2, &pion.Packet{Header: hdr, Payload: []byte{0x41, 0}})
	padded := hdr
	padded.Padding = true
	f("padding of no length", 0, &pion.Packet{Header: padded, Payload: []byte{0x41, 0}})
	old := hdr
	old.Version = 1
	f("another version", 0, &pion.Packet{Header: old, Payload: []byte{0x41, 0}})
}

func TestLargestPacket(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	at := startCursor(c.ring)
	c.newEpoch(now)
	c.Send(0, now, true, append([]byte{0x65}, make([]byte, 65535-12-1)...)...)
	if got := readPackets(&at); len(got) != 1 || len(got[0].bytes) != 65535 || c.dropped != 0 {
		t.Errorf("%d packets pass, %d were dropped", len(got), c.dropped)
	}
}

// A back channel is never the primary track, and the clock does not wait for its sender reports.
func TestBackChannels(t *testing.T) {
	now := time.Now()
	c := newCamera(t, sdpHeader+backChannel+h264+backChannel+opus)
	if c.video.track != 1 || len(c.tracks) != 4 ||
		!slices.Equal(c.clock.tracks, []*rtpTrackState{c.tracks[1], c.tracks[3]}) {
		t.Fatalf("the primary track is %d, the clock has %d of %d tracks", c.video.track,
			len(c.clock.tracks), len(c.tracks))
	}
	c.newEpoch(now)
	c.Seq[1], c.TS[1] = 7, 100
	c.Send(1, now, false, 0x65, 1)
	c.Sound = 3
	c.Packet(3, marshalRTP(&pion.Packet{Header: pion.Header{Version: 2, SequenceNumber: 9}, Payload: []byte{1}}), now)
	for _, i := range []int{1, 3} {
		c.SenderReport(i, rtp.NTP(now), 100)
	}
	c.Send(1, now, true, 0x65, 1)
	if !c.clock.settled {
		t.Error("the clock waits for reports of back channels")
	}
	o := c.FindStart(StartBurst, now)
	for i, want := range []bool{false, true, false, true} {
		if o.Tracks[i].Known != want {
			t.Errorf("track %d: known is %v", i, o.Tracks[i].Known)
		}
	}
}

// A video frame that never ends must not keep the ring's old slabs alive.
func TestUnendingFrameIsNotRetained(t *testing.T) {
	t.Parallel()
	now := time.Now()
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	c.Send(0, now, true, 0x65, 1)
	for range 3 * maxGOPBytes / 10000 {
		c.Send(0, now, true, append([]byte{0x41}, make([]byte, 9999)...)...)
	}
	if behind := c.ring.writePosition().offset() - c.video.frame.at.offset(); behind > maxGOPBytes+maxSlab {
		t.Errorf("%d bytes are kept for a frame that has not ended", behind)
	}
}

// A start point has each track's first sequence number, and all its timestamps refer to the instant of the very first
// packet.
func TestStartPointRTPInfo(t *testing.T) {
	now := time.Now()
	c := newCamera(t, silentSDP)
	c.newEpoch(now)
	for n := range 60 { // ends 10 frames after a keyframe
		c.SendFrame(n%50 == 0, 4, now)
		c.SendAudio(now.Add(time.Millisecond))
		c.SendAudio(now.Add(21 * time.Millisecond))
		now = now.Add(40 * time.Millisecond)
	}
	o := c.FindStart(StartBurst, now)
	at := o.at
	first := readPackets(&at, 0, 2)[0]
	if first.ch != 0 || first.bytes[12] != 0x65 {
		t.Fatalf("a viewer starts with channel %d, % x", first.ch, first.bytes[:16])
	}
	for i, want := range []struct {
		known bool
		seq   uint16
	}{{true, 50 * 4}, {true, 50 * 2}, {}} {
		if got := o.Tracks[i]; got.Known != want.known || got.Seq != want.seq {
			t.Errorf("track %d starts with %+v, want %+v", i, got, want)
		}
	}
	video, audio := c.tracks[0].Time(o.Tracks[0].Timestamp), c.tracks[1].Time(o.Tracks[1].Timestamp)
	if d := video.Sub(audio); o.Tracks[0].Timestamp != first.ts || d.Abs() > 30*time.Microsecond {
		t.Errorf("video starts at %d, audio %v away; want %d", o.Tracks[0].Timestamp, d, first.ts)
	}
}

// A track with no packet after the start point starts at its next sequence number.
func TestStartPointAtLiveEdge(t *testing.T) {
	now := time.Now()
	c := newCamera(t, radioSDP)
	c.newEpoch(now)
	if o := c.FindStart(StartBurst, now); o.Tracks[0].Known || o.Tracks[0].Report != nil {
		t.Errorf("a track without a packet starts with %+v", o.Tracks[0])
	}
	for range 30 {
		c.SendAudio(now)
		now = now.Add(20 * time.Millisecond)
	}
	c.flush(now)
	o := c.FindStart(StartBurst, now)
	if o.at != *c.ring.head.Load() || !o.Tracks[0].Known || o.Tracks[0].Seq != 30 {
		t.Errorf("at the edge: starts with %+v at %d, want number 30 at %d", o.Tracks[0], o.at.offset(),
			c.ring.head.Load().offset())
	}
	if want := 20 * time.Millisecond; !near(o.Tracks[0].Timestamp-c.TS[0], want, 48000, 1) {
		t.Errorf("starts at %d, want %v after %d", o.Tracks[0].Timestamp, want, c.TS[0])
	}
	c.SendAudio(now) // unpublished, but after the start point
	if o := c.FindStart(StartBurst, now); o.Tracks[0].Seq != 30 {
		t.Errorf("starts at sequence number %d, want 30", o.Tracks[0].Seq)
	}
}

// After a reconnect, a track has no RTP-Info values until it sends a packet.
func TestStartPointAfterReconnect(t *testing.T) {
	now := time.Now()
	c := newCamera(t, avSDP)
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	c.SendAudio(now)
	c.reconnect(now)
	c.SendFrame(true, 1, now)
	if o := c.FindStart(StartBurst, now); !o.Tracks[0].Known || o.Tracks[1].Known {
		t.Errorf("video %+v, audio %+v: want only video known", o.Tracks[0], o.Tracks[1])
	}
}

// parseSenderReport returns the SSRC, NTP time and RTP timestamp of a sender report.
func parseSenderReport(t *testing.T, b []byte) (ssrc uint32, at time.Time, ts uint32) {
	t.Helper()
	if len(b) < 28 || b[1] != 200 {
		t.Fatalf("no sender report: % x", b)
	}
	be := binary.BigEndian
	return be.Uint32(b[4:]), rtp.FromNTP(be.Uint64(b[8:])), be.Uint32(b[16:])
}

// All tracks get sender reports as soon as the clock has settled, then at least every five seconds. A start point has
// reports with the same mapping.
func TestSenderReports(t *testing.T) {
	start := time.Now()
	now := start
	c := newCamera(t, avSDP)
	at := startCursor(c.ring)
	c.newEpoch(now)
	var times [2][]time.Duration
	for n := range 400 { // 16 s
		c.SendFrame(n%50 == 0, 1, now)
		c.SendAudio(now)
		c.SendAudio(now)
		for _, p := range readPackets(&at, 1, 3) {
			i := p.ch / 2
			ssrc, wall, ts := parseSenderReport(t, p.bytes)
			if d := wall.Sub(c.tracks[i].Time(ts)); ssrc != c.tracks[i].num.SSRC || d.Abs() > 30*time.Microsecond {
				t.Errorf("track %d: report of %08x is %v off", i, ssrc, d)
			}
			times[i] = append(times[i], now.Sub(start))
		}
		o := c.FindStart(StartBurst, now)
		for i, to := range o.Tracks {
			if settled := now.Sub(start) >= settleTimeout; settled != (to.Report != nil) {
				t.Errorf("track %d starts with a report of %d bytes after %v", i, len(to.Report), now.Sub(start))
			} else if settled {
				if ssrc, wall, ts := parseSenderReport(t, to.Report); ssrc != c.tracks[i].num.SSRC ||
					wall.Sub(c.tracks[i].Time(ts)).Abs() > 30*time.Microsecond {
					t.Errorf("track %d starts with a report of %08x for %v", i, ssrc, wall)
				}
			}
		}
		now = now.Add(40 * time.Millisecond)
	}
	for i, got := range times {
		last := -4 * time.Second // the first is due within 1 s
		for _, at := range append(got, 16*time.Second) {
			if at-last > 5*time.Second {
				t.Errorf("track %d: reports after %v, want the first within 1s and not over 5s between two", i, got)
			}
			last = at
		}
		if len(got) > 4 {
			t.Errorf("track %d: %d reports in 16s", i, len(got))
		}
	}
}

// The audio/video sync in the origin's sender reports is passed on to viewers.
func TestOriginSyncReachesViewers(t *testing.T) {
	now := time.Now()
	theirs := time.Date(2005, 6, 7, 8, 9, 10, 0, time.UTC)
	c := newCamera(t, avSDP)
	at := startCursor(c.ring)
	c.newEpoch(now)
	c.SendFrame(true, 1, now)
	c.SendAudio(now) // captured 200 ms before the frame
	c.SenderReport(0, rtp.NTP(theirs), c.TS[0])
	c.SenderReport(1, rtp.NTP(theirs), c.TS[1]+9600)
	c.SenderReport(1, 0, 77) // an NTP time of zero is ignored
	c.SendFrame(false, 1, now.Add(40*time.Millisecond))
	got := readPackets(&at, 1, 3)
	if len(got) != 2 {
		t.Fatalf("%d reports, want 2", len(got))
	}
	_, wall0, ts0 := parseSenderReport(t, got[0].bytes)
	_, wall1, ts1 := parseSenderReport(t, got[1].bytes)
	picture := wall0.Add(-time.Duration(ts0-(c.TS[0]-3600)) * time.Second / 90000)
	audio := wall1.Add(-time.Duration(int32(ts1-c.TS[1])) * time.Second / 48000)
	if !near(0, picture.Sub(theirs), 90000, 1) || !near(0, audio.Sub(theirs)+200*time.Millisecond, 48000, 1) {
		t.Errorf("video is at %v and audio at %v; want %v and 200ms before", picture, audio, theirs)
	}
}

// A peer that starts at the live edge in the middle of a frame is ahead of the published packets.
func TestStartAtUnpublishedEdge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, now := newCamera(t, avSDP), time.Now()
		c.newEpoch(now)
		c.SendFrame(true, 1, now)
		for range 3 {
			c.SendAudio(now)
		}
		r := c.NewReader()
		r.Start(c.FindStart(StartEdge, now))
		if rest := r.Advance(len(r.Peek(maxBurst))); len(rest) > 0 {
			t.Errorf("read %d unpublished bytes", len(rest))
		}
		c.SendFrame(false, 1, now)
		if _, track := r.Packet(); track != 0 {
			t.Errorf("the first packet is of track %d, want the video after the start", track)
		}
	})
}

// A flow without viewers arms no timer between regular frames, but still publishes audio whose video has stopped.
func TestIdleFlowArmsNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPooledCamera(t)
		armsTimer := func(afterFrame time.Duration) bool {
			c.SendFrame(true, 3, time.Now())
			<-time.After(afterFrame)
			c.SendAudio(time.Now())
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.bursts.armed
		}
		if armsTimer(20 * time.Millisecond) {
			t.Error("the timer runs without a viewer")
		}
		<-time.After(maxReportInterval)
		synctest.Wait()
		if c.ring.burst > 0 {
			t.Error("the last packet of a stream that has stopped is not published")
		}
		armsTimer(20 * time.Millisecond)
		c.SourceLost()
		if c.ring.burst > 0 {
			t.Error("the last packet of a source that has disconnected is not published")
		}
		if !armsTimer(maxHoldDelay + time.Millisecond) {
			t.Error("audio waits for video that has stopped")
		}
		defer c.Join(&fakeReceiver{})()
		if !armsTimer(20 * time.Millisecond) {
			t.Error("the timer does not run for a viewer")
		}
	})
}
