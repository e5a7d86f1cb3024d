package relay

import (
	"encoding/binary"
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
	rtp.Scale   // of the viewer's time stamps, by the clock of all tracks
	group       *splicerGroup
	payloadType int // its payload type
	gate        keyframeGate
	num         rtp.Numbering
	pace        *rtp.Pace // of what the viewer has
	inSSRC      uint32    // the origin's SSRC

	started     bool // in the life of the present origin
	hasSSRC     bool // in is its SSRC
	independent bool // it begins while the others go on

	lastArrival    time.Time // the last packet
	info           syncPoint // by the answer to PLAY, the origin's time stamps
	report         syncPoint // by its last sender report, likewise
	lastSentReport syncPoint // by the last report that the viewer has, as he numbers

	shift atomic.Pointer[rtp.Shift] // for back; nil before the first packet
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
	if said, ok := sp.syncedTime(inTS); ok && said.Sub(now).Abs() < rtp.Plausible {
		at = said
	}
	*push = min(*push+sp.num.Follow(&sp.Scale, sp.pace, seq, inTS, at), maxGapExtension)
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
				at := o.Time(o.num.Out(theirs.ts))
				return at.Add(mine.at.Sub(theirs.at)).Add(sp.Ticks(ts - mine.ts)), true
			}
		}
	}
	return time.Time{}, false
}

// tell makes known to back how the origin numbers.
func (sp *splicer) publishShift() {
	s := sp.num.Shift(sp.inSSRC)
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
	ssrc, ntp, ts, is := rtp.Report(pkt)
	if is && (!sp.hasSSRC || ssrc == sp.inSSRC) {
		sp.report = syncPoint{true, rtp.FromNTP(ntp), ts}
	}
	if !sp.hasSSRC {
		return false
	}
	if is && ssrc == sp.inSSRC {
		sp.alignReport(rtp.FromNTP(ntp), sp.num.Out(ts))
	}
	sp.shift.Load().Forth(pkt)
	return true
}

// back changes what the viewer says of a track as its origin is to hear it. Any
// goroutine may call it.
func (sp *splicer) rewriteFeedback(kind byte, pkt []byte) {
	if sp == nil || kind != 1 {
		return
	}
	if s := sp.shift.Load(); s != nil {
		s.Back(pkt)
	}
}
