package flow

import (
	"time"

	"weir/proxy/rtp"
)

// How a new viewer starts; the first three as -splitter.start names them.
const (
	StartInstant  = "instant"  // with the last key frame, and is live at once
	StartBurst    = "burst"    // with the last key frame, and stays as late as that is old
	StartKeyframe = "keyframe" // with the next key frame
	StartEdge     = "edge"     // for edges only: at once, at the live edge, key frame or not
)

// An Opening is how a viewer begins: where, and what they are told.
// Drop it once the viewer has started: a cursor that is kept keeps all that follows alive.
type StartPoint struct {
	flow      *Flow
	at        cursor
	waiting   bool         // for a key frame: at is nowhere
	after     int64        // bytes of the ring before the last key frame, if it will not do; else -1
	fastStart *fastStart   // nil: all as it stands in the ring
	splice    *splice      // see GoOn
	Tracks    []TrackStart // by track
	Newest    uint32       // time stamp of the newest picture that the viewer begins with, if there are any
}

// A TrackOpening is for RTP-Info, and the report that relates the track's clock.
type TrackStart struct {
	Known     bool // where the viewer begins with the track
	Seq       uint16
	Timestamp uint32
	Report    []byte // RTCP; nil while the clock has not settled
}

// Reports are those that relate the tracks to each other: with them a player is in
// sync from the first picture on.
func (o *StartPoint) Reports() [][]byte {
	all := make([][]byte, len(o.Tracks))
	for i, t := range o.Tracks {
		all[i] = t.Report
	}
	return all
}

// Open finds where a viewer starts in one of the ways above, with the sequence number of each track's
// first packet, and the time stamps that belong to the moment at which the first
// packet of all is played.
func (f *Flow) FindStart(start string, now time.Time) *StartPoint {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := &StartPoint{flow: f, after: -1, Tracks: make([]TrackStart, len(f.tracks)), Newest: f.video.frame.maxPTS}
	o.at, o.waiting = f.ring.start()
	switch {
	case start == StartInstant:
		if o.fastStart = f.currentFastStart(); o.fastStart != nil {
			copy(o.Tracks, o.fastStart.others)
			o.Newest = o.fastStart.lastPTS
		}
	case start == StartKeyframe && f.ring.key.Load() != nil:
		o.at, o.waiting, o.after = cursor{}, true, o.at.offset()
	case start == StartEdge && !o.waiting:
		o.at = f.ring.writePosition()
	}
	first, leader := f.findFirstPackets(o)
	if first.IsZero() {
		first = f.clock.now(now)
	}
	for i, t := range f.tracks {
		if !t.started {
			continue
		}
		if !o.waiting && (o.fastStart == nil || o.Tracks[i].Known) { // else it has begun since
			o.Tracks[i].fill(t, first, i == leader)
		}
		if f.clock.settled {
			o.Tracks[i].Report = f.buildReport(t, now)
		}
	}
	return o
}

// firsts finds each track's first packet behind the start, and tells when the first of
// all is played (zero: there is none) and whose it is.
func (f *Flow) findFirstPackets(o *StartPoint) (first time.Time, leader int) {
	missing := 1 // how many tracks are not found yet
	if o.fastStart == nil {
		missing = f.clock.countStarted()
	}
	leader = -1
	f.ring.walk(o.at, func(ch uint8, pkt []byte) (more bool) {
		to := &o.Tracks[ch/2]
		if ch%2 == 1 || to.Known || o.fastStart != nil && !o.fastStart.isVideo(ch) {
			return true
		}
		to.Known, to.Seq = true, rtp.Seq(pkt)
		if to.Timestamp = rtp.Timestamp(pkt); o.fastStart != nil {
			to.Timestamp = o.fastStart.compress(to.Timestamp)
		}
		if first.IsZero() {
			first, leader = f.tracks[ch/2].Time(to.Timestamp), int(ch/2)
		}
		missing--
		return missing > 0
	})
	return first, leader
}

// fill completes a track. One that has nothing behind the start goes on with its
// next number. That of the first packet of all has its time already.
func (to *TrackStart) fill(t *track, first time.Time, leads bool) {
	if !to.Known {
		seq, _ := t.num.Last()
		to.Known, to.Seq = true, seq+1
	}
	if !leads {
		to.Timestamp = t.Timestamp(first)
	}
}
