package rtp

import (
	"encoding/binary"
	"time"
)

// RTCP packet types for applications, feedback and extended reports (RFC 3611).
const (
	typeApp   = 204
	typeRTPFB = 205 // transport-layer feedback (RFC 4585 §6.2)
	typePSFB  = 206 // payload-specific feedback (RFC 4585 §6.3)
	typeXR    = 207
)

// An RTCPRewriter translates RTCP between a source and receivers that see its RTP with another SSRC, sequence numbers
// and timestamps. The zero value changes nothing.
type RTCPRewriter struct {
	In, Out uint32        // the SSRC at the source, and at the receivers
	Seq     uint16        // added to sequence numbers
	TS      uint32        // added to RTP timestamps
	Wall    time.Duration // added to the NTP timestamps of sender reports
}

// RTCPRewriter returns a rewriter for the RTCP of the source whose SSRC is in. It uses the same outgoing SSRC and
// offsets as Apply currently uses for RTP.
func (r *Rewriter) RTCPRewriter(in uint32) RTCPRewriter {
	return RTCPRewriter{In: in, Out: r.SSRC, Seq: r.seqOff, TS: r.tsOff}
}

// ToReceiver rewrites the SSRC and the sender report timestamps of a compound RTCP packet from the source, in place. It
// leaves malformed data unchanged.
func (r RTCPRewriter) ToReceiver(pkt []byte) {
	for n := packetLen(pkt); n > 0; n = packetLen(pkt) {
		r.packetToReceiver(pkt[:n])
		pkt = pkt[n:]
	}
}

// HasBye reports whether a compound RTCP packet contains a BYE.
func HasBye(pkt []byte) bool {
	for n := packetLen(pkt); n > 0; n = packetLen(pkt) {
		if pkt[1] == typeBye {
			return true
		}
		pkt = pkt[n:]
	}
	return false
}

// RemoveBye removes all BYE packets from a compound RTCP packet in place, and returns the new length. It keeps
// malformed data.
func RemoveBye(pkt []byte) (n int) {
	for at := 0; at < len(pkt); {
		size := packetLen(pkt[at:])
		if size == 0 {
			return n + copy(pkt[n:], pkt[at:])
		}
		if pkt[at+1] != typeBye {
			copy(pkt[n:], pkt[at:at+size])
			n += size
		}
		at += size
	}
	return n
}

// packetLen returns the length of the RTCP packet at the start of b, or 0 if there is none (RFC 3550 §6.4.1). It
// requires 8 bytes, which every packet has except a BYE without sources.
func packetLen(b []byte) int {
	if len(b) < 8 || b[0]>>6 != 2 || b[1] < 192 || b[1] > 223 {
		return 0
	}
	n := 4 + 4*int(binary.BigEndian.Uint16(b[2:]))
	if n < 8 || n > len(b) {
		return 0
	}
	return n
}

// packetToReceiver rewrites one packet of a compound.
func (r RTCPRewriter) packetToReceiver(p []byte) {
	switch p[1] {
	case typeSR:
		if len(p) >= 28 && binary.BigEndian.Uint32(p[4:]) == r.In {
			binary.BigEndian.PutUint32(p[16:], binary.BigEndian.Uint32(p[16:])+r.TS)
			r.shiftNTP(p[8:])
		}
		r.mapSSRC(p[4:])
	case typeSDES:
		r.rewriteSDES(p)
	case typeBye:
		for i := 0; i < int(p[0]&31) && len(p) >= 8+4*i; i++ {
			r.mapSSRC(p[4+4*i:])
		}
	case typeRR, typeApp, typeRTPFB, typePSFB, typeXR:
		r.mapSSRC(p[4:])
	}
}

// shiftNTP adds r.Wall to a 64-bit NTP timestamp. Zero means that the sender has no wall clock, and stays zero.
func (r RTCPRewriter) shiftNTP(b []byte) {
	if n := binary.BigEndian.Uint64(b); n != 0 && r.Wall != 0 {
		binary.BigEndian.PutUint64(b, NTP(FromNTP(n).Add(r.Wall)))
	}
}

// unshiftLSR converts the LSR (last sender report) field of a report block back to the source's clock, by subtracting
// r.Wall. An LSR of zero stays zero.
func (r RTCPRewriter) unshiftLSR(b []byte) {
	if n := binary.BigEndian.Uint32(b); n != 0 && r.Wall != 0 {
		whole, rest := r.Wall/time.Second, r.Wall%time.Second
		binary.BigEndian.PutUint32(b, n-uint32(whole<<16)-uint32(rest<<16/time.Second))
	}
}

// rewriteSDES rewrites the SSRC of each SDES chunk (RFC 3550 §6.5).
func (r RTCPRewriter) rewriteSDES(p []byte) {
	b := p[4:]
	for range p[0] & 31 {
		if len(b) < 4 {
			return
		}
		r.mapSSRC(b)
		n := 4
		for n < len(b) && b[n] != 0 { // items: type, length, text
			if n+2 > len(b) {
				return
			}
			n += 2 + int(b[n+1])
		}
		n = (n/4 + 1) * 4 // a null terminator, padded to 32 bits
		if n > len(b) {
			return
		}
		b = b[n:]
	}
}

func (r RTCPRewriter) mapSSRC(b []byte) {
	if binary.BigEndian.Uint32(b) == r.In {
		binary.BigEndian.PutUint32(b, r.Out)
	}
}

// ToSender rewrites a compound RTCP packet from a receiver for the source, in place: the SSRC, sequence numbers and LSR
// in report blocks and feedback. It leaves reports on other sources and malformed data unchanged.
func (r RTCPRewriter) ToSender(pkt []byte) {
	for n := packetLen(pkt); n > 0; n = packetLen(pkt) {
		p := pkt[:n]
		switch pkt = pkt[n:]; p[1] {
		case typeSR, typeRR:
			for b := blockBytes(p); len(b) >= blockLen; b = b[blockLen:] {
				if r.unmapSSRC(b) {
					r.unshiftSeq(b[10:])
					r.unshiftLSR(b[16:])
				}
			}
		case typeRTPFB, typePSFB:
			r.rewriteFeedback(p)
		}
	}
}

// rewriteFeedback rewrites an RTCP feedback message for the source (RFC 4585 §6.1, RFC 5104 §4.3.1).
func (r RTCPRewriter) rewriteFeedback(p []byte) {
	if len(p) < 12 {
		return
	}
	ours := r.unmapSSRC(p[8:])
	kind := p[0] & 31
	switch {
	case p[1] == typeRTPFB && kind == 1 && ours: // generic NACK
		for b := p[12:]; len(b) >= 4; b = b[4:] {
			r.unshiftSeq(b)
		}
	case p[1] == typePSFB && kind == 4: // full intra request (FIR)
		for b := p[12:]; len(b) >= 8; b = b[8:] {
			r.unmapSSRC(b)
		}
	}
}

func (r RTCPRewriter) unmapSSRC(b []byte) bool {
	if binary.BigEndian.Uint32(b) != r.Out {
		return false
	}
	binary.BigEndian.PutUint32(b, r.In)
	return true
}

func (r RTCPRewriter) unshiftSeq(b []byte) {
	binary.BigEndian.PutUint16(b, binary.BigEndian.Uint16(b)-r.Seq)
}

// ParseSenderReport returns the SSRC, NTP timestamp and RTP timestamp of the sender report that starts a compound
// packet. ok is false if there is none, or if its NTP timestamp is zero.
func ParseSenderReport(pkt []byte) (ssrc uint32, ntp uint64, ts uint32, ok bool) {
	if packetLen(pkt) < 28 || pkt[1] != typeSR {
		return 0, 0, 0, false
	}
	ntp = binary.BigEndian.Uint64(pkt[8:])
	return binary.BigEndian.Uint32(pkt[4:]), ntp, binary.BigEndian.Uint32(pkt[16:]), ntp != 0
}
