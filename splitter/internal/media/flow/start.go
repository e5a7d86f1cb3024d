package flow

import (
	"time"

	"weir/proxy/format/rtp"
)

// Start modes for FindStart. The first three are the values of -splitter.start.
const (
	StartInstant  = "instant"  // at the last keyframe, with compressed timestamps
	StartBurst    = "burst"    // at the last keyframe; its age becomes latency
	StartKeyframe = "keyframe" // at the next keyframe
	StartEdge     = "edge"     // at the live edge, keyframe or not; for other edges
)

// A StartPoint is where a new viewer starts in a flow, with the values for its RTP-Info header. Discard it once the
// viewer has started, because it keeps later packets in memory.
type StartPoint struct {
	flow    *Flow
	lease   *lease
	at      ringCursor
	waiting bool         // for a keyframe; at is then zero
	after   int64        // ring offset of a keyframe that is too old to use, or -1
	catchUp *gopCatchUp  // nil if timestamps are not compressed
	splice  *rtpOffsets  // set by ContinueFrom
	shown   int          // see ShowTracks
	Tracks  []TrackStart // of the visible tracks
	Newest  uint32       // highest video timestamp in the initial burst, if there is video
}

// A TrackStart holds one track's RTP-Info values and its first sender report.
type TrackStart struct {
	Known     bool // Seq and Timestamp are valid
	Seq       uint16
	Timestamp uint32
	Report    []byte // RTCP sender report; nil until the clock has settled
}

// Reports returns each track's sender report. With them a player has audio and video in sync from the first frame.
func (p *StartPoint) Reports() [][]byte {
	all := make([][]byte, len(p.Tracks))
	for i, t := range p.Tracks {
		all[i] = t.Report
	}
	return all
}

// FindStart returns where a new viewer starts in the given start mode. For each track it gives the sequence number of
// the first packet, and an RTP timestamp. All the timestamps denote the same instant: the presentation time of the
// viewer's first packet.
func (f *Flow) FindStart(start string, now time.Time) *StartPoint {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := &StartPoint{
		flow: f, lease: f.admitReader(), after: -1, Tracks: make([]TrackStart, len(f.tracks)),
		Newest: f.video.frame.maxPTS,
	}
	o.at, o.waiting = f.ring.start()
	switch {
	case start == StartInstant:
		if o.catchUp = f.currentCatchUp(); o.catchUp != nil {
			copy(o.Tracks, o.catchUp.others)
			o.Newest = o.catchUp.lastPTS
		}
	case start == StartKeyframe && f.ring.key.Load() != nil:
		o.at, o.waiting, o.after = ringCursor{}, true, o.at.offset()
	case start == StartHistory && f.ring.audioOnly && f.ring.historyStart.Load() != nil:
		o.at = *f.ring.historyStart.Load()
	case start == StartEdge && !o.waiting:
		o.at = f.ring.writePosition()
	}
	first, leader := f.findFirstPackets(o)
	if first.IsZero() {
		first = f.clock.now(now)
	}
	for i, t := range f.tracks {
		if f.clock.settled && t.num.Started() { // its mapping outlasts a reconnect
			o.Tracks[i].Report = f.buildReport(t, now)
		}
		if !t.started {
			continue
		}
		if !o.waiting && (o.catchUp == nil || o.Tracks[i].Known) { // else the track is newer than the fast start
			o.Tracks[i].fill(t, first, i == leader)
		}
	}
	o.shown = len(f.visible.Media)
	o.Tracks = o.Tracks[:o.shown]
	return o
}

// findFirstPackets records in o each track's first packet after the start point. It returns the media time and the
// track of the packet that comes first in the ring. The time is zero if there is no packet.
func (f *Flow) findFirstPackets(o *StartPoint) (first time.Time, leader int) {
	missing := 1 // tracks still to find
	if o.catchUp == nil {
		missing = f.clock.countStarted()
	}
	leader = -1
	f.ring.walk(o.at, func(ch uint8, pkt []byte) (more bool) {
		to := &o.Tracks[ch/2]
		isOmitted := f.tracks[ch/2].isSparse || o.catchUp != nil && !o.catchUp.isVideo(ch)
		if ch%2 == 1 || to.Known || isOmitted {
			return true
		}
		to.Known, to.Seq = true, rtp.Seq(pkt)
		if to.Timestamp = rtp.Timestamp(pkt); o.catchUp != nil {
			to.Timestamp = o.catchUp.compress(to.Timestamp)
		}
		if first.IsZero() {
			first, leader = f.tracks[ch/2].Time(to.Timestamp), int(ch/2)
		}
		missing--
		return missing > 0
	})
	return first, leader
}

// fill completes a track's values for the RTP-Info header. If the track has no packet to send yet, it uses the next
// sequence number. It sets the RTP timestamp to that of media time first, unless leads says that this track has the
// viewer's first packet.
func (s *TrackStart) fill(t *rtpTrackState, first time.Time, leads bool) {
	if !s.Known {
		seq, _ := t.num.Last()
		s.Known, s.Seq = true, seq+1
	}
	if !leads {
		s.Timestamp = t.Timestamp(first)
	}
}
