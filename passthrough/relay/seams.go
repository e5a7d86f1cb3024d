package relay

import (
	"slices"
	"time"

	"weir/proxy/rtp"
)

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
	if high, ok := t.pace.High(); ok && int32(high-last.ts) > 0 {
		last.ts = high
	}
	if last.at.IsZero() { // nothing has come of what the viewer was told
		last = packetSample{at: t.announced.at, ssrc: t.ssrc, seq: t.announced.seq - 1, ts: t.announced.ts}
		if last.at.IsZero() { // of its SSRC only
			last.at = now
		}
	}
	sp := &splicer{group: g, Scale: rtp.Scale{Rate: t.media.ClockRate}, payloadType: t.media.PayloadType, num: rtp.Numbering{SSRC: last.ssrc}, pace: &t.pace, inSSRC: last.ssrc, lastArrival: last.at, report: t.lastReport, lastSentReport: t.lastReport}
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
	at := func(sp *splicer) time.Time { return sp.report.at.Add(sp.Ticks(sp.TS - sp.num.Out(sp.report.ts))) }
	moved := make([]time.Time, len(g.list))
	for i, sp := range g.list {
		moved[i] = lead.At.Add(at(sp).Sub(at(lead)))
		if moved[i].Sub(sp.At).Abs() > rtp.Plausible {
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
		g.hasOffset, g.ntpOffset = true, sp.lastSentReport.at.Add(sp.Ticks(out-sp.lastSentReport.ts)).Sub(at)
	case sp == g.list[0] && g.ntpOffset.Abs() < maxClockSkew:
		g.ntpOffset -= min(max(g.ntpOffset, -slewStep), slewStep)
	}
	sp.publishShift()
	sp.lastSentReport = syncPoint{true, at.Add(g.ntpOffset), out}
}
