package playout

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
)

// RecordingSegmentDuration is the length of a recording's segments. It is short, because a segment can be played only
// when it is complete.
const RecordingSegmentDuration = 250 * time.Millisecond

// maxLateness is how late a recording's segment may arrive before playback stalls. Stalling is better than skipping.
const maxLateness = 50 * time.Millisecond

// ErrEnd reports the end of a recording, which may come earlier than its SDP declared.
var ErrEnd = errors.New("the recording has ended")

// A RecordingSource supplies the packets of a recording: one at an RTSP origin, or the past of a stream.
type RecordingSource interface {
	// Piece returns segment n, or ErrEnd after the last one. The context's deadline is when the segment is needed.
	Piece(ctx context.Context, n int) (*Segment, error)
	// Seek returns the position and the PTS of the last keyframe at or before a time.
	Seek(ctx context.Context, to time.Duration) (Position, time.Duration, error)
}

// NewRecording returns an RTPAsset that plays a recording. If canStall is set, Run returns an error when a segment is
// late, so that the caller can pause. Channels leave it unset, because they follow the wall clock and cannot pause.
func NewRecording(s *sdp.Session, duration time.Duration, from RecordingSource, canStall bool) *RTPAsset {
	return &RTPAsset{Session: s, Lasts: duration, loader: from.Piece, source: from, canStall: canStall}
}

// RecordingSegmentCount returns the number of segments in a recording of the given duration.
func RecordingSegmentCount(duration time.Duration) int {
	return max(1, int((duration+RecordingSegmentDuration-1)/RecordingSegmentDuration))
}

// PiecePosition returns the position of the first packet in the recording's segment that contains a time.
func PiecePosition(t time.Duration) Position { return Position{int(t / RecordingSegmentDuration), 0} }

// A TimedPacket is an RTP packet with its send time, before it is added to a Segment.
type TimedPacket struct {
	Track int           // index in the SDP
	Data  []byte        // with a timestamp on the recording's timeline
	Due   time.Duration // send time; never decreases within a track
	Shown time.Duration // PTS
	Key   bool          // a player can start at this packet
}

// NewSegment sorts packets by send time and copies them into a segment. hasVideo says that track 0 is video.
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
	p.first = &packetChunk{data: make([]byte, 0, size), packets: make([]packetRef, 0, len(all))}
	for i, x := range all {
		if x.Key {
			p.keyframes = append(p.keyframes, keyframeIndexEntry{i, x.Shown})
		}
		p.first.data = append(p.first.data, x.Data...)
		p.first.packets = append(p.first.packets, packetRef{x.Due, int32(len(p.first.data)), int32(x.Track)})
	}
	return p
}

// SendTimes returns the send times of a track's first and last packets, and extrapolates that of the next one. It
// returns false if the segment has no packet of the track.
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

// StartPosition returns the position and the PTS of the segment's last keyframe at or before a time. number is the
// index of s in the recording. If there is no such keyframe, it returns the position of the first packet and false.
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

// SetTimestamp overwrites the timestamp of an RTP packet.
func SetTimestamp(pkt []byte, ticks uint32) { binary.BigEndian.PutUint32(pkt[4:rtp.HeaderLen], ticks) }
