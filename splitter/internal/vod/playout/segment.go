package playout

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"weir/splitter/internal/vod/asset"
)

// A Piece is the packets of a segment, in the order in which they leave. It never changes.
type Segment struct {
	first     *chunk // nil: there are no packets
	keyframes []keyframe
	hasVideo  bool          // the first track has them
	usage     *segmentUsage // nil: it takes no room
}

// A part is some of a piece, which may have megabytes: whoever plays it holds what is yet to come, and no more.
type chunk struct {
	data    []byte // without numbers: each viewer has their own
	packets []packetRef
	next    *chunk // nil: it is the last one
}

// partSize is how many bytes of data a part has, or those of one picture that is larger.
const chunkSize = 64 << 10

// A packet is where one is in the data of its part, and when it may leave, in the time of the film. That is not before what it
// has is shown: players take a packet that comes too early for a sign that their clock is slow.
type packetRef struct {
	due   time.Duration
	end   int32
	track int32 // as the description counts
}

// A begin is a packet with which a player can begin, and when what it has is shown.
type keyframe struct {
	packet int
	pts    time.Duration
}

// Weight is in bytes of memory.
func (s *Segment) MemorySize() (n int64) {
	for x := s.first; x != nil; x = x.next {
		n += int64(cap(x.data) + 16*cap(x.packets))
	}
	return n
}

// A rest is what is yet to come of a piece. It is over when it has no part.
type cursor struct {
	*chunk
	i        int // the next packet, in the part
	hasVideo bool
}

// behind is the rest behind so many packets.
func (s *Segment) cursorAt(packets int) cursor {
	r := cursor{s.first, packets, s.hasVideo}
	r.normalize()
	return r
}

// settle goes on to the part that has the next packet.
func (c *cursor) normalize() {
	for c.chunk != nil && c.i >= len(c.packets) {
		c.i -= len(c.packets)
		c.chunk = c.next
	}
}

func (c *cursor) skip() {
	c.i++
	c.normalize()
}

// due is when the next packet may leave.
func (c *cursor) due() time.Duration { return c.packets[c.i].due }

// take returns the next packet, behind its track.
func (c *cursor) pop() (int, []byte) {
	from, p := int32(0), c.packets[c.i]
	if c.i > 0 {
		from = c.packets[c.i-1].end
	}
	pkt := c.data[from:p.end]
	c.skip()
	return int(p.track), pkt
}

// before is the last begin up to a time, if there is one.
func (s *Segment) keyframeAt(at time.Duration) (b keyframe, ok bool) {
	for _, next := range s.keyframes {
		if next.pts > at {
			break
		}
		b, ok = next, true
	}
	return b, ok
}

// A frame is a picture or some sound on its way into packets.
type frame struct {
	*track
	due, pts time.Duration
	data     []byte
	isKey    bool
}

// frames takes those that a segment has.
type frameCollector struct {
	tracks  []*track
	current *track
	dts     int64         // when the next one is decoded
	maxPTS  time.Duration // when the last one is shown of all pictures so far
	frames  []frame
	size    int
}

// Track implements film.Taker.
func (c *frameCollector) Track(number int, at int64) {
	c.current, c.dts, c.maxPTS = c.tracks[number-1], at, 0
}

// Add implements film.Taker.
func (c *frameCollector) Add(data []byte, ticks, shift int, isKey bool) {
	if c.current != nil && len(data) > 0 {
		pts := c.current.Time(c.dts + int64(shift))
		c.maxPTS = max(c.maxPTS, pts)
		c.frames = append(c.frames, frame{c.current, c.maxPTS, pts, data, isKey})
		c.size += len(data)
	}
	c.dts += int64(ticks)
}

const (
	// maxOverhang is how long after the end of its segment a packet is sent at the latest. A corrupt timestamp would
	// otherwise stall a channel for years.
	maxOverhang = 10 * time.Minute
	// maxSegmentSize bounds the packets of a segment in bytes. They can be much larger than the samples, because
	// every keyframe gets the parameter sets.
	maxSegmentSize = 288 << 20
)

const errSegmentTooLarge = asset.FormatError("a segment is too large to send over RTP")

// Pack makes the packets of a segment, which is read from the film's file.
func (p *Program) Packetize(ctx context.Context, from asset.File, segment int) (*Segment, error) {
	f := frameCollector{tracks: p.tracks}
	if err := p.asset.Samples(ctx, from, segment, &f); err != nil {
		return nil, err
	}
	slices.SortStableFunc(f.frames, func(a, b frame) int { return cmp.Compare(a.due, b.due) }) // pictures first
	seg := segmentBuilder{Segment: &Segment{hasVideo: p.Session.Media[0].Type == "video"}, remaining: f.size}
	s := p.timeline.segment(segment)
	for i := range f.frames {
		f.frames[i].due = min(f.frames[i].due, s.Begins+s.Lasts+maxOverhang)
		if seg.add(&f.frames[i]); seg.size > maxSegmentSize {
			return nil, errSegmentTooLarge
		}
	}
	seg.usage = &segmentUsage{size: seg.MemorySize()}
	return seg.Segment, nil
}

// A packer makes a piece.
type segmentBuilder struct {
	*Segment
	last      *chunk
	size      int // bytes of the packets so far, with their index
	count     int // packets
	remaining int // bytes of frames that are yet to come
}

// add appends the packets of a frame.
func (b *segmentBuilder) add(f *frame) {
	if f.isKey && f.number == 0 {
		b.keyframes = append(b.keyframes, keyframe{b.count, f.pts})
	}
	to, last := b.chunkFor(len(f.data)), -1
	f.packetize(f.data, f.isKey, func(head, body []byte) {
		last = len(to.data)
		to.data = append(to.data, 0x80, byte(f.payloadType), 0, 0)
		to.data = binary.BigEndian.AppendUint32(to.data, ticks(f.pts, f.clockRate))
		to.data = append(append(append(to.data, 0, 0, 0, 0), head...), body...)
		to.packets = append(to.packets, packetRef{f.due, int32(len(to.data)), int32(f.number)})
		b.count++
		b.size += len(to.data) - last + 16
	})
	if f.setsMarker && last >= 0 {
		to.data[last+1] |= 0x80
	}
}

// room returns the part that has room for a frame.
func (b *segmentBuilder) chunkFor(size int) *chunk {
	packetizedSize := func(size int) int { return size + size/32 + 128 } // with headers and parameter sets
	if b.last == nil || len(b.last.data)+packetizedSize(size) > cap(b.last.data) {
		x := &chunk{data: make([]byte, 0, packetizedSize(max(size, min(b.remaining, chunkSize))))}
		if b.last == nil {
			b.first = x
		} else {
			b.last.next = x
		}
		b.last = x
	}
	b.remaining -= size
	return b.last
}
