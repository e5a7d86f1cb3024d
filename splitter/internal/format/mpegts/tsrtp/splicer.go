package tsrtp

import (
	"encoding/binary"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media/codec"
)

// A Splicer joins the connections and HLS discontinuities of one feed into a valid transport stream. It sets
// discontinuity_indicator where the PCR or a continuity counter jumps (ISO 13818-1 §2.4.3.5), keeps the PIDs of a
// single program, and drops what a new connection repeats. Timestamps are never changed. The zero value is ready to
// use.
type Splicer struct {
	// OnResume is called before the first packet of a connection that continues the previous one exactly. That packet
	// need not follow a PAT, for which a flow would otherwise wait. OnResume may be nil.
	OnResume func()
	// OnReplay is called while a connection repeats PES packets of the previous one. It may be nil.
	OnReplay func()

	remapper pidRemapper
	pids     pidStateTable
	hasPAT   bool                    // a PAT has been delivered
	replay   *reconnectOverlapFilter // nil unless a connection has just started
	// a flow drops a connection's packets before its first PAT, so those must not be marked
	needsPAT bool
	hasBreak bool // there has been a break

	seqOffset uint16 // RTP packets added, minus those dropped
	out, pkt  []byte // scratch space for TS packets, and for an RTP packet
}

// A pidState is what a Splicer has delivered on one PID.
type pidState struct {
	counter     byte
	hasCounter  bool
	afterBreak  bool // no payload has been delivered since the last break
	isTruncated bool // the last PES packet was cut off by a reconnect

	pcr, pcrStep   uint32 // the last PCR and its distance from the one before, at 90 kHz
	pcrAt          time.Time
	pcrsAfterBreak bool // a PCR has been delivered since the last break

	pesHistory
}

// A pidStateTable holds the states of the first 255 PIDs of a stream.
type pidStateTable struct {
	index [NullPID]uint8 // into all, plus one
	all   []pidState
}

// of returns the state of a packet's PID, which is valid until the next call. It returns nil for a null packet, a
// damaged packet, or a PID for which there is no room.
func (t *pidStateTable) of(p []byte) *pidState {
	pid := PID(p)
	if pid == NullPID || p[0] != SyncByte || p[1]&0x80 != 0 {
		return nil
	}
	if t.index[pid] == 0 {
		if len(t.all) == 255 {
			return nil
		}
		t.all = append(t.all, pidState{})
		t.index[pid] = uint8(len(t.all))
	}
	return &t.all[t.index[pid]-1]
}

// Discontinuity announces that the following packets may have other timestamps and continuity counters.
func (s *Splicer) Discontinuity() {
	s.hasBreak = true
	for i := range s.pids.all {
		st := &s.pids.all[i]
		if !st.pcrsAfterBreak {
			st.pcrAt = time.Time{} // another PID has carried the clock meanwhile
		}
		st.afterBreak, st.pcrsAfterBreak = true, false
	}
}

// Connect announces that the following packets come from a new connection.
func (s *Splicer) Connect() {
	if s.seqOffset = 0; len(s.pids.all) == 0 {
		return
	}
	s.Discontinuity()
	s.needsPAT, s.replay = s.hasPAT, nil
	for i := range s.pids.all {
		st := &s.pids.all[i]
		if st.isTruncated, st.left = len(st.starts) > 0, unknownLeft; st.isTruncated && s.replay == nil {
			s.replay = &reconnectOverlapFilter{pids: &s.pids}
		}
	}
}

// Switch is like Connect, for a connection to another URL. That may carry the same stream with a delay, so what it
// repeats is delivered: dropping it would freeze the video for as long as the delay.
func (s *Splicer) Switch() {
	s.Connect()
	s.replay = nil
}

// Splice passes an RTP packet of MPEG-TS to emit, as any number of packets that are valid only during that call.
func (s *Splicer) Splice(pkt []byte, now time.Time, emit func(pkt []byte)) {
	ts := rtp.Payload(pkt)
	if len(ts) == 0 {
		emit(pkt)
		return
	}
	ts, isRemapped := s.remapper.remap(ts, s.hasBreak)
	size, isChanged := max(len(ts), PacketsPerRTP*PacketSize), isRemapped || s.replay != nil || s.seqOffset != 0
	s.out = s.out[:0]
	if s.replay != nil && len(ts)%PacketSize == 0 {
		ts = s.dropReplay(ts, now)
	}
	copied := 0
	for i := 0; i+PacketSize <= len(ts); i += PacketSize {
		p := ts[i : i+PacketSize]
		keep, jumps := s.observe(p, now)
		if keep && !jumps {
			continue
		}
		s.out, copied, isChanged = append(s.out, ts[copied:i]...), i+PacketSize, true
		if keep {
			s.out = appendDiscontinuous(s.out, p)
		}
	}
	if !isChanged {
		emit(pkt)
		return
	}
	s.out = append(s.out, ts[copied:]...)
	s.seqOffset--
	for b := s.out; len(b) > 0; b = b[min(size, len(b)):] {
		s.seqOffset++
		s.pkt = append(append(s.pkt[:0], pkt[:rtp.HeaderLen]...), b[:min(size, len(b))]...)
		s.pkt[0] = 2 << 6 // without padding, extension and CSRCs
		binary.BigEndian.PutUint16(s.pkt[2:], rtp.Seq(pkt)+s.seqOffset)
		emit(s.pkt)
	}
}

// dropReplay returns the packets that the previous connection has not delivered.
func (s *Splicer) dropReplay(ts []byte, now time.Time) []byte {
	r := s.replay
	ts = r.filter(ts, now)
	if r.hasRepeated && s.OnReplay != nil {
		s.OnReplay()
		r.hasRepeated = false
	}
	if r.hasCaughtUp && s.needsPAT {
		s.needsPAT = false
		if s.OnResume != nil {
			s.OnResume()
		}
	}
	if r.isOver {
		s.replay = nil
	}
	return ts
}

// observe reports whether a packet is delivered, and whether it needs a discontinuity_indicator.
func (s *Splicer) observe(p []byte, now time.Time) (keep, jumps bool) {
	starts := codec.TSStartsUnit(p)
	if starts && PID(p) == 0 {
		s.hasPAT, s.needsPAT = true, false
	}
	st := s.pids.of(p)
	if st == nil || s.needsPAT {
		return !s.needsPAT, false
	}
	if p[3]&0x10 != 0 {
		if st.isTruncated && !starts {
			return false, false // a decoder would append it to the PES packet of the previous connection
		}
		if st.isTruncated { // a later replay may start in the gap, which must not contradict the history
			st.starts = st.starts[:0]
		}
		counter := p[3] & 0x0f
		jumps = st.afterBreak && st.hasCounter && counter != (st.counter+1)&0x0f
		st.counter, st.hasCounter, st.afterBreak, st.isTruncated = counter, true, false, false
		st.record(p)
	}
	if pcr, ok := parsePCR(p); ok {
		jumps = st.observePCR(pcr, now, s.hasBreak) || jumps
	}
	return true, jumps && !IsDiscontinuous(p)
}

// observePCR reports whether a PCR starts a new time base. After a break, the limit of ISO 13818-1 decides. Elsewhere a
// step must be far longer than both the previous step and the time that has passed, since many muxers send few PCRs.
func (st *pidState) observePCR(pcr uint32, now time.Time, hasBreak bool) (jumps bool) {
	step, isFirst := pcr-st.pcr, st.pcrAt.IsZero()
	switch {
	case isFirst:
		jumps = hasBreak
	case !st.pcrsAfterBreak:
		jumps = step > Ticks(maxPCRInterval)
	case -step <= Ticks(maxPCRInterval): // jitter
		step = st.pcrStep
	default:
		jumps = step > Ticks(now.Sub(st.pcrAt))+max(maxPCRJump, 2*st.pcrStep)
	}
	if isFirst || jumps {
		step = 5 * ClockRate // the next step is not known yet
	}
	st.pcr, st.pcrStep, st.pcrAt, st.pcrsAfterBreak = pcr, step, now, true
	return jumps
}

// IsDiscontinuous reports whether a packet has discontinuity_indicator set.
func IsDiscontinuous(p []byte) bool { return hasAdaptationFlags(p) && p[5]&0x80 != 0 }

// SetDiscontinuous sets discontinuity_indicator in a packet that has adaptation flags, as one with a PCR does.
func SetDiscontinuous(p []byte) { p[5] |= 0x80 }

func hasAdaptationFlags(p []byte) bool { return p[3]&0x20 != 0 && p[4] > 0 }

// appendDiscontinuous appends p with discontinuity_indicator. If p has no room for that, a packet without payload
// precedes it and carries the indicator.
func appendDiscontinuous(b, p []byte) []byte {
	at := len(b)
	if !hasAdaptationFlags(p) {
		b = append(b, SyncByte, p[1]&0x1f, p[2], 0x20|(p[3]-1)&0x0f, PacketSize-5, 0)
		b = append(b, mpegts.Null[6:]...)
	}
	b = append(b, p...)
	SetDiscontinuous(b[at:])
	return b
}
