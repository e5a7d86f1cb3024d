package rtspcache

import (
	"math"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/vod/playout"
)

// A segmenter divides a session's packets into segments on the recording's timeline. A segment is complete when all
// tracks have passed its end.
type segmenter struct {
	session  *originSession
	tracks   []*trackTimestampMap // by index in the SDP
	early    []prePlayPacket
	pending  [][]playout.TimedPacket // incomplete segments, starting at next
	next     int                     // number of the first pending segment
	buffered int                     // bytes in early and pending
	hasStart bool                    // the first pending segment has its beginning
	previous []playout.TimedPacket   // the last completed segment
}

// A prePlayPacket is a packet that arrived before the PLAY response.
type prePlayPacket struct {
	track int
	pkt   []byte
}

const (
	maxBufferedSize   = 16 << 20               // bytes; one second at 128 Mbit/s
	packetOverhead    = 64                     // bytes of bookkeeping counted for each buffered packet
	maxTrackSkew      = 400 * time.Millisecond // how far one track may lag behind the others
	maxTimestampError = 5 * time.Second        // a timestamp that is further off has jumped
)

// trackTimestampMap maps the RTP timestamps of one track to the recording's timeline.
type trackTimestampMap struct {
	clockRate     int
	codec         rtp.Codec
	types         *sdp.PayloadTypeMap // maps payload types to those in the viewers' SDP; may be nil
	isPrimary     bool                // players start at this track's keyframes
	isAbsent      bool                // the origin sends nothing on it
	hasRTPInfo    bool                // lastTimestamp was initialized from RTP-Info
	lastTimestamp uint32              // as the origin sent it
	pts           int64               // lastTimestamp on the recording's timeline, in ticks
	due           time.Duration       // the highest PTS so far
	frame         struct {            // locates the first packet of the current frame
		segment, packet     int
		isKnown, isKeyframe bool
	}
}

// start initializes the tracks from the PLAY response, which gives their RTP timestamps at the offset from. The first
// segment counts as complete if the session starts at that segment's beginning. It also does if the session starts
// after the requested segment, because the origin then has nothing earlier.
func (s *segmenter) start(p *originSession, from time.Duration, tracks []rtspclient.Track) {
	s.session, s.next = p, p.first
	s.hasStart = from <= time.Duration(p.first)*playout.RecordingSegmentDuration+spliceTolerance || p.first > p.target
	key := max(0, slices.IndexFunc(tracks, func(t rtspclient.Track) bool {
		return t.Media.Type == "video" && !t.Refused
	}))
	for i, t := range tracks {
		x := &trackTimestampMap{
			clockRate: t.Media.ClockRate, codec: rtp.CodecOf(t.Media.Encoding), isPrimary: i == key,
			isAbsent: t.Refused || t.Media.Type == "application", pts: rtp.Ticks(from, t.Media.ClockRate), due: from,
		}
		if i < len(p.recording.Session.Media) {
			x.types = sdp.MapPayloadTypes(&p.recording.Session.Media[i], &t.Media)
		}
		if t.RTPTime != nil {
			x.lastTimestamp, x.hasRTPInfo = *t.RTPTime, true
		}
		s.tracks = append(s.tracks, x)
	}
	s.buffered = 0
	for _, e := range s.early {
		s.write(e.track, e.pkt)
	}
	s.early = nil
}

// write adds a packet, and stores the segments that it completes.
func (s *segmenter) write(track int, pkt []byte) {
	if s.buffered += len(pkt) + packetOverhead; s.buffered > maxBufferedSize {
		if s.session != nil {
			s.session.stop(errFlood)
		}
		return
	}
	if s.session == nil {
		s.early = append(s.early, prePlayPacket{track, slices.Clone(pkt)})
		return
	}
	if s.next >= len(s.session.recording.entries) { // the recording is longer than declared
		s.buffered = 0
		return
	}
	t := s.tracks[track]
	isNew := s.advance(t, rtp.Timestamp(pkt))
	s.add(t, playout.TimedPacket{Track: track, Data: t.rewrite(pkt), Due: t.due,
		Shown: max(0, rtp.Duration(t.pts, t.clockRate))}, isNew)
	for len(s.pending) > 0 && s.isPast(time.Duration(s.next+1)*playout.RecordingSegmentDuration) {
		s.closeSegment()
	}
}

// advance moves a track to a packet's timestamp, and reports whether the packet starts a frame.
func (s *segmenter) advance(t *trackTimestampMap, ts uint32) (isNew bool) {
	if !t.frame.isKnown && !t.isRTPInfoValid(ts) {
		t.lastTimestamp = ts
	}
	isNew = ts != t.lastTimestamp || !t.frame.isKnown
	t.pts += int64(int32(ts - t.lastTimestamp))
	t.lastTimestamp = ts
	s.correctJump(t)
	t.due = max(t.due, rtp.Duration(t.pts, t.clockRate))
	return isNew
}

// rewrite returns a copy of a packet with the recording's timestamp and the viewers' payload type.
func (t *trackTimestampMap) rewrite(pkt []byte) []byte {
	own := slices.Clone(pkt)
	playout.SetTimestamp(own, uint32(t.pts))
	if t.types != nil {
		typ, _ := t.types.Lookup(own[1])
		own[1] = own[1]&0x80 | typ
	}
	return own
}

// add appends a packet to the pending segment that contains its send time. isNew means that the packet starts a frame.
// If the packet shows that its frame is a keyframe, add sets Key on the frame's first packet, so that players can start
// there.
func (s *segmenter) add(t *trackTimestampMap, x playout.TimedPacket, isNew bool) {
	segment := min(max(s.next, segmentAt(x.Due)), len(s.session.recording.entries)-1)
	for len(s.pending) <= segment-s.next {
		s.pending = append(s.pending, nil)
	}
	into := &s.pending[segment-s.next]
	if isNew {
		t.frame.segment, t.frame.packet, t.frame.isKnown, t.frame.isKeyframe = segment, len(*into), true, false
	}
	*into = append(*into, x)
	if t.isPrimary && !t.frame.isKeyframe && t.frame.segment >= s.next &&
		(t.codec == rtp.Other && isNew || t.codec.IsRandomAccess(rtp.Payload(x.Data))) {
		t.frame.isKeyframe = true
		s.pending[t.frame.segment-s.next][t.frame.packet].Key = true
	}
}

// correctJump resets a track's PTS to the position of the most advanced track if its timestamps jump far backward, or
// past the end of the recording.
func (s *segmenter) correctJump(t *trackTimestampMap) {
	now := s.latest()
	if t.pts < rtp.Ticks(now-maxTimestampError, t.clockRate) ||
		t.pts > rtp.Ticks(s.session.recording.Lasts+maxTimestampError, t.clockRate) {
		t.pts = rtp.Ticks(now, t.clockRate)
	}
}

// latest returns the position of the track that is furthest ahead.
func (s *segmenter) latest() (latest time.Duration) {
	for _, t := range s.tracks {
		latest = max(latest, t.due)
	}
	return latest
}

// isRTPInfoValid reports whether the rtptime in RTP-Info is plausible, given the first packet's timestamp. After a
// seek, GStreamer's server sends the rtptime of the start of the recording.
func (t *trackTimestampMap) isRTPInfoValid(first uint32) bool {
	ahead := time.Duration(int32(first-t.lastTimestamp)) * time.Second / time.Duration(t.clockRate)
	ofBeginning := ahead > spliceTolerance && (ahead-t.due).Abs() <= spliceTolerance
	return t.hasRTPInfo && ahead.Abs() <= maxTimestampError && !ofBeginning
}

// isPast reports whether all tracks have passed a time, or one has passed it by maxTrackSkew.
func (s *segmenter) isPast(end time.Duration) bool {
	earliest, latest := time.Duration(math.MaxInt64), s.latest()
	for _, t := range s.tracks {
		if !t.isAbsent {
			earliest = min(earliest, t.due)
		}
	}
	return earliest >= end && earliest <= latest || latest >= end+maxTrackSkew
}

// closeSegment passes the oldest segment that is still being assembled to the session, which caches it.
func (s *segmenter) closeSegment() {
	all, isPartial := s.pending[0], !s.hasStart
	var following []playout.TimedPacket
	if len(s.pending) > 1 {
		following = s.pending[1]
	}
	for i := range all {
		s.buffered -= len(all[i].Data) + packetOverhead
	}
	s.session.store(slices.Clone(all), s.previous, following, isPartial)
	s.pending, s.next, s.hasStart, s.previous = s.pending[1:], s.next+1, true, all
}

// flush stores all pending segments at the end of a session.
func (s *segmenter) flush() {
	for len(s.pending) > 0 {
		s.closeSegment()
	}
}
