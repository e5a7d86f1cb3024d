// Package tsrtp carries an MPEG transport stream in RTP (RFC 2250 §2) without demuxing it. It finds the packet
// boundaries in a byte stream, derives RTP timestamps from the PCR, and paces stored segments. It does no I/O.
package tsrtp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/mpegts"
)

// mp2t describes a stream whose one track is a transport stream.
func Description() *sdp.Session {
	s, err := sdp.Parse([]byte("v=0\ns= \nm=video 0 RTP/AVP 33\na=rtpmap:33 MP2T/90000\n"))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return s
}

const (
	PacketsPerRTP = 7 // packets of a transport stream in one of RTP: what fits an Ethernet
)

// A packer puts a transport stream into packets of RTP (RFC 2250 §2).
type Packetizer struct {
	clock      pcrClock
	continuity *continuityCounters // nil: what is missing is known already
	filter     mpegts.StartFilter
	pending    []byte // of a single programme: too little for a packet
	Err        error  // there is no such programme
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

// choose has one programme pass alone, by its number. It comes before put.
func (p *Packetizer) SelectProgram(program int) { p.filter.Program = program }

// put gives whole packets of a transport stream to a sink.
func (p *Packetizer) Packetize(ts []byte, now time.Time, to Sink) {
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

func (p *Packetizer) emit(ts []byte, now time.Time, to Sink) {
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

// channelOf is the number that tells the parts of a transport stream apart (PID).
func PID(ts []byte) int { return int(ts[1]&0x1f)<<8 | int(ts[2]) }

const (
	UnknownPID = -1
	NullPID    = 0x1fff // stuffing
)

// counters follow the number that each packet has within its channel (ISO 13818-1 §2.4.3.3).
type continuityCounters [NullPID]struct {
	begun bool
	last  uint8
}

// see returns how many packets are missing before this one: up to 15, for the number has four bits.
func (c *continuityCounters) check(ts []byte) (missing int) {
	if c == nil {
		return 0
	}
	pid, has := PID(ts), ts[3]&0x10 != 0
	if pid == NullPID || !has {
		return 0
	}
	k, now := &c[pid], ts[3]&0x0f
	if jumps := ts[3]&0x20 != 0 && ts[4] > 0 && ts[5]&0x80 != 0; k.begun && !jumps && now != k.last { // a packet may come twice
		missing = int((now - k.last - 1) & 0x0f)
	}
	k.begun, k.last = true, now
	return missing
}

// A clock makes time stamps of the clock that a transport stream carries (PCR). Where there is none they are of arrival.
type pcrClock struct {
	pid    int       // whose clock it is
	at     time.Time // when that was last seen
	ticks  uint32    // what it said then
	offset uint32    // to what time stamps say
	last   uint32    // the newest time stamp
}

const (
	ClockRate = 90000
	// clockEvery is the longest pause between two times that a stream tells its clock.
	maxPCRInterval = 100 * time.Millisecond
	// clockJump is by how much a clock is off that begins anew.
	maxPCRJump = ClockRate
)

func Ticks(d time.Duration) uint32 { return uint32(d / time.Microsecond * 9 / 100) }

// clockIn is what a packet says that the clock is, if it does.
func parsePCR(ts []byte) (ticks uint32, ok bool) {
	if ts[3]&0x20 == 0 || ts[4] < 7 || ts[5]&0x10 == 0 {
		return 0, false
	}
	return binary.BigEndian.Uint32(ts[6:])<<1 | uint32(ts[10]>>7), true
}

// see takes the clock out of a packet, if it has one.
func (c *pcrClock) observe(ts []byte, now time.Time) {
	ticks, ok := parsePCR(ts)
	if !ok {
		return
	}
	pid := PID(ts)
	if c.pid != pid && c.pid != UnknownPID && now.Sub(c.at) < time.Second {
		return // of another programme
	}
	passed, since := Ticks(now.Sub(c.at)), ticks-c.ticks
	goesOn := since < maxPCRJump || since-passed+maxPCRJump < 2*maxPCRJump
	if c.pid != pid || !goesOn {
		c.offset = c.timestamp(now) + 1 - ticks
	}
	c.pid, c.at, c.ticks = pid, now, ticks
}

// stamp is the time stamp for what comes now. It never goes back.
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

// A multiplex is a transport stream, which may have several programmes.
type Multiplex interface {
	// choose has one programme pass alone, by its number.
	SelectProgram(program int)
	// ahead shows what comes before Run does, until it is enough. Run gives that, too.
	Peek(ctx context.Context, show func(ts []byte) (enough bool)) error
}

// maxAhead is how much is read to find out which programmes there are, in bytes: half a second of a whole transponder.
const MaxPeek = 4 << 20

// A Sink receives the RTP packets of a Packetizer, and the number of TS packets that were lost.
type Sink interface {
	Packet(track int, pkt []byte, now time.Time)
	Lost(n int)
}
