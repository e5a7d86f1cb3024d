package rtspcache

import (
	"math"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/proxy/sdp"
	"weir/splitter/internal/vod/playout"
)

// A cutter cuts what a session brings into pieces, by the time of the recording. A piece is whole when all tracks have gone past its
// end.
type segmenter struct {
	session  *session
	tracks   []*trackState // those towards viewers, as they count on both sides
	early    []earlyPacket
	pending  [][]playout.TimedPacket // pieces that are not whole, from pull.next on
	next     int                     // the first of them
	buffered int                     // bytes that are in none yet, or in one that is not whole
	hasStart bool                    // the first one has its beginning
	previous []playout.TimedPacket   // the piece before
}

// An earlyPacket came before the answer to PLAY.
type earlyPacket struct {
	track int
	pkt   []byte
}

const (
	maxBufferedSize   = 16 << 20               // bytes: that is a second of 128 Mbit/s
	packetOverhead    = 64                     // bytes of bookkeeping counted for each buffered packet
	maxTrackSkew      = 400 * time.Millisecond // a track may be behind the others by so much
	maxTimestampError = 5 * time.Second        // no packet is so far from where it belongs
)

// A cutTrack is a track on its way into pieces.
type trackState struct {
	clockRate     int
	codec         rtp.Codec
	types         *sdp.PayloadTypeMap // payload types that viewers were told; nil: as they are
	isPrimary     bool                // players begin with its key frames
	isAbsent      bool                // nothing comes of it
	hasRTPInfo    bool                // last is from the answer to PLAY, and of the place where it begins
	lastTimestamp uint32              // time stamp of the origin
	pts           int64               // the same in ticks of the recording
	due           time.Duration       // the latest time
	frame         struct {            // the first packet of the picture that is on its way
		segment, packet     int
		isKnown, isKeyframe bool
	}
}

// begin is told what the answer to PLAY says: time stamps of a place in the recording. Where the origin has nothing to begin
// with before, the first piece lacks nothing.
func (s *segmenter) start(p *session, from time.Duration, tracks []rtspclient.Track) {
	s.session, s.next = p, p.first
	s.hasStart = from <= time.Duration(p.first)*playout.RecordingSegmentDuration+spliceTolerance || p.first > p.target
	key := max(0, slices.IndexFunc(tracks, func(t rtspclient.Track) bool { return t.Media.Type == "video" && !t.Refused }))
	for i, t := range tracks {
		x := &trackState{clockRate: t.Media.ClockRate, codec: rtp.CodecOf(t.Media.Encoding), isPrimary: i == key, isAbsent: t.Refused || t.Media.Type == "application", pts: rtp.Ticks(from, t.Media.ClockRate), due: from}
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

// take takes a packet.
func (s *segmenter) write(track int, pkt []byte) {
	if s.buffered += len(pkt) + packetOverhead; s.buffered > maxBufferedSize {
		if s.session != nil {
			s.session.stop(errFlood)
		}
		return
	}
	if s.session == nil {
		s.early = append(s.early, earlyPacket{track, slices.Clone(pkt)})
		return
	}
	if s.next >= len(s.session.recording.entries) { // the recording is longer than it was said to be
		s.buffered = 0
		return
	}
	t := s.tracks[track]
	isNew := s.advance(t, rtp.Timestamp(pkt))
	s.add(t, playout.TimedPacket{Track: track, Data: t.rewrite(pkt), Due: t.due, Shown: max(0, rtp.Duration(t.pts, t.clockRate))}, isNew)
	for len(s.pending) > 0 && s.isPast(time.Duration(s.next+1)*playout.RecordingSegmentDuration) {
		s.closeSegment()
	}
}

// date has a track come to the time stamp of a packet, and reports whether that begins a picture.
func (s *segmenter) advance(t *trackState, ts uint32) (isNew bool) {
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

// stored is a packet as viewers are told of its track, in the time of the recording.
func (t *trackState) rewrite(pkt []byte) []byte {
	own := slices.Clone(pkt)
	playout.SetTimestamp(own, uint32(t.pts))
	if t.types != nil {
		typ, _ := t.types.Lookup(own[1])
		own[1] = own[1]&0x80 | typ
	}
	return own
}

// add puts a packet into the piece in which it is due. With a key frame, players begin with the first packet of the picture.
func (s *segmenter) add(t *trackState, x playout.TimedPacket, isNew bool) {
	segment := min(max(s.next, segmentAt(x.Due)), len(s.session.recording.entries)-1)
	for len(s.pending) <= segment-s.next {
		s.pending = append(s.pending, nil)
	}
	into := &s.pending[segment-s.next]
	if isNew {
		t.frame.segment, t.frame.packet, t.frame.isKnown, t.frame.isKeyframe = segment, len(*into), true, false
	}
	*into = append(*into, x)
	if t.isPrimary && !t.frame.isKeyframe && t.frame.segment >= s.next && (t.codec == rtp.Other && isNew || t.codec.IsRandomAccess(rtp.Payload(x.Data))) {
		t.frame.isKeyframe = true
		s.pending[t.frame.segment-s.next][t.frame.packet].Key = true
	}
}

// follow has a track go on where the recording is if its time stamps have jumped: back, or behind the end.
func (s *segmenter) correctJump(t *trackState) {
	now := s.latest()
	if t.pts < rtp.Ticks(now-maxTimestampError, t.clockRate) || t.pts > rtp.Ticks(s.session.recording.Lasts+maxTimestampError, t.clockRate) {
		t.pts = rtp.Ticks(now, t.clockRate)
	}
}

// newest is how far the recording has come.
func (s *segmenter) latest() (latest time.Duration) {
	for _, t := range s.tracks {
		latest = max(latest, t.due)
	}
	return latest
}

// begins reports whether the answer to PLAY has told the right time stamp, as far as the first packet can say. After a seek, GStreamer's
// server tells that of the beginning of the recording.
func (t *trackState) isRTPInfoValid(first uint32) bool {
	ahead := time.Duration(int32(first-t.lastTimestamp)) * time.Second / time.Duration(t.clockRate)
	ofBeginning := ahead > spliceTolerance && (ahead-t.due).Abs() <= spliceTolerance
	return t.hasRTPInfo && ahead.Abs() <= maxTimestampError && !ofBeginning
}

// past reports whether all tracks have gone past a time, or one of them long ago.
func (s *segmenter) isPast(end time.Duration) bool {
	earliest, latest := time.Duration(math.MaxInt64), s.latest()
	for _, t := range s.tracks {
		if !t.isAbsent {
			earliest = min(earliest, t.due)
		}
	}
	return earliest >= end && earliest <= latest || latest >= end+maxTrackSkew
}

// seal gives the next piece away.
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

// finish gives away what there is at the end.
func (s *segmenter) flush() {
	for len(s.pending) > 0 {
		s.closeSegment()
	}
}
