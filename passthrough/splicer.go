package passthrough

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
)

const (
	// maxClockSkew is the largest difference at which the NTP clocks of two origins count as synchronized.
	maxClockSkew = 500 * time.Millisecond
	// slewStep is the largest NTP time correction applied from one sender report to the next.
	slewStep = 2500 * time.Microsecond
	// maxGapExtension limits the extra time added to the timestamp gap at a failover. The extra time keeps a track that
	// was ahead of the others from overlapping its own earlier packets.
	maxGapExtension = time.Second
)

// An rtpSplicer keeps one track continuous across an origin failover: the SSRC stays the same, sequence numbers
// continue, and timestamps advance by the elapsed time. Only the upstream goroutine may use it, except for
// rewriteFeedback.
type rtpSplicer struct {
	rtp.ClockMapping // maps the viewer's RTP timestamps to the session's common clock
	group            *rtpSplicerGroup
	payloadType      int
	gate             keyframeGate
	num              rtp.Rewriter
	pace             *rtp.TimestampTracker // timestamp spacing of the packets sent to the viewer
	inSSRC           uint32                // SSRC of the current origin

	started     bool // the offsets for the current origin are fixed
	hasSSRC     bool // inSSRC is that of the current origin
	independent bool // only this track restarted; the others continue

	lastArrival    time.Time      // arrival of the last packet
	info           rtpClockAnchor // from RTP-Info, in the origin's timestamps
	report         rtpClockAnchor // from the last sender report, in the origin's timestamps
	lastSentReport rtpClockAnchor // last sender report forwarded, in the viewer's timestamps

	shift atomic.Pointer[rtp.RTCPRewriter] // for rewriteFeedback; nil before the first packet
}

// reset prepares the splicer for a new origin, whose first RTP packet will determine the new sequence number and
// timestamp offsets.
func (sp *rtpSplicer) reset(now time.Time) {
	sp.started, sp.hasSSRC, sp.independent = false, false, false
	sp.gate.reset(now)
}

// anchor records the last RTP timestamp sent to the viewer and the time at which that packet arrived. Timestamps after
// the failover continue from this pair.
func (sp *rtpSplicer) anchor() {
	_, last := sp.num.Last()
	if sp.started || sp.At.IsZero() { // otherwise no packet has arrived since the last anchor
		sp.At, sp.TS = sp.lastArrival, last
	}
}

// rewrite renumbers an RTP packet in place. It returns any packets that must be sent before it. ok is false if the
// packet must be dropped.
func (sp *rtpSplicer) rewrite(pkt []byte, now time.Time) (ahead [][]byte, ok bool) {
	if !rtp.Valid(pkt) {
		return nil, false
	}
	if sp.started && sp.hasSSRC && rtp.SSRC(pkt) != sp.inSSRC { // the origin's encoder has changed
		if int(pkt[1]&0x7f) != sp.payloadType { // a retransmission or FEC stream, not a new encoder
			return nil, false
		}
		sp.anchor()
		sp.reset(now)
		sp.independent, sp.info, sp.report = true, rtpClockAnchor{}, rtpClockAnchor{}
	}
	before, key, ok := sp.gate.filter(pkt, now)
	if !ok {
		return nil, false
	}
	if !sp.started {
		first := append(before, pkt)[0]
		sp.start(rtp.Seq(first), rtp.Timestamp(first), now)
	}
	if !sp.hasSSRC {
		sp.hasSSRC, sp.inSSRC = true, rtp.SSRC(pkt)
		if sp.num.SSRC == 0 { // no SSRC has been announced to the viewer yet
			sp.num.SSRC = sp.inSSRC
		}
		sp.publishShift()
	}
	for _, b := range before {
		sp.gate.observe(b)
		sp.num.Apply(b)
	}
	if sp.gate.observe(pkt); key {
		ahead = sp.insertParamSets(pkt)
	}
	sp.num.Apply(pkt)
	sp.lastArrival = now
	return append(before, ahead...), true
}

// start computes the sequence number and timestamp offsets from the first packet of a new origin. All tracks resume
// after the same gap: the real elapsed time, extended so that no track overlaps its previous packet.
func (sp *rtpSplicer) start(seq uint16, inTS uint32, now time.Time) {
	extra := &sp.group.extraGap
	if sp.independent {
		extra = new(time.Duration)
	}
	at := now.Add(*extra)
	if announced, ok := sp.syncedTime(inTS); ok && announced.Sub(now).Abs() < rtp.MaxTrackSkew {
		at = announced
	}
	*extra = min(*extra+sp.num.Splice(&sp.ClockMapping, sp.pace, seq, inTS, at), maxGapExtension)
	sp.started = true
}

// syncedTime returns the time at which the new origin's timestamp ts should play, to be in sync with a track that has
// already resumed. It relates the two tracks by sender reports or RTP-Info. Arrival times cannot do that, because an
// origin may start with buffered video and live audio.
func (sp *rtpSplicer) syncedTime(ts uint32) (time.Time, bool) {
	for _, o := range sp.group.list {
		if o == sp || !o.started {
			continue
		}
		for _, pair := range [][2]rtpClockAnchor{{sp.report, o.report}, {sp.info, o.info}} {
			if mine, theirs := pair[0], pair[1]; mine.known && theirs.known {
				at := o.Time(o.num.MapTimestamp(theirs.ts))
				return at.Add(mine.at.Sub(theirs.at)).Add(sp.Duration(ts - mine.ts)), true
			}
		}
	}
	return time.Time{}, false
}

// publishShift atomically stores the current sequence, timestamp and NTP offsets for rewriteFeedback, which runs on
// other goroutines.
func (sp *rtpSplicer) publishShift() {
	s := sp.num.RTCPRewriter(sp.inSSRC)
	s.Wall = sp.group.ntpOffset
	sp.shift.Store(&s)
}

// insertParamSets returns parameter set packets to send before a keyframe that lacks them (RFC 6184 §8.4, RFC 7798
// §7.1). They consume sequence numbers, so later packets are shifted accordingly.
func (sp *rtpSplicer) insertParamSets(pkt []byte) (ahead [][]byte) {
	sets := sp.gate.missingParamSets()
	if len(sets) == 0 {
		return nil
	}
	ts := rtp.Timestamp(pkt)
	n := uint16(len(sets))
	sp.num.Insert(n)
	sp.publishShift()
	for i, set := range sets {
		b := make([]byte, rtp.HeaderLen, rtp.HeaderLen+len(set))
		b[0], b[1] = 0x80, pkt[1]&0x7f
		binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)-n+uint16(i))
		binary.BigEndian.PutUint32(b[4:], ts)
		sp.num.Apply(b)
		ahead = append(ahead, append(b, set...))
	}
	return ahead
}

// rewriteRTCP rewrites a compound RTCP packet from the origin in place. It returns false to drop the packet if no RTP
// has arrived yet, because the offsets are still unknown.
func (sp *rtpSplicer) rewriteRTCP(pkt []byte) (ok bool) {
	ssrc, ntp, ts, is := rtp.ParseSenderReport(pkt)
	if is && (!sp.hasSSRC || ssrc == sp.inSSRC) {
		sp.report = rtpClockAnchor{true, rtp.FromNTP(ntp), ts}
	}
	if !sp.hasSSRC {
		return false
	}
	if is && ssrc == sp.inSSRC {
		sp.alignReport(rtp.FromNTP(ntp), sp.num.MapTimestamp(ts))
	}
	sp.shift.Load().ToReceiver(pkt)
	return true
}

// rewriteFeedback converts the viewer's RTCP in place to the numbering of the current origin. It is safe for concurrent
// use, and the receiver may be nil.
func (sp *rtpSplicer) rewriteFeedback(kind byte, pkt []byte) {
	if sp == nil || kind != 1 {
		return
	}
	if s := sp.shift.Load(); s != nil {
		s.ToSender(pkt)
	}
}

// An rtpClockAnchor pairs an RTP timestamp with a time on a clock that all tracks of an origin share.
type rtpClockAnchor struct {
	known bool
	at    time.Time
	ts    uint32
}

// An rtpSplicerGroup holds the splicers of one session and keeps their tracks synchronized.
type rtpSplicerGroup struct {
	list      []*rtpSplicer
	ntpOffset time.Duration // added to the NTP times of the current origin
	hasOffset bool          // ntpOffset is set for the current origin
	extraGap  time.Duration // added to the elapsed time of the current failover
}

// beginSplice prepares the session's tracks for media from a new origin. A track needs no splicer if the viewer has not
// received a packet, an RTP-Info entry or an SSRC for it; it keeps the new origin's numbering.
func (s *session) beginSplice(now time.Time) {
	tracks := s.listTracks()
	if s.splicers == nil {
		s.splicers = &rtpSplicerGroup{}
	}
	for _, t := range tracks {
		if t.splicer == nil && (!t.last.at.IsZero() || !t.announced.at.IsZero() || t.ssrc != 0) {
			t.splicer = s.splicers.add(t, now)
		}
	}
	for _, sp := range s.splicers.list {
		sp.anchor()
	}
	s.splicers.alignAnchors()
	s.splicers.hasOffset, s.splicers.extraGap = false, 0
	for _, sp := range s.splicers.list {
		sp.reset(now)
		sp.info, sp.report = rtpClockAnchor{}, rtpClockAnchor{}
	}
}

// add creates the splicer for a track on its first failover.
func (g *rtpSplicerGroup) add(t *track, now time.Time) *rtpSplicer {
	last := t.last
	if high, ok := t.pace.Highest(); ok && int32(high-last.ts) > 0 {
		last.ts = high
	}
	if last.at.IsZero() { // no packet has arrived, so continue from the values in RTP-Info
		last = sentRTPHeader{at: t.announced.at, ssrc: t.ssrc, seq: t.announced.seq - 1, ts: t.announced.ts}
		if last.at.IsZero() { // only the SSRC was announced
			last.at = now
		}
	}
	sp := &rtpSplicer{
		group: g, ClockMapping: rtp.ClockMapping{Rate: t.media.ClockRate}, payloadType: t.media.PayloadType,
		num: rtp.Rewriter{SSRC: last.ssrc}, pace: &t.pace, inSSRC: last.ssrc, lastArrival: last.at,
		report: t.lastReport, lastSentReport: t.lastReport,
	}
	if sp.Rate <= 0 {
		sp.Rate = 90000 // the SDP has no clock rate; a wrong guess only distorts the gap
	}
	if t.media.Type == "video" && !slices.ContainsFunc(g.list, func(o *rtpSplicer) bool { return o.gate.enabled }) {
		sp.gate.codec = rtp.CodecOf(t.media.Encoding)
		sp.gate.enabled = sp.gate.codec != rtp.Other
	}
	sp.num.Begin(last.seq+1, last.ts, last.ts)
	sp.started, sp.hasSSRC = true, true
	g.list = append(g.list, sp)
	return sp
}

// alignAnchors corrects the time that each splicer has recorded for its last timestamp (see anchor), using the old
// origin's sender reports if every track has one. This removes the skew between tracks caused by the order in which
// packets arrived.
func (g *rtpSplicerGroup) alignAnchors() {
	var lead *rtpSplicer
	for _, sp := range g.list {
		if !sp.started || !sp.report.known {
			return
		}
		if lead == nil || sp.lastArrival.After(lead.lastArrival) {
			lead = sp
		}
	}
	if lead == nil {
		return
	}
	at := func(sp *rtpSplicer) time.Time {
		return sp.report.at.Add(sp.Duration(sp.TS - sp.num.MapTimestamp(sp.report.ts)))
	}
	moved := make([]time.Time, len(g.list))
	for i, sp := range g.list {
		moved[i] = lead.At.Add(at(sp).Sub(at(lead)))
		if moved[i].Sub(sp.At).Abs() > rtp.MaxTrackSkew {
			return
		}
	}
	for i, sp := range g.list {
		sp.At = moved[i]
	}
}

// alignReport computes the NTP offset for a sender report. Players synchronize to the latest report, so a new origin's
// clock, or any error in the gap, would make them jump. The first report is therefore shifted to continue the old
// origin's timeline. If the two clocks agree, later reports slew back to real time by slewStep each.
func (sp *rtpSplicer) alignReport(at time.Time, out uint32) {
	g := sp.group
	switch {
	case !g.hasOffset && sp.lastSentReport.known:
		g.hasOffset, g.ntpOffset = true, sp.lastSentReport.at.Add(sp.Duration(out-sp.lastSentReport.ts)).Sub(at)
	case sp == g.list[0] && g.ntpOffset.Abs() < maxClockSkew:
		g.ntpOffset -= min(max(g.ntpOffset, -slewStep), slewStep)
	}
	sp.publishShift()
	sp.lastSentReport = rtpClockAnchor{true, at.Add(g.ntpOffset), out}
}
