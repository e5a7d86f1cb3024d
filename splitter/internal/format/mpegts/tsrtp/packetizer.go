// Package tsrtp carries an MPEG transport stream in RTP (RFC 2250 §2) without demuxing it. It finds the packet
// boundaries in a byte stream, derives RTP timestamps from the PCR, paces stored segments, and joins successive
// connections. It does no I/O.
package tsrtp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts"
)

// Description returns the SDP of a stream whose only track is MPEG-TS, with RTP payload type 33.
func Description() *sdp.Session {
	s, err := sdp.Parse([]byte("v=0\ns= \nm=video 0 RTP/AVP 33\na=rtpmap:33 MP2T/90000\n"))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return s
}

const (
	PacketsPerRTP = 7 // TS packets per RTP packet; seven fit in an Ethernet frame
)

// A Packetizer puts a transport stream into RTP packets (RFC 2250 §2). Its output starts with the PAT and PMT at a
// keyframe.
type Packetizer struct {
	clock      pcrClock
	continuity *continuityCounters // nil if loss is not counted
	filter     mpegts.KeyframeGate
	pending    []byte // of a selected program: too few packets to fill an RTP packet
	Err        error  // set if the selected program does not exist
	seq        uint16
	pkt        [rtp.HeaderLen + PacketsPerRTP*PacketSize]byte
}

// NewPacketizer returns a Packetizer. With countLoss, it reports gaps in the continuity counters to the sink.
func NewPacketizer(countLoss bool) *Packetizer {
	p := &Packetizer{clock: pcrClock{pid: UnknownPID}}
	if countLoss {
		p.continuity = new(continuityCounters)
	}
	p.pkt[0], p.pkt[1] = 2<<6, 33
	rand.Read(p.pkt[8:rtp.HeaderLen]) //nolint:errcheck // never fails
	return p
}

// SelectProgram drops all programs but the one with this number. It must be called before Packetize.
func (p *Packetizer) SelectProgram(program int) { p.filter.Program = program }

// Packetize delivers whole TS packets to a sink.
func (p *Packetizer) Packetize(ts []byte, now time.Time, to RTPSink) {
	lost := 0
	for b := ts; len(b) > 0; b = b[PacketSize:] {
		lost += p.continuity.check(b[:PacketSize])
	}
	if lost > 0 {
		to.Lost(lost)
	}
	passes, err := p.filter.Filter(ts, now)
	if p.Err = cmp.Or(p.Err, err); p.filter.Program == 0 {
		p.emit(passes, now, to)
		return
	}
	const full = PacketsPerRTP * PacketSize
	p.pending = append(p.pending, passes...)
	n := len(p.pending) / full * full
	p.emit(p.pending[:n], now, to)
	p.pending = append(p.pending[:0], p.pending[n:]...)
}

// Flush delivers the packets that wait for an RTP packet to fill.
func (p *Packetizer) Flush(now time.Time, to RTPSink) {
	p.emit(p.pending, now, to)
	p.pending = p.pending[:0]
}

// ResetCounters announces that the continuity counters may start again, which is no loss.
func (p *Packetizer) ResetCounters() {
	if p.continuity != nil {
		clear(p.continuity[:])
	}
}

// Discontinuity announces that the following packets may have other timestamps, PIDs and continuity counters.
func (p *Packetizer) Discontinuity(to RTPSink) {
	p.clock.pid = UnknownPID
	p.ResetCounters()
	if s, ok := to.(DiscontinuitySink); ok {
		s.Discontinuity()
	}
}

func (p *Packetizer) emit(ts []byte, now time.Time, to RTPSink) {
	for len(ts) > 0 {
		n := min(len(ts), PacketsPerRTP*PacketSize)
		pkt := append(p.pkt[:rtp.HeaderLen], ts[:n]...)
		for b := pkt[rtp.HeaderLen:]; len(b) > 0; b = b[PacketSize:] {
			p.clock.observe(b[:PacketSize], now)
			p.filter.MarkRandomAccess(b[:PacketSize])
		}
		p.seq++
		binary.BigEndian.PutUint16(pkt[2:], p.seq)
		binary.BigEndian.PutUint32(pkt[4:], p.clock.timestamp(now))
		to.Packet(0, pkt, now)
		ts = ts[n:]
	}
}

// PID returns the packet identifier of a TS packet.
func PID(ts []byte) int { return int(ts[1]&0x1f)<<8 | int(ts[2]) }

const (
	UnknownPID = -1
	NullPID    = 0x1fff // stuffing packets
)

// continuityCounters hold the last continuity_counter of each PID (ISO 13818-1 §2.4.3.3).
type continuityCounters [NullPID]struct {
	begun bool
	last  uint8
}

// check uses the continuity counter of TS packet ts to return how many packets of the same PID were lost just before
// it. The counter has four bits, so the result is at most 15.
func (c *continuityCounters) check(ts []byte) (missing int) {
	if c == nil {
		return 0
	}
	pid, has := PID(ts), ts[3]&0x10 != 0
	if pid == NullPID || !has && !IsDiscontinuous(ts) {
		return 0
	}
	k, now := &c[pid], ts[3]&0x0f
	// a duplicate packet is legal
	if k.begun && now != k.last && !IsDiscontinuous(ts) {
		missing = int((now - k.last - 1) & 0x0f)
	}
	k.begun, k.last = true, now
	return missing
}

// A pcrClock derives RTP timestamps from the PCR. Without a PCR, it uses the time of arrival.
type pcrClock struct {
	pid    int       // the PID that carries the PCR
	at     time.Time // when the last PCR arrived
	ticks  uint32    // the last PCR, at 90 kHz
	offset uint32    // from PCR to RTP timestamp
	last   uint32    // the highest timestamp so far
}

const (
	ClockRate = 90000
	// maxPCRInterval is the longest time between two PCRs that ISO 13818-1 allows.
	maxPCRInterval = 100 * time.Millisecond
	// maxPCRJump is the difference between two PCRs, in ticks, at which they count as a discontinuity.
	maxPCRJump = ClockRate
)

// Ticks converts d to ticks of the 90 kHz clock, modulo 2^32.
func Ticks(d time.Duration) uint32 { return uint32(d / time.Microsecond * 9 / 100) }

// parsePCR returns the 90 kHz base of a packet's PCR, modulo 2^32.
func parsePCR(ts []byte) (ticks uint32, ok bool) {
	if ts[3]&0x20 == 0 || ts[4] < 7 || ts[5]&0x10 == 0 {
		return 0, false
	}
	return binary.BigEndian.Uint32(ts[6:])<<1 | uint32(ts[10]>>7), true
}

// PCR returns a packet's program clock reference, if it has one.
func PCR(ts []byte) (time.Duration, bool) {
	ticks, ok := parsePCR(ts)
	if !ok {
		return 0, false
	}
	base, extension := int64(ts[6]>>7)<<32|int64(ticks), int64(binary.BigEndian.Uint16(ts[10:])&0x1ff)
	return time.Duration((base*300 + extension) * 1000 / 27), true
}

// observe updates the clock if the packet has a PCR.
func (c *pcrClock) observe(ts []byte, now time.Time) {
	ticks, ok := parsePCR(ts)
	if !ok {
		return
	}
	pid := PID(ts)
	if c.pid != pid && c.pid != UnknownPID && now.Sub(c.at) < time.Second {
		return // the PCR of another program
	}
	passed, since := Ticks(now.Sub(c.at)), ticks-c.ticks
	goesOn := since < maxPCRJump || since-passed+maxPCRJump < 2*maxPCRJump
	if c.pid != pid || !goesOn {
		c.offset = c.timestamp(now) + 1 - ticks
	}
	c.pid, c.at, c.ticks = pid, now, ticks
}

// timestamp returns the RTP timestamp of a packet that arrives now. It never decreases.
func (c *pcrClock) timestamp(now time.Time) uint32 {
	if c.at.IsZero() {
		c.at = now
	}
	since := now.Sub(c.at)
	if c.pid != UnknownPID {
		since = min(since, maxPCRInterval)
	}
	if ts := c.ticks + c.offset + Ticks(since); int32(ts-c.last) > 0 {
		c.last = ts
	}
	return c.last
}

// A TSSource is a source of MPEG-TS, which may carry several programs.
type TSSource interface {
	// SelectProgram drops all programs but the one with this number.
	SelectProgram(program int)
	// Peek calls show with the first bytes of the stream until show returns true. The bytes are not consumed: Run
	// delivers them again.
	Peek(ctx context.Context, show func(ts []byte) (enough bool)) error
}

// MaxPeek is the number of bytes that TSSource.Peek may read. A full satellite transponder delivers that much in half a
// second.
const MaxPeek = 4 << 20

// An RTPSink receives the RTP packets of a Packetizer, and the number of TS packets that were lost.
type RTPSink interface {
	Packet(track int, pkt []byte, now time.Time)
	Lost(n int)
}

// A DiscontinuitySink is an RTPSink that passes its packets through a Splicer.
type DiscontinuitySink interface {
	// Discontinuity calls Splicer.Discontinuity.
	Discontinuity()
}
