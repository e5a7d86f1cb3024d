package playout

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/vod/asset"
)

// Each is how long the pieces of a recording are: a viewer gets one when it is whole.
const RecordingSegmentDuration = 250 * time.Millisecond

// grace is how late a piece of a recording may be. A film that stands still then is better than one that jumps.
const maxLateness = 50 * time.Millisecond

// ErrEnd says that a recording has ended, which may be earlier than its origin has said.
var ErrEnd = errors.New("the recording has ended")

// A Source has what is played of a recording.
type RecordingSource interface {
	// Piece returns one that lasts for Each, or less at the end; ErrEnd behind it. The deadline of the context is when
	// it is needed.
	Piece(ctx context.Context, n int) (*Segment, error)
	// Seek finds the last place from where a player can begin up to a time, and when what is there is shown.
	Seek(ctx context.Context, to time.Duration) (Position, time.Duration, error)
}

// Recorded makes a reel of a recording that its origin plays. Where its viewers can stand still, Run ends with an error when a
// piece does not come in time. A channel goes on by the clock.
func NewRecording(s *sdp.Session, duration time.Duration, from RecordingSource, canStall bool) *Program {
	return &Program{Session: s, Lasts: duration, timeline: uniformTimeline(duration), loader: from.Piece, source: from, canStall: canStall}
}

// even parts are those of something that lasts so long.
type uniformTimeline time.Duration

func (e uniformTimeline) count() int { return RecordingSegmentCount(time.Duration(e)) }

func (e uniformTimeline) segment(n int) asset.Segment {
	begins := time.Duration(n) * RecordingSegmentDuration
	return asset.Segment{Begins: begins, Lasts: min(RecordingSegmentDuration, time.Duration(e)-begins)}
}

// Count is how many pieces a recording has.
func RecordingSegmentCount(duration time.Duration) int {
	return max(1, int((duration+RecordingSegmentDuration-1)/RecordingSegmentDuration))
}

// A Loose packet is in no piece yet.
type TimedPacket struct {
	Track int           // in the description
	Data  []byte        // its time stamp is that of the recording
	Due   time.Duration // when it may leave; never earlier than the one before of the track
	Shown time.Duration // when what it has is shown
	Key   bool          // a player can begin with it
}

// Bind makes a piece of packets, which it sorts. Pictures says that the first track has them.
func NewSegment(all []TimedPacket, hasVideo bool) *Segment {
	slices.SortStableFunc(all, func(a, b TimedPacket) int { return cmp.Compare(a.Due, b.Due) })
	size := 0
	for i := range all {
		size += len(all[i].Data)
	}
	p := &Segment{hasVideo: hasVideo}
	if len(all) == 0 {
		return p
	}
	p.first = &chunk{data: make([]byte, 0, size), packets: make([]packetRef, 0, len(all))}
	for i, x := range all {
		if x.Key {
			p.keyframes = append(p.keyframes, keyframe{i, x.Shown})
		}
		p.first.data = append(p.first.data, x.Data...)
		p.first.packets = append(p.first.packets, packetRef{x.Due, int32(len(p.first.data)), int32(x.Track)})
	}
	return p
}

// Span is when the first and the last packet of a track are due, and when the one after is, if it goes on like that.
func (s *Segment) SendTimes(track int) (first, last, next time.Duration, ok bool) {
	step := time.Duration(0)
	if s.first == nil {
		return 0, 0, 0, false
	}
	for _, x := range s.first.packets {
		if int(x.track) != track {
			continue
		}
		if !ok {
			first, last, ok = x.due, x.due, true
		}
		if x.due > last {
			step, last = x.due-last, x.due
		}
	}
	return first, last, last + step, ok
}

// Begin is the last place in a piece from where a player can begin up to a time. With a time before all of them it is the first
// packet.
func (s *Segment) StartPosition(number int, to time.Duration) (at Position, pts time.Duration, isKeyframe bool) {
	b, isKeyframe := s.keyframeAt(to)
	if !isKeyframe {
		b.pts = time.Duration(number) * RecordingSegmentDuration
	}
	if !isKeyframe && s.first != nil {
		b.pts = s.first.packets[0].due
	}
	return Position{number, b.packet}, b.pts, isKeyframe
}

// Restamp writes the time stamp of a packet.
func SetTimestamp(pkt []byte, ticks uint32) { binary.BigEndian.PutUint32(pkt[4:rtp.HeaderLen], ticks) }
