package rtp

import (
	"iter"
	"time"
)

// Deprecated: Use [StallDetector].
type Pulse = StallDetector

// Deprecated: Use [StallDetector.Observe].
func (s *StallDetector) Beat(now time.Time) { s.Observe(now) }

// Deprecated: Use [StallDetector.Reset].
func (s *StallDetector) Begin() { s.Reset() }

// Deprecated: Use [StallDetector.ActiveFor].
func (s *StallDetector) Plays() (d time.Duration, ok bool) { return s.ActiveFor() }

// Deprecated: Use [StallDetector.TolerateGap].
func (s *StallDetector) Forgive(pause time.Duration) { s.TolerateGap(pause) }

// Deprecated: Use [ReorderBuffer].
type Order = ReorderBuffer

// Deprecated: Use [ReorderBuffer.Push].
func (b *ReorderBuffer) Take(pkt []byte, now time.Time, deliver func(pkt []byte)) (lost int) {
	return b.Push(pkt, now, deliver)
}

// Deprecated: Use [Rewriter].
type Numbering = Rewriter

// Deprecated: Use [Rewriter.SetLastTimestamp].
func (r *Rewriter) Late(ts uint32) { r.SetLastTimestamp(ts) }

// Deprecated: Use [Rewriter.MapTimestamp].
func (r *Rewriter) Out(inTS uint32) uint32 { return r.MapTimestamp(inTS) }

// Deprecated: Use [Rewriter.Splice].
func (r *Rewriter) Follow(
	s *ClockMapping, tracker *TimestampTracker, inSeq uint16, inTS uint32, at time.Time,
) (later time.Duration) {
	return r.Splice(s, tracker, inSeq, inTS, at)
}

// Deprecated: Use [Rewriter.RTCPRewriter].
func (r *Rewriter) Shift(in uint32) RTCPRewriter { return r.RTCPRewriter(in) }

// Deprecated: Use [TimestampTracker].
type Pace = TimestampTracker

// Deprecated: Use [TimestampTracker.Observe].
func (t *TimestampTracker) Note(ts uint32) { t.Observe(ts) }

// Deprecated: Use [TimestampTracker.Highest].
func (t *TimestampTracker) High() (ts uint32, ok bool) { return t.Highest() }

// Deprecated: Use [ClockMapping].
type Scale = ClockMapping

// Deprecated: Use [ClockMapping.Timestamp].
func (m *ClockMapping) Stamp(at time.Time) uint32 { return m.Timestamp(at) }

// Deprecated: Use [ClockMapping.Duration].
func (m *ClockMapping) Ticks(n uint32) time.Duration { return m.Duration(n) }

// Deprecated: Use [MaxTrackSkew].
const Plausible = MaxTrackSkew

// Deprecated: Use [FramePrefixBuffer].
type Prelude = FramePrefixBuffer

// Deprecated: Use [AccessUnitTracker].
type Unit = AccessUnitTracker

// Deprecated: Use [AccessUnitTracker.Observe].
func (u *AccessUnitTracker) Follow(c Codec, pkt []byte) { u.Observe(c, pkt) }

// Deprecated: Use [RTCPRewriter].
type Shift = RTCPRewriter

// Deprecated: Use [RTCPRewriter.ToReceiver].
func (r RTCPRewriter) Forth(pkt []byte) { r.ToReceiver(pkt) }

// Deprecated: Use [RTCPRewriter.ToSender].
func (r RTCPRewriter) Back(pkt []byte) { r.ToSender(pkt) }

// Deprecated: Use [ReportBlock].
type Reception = ReportBlock

// Deprecated: Use [ReportBlocks].
func Receptions(pkt []byte) iter.Seq[ReportBlock] { return ReportBlocks(pkt) }

// Deprecated: Use [IsRTCP].
func IsReport(pkt []byte) bool { return IsRTCP(pkt) }

// Deprecated: Use [ParseSenderReport].
func Report(pkt []byte) (ssrc uint32, ntp uint64, ts uint32, ok bool) { return ParseSenderReport(pkt) }

// Deprecated: Use [CNAME].
func Name(pkt []byte) string { return CNAME(pkt) }

// Deprecated: Use [SDESNote].
func Note(pkt []byte) (note string, ok bool) { return SDESNote(pkt) }

// Deprecated: Use [ParseParameterSets].
func Sets(fmtp string) (sets [][]byte) { return ParseParameterSets(fmtp) }

// Deprecated: Use [Codec.HasParameterSets].
func (c Codec) HasSets(p []byte) bool { return c.HasParameterSets(p) }

// Deprecated: Use [Codec.UpdateParameterSets].
func (c Codec) Learn(sets [][]byte, payload []byte) [][]byte {
	return c.UpdateParameterSets(sets, payload)
}

// Deprecated: Use [Codec.IsFramePrefix].
func (c Codec) Precedes(payload []byte) bool { return c.IsFramePrefix(payload) }

// Deprecated: Use [Codec.IsRecoveryPoint].
func (c Codec) Recovers(payload []byte) bool { return c.IsRecoveryPoint(payload) }

// Deprecated: Use [Codec.IsRandomAccess].
func (c Codec) Starts(payload []byte) bool { return c.IsRandomAccess(payload) }

// Deprecated: Use [Codec.HasPAT].
func (c Codec) IsPrelude(p []byte) bool { return c.HasPAT(p) }

// Deprecated: Use [Duration].
func Span[R int | int64](ticks int64, rate R) time.Duration { return Duration[R](ticks, rate) }

// Deprecated: Use [RemoveBye].
func CutBye(pkt []byte) (n int) { return RemoveBye(pkt) }

// Deprecated: Use [CompactNTP].
func Short(ntp uint64) uint32 { return CompactNTP(ntp) }

// Deprecated: Use [FromCompactNTP].
func FromShort(n uint32) time.Duration { return FromCompactNTP(n) }

// Deprecated: Use [SinceCompactNTP].
func Since(last uint32, at time.Time) time.Duration { return SinceCompactNTP(last, at) }
