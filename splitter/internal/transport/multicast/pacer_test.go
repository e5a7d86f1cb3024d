package multicast

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/media/backlog"
)

// A videoSource is an framestest.PacketReader of H.264 keyframes of a given size.
type videoSource struct {
	pkt  [][]byte
	seq  uint16
	size int
}

// addFrame queues one frame with the current time as its timestamp.
func (f *videoSource) addFrame() {
	for left := f.size; left > 0; left -= 1200 {
		f.seq++
		p := make([]byte, 12+min(left, 1200))
		p[0], p[1], p[12] = 0x80, 96, 0x65
		if left <= 1200 {
			p[1] |= 0x80
		}
		binary.BigEndian.PutUint16(p[2:], f.seq)
		binary.BigEndian.PutUint32(p[4:], uint32(time.Now().UnixMicro()*9/100))
		f.pkt = append(f.pkt, p)
	}
}

func (f *videoSource) Packet() ([]byte, int) {
	if len(f.pkt) == 0 {
		return nil, 0
	}
	p := f.pkt[0]
	f.pkt = f.pkt[1:]
	return p, 0
}

func (f *videoSource) Align(ts uint32, _, _ int) uint32 { return ts }

const videoSDP = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 packetization-mode=1; " +
	"sprop-parameter-sets=Z0LAKNkAeAIn5YQAAAMABAAAAwDwPGDJIA==,aMuDyyA=\r\n"

// A sentDatagram is a datagram that the pacer wrote, with its send time.
type sentDatagram struct {
	at   time.Time
	pcrs []time.Duration
	b    []byte
}

// runPacer returns the datagrams that p sends for a stream of the given length, whose source pauses from 2 s to 5 s.
func runPacer(t *testing.T, p *Pacer, seconds int) (all []sentDatagram) {
	t.Helper()
	session, err := sdp.Parse([]byte(videoSDP))
	proxytest.Must(t, err)
	f := &videoSource{}
	packager, err := muxtest.NewTS(f, session.Media)
	proxytest.Must(t, err)
	p.Write = func(b []byte) {
		g := sentDatagram{at: time.Now(), b: append([]byte(nil), b...)}
		if p.RTP {
			b = b[rtp.HeaderLen:]
		}
		for ; len(b) > 0; b = b[packetSize:] {
			if b[3]&0x20 != 0 && b[4] > 0 && b[5]&0x10 != 0 {
				g.pcrs = append(g.pcrs, time.Duration(binary.BigEndian.Uint32(b[6:]))*time.Second/45000)
			}
		}
		all = append(all, g)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.Run(ctx, packager.Start(ctx))
	}()
	for i := range 25 * seconds {
		if f.size = 5000; i%25 == 0 {
			f.size = 40_000 // takes four frame intervals at 2 Mbit/s
		}
		if i < 50 || i >= 125 {
			f.addFrame()
			packager.Work(1 << 20)
		}
		time.Sleep(40 * time.Millisecond)
	}
	cancel()
	packager.Close()
	<-done
	return all
}

// Each PCR matches its send time, before and after a source outage.
func TestPacerPCRMatchesSendTime(t *testing.T) {
	f := func(p *Pacer) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			all := runPacer(t, p, 8)
			var zero time.Time
			clocks := 0
			for _, g := range all {
				for _, c := range g.pcrs {
					clocks++
					if zero.IsZero() {
						zero = g.at.Add(-c)
					}
					if off := g.at.Add(-c).Sub(zero).Abs(); off > 5*time.Millisecond {
						t.Fatalf("at %v the PCR is off by %v", g.at.Sub(all[0].at), off)
					}
				}
			}
			if clocks < 4*25 {
				t.Errorf("%d PCRs", clocks)
			}
		})
	}
	f(&Pacer{})
	f(&Pacer{RTP: true})
	f(&Pacer{Rate: 4_000_000})
	f(&Pacer{Rate: 2_000_000})
}

// The constant bit rate holds even during a source outage.
func TestPacerConstantRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := runPacer(t, &Pacer{Rate: 4_000_000}, 8)
		every := time.Duration(packetsPerDatagram * packetSize * 8 * 250)
		for i, g := range all {
			if i > 0 && g.at.Sub(all[i-1].at) != every || len(g.b) != packetsPerDatagram*packetSize {
				t.Fatalf("datagram %d of %d bytes leaves after %v, want %v", i, len(g.b), g.at.Sub(all[i-1].at), every)
			}
		}
		if want := int(7900 * time.Millisecond / every); len(all) < want {
			t.Errorf("%d datagrams, want %d", len(all), want)
		}
	})
}

// RTP sequence numbers are consecutive, and all datagrams are full except the last before a pause.
func TestPacerOverRTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := runPacer(t, &Pacer{RTP: true}, 2)
		short := 0
		for i, g := range all {
			if !rtp.Valid(g.b) || g.b[1] != 33 || i > 0 && rtp.Seq(g.b) != rtp.Seq(all[i-1].b)+1 {
				t.Fatalf("datagram %d: % x", i, g.b[:rtp.HeaderLen])
			}
			if len(g.b) < rtp.HeaderLen+packetsPerDatagram*packetSize {
				short++
			}
		}
		if short > 1 || len(all) < 2*25*4 {
			t.Errorf("%d of %d datagrams are short", short, len(all))
		}
	})
}

// A stream that exceeds its constant bit rate does not accumulate in memory: the pacer skips to a newer keyframe.
func TestPacerSkipsWhenRateIsTooLow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		session, err := sdp.Parse([]byte(videoSDP))
		proxytest.Must(t, err)
		f := &videoSource{size: 6000} // 1.2 Mbit/s
		packager, err := muxtest.NewTS(f, session.Media)
		proxytest.Must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		p := &Pacer{Rate: 600_000, Skip: packager.Skip, Write: func([]byte) {}}
		done := make(chan struct{})
		go func() { defer close(done); p.Run(ctx, packager.Start(ctx)) }()
		for range 25 * 60 {
			f.addFrame()
			packager.Work(1 << 20)
			time.Sleep(40 * time.Millisecond)
		}
		cancel()
		packager.Close()
		<-done
		behind := 0
		for b := p.burst; b.After() != nil; b = b.After() {
			behind++
		}
		if behind > 25*6 {
			t.Errorf("after a minute it is %d frames behind", behind)
		}
	})
}

// A burst whose timestamps span an hour does not hold up the pacer, and with it all later bursts, for that long.
func TestPacerBoundsBurstDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &mpegts.PacketBurst{
			Link: backlog.NewLink[mpegts.PacketBurst](), Bytes: bytes.Repeat(mpegts.Null[:], 100), Lasts: time.Hour,
		}
		b.End()
		start := time.Now()
		(&Pacer{Write: func([]byte) {}}).Run(t.Context(), b)
		if d := time.Since(start); d > maxSpread+jitterDelay {
			t.Errorf("the burst took %v", d)
		}
	})
}

// A passed-through stream keeps its PCRs, and so their distance from its PTS and DTS. Only a jump of the source's clock
// has a discontinuity_indicator, and a wraparound is none.
func TestPacerKeepsSourceClock(t *testing.T) {
	f := func(p *Pacer, first time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			const bursts, jumpAt, step = 100, 70, 40 * time.Millisecond
			var want, got []time.Duration
			p.Write = func(b []byte) {
				for pkt := range slices.Chunk(b, packetSize) {
					if pcr, ok := tsrtp.PCR(pkt); ok {
						if got = append(got, pcr); tsrtp.IsDiscontinuous(pkt) != (len(got) == jumpAt+1) {
							t.Errorf("PCR %d has the wrong discontinuity_indicator", len(got)-1)
						}
					}
				}
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			tail := &mpegts.PacketBurst{Link: backlog.NewLink[mpegts.PacketBurst](), IsPassthrough: true}
			go p.Run(ctx, tail)
			synctest.Wait()
			for i := range bursts {
				b := &mpegts.PacketBurst{
					Link: backlog.NewLink[mpegts.PacketBurst](), Bytes: bytes.Repeat(mpegts.Null[:], 10),
					At: time.Duration(i) * step, Lasts: step, IsPassthrough: true,
				}
				copy(b.Bytes[1:], []byte{1, 0, 0x30, 7, 0x10})
				if i == jumpAt {
					first += time.Hour
					tsrtp.SetDiscontinuous(b.Bytes)
				}
				want = append(want, (first+b.At)%pcrPeriod)
				mpegts.Restamp(b.Bytes, want[i])
				tail.Add(b)
				tail = b
				time.Sleep(step)
			}
			time.Sleep(time.Second)
			cancel()
			time.Sleep(time.Second)
			synctest.Wait()
			isNear := func(a, b time.Duration) bool { return (a - b).Abs() < 5*time.Millisecond }
			if !slices.EqualFunc(got, want, isNear) {
				t.Errorf("PCRs %v, want %v", got, want)
			}
		})
	}
	for _, first := range []time.Duration{0, 5000 * time.Second, pcrPeriod - 1010*time.Millisecond} {
		f(&Pacer{}, first)
		f(&Pacer{Rate: 4_000_000}, first)
	}
}
