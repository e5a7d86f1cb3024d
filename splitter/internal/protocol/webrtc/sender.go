package webrtc

import (
	"encoding/binary"
	"math/rand/v2"
)

// A sender numbers the packets of one track for one viewer. It is not safe for concurrent use.
type sender struct {
	*track
	payloadType uint8
	ssrc        uint32

	run     *run  // nil before the start
	next    int64 // position of the next packet in the log
	index   int64 // its sequence number, extended so that it does not wrap around
	newest  int64 // highest timestamp sent
	packets uint32
	octets  uint32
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

// sendNew sends packets from s.next on until it has reached limit bytes, and returns their size.
func (s *sender) sendNew(w *window, limit int, transmit transmitFunc) (size int) {
	for ; size < limit && s.next < w.end(); s.advance(w) {
		size += transmit(w, s.next)
	}
	return size
}

// indexOf extends the sequence number of a packet that has been sent.
func (s *sender) indexOf(seq uint16) int64 { return s.index - 1 - int64(uint16(s.index-1)-seq) }

// find returns the position of the packet that was sent with a sequence number. ok is false if it is not part of the
// current run, whose keyframe makes earlier packets unnecessary.
func (s *sender) find(seq uint16) (position int64, ok bool) {
	age := s.index - s.indexOf(seq)
	return s.next - age, s.run != nil && age <= min(s.index-s.run.index, maxLogPackets)
}
