package mpegts

import (
	"slices"

	"weir/splitter/internal/media"
)

// MuxSegment returns frames, which must be in DTS order, as an HLS segment. It needs no state for the continuity
// counters to run on from one segment to the next (RFC 8216 §3). Each elementary stream has a multiple of 16 packets.
// The PAT and the PMT come once, with the given counter, which must grow by one with each segment.
func MuxSegment(tracks []media.Track, frames []media.Frame, counter byte) ([]byte, error) {
	p, err := NewPackager(tracks)
	if err != nil {
		return nil, err
	}
	m := p.muxer
	m.pat.continuity, m.pmt.continuity = counter&15, counter&15
	tables, packets := m.appendTables(nil), p.muxAll(frames)
	streams := make([]paddedStream, len(p.tracks))
	for packet := range slices.Chunk(packets, packetSize) {
		if pid := pidOf(packet); pid != patPID && pid != pmtPID {
			streams[pid-firstPID].count(packet)
		}
	}
	ts := slices.Grow(tables, len(packets)+len(streams)*15*packetSize)
	for packet := range slices.Chunk(packets, packetSize) {
		if pid := pidOf(packet); pid != patPID && pid != pmtPID {
			ts = streams[pid-firstPID].appendPacket(ts, packet)
		}
	}
	return ts, nil
}

// A paddedStream brings the packets of a PID to a multiple of 16. Only those with a payload count, so it moves the last
// bytes of the fullest one to packets of their own.
type paddedStream struct {
	missing byte
	fullest []byte
	shift   byte // of the counters after fullest
}

// payloadOffset returns where the payload starts in a packet that the muxer has written.
func payloadOffset(p []byte) int {
	if p[3]&0x20 == 0 {
		return headerSize
	}
	return headerSize + 1 + int(p[headerSize])
}

func (s *paddedStream) count(p []byte) {
	if payloadOffset(p) == packetSize {
		return
	}
	s.missing = (s.missing - 1) & 15
	if s.fullest == nil || payloadOffset(p) <= payloadOffset(s.fullest) {
		s.fullest = p
	}
}

func (s *paddedStream) appendPacket(b, p []byte) []byte {
	p[3] = p[3]&0xf0 | (p[3]+s.shift)&15
	if s.missing == 0 || &p[0] != &s.fullest[0] {
		return append(b, p...)
	}
	start := payloadOffset(p)
	end := max(packetSize-int(s.missing), start+1) // a lone frame of a few bytes may be too short
	b = appendShortPacket(b, p[:start], p[start:end])
	for i := end; i < packetSize; i++ {
		s.shift++
		b = appendShortPacket(b, []byte{0x47, p[1] & 0x1f, p[2], 0x10 | (p[3]+s.shift)&15}, p[i:i+1])
	}
	return b
}

// appendShortPacket appends a packet with stuffing between its header, which may include an adaptation field, and its
// payload.
func appendShortPacket(b, header, payload []byte) []byte {
	at := len(b)
	b = append(b, header...)
	if len(header) == headerSize+1 { // an empty adaptation field lacks the flags that precede stuffing
		b[at+headerSize] = 1
		b = append(b, 0)
	}
	return append(appendStuffing(b, at, at+packetSize-len(b)-len(payload)), payload...)
}
