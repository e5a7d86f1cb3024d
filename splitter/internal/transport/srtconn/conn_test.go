package srtconn

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/datarhei/gosrt/packet"

	"weir/proxy/proxytest"
)

const (
	testRTT        = 80 * time.Millisecond
	testPassphrase = "correct-horse"
)

var testConfig = Config{Latency: 400 * time.Millisecond, WriteTimeout: 5 * time.Second}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestLossIsRepaired(t *testing.T) {
	for _, s := range []setup{
		{testConfig, true, "", 0}, {testConfig, false, "", 0},
		{testConfig, true, testPassphrase, 32}, {testConfig, false, testPassphrase, 16},
	} {
		inBubble(t, fmt.Sprint(s.callerSends, s.keySize), func(t *testing.T) {
			from, to := newLink(testRTT, 0.05).connect(t, s)
			transfer(t, from, to, 500, frameInterval)
			for _, got := range []Stats{from.Stats(), to.Stats()} {
				if share := float64(got.Lost) / float64(got.Packets); share < 0.03 || share > 0.07 || got.Dropped > 0 ||
					got.Retransmitted < got.Lost || got.Retransmitted > 4*got.Lost || got.KeyBits != 8*s.keySize ||
					got.RTT.Round(10*time.Millisecond) != testRTT {
					t.Errorf("%+v", got)
				}
			}
		})
	}
}

// gosrt's receiver does not follow the sender's clock. Here, 1% is 300 ms by the end.
func TestClockDrift(t *testing.T) {
	for _, speed := range []float64{0.99, 1.01} {
		inBubble(t, fmt.Sprint(speed), func(t *testing.T) {
			l := newLink(testRTT, 0)
			l.set(0.02, func(b []byte) bool {
				binary.BigEndian.PutUint32(b[8:], uint32(float64(word(b, 2))*speed))
				return true
			})
			from, to := l.connect(t, setup{Config: testConfig, callerSends: true})
			delays := transfer(t, from, to, 750, time.Duration(float64(frameInterval)/speed))
			early, late := slices.Min(delays[50:300]), slices.Min(delays[450:700])
			if (late - early).Abs() > 2*tickInterval {
				t.Errorf("the delay went from %v to %v", early, late)
			}
		})
	}
}

// gosrt returns EOF for a write of more than 1,024 packets.
func TestLargeKeyframe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, perInstant := newLink(testRTT, 0), map[time.Time]int{}
		l.set(0.02, func(b []byte) bool {
			if isData(b) && b[4]&4 == 0 {
				perInstant[time.Now()]++
			}
			return true
		})
		from, to := l.connect(t, setup{Config: testConfig})
		keyframe := noise()[:2<<20]
		proxytest.Must(t, from.Send(t.Context(), keyframe))
		if !bytes.Equal(receive(t, to, len(keyframe)), keyframe) {
			t.Error("the keyframe is damaged")
		}
		l.set(0, nil)
		for _, n := range perInstant {
			if n > peakPackets {
				t.Fatalf("%d packets were sent at once", n)
			}
		}
	})
}

func TestKeyRotation(t *testing.T) {
	for _, callerSends := range []bool{true, false} {
		inBubble(t, fmt.Sprint(callerSends), func(t *testing.T) {
			l, changes, key := newLink(testRTT, 0), 0, byte(1)
			l.set(0.05, func(b []byte) bool {
				if isData(b) && bytes.Contains(frame(0), b[headerSize:]) {
					t.Error("a packet is in the clear")
				}
				if isData(b) && b[4]&4 == 0 && b[4]>>3&3 != key {
					changes, key = changes+1, b[4]>>3&3
				}
				return true
			})
			s := setup{testConfig, callerSends, testPassphrase, 24}
			s.KeyLifetime = 500
			from, to := l.connect(t, s)
			transfer(t, from, to, 250, frameInterval)
			if l.set(0, nil); changes < 5 {
				t.Errorf("the key has changed %d times", changes)
			}
		})
	}
}

func TestSequenceNumbersWrapAround(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newLink(testRTT, 0.05).connect(t, setup{testConfig, true, testPassphrase, 16})
		from.await(t.Context(), func() bool { //nolint:errcheck // it succeeds
			s := from.half.(*sender)
			s.first, s.message = 1<<31-300, 1<<26-300
			return true
		})
		to.await(t.Context(), func() bool { to.half.(*receiver).next = 1<<31 - 300; return true }) //nolint:errcheck
		transfer(t, from, to, 50, frameInterval)
	})
}

func TestLastPacketIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(testRTT, 0)
		l.set(0, func(b []byte) bool { return !isData(b) || b[4]&4 != 0 })
		from, to := l.connect(t, setup{Config: testConfig})
		proxytest.Must(t, errors.Join(from.Send(t.Context(), []byte("last")), from.Flush(t.Context())))
		from.Close()
		<-to.Done()
		if got := receive(t, to, 4); string(got) != "last" || !errors.Is(to.Err(), ErrShutdown) {
			t.Errorf("got %q and %v", got, to.Err())
		}
	})
}

func TestGapIsSkippedAfterTheLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(testRTT, 0)
		l.set(0, func(b []byte) bool { return !bytes.HasSuffix(b, []byte("lost")) })
		from, to := l.connect(t, setup{Config: testConfig})
		for _, text := range []string{"lost", "kept"} {
			time.Sleep(quietInterval + tickInterval)
			proxytest.Must(t, from.Send(t.Context(), []byte(text)))
		}
		began := time.Now()
		got := receive(t, to, 4)
		waited := time.Since(began) - testRTT/2 - testConfig.Latency
		isOnTime := waited >= 0 && waited <= quietInterval+tickInterval
		if s := to.Stats(); string(got) != "kept" || s.Dropped != 1 || !isOnTime {
			t.Errorf("got %q %v after the latency: %+v", got, waited, s)
		}
	})
}

func TestCutLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(testRTT, 0)
		from, to := l.connect(t, setup{Config: testConfig})
		time.Sleep(time.Minute) // on keep-alives alone
		l.set(1, nil)
		for i := range 75 {
			proxytest.Must(t, from.Send(t.Context(), frame(i)))
			time.Sleep(frameInterval)
		}
		l.set(0, nil)
		time.Sleep(2 * time.Second)
		to.Receive(t.Context(), make([]byte, 75*frameSize)) //nolint:errcheck // what could still be repaired
		transfer(t, from, to, 25, frameInterval)
		if from.Stats().Dropped == 0 || to.Stats().Dropped == 0 {
			t.Errorf("no drops are counted: %+v, %+v", from.Stats(), to.Stats())
		}
		l.set(1, nil)
		time.Sleep(minIdleTimeout + time.Second)
		if !errors.Is(from.Err(), ErrIdle) || !errors.Is(to.Err(), ErrIdle) {
			t.Errorf("after a long cut: %v and %v", from.Err(), to.Err())
		}
	})
}

func TestPeerThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(testRTT, 0)
		l.set(0, func(b []byte) bool {
			if isControl(b, packet.CTRLTYPE_ACK) {
				clear(b[headerSize+12:][:4]) // the free buffer
			}
			return true
		})
		from, _ := l.connect(t, setup{Config: testConfig})
		var err error
		for ; err == nil; time.Sleep(frameInterval) {
			err = from.Send(t.Context(), frame(0))
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestBuffersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig
		cfg.IsImmediate = true
		from, to := newLink(0, 0).connect(t, setup{Config: cfg})
		ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
		defer cancel()
		queued := 0
		for from.Send(ctx, noise()) == nil {
			queued += len(noise())
		}
		proxytest.Must(t, errors.Join(from.Send(t.Context(), frame(0)), from.Flush(t.Context())))
		held, _ := to.Receive(t.Context(), make([]byte, 2*maxBuffered))
		if queued != maxBuffered || held > maxBuffered || to.Stats().Dropped == 0 {
			t.Errorf("the sender queued %d bytes, and the receiver held %d", queued, held)
		}
	})
}

func TestFalseLossReportsAtMostDoubleTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(testRTT, 0)
		from, to := l.connect(t, setup{Config: testConfig})
		l.set(0, func(b []byte) bool { // each ACK becomes a NAK for everything
			if isControl(b, packet.CTRLTYPE_ACK) {
				b[1] = byte(packet.CTRLTYPE_NAK)
				binary.BigEndian.PutUint64(b[headerSize:], uint64(from.peer.firstSeq|1<<31)<<32|uint64(word(b, 4)))
				copy(b[headerSize+8:], bytes.Repeat(b[headerSize+4:][:4], 5))
			}
			return true
		})
		transfer(t, from, to, 250, frameInterval)
		if s := from.Stats(); s.Retransmitted < maxCredit || s.Retransmitted > s.Packets+maxCredit {
			t.Errorf("%+v", s)
		}
	})
}

func TestOverlappingLossReportsAreCutShort(t *testing.T) {
	c := &Conn{socket: discardSocket{}, peer: peer{mtu: maxMTU}}
	s := newSender(c)
	s.credit, s.sent = 0, make([]sentPacket, 100)
	report := func(ends ...uint32) {
		var nak packet.CIFNAK
		for _, seq := range ends {
			nak.LostPacketSequenceNumber = append(nak.LostPacketSequenceNumber, wrap(seq))
		}
		p := packet.NewPacket(nil)
		proxytest.Must(t, p.Unmarshal(marshal(
			packet.PacketHeader{IsControlPacket: true, ControlType: packet.CTRLTYPE_NAK}, encode(&nak))))
		s.handle(p, time.Now())
	}
	const far = 1<<30 + 30 // after 59 and before 0, so that gosrt takes the list for sorted
	if report(0, 59, far, far, 0, 59, far, far, 0, 99); c.stats.Lost != 60 {
		t.Errorf("with an overlap, %d packets count as lost", c.stats.Lost)
	}
	if report(90, 99, 0, 89); c.stats.Lost != 100 {
		t.Errorf("without an overlap, %d packets count as lost", c.stats.Lost)
	}
}

type discardSocket struct{ Socket }

func (discardSocket) Write(Route, ...[]byte) {}

// FuzzPackets gives both halves a series of datagrams, each preceded by its length.
func FuzzPackets(f *testing.F) {
	_, km, _ := newKeyring(testPassphrase, 16)
	var seed []byte
	control := func(kind packet.CtrlType, sub packet.CtrlSubType, body []byte) []byte {
		return marshal(packet.PacketHeader{IsControlPacket: true, ControlType: kind, SubType: sub,
			TypeSpecific: 1}, body)
	}
	for _, b := range [][]byte{
		marshal(packet.PacketHeader{PacketSequenceNumber: wrap(3), KeyBaseEncryptionFlag: 1}, []byte("data")),
		marshal(packet.PacketHeader{PacketSequenceNumber: wrap(1 << 20), KeyBaseEncryptionFlag: 1}, []byte("far")),
		control(packet.CTRLTYPE_NAK, 0, []byte{0x80, 0, 0, 0, 0, 0, 0, 2}), control(packet.CTRLTYPE_ACKACK, 0, nil),
		control(packet.CTRLTYPE_ACK, 0, encode(&packet.CIFACK{LastACKPacketSequenceNumber: wrap(1)})),
		control(packet.CTRLTYPE_USER, packet.EXTTYPE_KMREQ, encode(km)),
	} {
		seed = append(append(seed, byte(len(b))), b...)
	}
	f.Add(seed, true)
	f.Add(seed, false)
	f.Fuzz(func(t *testing.T, in []byte, isSender bool) {
		keys, _ := openKeyring(testPassphrase, km)
		c := newConn(discardSocket{}, peer{latency: time.Second, mtu: maxMTU, window: window}, keys,
			Config{IsSender: isSender}, time.Now())
		defer c.Close()
		if isSender {
			proxytest.Must(t, c.Send(t.Context(), frame(0)))
		}
		c.mu.Lock() // and call the half directly, so that a panic is not recovered
		defer c.mu.Unlock()
		for now := time.Now(); len(in) > 0; now = now.Add(50 * time.Millisecond) {
			n := min(len(in), 1+int(in[0]))
			if p := packet.NewPacket(nil); p.Unmarshal(in[1:n]) == nil {
				c.half.tick(now)
				c.half.handle(p, now)
			}
			if r, ok := c.half.(*receiver); ok && len(r.pending) > window {
				t.Fatalf("%d packets are pending", len(r.pending))
			}
			in = in[n:]
		}
	})
}

func isControl(b []byte, kind packet.CtrlType) bool { return word(b, 0)>>16 == 1<<15|uint32(kind) }

func TestPeerThatNeverDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, arrived := newLink(testRTT, 0), 0
		from, to := l.connect(t, setup{Config: testConfig})
		edit(from, func() { from.peer.canDrop = false })
		edit(to, func() {
			to.peer.canDrop = false
			to.half = &referenceReceiver{receiver: newReceiver(to), deliver: func(b []byte) { arrived += len(b) }}
		})
		cutLater(l, 2500*time.Millisecond)
		for i := range 100 {
			proxytest.Must(t, from.Send(t.Context(), frame(i)))
			time.Sleep(frameInterval)
		}
		proxytest.Must(t, from.Flush(t.Context()))
		to.Close()
		if arrived != 100*frameSize {
			t.Errorf("%d bytes have arrived: %+v", arrived, from.Stats())
		}
	})
}

// With a full buffer, libsrt up to 1.5.2 reports two free packets, discards them, and sends no more ACKs.
func TestBlockedSenderProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cfg := newLink(testRTT, 0), Config{Latency: 3 * time.Second, WriteTimeout: time.Minute}
		from, to := l.connect(t, setup{Config: cfg})
		edit(from, func() { from.half.(*sender).room = 2 })
		fullUntil := time.Now().Add(300 * time.Millisecond)
		l.set(0, func(b []byte) bool { return !isData(b) || time.Now().After(fullUntil) })
		if most := slices.Max(transfer(t, from, to, 25, frameInterval)); most > cfg.Latency+time.Second {
			t.Errorf("the delay is %v", most)
		}
	})
}

func TestPeakFollowsTheBitRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConn(discardSocket{}, peer{mtu: maxMTU, window: 1 << 20, repeatsNAKs: true}, nil,
			Config{IsSender: true}, time.Now())
		defer c.Close()
		const perTick = 50_000_000 / 8 / 100
		for range 250 {
			proxytest.Must(t, c.Send(t.Context(), noise()[:perTick]))
			time.Sleep(tickInterval)
		}
		edit(c, func() {
			if delay := time.Duration(c.half.(*sender).queued/perTick) * tickInterval; delay > smoothing*3/2 {
				t.Errorf("the queue holds %v at 50 Mbit/s", delay)
			}
		})
	})
}

func TestACKsReportTheRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ack := newLink(testRTT, 0), packet.CIFACK{}
		from, to := l.connect(t, setup{Config: testConfig})
		bottleneck := trial{impairment: impairment{capacity: 2.5}, began: time.Now().Add(-warmUp)}
		bottleneck.copies = map[uint32]uint64{}
		l.setShape(func(b []byte, s *linkSocket) fate {
			if isControl(b, packet.CTRLTYPE_ACK) {
				must(ack.Unmarshal(b[headerSize:]))
			}
			return bottleneck.shape(b, s == from.socket)
		})
		transfer(t, from, to, 60, frameInterval)
		l.setShape(nil)
		isNear := func(got uint32, want float64) bool { return math.Abs(float64(got)/want-1) < 0.1 }
		if !isNear(ack.PacketsReceivingRate, 380) || !isNear(8*ack.ReceivingRate, 4e6) ||
			!isNear(8*fullPayload*ack.EstimatedLinkCapacity, 10e6) {
			t.Errorf("%+v", ack)
		}
	})
}

func TestHeadroom(t *testing.T) {
	for link, want := range map[impairment]Headroom{
		{capacity: 20}: HeadroomAmple, {capacity: 20, loss: 0.05}: HeadroomUnknown,
		{capacity: 1.5}: HeadroomUnknown, {capacity: 0.9}: HeadroomNone,
	} {
		inBubble(t, fmt.Sprint(link.capacity, link.loss), func(t *testing.T) {
			l := newLink(testRTT, 0)
			from, _ := l.connect(t, setup{Config: testConfig})
			r := trial{impairment: link, began: time.Now().Add(-warmUp / 2), copies: map[uint32]uint64{}}
			l.setShape(func(b []byte, s *linkSocket) fate { return r.shape(b, s == from.socket) })
			for i := range 50 {
				proxytest.Must(t, from.Send(t.Context(), frame(i)))
				time.Sleep(frameInterval)
			}
			if got := from.Headroom(); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestDataFromAViewerIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newLink(0, 0).connect(t, setup{Config: testConfig})
		to.socket.Write(to.peer.Route, marshal(packet.PacketHeader{DestinationSocketId: to.peer.id}, nil))
		synctest.Wait()
		if got := from.Stats().Problem; !errors.Is(got, ErrNotReceiving) {
			t.Error(got)
		}
	})
}

func TestProblemsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, problems := newLink(testRTT, 0), make(chan error, 10)
		from, to := l.connect(t, setup{testConfig, true, testPassphrase, 16})
		to.OnProblem(func(err error) { problems <- err })
		until := time.Now().Add(time.Second)
		l.set(0, func(b []byte) bool {
			if isData(b) && time.Now().Before(until) {
				b[4] &^= 3 << 3 // not encrypted
			}
			return true
		})
		for i := range 50 {
			proxytest.Must(t, from.Send(t.Context(), frame(i)))
			time.Sleep(frameInterval)
		}
		l.socket().Write(from.peer.Route, marshal(packet.PacketHeader{DestinationSocketId: from.peer.id}, nil))
		time.Sleep(2 * time.Second)
		for _, want := range []error{ErrUndecryptable, ErrTooLate, ErrMoved} {
			if len(problems) == 0 || !errors.Is(<-problems, want) {
				t.Fatalf("not reported: %v", want)
			}
		}
		if len(problems) > 0 {
			t.Errorf("reported again: %v", <-problems)
		}
	})
}

// A countingHalf counts how often its connection wakes.
type countingHalf struct {
	half
	ticks int
}

func (h *countingHalf) tick(now time.Time) time.Time {
	h.ticks++
	return h.half.tick(now)
}

func TestIdleConnectionWakesOnlyForKeepAlives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := newLink(testRTT, 0).connect(t, setup{Config: testConfig})
		transfer(t, from, to, 5, frameInterval)
		for _, c := range []*Conn{from, to} {
			var h countingHalf
			edit(c, func() { h.half, c.half = c.half, &h })
			time.Sleep(10 * time.Second)
			edit(c, func() {
				if h.ticks > 11 || c.err != nil {
					t.Errorf("%d wakeups in 10 s: %v", h.ticks, c.err)
				}
			})
		}
	})
}

func TestBurstInterval(t *testing.T) {
	for link, want := range map[impairment]time.Duration{
		{rtt: 2 * ms, latency: 120 * ms}:             lanInterval,
		{rtt: 2 * ms, latency: 80 * ms}:              quietInterval,
		{rtt: 30 * ms, latency: 120 * ms}:            quietInterval,
		{rtt: 2 * ms, latency: 120 * ms, loss: 0.05}: tickInterval,
	} {
		inBubble(t, fmt.Sprint(link.rtt, link.latency, link.loss), func(t *testing.T) {
			l := newLink(link.rtt, 0)
			from, _ := l.connect(t, setup{Config: Config{Latency: link.latency, WriteTimeout: time.Minute}})
			var sentAt []time.Time
			l.set(link.loss, func(b []byte) bool {
				if isData(b) && b[4]&retransmittedFlag == 0 {
					sentAt = append(sentAt, time.Now())
				}
				return true
			})
			for i := range 50 {
				proxytest.Must(t, from.Send(t.Context(), frame(i)))
				time.Sleep(frameInterval)
			}
			l.set(0, nil)
			bursts := slices.CompactFunc(sentAt, time.Time.Equal)
			if got := bursts[len(bursts)-1].Sub(bursts[len(bursts)-11]) / 10; got != want {
				t.Errorf("bursts are %v apart, want %v", got, want)
			}
		})
	}
}

func TestOneACKACKPerBurstOnALAN(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, answered := newLink(testRTT, 0), []uint32{}
		from, _ := l.connect(t, setup{Config: testConfig})
		l.set(0, func(b []byte) bool {
			if isControl(b, packet.CTRLTYPE_ACKACK) {
				answered = append(answered, word(b, 1))
			}
			return false
		})
		proxytest.Must(t, from.Send(t.Context(), frame(0)))
		edit(from, func() {
			s := from.half.(*sender)
			s.rtt.set(ms, 0)
			s.sendShare(time.Now())
			end := s.first + uint32(len(s.sent))
			for i, seq := range []uint32{s.first + 1, s.first + 1, end} { // the peer repeats an unanswered ACK
				ack := packet.CIFACK{LastACKPacketSequenceNumber: wrap(seq), RTT: 1000}
				s.handleACK(uint32(i+1), encode(&ack), time.Now())
			}
		})
		if want := []uint32{2, 3}; !slices.Equal(answered, want) {
			t.Errorf("the ACKs %v were answered, want %v", answered, want)
		}
	})
}
