package rtmp

import (
	"bytes"
	"math"

	"weir/splitter/internal/format/flv"
)

const (
	// maxLead is how far a track may be ahead of the other without waiting, and maxWait how far it waits at most, in ms.
	maxLead, maxWait = 100, 2000
	// maxHeld limits the bytes that wait. A tag counts as at least minHeldTag.
	maxHeld, minHeldTag = 8 << 20, 256
)

// An interleaver orders the video and audio of a stream by their times, which start at 0. RTSP and MPEG-TS encoders
// send audio in bunches. SRS has one clock for both tracks, and would take each step of over 250 ms for a jump.
type interleaver struct {
	write func(flv.Tag)

	video, audio uint32    // the times of the newest tags
	held         []flv.Tag // of the track that is ahead
	size         int
}

func (q *interleaver) add(t flv.Tag) {
	switch t.Type {
	case flv.Video:
		q.video = t.Time
	case flv.Audio:
		q.audio = t.Time
	default:
		q.write(t)
		return
	}
	q.release(0)
	isBehindHeld := len(q.held) > 0 && q.held[0].Type == t.Type
	switch lead := q.leadOf(t); {
	case lead > maxWait, q.size+len(t.Body) > maxHeld: // the other track has stopped
		q.flush()
		q.write(t)
	case lead > maxLead, isBehindHeld:
		t.Body = bytes.Clone(t.Body)
		q.held, q.size = append(q.held, t), q.size+max(len(t.Body), minHeldTag)
	default:
		q.write(t)
	}
	q.release(maxLead)
}

// leadOf returns how far t is ahead of the other track.
func (q *interleaver) leadOf(t flv.Tag) int32 {
	if t.Type == flv.Video {
		return int32(t.Time - q.audio)
	}
	return int32(t.Time - q.video)
}

// release writes the held tags up to the given lead.
func (q *interleaver) release(lead int32) {
	for len(q.held) > 0 && q.leadOf(q.held[0]) <= lead {
		q.write(q.held[0])
		q.size -= max(len(q.held[0].Body), minHeldTag)
		q.held[0], q.held = flv.Tag{}, q.held[1:]
	}
}

func (q *interleaver) flush() { q.release(math.MaxInt32) }
