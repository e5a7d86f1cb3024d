package tsrtp

import (
	"slices"

	"weir/splitter/internal/media/codec"
)

// skipWindow is for how many bytes after a skip the first packet of each PID is marked: over 0.3 s at 100 Mbit/s.
const skipWindow = 4 << 20

// A ViewerSkipSplicer keeps a transport stream valid for one viewer that skips part of it. Like a Splicer, it sets
// discontinuity_indicator on the first packet and the first PCR of each PID, and drops the rest of a PES packet whose
// start was skipped. The zero value is ready to use.
type ViewerSkipSplicer struct {
	remaining int // bytes of skipWindow
	seen      map[int]pidStateAfterSkip
}

// pidStateAfterSkip says what has been delivered on one PID since the skip.
type pidStateAfterSkip struct{ packet, payload, pcr bool }

// Skip announces that packets are missing before the next ones.
func (s *ViewerSkipSplicer) Skip() { s.remaining, s.seen = skipWindow, map[int]pidStateAfterSkip{} }

// Mark returns whole TS packets as the viewer must receive them. It does not modify ts, and copies it only if needed.
func (s *ViewerSkipSplicer) Mark(ts []byte) []byte {
	if s.remaining <= 0 {
		return ts
	}
	s.remaining -= len(ts)
	var out []byte
	copied := 0
	for i := 0; i+PacketSize <= len(ts); i += PacketSize {
		p := ts[i : i+PacketSize]
		keep, jumps := s.observe(p)
		if keep && !jumps {
			continue
		}
		if out, copied = append(out, ts[copied:i]...), i+PacketSize; keep {
			out = appendDiscontinuous(out, p)
		}
	}
	if copied == 0 {
		return ts
	}
	return slices.Concat(out, ts[copied:])
}

// observe reports whether a packet is delivered, and whether it needs a discontinuity_indicator.
func (s *ViewerSkipSplicer) observe(p []byte) (keep, jumps bool) {
	seen, hasPayload := s.seen[PID(p)], p[3]&0x10 != 0
	switch {
	case PID(p) == NullPID:
		return true, false
	case hasPayload && !seen.payload && !codec.TSStartsUnit(p):
		delete(s.seen, PID(p)) // the counter jumps again
		return false, false
	}
	_, hasPCR := parsePCR(p)
	now := pidStateAfterSkip{true, seen.payload || hasPayload, seen.pcr || hasPCR}
	if now != seen {
		s.seen[PID(p)] = now
	}
	return true, !seen.packet || hasPCR && !seen.pcr
}
