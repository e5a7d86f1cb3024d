package pull

import (
	"bytes"
	"encoding/binary"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// newTestSession returns a session of f that has no source.
func newTestSession(f *openedFeed) *upstreamSession {
	return &upstreamSession{
		sup: f.sup, link: &proxy.Link{}, sdp: f.SDP, tsTrack: -1, lastPacket: make([]moment.Time, 2),
	}
}

// A recorded feed gets each frame once, whichever connection is ahead in each track, and although the new one starts in
// a GOP cache. The timestamps stay evenly spaced, or else packagers would drop audio or insert silence.
func TestSwitchOfRecordedFeedIsExact(t *testing.T) {
	const frames, gop, interval = 125, 25, 40 * time.Millisecond
	for _, lag := range []time.Duration{-300 * time.Millisecond, -time.Millisecond, 0, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f, began := newUpFeed(t, testOptions{}, newFakeOrigin().upstream()), time.Now()
			send := func(to live.Sink, first int, lag time.Duration, tracks ...int) {
				for n := first; n < frames; n++ {
					proxy.Sleep(t.Context(), time.Until(began.Add(time.Duration(n)*interval+lag)))
					for _, track := range tracks {
						m := &f.SDP.Media[track]
						write := func(marker byte, seq int, payload ...byte) {
							pkt := livetest.RTPPacket(byte(m.PayloadType)|marker, seq, payload)
							binary.BigEndian.PutUint32(pkt[4:], uint32((first*1000+n)*m.ClockRate/25))
							to.Packet(track, pkt, time.Now())
						}
						seq, header := n, byte(0x41)
						if n%gop == 0 {
							header = 0x65
						}
						if m.Type == "video" {
							write(0, 2*n, 0x09, 0xf0) // an access unit delimiter
							seq = 2*n + 1
						}
						write(0x80, seq, header, 0x88, byte(n))
					}
				}
			}
			old, reader := newTestSession(f), f.Flow.NewReader()
			old.flow = f.Attach(f.SDP)
			reader.Start(f.Flow.FindStart(flow.StartBurst, began))
			var wg sync.WaitGroup
			wg.Go(func() { send(old, 0, 0, 0, 1) })
			proxy.Sleep(t.Context(), interval)
			reader.Ready()
			proxy.Sleep(t.Context(), (2*gop-4)*interval)
			old.link.Mark = "peer"
			k := newTestSession(f).newStandby(old)
			old.successor.Store(k)
			wg.Go(func() { send(k, gop, lag*6/5-interval, 1) })
			send(k, gop, lag, 0)
			wg.Wait()
			f.Flow.End(time.Now())

			var next [2]int
			var last [2]uint32
			for pkt, track := reader.Packet(); pkt != nil; pkt, track = reader.Packet() {
				if p := rtp.Payload(pkt); len(p) == 3 && p[1] == 0x88 {
					if int(p[2]) != next[track] {
						t.Fatalf("with a lag of %v, frame %d of track %d follows %d", lag, p[2], track, next[track]-1)
					}
					step := rtp.Duration(int64(int32(rtp.Timestamp(pkt)-last[track])), f.SDP.Media[track].ClockRate)
					if next[track] > 0 && step != interval {
						t.Errorf("with a lag of %v, frame %d of track %d comes after %v", lag, p[2], track, step)
					}
					last[track] = rtp.Timestamp(pkt)
					next[track]++
				}
			}
			if next != [2]int{frames, frames} || !k.isActive.Load() {
				t.Errorf("with a lag of %v: %d frames, switched: %v", lag, next, k.isActive.Load())
			}
		})
	}
}

// The old connection may pass a keyframe that the new one gets only later. Its wait at the next one, and the interval
// before that, are not the silence of a source that has stalled.
func TestSwitchIsExactWheneverItBegins(t *testing.T) {
	const frames, gop, interval = 25, 5, 200 * time.Millisecond
	for joinAt := gop; joinAt < 2*gop; joinAt++ {
		synctest.Test(t, func(t *testing.T) {
			f, began := newUpFeed(t, testOptions{}, newFakeOrigin().upstream()), time.Now()
			old := newTestSession(f)
			old.flow, old.link.Mark = f.Attach(f.SDP), "peer"
			k := newTestSession(f).newStandby(old)
			send := func(to live.Sink, first int, lag time.Duration) {
				for n := first; n < frames; n++ {
					proxy.Sleep(t.Context(), time.Until(began.Add(time.Duration(n)*interval+lag)))
					to.Packet(k.video, videoFrame(&f.SDP.Media[k.video], n, gop), time.Now())
				}
			}
			var wg sync.WaitGroup
			wg.Go(func() { send(old, 0, 0) })
			proxy.Sleep(t.Context(), interval/2)
			reader := f.Flow.NewReader()
			reader.Start(f.Flow.FindStart(flow.StartBurst, time.Now()))
			old.successor.Store(k)
			send(k, joinAt, -interval/4)
			wg.Wait()
			f.Flow.End(time.Now())

			var want []byte
			for n := range frames {
				want = append(want, byte(n))
			}
			if got := frameNumbers(&reader); !bytes.Equal(got, want) || !k.isActive.Load() {
				t.Errorf("from frame %d: viewers get the frames %d; switched: %v", joinAt, got, k.isActive.Load())
			}
		})
	}
}

// videoFrame returns frame n of an H.264 track with 5 frames per second.
func videoFrame(m *sdp.Media, n, gop int) []byte {
	slice := []byte{0x41, 0x9a, byte(n)}
	if n%gop == 0 {
		slice = []byte{0x65, 0x88, byte(n)}
	}
	pkt := livetest.RTPPacket(byte(m.PayloadType)|0x80, n, slice)
	binary.BigEndian.PutUint32(pkt[4:], uint32(n*18000))
	return pkt
}

// frameNumbers returns the numbers of the frames of videoFrame that a reader has.
func frameNumbers(reader *flow.Reader) (all []byte) {
	for pkt, _ := reader.Packet(); pkt != nil; pkt, _ = reader.Packet() {
		if p := rtp.Payload(pkt); len(p) == 3 {
			all = append(all, p[2])
		}
	}
	return all
}

// Duplicate pulls may merge before either has had a frame.
func TestSwitchBeforeFirstFrameRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUpFeed(t, testOptions{}, newFakeOrigin().upstream())
		old := newTestSession(f)
		old.flow, old.link.Mark = f.Attach(f.SDP), "peer"
		k := newTestSession(f).newStandby(old)
		old.successor.Store(k)
		keyframe := livetest.RTPPacket(byte(f.SDP.Media[k.video].PayloadType)|0x80, 0, []byte{0x65, 0x88})
		var wg sync.WaitGroup
		wg.Go(func() { k.Packet(k.video, keyframe, time.Now()) })
		synctest.Wait()
		old.Packet(k.video, keyframe, time.Now())
		wg.Wait()
		if last, _ := old.lastDelivery(); !last.IsZero() || !k.isActive.Load() {
			t.Errorf("the old connection has passed the frame on at %v; switched: %v", last, k.isActive.Load())
		}
	})
}

// The old connection stalls, so the new one may take over anywhere. The old one then catches up to its next keyframe.
func TestSwitchInMidGOPWaitsForAKeyframe(t *testing.T) {
	const gop = 5
	synctest.Test(t, func(t *testing.T) {
		f := newUpFeed(t, testOptions{}, newFakeOrigin().upstream())
		old := newTestSession(f)
		old.flow, old.link.Mark = f.Attach(f.SDP), "peer"
		k := newTestSession(f).newStandby(old)
		send := func(to live.Sink, first, last int) {
			for n := first; n <= last; n++ {
				to.Packet(k.video, videoFrame(&f.SDP.Media[k.video], n, gop), time.Now())
			}
		}
		send(old, 0, 0)
		reader := f.Flow.NewReader()
		reader.Start(f.Flow.FindStart(flow.StartBurst, time.Now()))
		old.successor.Store(k)
		send(k, 0, 0)
		proxy.Sleep(t.Context(), 2*maxOldSilence)
		var wg sync.WaitGroup
		wg.Go(func() { send(k, 1, gop+1) })
		synctest.Wait()
		send(old, 1, gop)
		wg.Wait()
		f.Flow.End(time.Now())
		got := frameNumbers(&reader)
		if want := []byte{0, gop, gop + 1}; !bytes.Equal(got, want) {
			t.Errorf("viewers get the frames %d, want %d", got, want)
		}
	})
}

// tsFrame returns frame n of a transport stream. Every 25th is a keyframe, and follows a PAT.
func tsFrame(n int) []byte {
	pts := n * 3600
	frame := []byte{
		tsrtp.SyncByte, 0x41, 0, 0x30 | byte(n&15), 1, 0, 0, 0, 1, 0xe0, 0, 0, 0x80, 0x80, 5,
		0x21, byte(pts >> 22), byte(pts>>14) | 1, byte(pts >> 7), byte(pts<<1) | 1, tsrtp.PacketSize - 1: 0,
	}
	if n%25 != 0 {
		return frame
	}
	frame[5] = 0x40 // random_access_indicator
	return append([]byte{tsrtp.SyncByte, 0x40, 0, 0x10 | byte(n/25), tsrtp.PacketSize - 1: 0}, frame...)
}

// Viewers get the source's bytes across a move in mid-GOP: no packet is lost, and no continuity counter repeats.
func TestMoveLeavesTransportStreamUnchanged(t *testing.T) {
	const frames, joinAt, interval = 75, 30, 40 * time.Millisecond
	f := func(name, mark string, lag time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			o := newFakeOrigin()
			o.sdp, o.sendsNothing = string(tsrtp.Description().ForViewers()), true
			feed := startFeed(t, o, testOptions{Timeout: time.Minute, Linger: time.Minute})
			sup, began := newTestPuller(testOptions{}).newSupervisor(feed.Feed), time.Now()
			connect := func() *upstreamSession {
				link := &proxy.Link{Mark: mark}
				return &upstreamSession{sup: sup, link: link, sdp: feed.SDP, lastPacket: make([]moment.Time, 1)}
			}
			send := func(to live.Sink, first int, lag time.Duration) {
				for n := first; n < frames; n++ {
					proxy.Sleep(t.Context(), time.Until(began.Add(time.Duration(n)*interval+lag)))
					to.Packet(0, livetest.RTPPacket(33, n, tsFrame(n)), time.Now())
				}
			}
			old, reader := connect(), feed.Flow.NewReader()
			old.flow = feed.Flow
			old.connectSplicer()
			var wg sync.WaitGroup
			wg.Go(func() { send(old, 0, 0) })
			proxy.Sleep(t.Context(), 10*interval)
			reader.Start(feed.Flow.FindStart(flow.StartBurst, time.Now()))
			send(connect().newStandby(old), joinAt, lag)
			wg.Wait()
			feed.Flow.SourceLost()
			var got, want []byte
			for pkt, _ := reader.Packet(); pkt != nil; pkt, _ = reader.Packet() {
				got = append(got, rtp.Payload(pkt)...)
			}
			for n := range frames {
				want = append(want, tsFrame(n)...)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("%s: viewers get %d bytes that differ from the source's %d", name, len(got), len(want))
			}
		})
	}
	f("to an upgraded edge that is behind", "peer", time.Millisecond)
	f("to an upgraded edge that is ahead", "peer", -time.Millisecond)
	f("to an origin that repeats a little", "", 100*time.Millisecond)
}
