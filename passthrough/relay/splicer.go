package relay

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"weir/proxy/rtp"
)

const (
	// clockError is how far apart two origins' clocks may be and count as the same.
	maxClockSkew = 500 * time.Millisecond
	// slewStep is by how much one sender report may go back or forth against the one
	// before.
	slewStep = 2500 * time.Microsecond
	// maxPush is by how much the gap may grow for the sake of one track that had come
	// further than the others.
	maxGapExtension = time.Second
)

// A seam joins what an origin sends of a track to what the viewer has had of the
// one before: one SSRC, numbers that go on, time stamps that go on by as much as
// time has passed. It belongs to the goroutine of the leg, but for back.
type splicer struct {
	rtp.ClockMapping // of the viewer's time stamps, by the clock of all tracks
	group            *splicerGroup
	payloadType      int // its payload type
	gate             keyframeGate
	num              rtp.Rewriter
	pace             *rtp.TimestampTracker // of what the viewer has
	inSSRC           uint32                // the origin's SSRC

	started     bool // in the life of the present origin
	hasSSRC     bool // in is its SSRC
	independent bool // it begins while the others go on

	lastArrival    time.Time // the last packet
	info           syncPoint // by the answer to PLAY, the origin's time stamps
	report         syncPoint // by its last sender report, likewise
	lastSentReport syncPoint // by the last report that the viewer has, as he numbers

	shift atomic.Pointer[rtp.RTCPRewriter] // for back; nil before the first packet
}

// reset has the track wait for the first packet of another source.
func (sp *splicer) reset(now time.Time) {
	sp.started, sp.hasSSRC, sp.independent = false, false, false
	sp.gate.reset(now)
}

// settle anchors the track's clock where its origin has left it.
func (sp *splicer) anchor() {
	_, last := sp.num.Last()
	if sp.started || sp.At.IsZero() { // else nothing has come since
		sp.At, sp.TS = sp.lastArrival, last
	}
}

// pass takes a packet of the origin's, and numbers it in place. What is to go
// ahead of it is returned; ok is false if it is not to go.
func (sp *splicer) rewrite(pkt []byte, now time.Time) (ahead [][]byte, ok bool) {
	if !rtp.Valid(pkt) {
		return nil, false
	}
	if sp.started && sp.hasSSRC && rtp.SSRC(pkt) != sp.inSSRC { // its encoder was replaced
		if int(pkt[1]&0x7f) != sp.payloadType { // it only repairs what may be missing
			return nil, false
		}
		sp.anchor()
		sp.reset(now)
		sp.independent, sp.info, sp.report = true, syncPoint{}, syncPoint{}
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
		if sp.num.SSRC == 0 { // the viewer knows of none yet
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

// begin numbers the first packet of an origin so that all tracks go on after the
// same gap: as long as it was, but no track begins before its last packet is over.
func (sp *splicer) start(seq uint16, inTS uint32, now time.Time) {
	push := &sp.group.extraGap
	if sp.independent {
		push = new(time.Duration)
	}
	at := now.Add(*push)
	if said, ok := sp.syncedTime(inTS); ok && said.Sub(now).Abs() < rtp.MaxTrackSkew {
		at = said
	}
	*push = min(*push+sp.num.Splice(&sp.ClockMapping, sp.pace, seq, inTS, at), maxGapExtension)
	sp.started = true
}

// said is when a time stamp of the origin's is, by what that has said of this
// track and of one that has begun: one that starts with the past of a track and
// the present of another relates them by that only.
func (sp *splicer) syncedTime(ts uint32) (time.Time, bool) {
	for _, o := range sp.group.list {
		if o == sp || !o.started {
			continue
		}
		for _, pair := range [][2]syncPoint{{sp.report, o.report}, {sp.info, o.info}} {
			if mine, theirs := pair[0], pair[1]; mine.known && theirs.known {
				at := o.Time(o.num.MapTimestamp(theirs.ts))
				return at.Add(mine.at.Sub(theirs.at)).Add(sp.Duration(ts - mine.ts)), true
			}
		}
	}
	return time.Time{}, false
}

// tell makes known to back how the origin numbers.
func (sp *splicer) publishShift() {
	s := sp.num.RTCPRewriter(sp.inSSRC)
	s.Wall = sp.group.ntpOffset
	sp.shift.Store(&s)
}

// prepend returns the parameter sets that go ahead of a picture that can be
// decoded but comes without. They take numbers of their own, so what follows moves
// on by as many (RFC 6184 §8.4, RFC 7798 §7.1).
func (sp *splicer) insertParamSets(pkt []byte) (ahead [][]byte) {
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

// reports takes a compound RTCP packet of the origin's and changes it in place; ok
// is false if it is not to go: before the first packet nobody knows what it means.
func (sp *splicer) rewriteRTCP(pkt []byte) (ok bool) {
	ssrc, ntp, ts, is := rtp.ParseSenderReport(pkt)
	if is && (!sp.hasSSRC || ssrc == sp.inSSRC) {
		sp.report = syncPoint{true, rtp.FromNTP(ntp), ts}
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

// back changes what the viewer says of a track as its origin is to hear it. Any
// goroutine may call it.
func (sp *splicer) rewriteFeedback(kind byte, pkt []byte) {
	if sp == nil || kind != 1 {
		return
	}
	if s := sp.shift.Load(); s != nil {
		s.ToSender(pkt)
	}
}

// A ref says at what time of a clock that an origin's tracks share one of a
// track's time stamps is.
type syncPoint struct {
	known bool
	at    time.Time
	ts    uint32
}

// seams are those of one session.
type splicerGroup struct {
	list      []*splicer
	ntpOffset time.Duration // added to the present origin's wall clock
	hasOffset bool          // wall is known
	extraGap  time.Duration // by how much the present gap is longer than it was by the clock
}

// depart prepares the tracks of a session for another origin's media. Tracks of
// which nothing has come yet go on as that one numbers them.
func (s *session) beginSplice(now time.Time) {
	tracks := s.listTracks()
	if s.splicers == nil {
		s.splicers = &splicerGroup{}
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
		sp.info, sp.report = syncPoint{}, syncPoint{}
	}
}

// add makes the seam of a track that has not moved yet.
func (g *splicerGroup) add(t *track, now time.Time) *splicer {
	last := t.last
	if high, ok := t.pace.Highest(); ok && int32(high-last.ts) > 0 {
		last.ts = high
	}
	if last.at.IsZero() { // nothing has come of what the viewer was told
		last = packetSample{at: t.announced.at, ssrc: t.ssrc, seq: t.announced.seq - 1, ts: t.announced.ts}
		if last.at.IsZero() { // of its SSRC only
			last.at = now
		}
	}
	sp := &splicer{group: g, ClockMapping: rtp.ClockMapping{Rate: t.media.ClockRate}, payloadType: t.media.PayloadType, num: rtp.Rewriter{SSRC: last.ssrc}, pace: &t.pace, inSSRC: last.ssrc, lastArrival: last.at, report: t.lastReport, lastSentReport: t.lastReport}
	if sp.Rate <= 0 {
		sp.Rate = 90000 // only differences are off where the description does not say
	}
	if t.media.Type == "video" && !slices.ContainsFunc(g.list, func(o *splicer) bool { return o.gate.enabled }) {
		sp.gate.codec = rtp.CodecOf(t.media.Encoding)
		sp.gate.enabled = sp.gate.codec != rtp.Other
	}
	sp.num.Begin(last.seq+1, last.ts, last.ts)
	sp.started, sp.hasSSRC = true, true
	g.list = append(g.list, sp)
	return sp
}

// agree has the anchors of all tracks where the origin's reports put them, if it
// has related them all: they may have come one after another.
func (g *splicerGroup) alignAnchors() {
	var lead *splicer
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
	at := func(sp *splicer) time.Time {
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

// tie takes a sender report. Players go by the newest one, and would be brought back or
// forth by the clock of another origin, and by as much as the time stamps go on too late or
// too soon after a move: so the first report is moved to where the last origin's would be
// now, and those that follow go back to what the clocks say, if these agree, so slowly that
// nobody sees it.
func (sp *splicer) alignReport(at time.Time, out uint32) {
	g := sp.group
	switch {
	case !g.hasOffset && sp.lastSentReport.known:
		g.hasOffset, g.ntpOffset = true, sp.lastSentReport.at.Add(sp.Duration(out-sp.lastSentReport.ts)).Sub(at)
	case sp == g.list[0] && g.ntpOffset.Abs() < maxClockSkew:
		g.ntpOffset -= min(max(g.ntpOffset, -slewStep), slewStep)
	}
	sp.publishShift()
	sp.lastSentReport = syncPoint{true, at.Add(g.ntpOffset), out}
}
