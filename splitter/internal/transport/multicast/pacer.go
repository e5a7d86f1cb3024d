package multicast

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
)

const (
	packetSize         = 188
	packetsPerDatagram = 7                      // the most that fit in an Ethernet frame
	jitterDelay        = 100 * time.Millisecond // sending is delayed by this much to absorb arrival jitter
	// maxLateBursts is how many bursts in a row may arrive late before the pacer resets its clock. One late burst is
	// normal before a pause.
	maxLateBursts = 5
	maxClockError = time.Second // a burst that is earlier than this resets the clock
	// maxLateness is how long a frame may queue in constant bit rate mode. Its DTS is 400 ms after its scheduled send
	// time.
	maxLateness = 300 * time.Millisecond
	// maxSpread is the longest time over which one burst's packets are sent. Later bursts stay in memory meanwhile.
	maxSpread = 5 * time.Second
	slewStep  = 4 * time.Microsecond // correction per burst toward the source's clock

	pcrPeriod = (1 << 33) * time.Second / tsrtp.ClockRate // after which a PCR wraps around
	// A restamped PCR follows its program's clock by pcrSlewStep at a time, which is within the accuracy that
	// ISO 13818-1 §2.4.2.2 demands. At a distance of maxPCRDrift it starts a new time base.
	pcrSlewStep = 400 * time.Nanosecond
	maxPCRDrift = 500 * time.Millisecond
)

// A Pacer sends a transport stream in datagrams, each at the time that the stream's PCR clock gives.
type Pacer struct {
	// Write sends a datagram, which is valid only during the call. It may block.
	Write func([]byte)
	// RTP adds an RTP header to each datagram (RFC 2250 §2).
	RTP bool
	// Skip, if not nil, returns the burst to send in place of one that is far behind.
	Skip func(*mpegts.PacketBurst) *mpegts.PacketBurst
	// Rate, if not 0, is a constant bit rate to which the stream is padded with null packets.
	Rate proxy.BitRate

	burst    *mpegts.PacketBurst // the burst being sent
	i        int                 // index of its next packet
	late     int                 // consecutive bursts that arrived late
	zero     time.Time           // wall time of stream time 0
	datagram []byte
	ssrc     uint32
	seq      uint16

	isPassthrough bool                  // see mpegts.PacketBurst
	pcrOffsets    map[int]time.Duration // PCR minus stream time, for each PID with a PCR since the last break
	hasBreak      bool                  // the PCRs have been interrupted, so the first of each PID starts a time base
}

// Run sends the stream that b belongs to, from its newest burst on. It returns when ctx is done or, unless Rate is set,
// when the stream ends. It may be called again for another stream.
func (p *Pacer) Run(ctx context.Context, b *mpegts.PacketBurst) {
	for n := b; n != nil; n = n.After() { // a push does not start with cached media
		b = n
	}
	if p.ssrc == 0 {
		p.ssrc, p.seq = rand.Uint32()|1, uint16(rand.Uint32())
	}
	p.zero = time.Time{}
	p.breakClock()
	p.startBurst(b)
	if p.Rate > 0 {
		p.runConstantRate(ctx)
		return
	}
	for p.burst != nil && ctx.Err() == nil {
		p.sendNext(ctx)
	}
}

// startBurst makes b the burst being sent. It compares b's arrival with its scheduled send time, and adjusts the send
// schedule: by a small step for drift, or by a reset for a large error.
func (p *Pacer) startBurst(b *mpegts.PacketBurst) {
	p.burst, p.i, p.isPassthrough = b, 0, b.IsPassthrough
	early, least := time.Until(p.zero.Add(b.At)), time.Duration(0)
	if p.Rate > 0 {
		least = -maxLateness
	}
	switch {
	case p.zero.IsZero(), early < least && p.late == maxLateBursts, early > maxClockError:
		p.zero = time.Now().Add(jitterDelay - b.At)
		if !p.isPassthrough || p.Rate > 0 { // the PCRs follow the send time
			p.breakClock()
		}
	case early < least: // send it at once
		p.late++
		return
	case early < jitterDelay/2:
		p.zero = p.zero.Add(slewStep)
	case early > jitterDelay*3/2:
		p.zero = p.zero.Add(-slewStep)
	}
	p.late = 0
}

// due returns the stream time at which the next packet should be sent.
func (p *Pacer) due() time.Duration {
	return p.burst.At +
		min(p.burst.Lasts, maxSpread)*time.Duration(p.i)/time.Duration(max(1, len(p.burst.Bytes)/packetSize))
}

// peek returns the next TS packet without consuming it, or false if none is available yet.
func (p *Pacer) peek() ([]byte, bool) {
	for p.i*packetSize >= len(p.burst.Bytes) {
		b := p.burst.After()
		if b == nil {
			return nil, false
		}
		if p.Skip != nil {
			if to := p.Skip(b); to != b {
				b = to
				p.breakClock()
			}
		}
		p.startBurst(b)
	}
	return p.burst.Bytes[p.i*packetSize:][:packetSize], true
}

// sendNext sends one datagram when its first packet is due. It waits at most jitterDelay for the packets that fill it.
func (p *Pacer) sendNext(ctx context.Context) {
	if !p.wait(ctx, ctx) {
		return
	}
	sleepUntil(ctx, p.zero.Add(p.due()))
	p.startDatagram()
	deadline, cancel := context.WithDeadline(ctx, time.Now().Add(jitterDelay))
	defer cancel()
	for range packetsPerDatagram {
		if !p.wait(ctx, deadline) {
			break
		}
		pkt, _ := p.peek()
		p.take(pkt, p.due())
	}
	p.send(time.Since(p.zero))
}

// wait blocks until a packet is available, and returns false if none arrives before deadline is done. It sets p.burst
// to nil if the stream has ended or ctx is done.
func (p *Pacer) wait(ctx, deadline context.Context) bool {
	for {
		if _, ok := p.peek(); ok {
			return true
		}
		b := p.burst.Next(deadline)
		if b == nil {
			if deadline.Err() == nil || ctx.Err() != nil {
				p.burst = nil
			}
			return false
		}
		p.startBurst(b)
	}
}

// runConstantRate sends datagrams at fixed intervals, padded with null packets, until ctx is done.
func (p *Pacer) runConstantRate(ctx context.Context) {
	every := time.Duration(packetsPerDatagram * packetSize * 8 * int64(time.Second) / int64(p.Rate))
	for at := time.Now(); ctx.Err() == nil; at = at.Add(every) {
		if late := time.Since(at); late > maxClockError {
			at = at.Add(late) // after a stall, do not send a burst to catch up
		}
		sleepUntil(ctx, at)
		streamTime := at.Sub(p.zero)
		p.startDatagram()
		for range packetsPerDatagram {
			if pkt, ok := p.peek(); ok && p.due() <= streamTime {
				p.take(pkt, streamTime)
			} else {
				p.datagram = append(p.datagram, mpegts.Null[:]...)
			}
		}
		p.send(streamTime)
	}
}

// breakClock makes the next PCR of each PID carry a discontinuity_indicator, unless no PCR has been sent yet.
func (p *Pacer) breakClock() {
	p.hasBreak = p.hasBreak || len(p.pcrOffsets) > 0
	p.pcrOffsets = map[int]time.Duration{}
}

// take moves the next packet into the datagram, which is sent at stream time at.
//
// The PCR of a passed-through stream must keep its distance from the PTS and DTS, which do not change. Padding moves
// the packets, so with a constant rate the PCR becomes the send time plus the offset of that program's clock.
func (p *Pacer) take(pkt []byte, at time.Duration) {
	p.datagram = append(p.datagram, pkt...)
	pkt = p.datagram[len(p.datagram)-packetSize:]
	if pcr, ok := tsrtp.PCR(pkt); ok {
		offset, isKnown := p.pcrOffsets[tsrtp.PID(pkt)]
		restamps := p.isPassthrough && p.Rate > 0
		drift := (pcr - p.due() - offset) % pcrPeriod
		drift -= drift / (pcrPeriod / 2) * pcrPeriod
		switch {
		case !isKnown, tsrtp.IsDiscontinuous(pkt), restamps && drift.Abs() > maxPCRDrift:
			if offset = pcr - p.due(); isKnown || p.hasBreak {
				tsrtp.SetDiscontinuous(pkt)
			}
		case drift.Abs() > jitterDelay/2:
			offset += min(max(drift, -pcrSlewStep), pcrSlewStep)
		}
		if p.pcrOffsets[tsrtp.PID(pkt)] = offset; restamps {
			mpegts.Restamp(pkt, at+offset+pcrPeriod)
		}
	}
	p.i++
}

func sleepUntil(ctx context.Context, t time.Time) {
	if d := time.Until(t); d < 5*time.Millisecond { // too short to need cancellation
		time.Sleep(d)
	} else {
		proxy.Sleep(ctx, d)
	}
}

// startDatagram empties the datagram buffer, leaving room for an RTP header if there is one.
func (p *Pacer) startDatagram() {
	p.datagram = p.datagram[:0]
	if p.RTP {
		p.datagram = append(p.datagram, make([]byte, rtp.HeaderLen)...)
	}
}

// send sets the datagram's RTP timestamp and the muxer's PCRs to stream time at, and writes it.
func (p *Pacer) send(at time.Duration) {
	packets := p.datagram
	if p.RTP {
		p.datagram[0], p.datagram[1] = 0x80, 33
		binary.BigEndian.PutUint16(p.datagram[2:], p.seq)
		binary.BigEndian.PutUint32(p.datagram[4:], tsrtp.Ticks(at))
		binary.BigEndian.PutUint32(p.datagram[8:], p.ssrc)
		p.seq++
		packets = p.datagram[rtp.HeaderLen:]
	}
	for ; len(packets) > 0 && !p.isPassthrough; packets = packets[packetSize:] {
		mpegts.Restamp(packets[:packetSize], at)
	}
	p.Write(p.datagram)
}
