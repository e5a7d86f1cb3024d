package webrtc

import (
	"encoding/binary"
	"math/rand/v2"
	"time"
)

// A sender numbers the packets of one track for one viewer. It is not safe for concurrent use.
type sender struct {
	*track
	payloadType uint8
	ssrc        uint32

	run      *run  // nil before the start
	next     int64 // position of the next packet in the log
	index    int64 // its sequence number, extended so that it does not wrap around
	newest   int64 // highest timestamp sent
	packets  uint32
	octets   uint32
	requests *[256]request // by sequence number; nil before the first NACK
}

// A run is a series of consecutive packets of the log. A viewer gets a new one, with fresh sequence numbers, whenever
// it starts at a keyframe.
//
// A run never changes, and the header of a packet depends only on the run and the packet. A retransmission is therefore
// identical to the byte, as SRTP demands.
type run struct {
	position, index int64 // of its first packet

	// The cached GOP gets timestamps from base on, and plays speed times as fast until it meets the live ones. speed is
	// 0 for a run that begins at the live edge.
	base, speed int64
	key         packet // without its payload
}

// A request records a NACK for one packet.
type request struct {
	seq uint16
	at  uint16 // in milliseconds, wrapping around
}

func newSender(t *track, s *section) *sender {
	// A receiver that loses the first packets must not miss a wraparound (RFC 3711 §3.3.1).
	return &sender{track: t, payloadType: uint8(s.chosen.PayloadType), ssrc: s.ssrc, index: rand.Int64N(1 << 14)}
}

// startLive begins a run at a position, with the timestamps of the log.
func (s *sender) startLive(position int64) {
	s.run, s.next = &run{position: position, index: s.index}, position
}

// startAtKeyframe begins a run at the last keyframe of w. Its timestamps follow all earlier ones, or a browser would
// take the frames for old.
func (s *sender) startAtKeyframe(w *window, speed int64) {
	base := w.at(w.end() - 1).timestamp
	if s.run != nil {
		base = max(base, s.newest+1)
	}
	key := packet{timestamp: w.at(w.key).timestamp, frame: w.at(w.key).frame}
	s.run, s.next, s.newest = &run{position: w.key, index: s.index, base: base, speed: speed, key: key}, w.key, base
}

func (r *run) timestamp(p *packet) int64 {
	if r.speed == 0 {
		return p.timestamp
	}
	return max(p.timestamp, r.base+(p.timestamp-r.key.timestamp)/r.speed+int64(p.frame-r.key.frame))
}

// indexAt returns the extended sequence number of a position of the current run.
func (s *sender) indexAt(position int64) int64 { return s.run.index + position - s.run.position }

// appendHeader appends the RTP header of the packet at a position of the current run.
func (s *sender) appendHeader(b []byte, w *window, position int64) []byte {
	p, kind := w.at(position), s.payloadType
	if p.marker {
		kind |= 0x80
	}
	b = binary.BigEndian.AppendUint16(append(b, 0x80, kind), uint16(s.indexAt(position)))
	b = binary.BigEndian.AppendUint32(b, uint32(s.run.timestamp(p)))
	return binary.BigEndian.AppendUint32(b, s.ssrc)
}

// advance counts the packet at s.next as sent.
func (s *sender) advance(w *window) {
	p := w.at(s.next)
	s.next, s.index, s.newest = s.next+1, s.index+1, max(s.newest, s.run.timestamp(p))
	s.packets, s.octets = s.packets+1, s.octets+uint32(len(p.payload))
}

// find returns the position of the packet that was sent with a sequence number. ok is false if it is not part of the
// current run, whose keyframe makes earlier packets unnecessary.
func (s *sender) find(seq uint16) (position int64, ok bool) {
	age := int64(uint16(s.index) - seq)
	return s.next - age, s.run != nil && age > 0 && age <= min(s.index-s.run.index, maxLogPackets)
}

// minResendInterval is how soon a packet may be retransmitted again. Browsers wait for a round trip anyway.
const minResendInterval = 20 * time.Millisecond

// copies returns how many times to retransmit a packet that is requested now. A packet whose retransmission was lost
// too is sent twice, which makes a third round trip rare.
func (s *sender) copies(seq uint16, now time.Time) int {
	if s.requests == nil {
		s.requests = new([256]request)
	}
	last, this := &s.requests[seq%256], request{seq, uint16(now.UnixMilli())}
	n := 1
	if last.seq == seq {
		if n = 2; time.Duration(this.at-last.at)*time.Millisecond < minResendInterval {
			return 0
		}
	}
	*last = this
	return n
}

// Pacing of the GOP cache. A line of 20 Mbit/s lost nothing at four times a stream's 4 Mbit/s, and lost more packets
// than the GOP had at thirty times.
const (
	paceFactor    = 4
	minPaceFactor = 2       // after losses
	minPaceRate   = 1 << 20 // bytes per second, for streams of a low bitrate
	maxSpeed      = 32
	// slowDownInterval is how often NACKs lower the rate.
	slowDownInterval = 100 * time.Millisecond
)

// A pacer limits the bytes of video that a viewer gets until it has reached the live edge.
type pacer struct {
	rate, minRate float64 // bytes per second
	budget        float64
	filled        time.Time
	slowed        time.Time
}

// newPacer returns a pacer for the video in w, and how many times as fast as real time that plays.
func newPacer(w *window, now time.Time) (p *pacer, speed int64) {
	const clockRate, minTicks = 90000, 45000 // a keyframe alone says little about the bitrate
	byteRate := float64(w.bytes) * clockRate / float64(max(w.ticks(), minTicks))
	p = &pacer{rate: max(paceFactor*byteRate, minPaceRate), filled: now}
	p.minRate, p.budget = p.rate*minPaceFactor/paceFactor, 4*maxPayload
	return p, min(int64(p.rate/max(byteRate, 1)), maxSpeed)
}

// fill adds the budget for the time that has passed. A late timer earns only a short burst.
func (p *pacer) fill(now time.Time) {
	const maxBurst = 20 * time.Millisecond
	p.budget, p.filled = p.budget+p.rate*min(now.Sub(p.filled), maxBurst).Seconds(), now
}

func (p *pacer) slowDown(now time.Time) {
	if now.Sub(p.slowed) >= slowDownInterval {
		p.rate, p.slowed = max(p.rate*3/4, p.minRate), now
	}
}
