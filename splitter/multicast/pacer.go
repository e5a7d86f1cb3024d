package multicast

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"weir/proxy"
	"weir/splitter/mpegts"
)

const (
	packetSize         = 188
	packetsPerDatagram = 7                      // packets in a datagram: as many as an Ethernet passes in one piece
	jitterDelay        = 100 * time.Millisecond // for how long a burst waits for its time, so that one that comes late is not late
	maxLateBursts      = 5                      // how many bursts may come late before the clock is set anew: the last one before a pause does
	maxClockError      = time.Second            // a burst that comes further from its time has the clock set anew
	maxLateness        = 300 * time.Millisecond // how late a picture may leave that waits for large ones at a constant rate: it is decoded 400 ms after its time
	maxSpread          = 5 * time.Second        // longest time over which a burst is spread; later bursts stay in memory meanwhile
	slewStep           = 4 * time.Microsecond   // by how much the clock follows that of the source with each burst
)

// A Pacer sends a transport stream so that each packet leaves when the clock in it says.
type Pacer struct {
	// Write sends a datagram, which is used until it returns. It may wait.
	Write func([]byte)
	// RTP has each datagram begin with a header of RTP (RFC 2250 §2).
	RTP bool
	// Skip returns where to go on instead of a burst that is far behind; nil: it never is.
	Skip func(*mpegts.Burst) *mpegts.Burst
	// Rate is constant: what the stream does not need is filled up. 0: there is nothing but the stream.
	Rate proxy.BitRate

	burst    *mpegts.Burst // that is being sent
	i        int           // its next packet
	late     int           // bursts in a row that came after their time
	zero     time.Time     // when the clock of the stream was 0
	datagram []byte
	ssrc     uint32
	seq      uint16
}

// Run sends what follows a burst, until ctx is done or, at no constant rate, nothing comes any more. It may be called
// again, for another stream.
func (p *Pacer) Run(ctx context.Context, b *mpegts.Burst) {
	for n := b; n != nil; n = n.After() { // who joins a group does not begin with the past
		b = n
	}
	if p.ssrc == 0 {
		p.ssrc, p.seq = rand.Uint32()|1, uint16(rand.Uint32())
	}
	p.zero = time.Time{}
	p.startBurst(b)
	if p.Rate > 0 {
		p.runConstantRate(ctx)
		return
	}
	for p.burst != nil && ctx.Err() == nil {
		p.sendNext(ctx)
	}
}

// turn takes the next burst, and sees to the clock.
func (p *Pacer) startBurst(b *mpegts.Burst) {
	p.burst, p.i = b, 0
	early, least := time.Until(p.zero.Add(b.At)), time.Duration(0)
	if p.Rate > 0 {
		least = -maxLateness
	}
	switch {
	case p.zero.IsZero(), early < least && p.late == maxLateBursts, early > maxClockError:
		p.zero = time.Now().Add(jitterDelay - b.At)
	case early < least: // it leaves at once
		p.late++
		return
	case early < jitterDelay/2:
		p.zero = p.zero.Add(slewStep)
	case early > jitterDelay*3/2:
		p.zero = p.zero.Add(-slewStep)
	}
	p.late = 0
}

// due is when the next packet leaves, by the clock of the stream.
func (p *Pacer) due() time.Duration {
	return p.burst.At + min(p.burst.Lasts, maxSpread)*time.Duration(p.i)/time.Duration(max(1, len(p.burst.Bytes)/packetSize))
}

// packet returns the next packet, and whether there is one at hand.
func (p *Pacer) peek() ([]byte, bool) {
	for p.i*packetSize >= len(p.burst.Bytes) {
		b := p.burst.After()
		if b == nil {
			return nil, false
		}
		if p.Skip != nil {
			b = p.Skip(b)
		}
		p.startBurst(b)
	}
	return p.burst.Bytes[p.i*packetSize:][:packetSize], true
}

// next sends a datagram of the packets that come next. It waits for the last of them no longer than they may be late.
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
		p.datagram = append(p.datagram, pkt...)
		p.i++
	}
	p.send(time.Since(p.zero))
}

// wait returns when there is a packet, or false if none comes. Without one the stream has ended, unless soon has.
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

// evenly sends a datagram every so often, filled up with packets that say nothing, until ctx is done.
func (p *Pacer) runConstantRate(ctx context.Context) {
	every := time.Duration(packetsPerDatagram * packetSize * 8 * int64(time.Second) / int64(p.Rate))
	for at := time.Now(); ctx.Err() == nil; at = at.Add(every) {
		if late := time.Since(at); late > maxClockError {
			at = at.Add(late) // the machine stood still: nothing is sent in a heap
		}
		sleepUntil(ctx, at)
		streamTime := at.Sub(p.zero)
		p.startDatagram()
		for range packetsPerDatagram {
			pkt, ok := p.peek()
			if !ok || p.due() > streamTime {
				pkt = mpegts.Null[:]
			} else {
				p.i++
			}
			p.datagram = append(p.datagram, pkt...)
		}
		p.send(streamTime)
	}
}

func sleepUntil(ctx context.Context, t time.Time) {
	d := time.Until(t)
	if d <= 0 {
		return
	}
	if d < 5*time.Millisecond { // too short to be interrupted
		time.Sleep(d)
		return
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// begin begins a datagram.
func (p *Pacer) startDatagram() {
	p.datagram = p.datagram[:0]
	if p.RTP {
		p.datagram = append(p.datagram, make([]byte, rtpHeaderLen)...)
	}
}

const rtpHeaderLen = 12

// send sends the datagram, which leaves at a time of the stream's clock: that is what its clock references say.
func (p *Pacer) send(at time.Duration) {
	packets := p.datagram
	if p.RTP {
		p.datagram[0], p.datagram[1] = 0x80, 33
		binary.BigEndian.PutUint16(p.datagram[2:], p.seq)
		binary.BigEndian.PutUint32(p.datagram[4:], uint32(at/time.Microsecond*9/100))
		binary.BigEndian.PutUint32(p.datagram[8:], p.ssrc)
		p.seq++
		packets = p.datagram[rtpHeaderLen:]
	}
	for ; len(packets) > 0; packets = packets[packetSize:] {
		mpegts.Restamp(packets[:packetSize], at)
	}
	p.Write(p.datagram)
}
