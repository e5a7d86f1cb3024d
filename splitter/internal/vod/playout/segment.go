package playout

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/vod/asset/index"
)

// A Segment holds the RTP packets of one media segment in sending order. It is immutable.
type Segment struct {
	first     *packetChunk // nil if there are no packets
	keyframes []keyframeIndexEntry
	hasVideo  bool             // track 0 is video
	usage     *segmentRefCount // nil if it does not count against a MemoryBudget
}

// A packetChunk is part of a Segment. Chunks are linked forward only, so a viewer keeps just the unsent ones in memory.
type packetChunk struct {
	data    []byte // packets without sequence number and SSRC
	packets []packetRef
	next    *packetChunk
}

// chunkSize is the size of a chunk in bytes, unless a single frame is larger.
const chunkSize = 64 << 10

// A packetRef locates a packet in its chunk, and gives its send time on the asset's timeline. That time is never before
// the PTS, because players take an early packet as a sign that their clock is slow.
type packetRef struct {
	due   time.Duration
	end   int32
	track int32 // index in the SDP
}

// A keyframeIndexEntry is the index of a packet at which a player can start, with its PTS.
type keyframeIndexEntry struct {
	packet int
	pts    time.Duration
}

// MemorySize returns the memory that the segment uses, in bytes.
func (s *Segment) MemorySize() (n int64) {
	for x := s.first; x != nil; x = x.next {
		n += int64(cap(x.data) + 16*cap(x.packets))
	}
	return n
}

// A packetCursor points to the next unsent packet of a segment. Its chunk is nil at the end.
type packetCursor struct {
	*packetChunk
	i        int // index in packetChunk.packets
	hasVideo bool
}

// cursorAt returns a cursor that has skipped the given number of packets.
func (s *Segment) cursorAt(packets int) packetCursor {
	r := packetCursor{s.first, packets, s.hasVideo}
	r.normalize()
	return r
}

// normalize advances to the chunk that contains the next packet.
func (c *packetCursor) normalize() {
	for c.packetChunk != nil && c.i >= len(c.packets) {
		c.i -= len(c.packets)
		c.packetChunk = c.next
	}
}

func (c *packetCursor) skip() {
	c.i++
	c.normalize()
}

// due returns the send time of the next packet.
func (c *packetCursor) due() time.Duration { return c.packets[c.i].due }

// pop returns the next packet with its track, and advances.
func (c *packetCursor) pop() (int, []byte) {
	from, p := int32(0), c.packets[c.i]
	if c.i > 0 {
		from = c.packets[c.i-1].end
	}
	pkt := c.data[from:p.end]
	c.skip()
	return int(p.track), pkt
}

// keyframeAt returns the last keyframe with a PTS at or before a time, if there is one.
func (s *Segment) keyframeAt(at time.Duration) (b keyframeIndexEntry, ok bool) {
	for _, next := range s.keyframes {
		if next.pts > at {
			break
		}
		b, ok = next, true
	}
	return b, ok
}

// A pendingFrame is a video or audio sample that is waiting to be packetized.
type pendingFrame struct {
	*track
	due, pts time.Duration
	data     []byte
	isKey    bool
}

// frameCollector is an index.SampleSink that collects the frames of a segment.
type frameCollector struct {
	tracks  []*track
	current *track
	dts     int64         // of the next sample, in ticks
	maxPTS  time.Duration // of the current track so far
	frames  []pendingFrame
	size    int
}

// StartTrack implements index.SampleSink.
func (c *frameCollector) StartTrack(number int, at int64) {
	c.current, c.dts, c.maxPTS = c.tracks[number-1], at, 0
}

// Add implements index.SampleSink.
func (c *frameCollector) Add(data []byte, ticks, shift int, isKey bool) {
	if c.current != nil && len(data) > 0 {
		pts := rtp.Duration(c.dts+int64(shift), c.current.timescale)
		c.maxPTS = max(c.maxPTS, pts)
		c.frames = append(c.frames, pendingFrame{c.current, c.maxPTS, pts, data, isKey})
		c.size += len(data)
	}
	c.dts += int64(ticks)
}

const (
	// maxOverhang limits how far a packet's send time may lie beyond the end of its segment. A corrupt timestamp would
	// otherwise stall a channel for years.
	maxOverhang = 10 * time.Minute
	// maxSegmentSize bounds the packets of a segment in bytes. They can be much larger than the samples, because
	// every keyframe gets the parameter sets.
	maxSegmentSize = 288 << 20
)

const errSegmentTooLarge = index.FormatError("a segment is too large to send over RTP")

// Packetize reads a segment from the asset's file and converts it to RTP packets.
func (p *RTPAsset) Packetize(ctx context.Context, from index.File, segment int) (*Segment, error) {
	f := frameCollector{tracks: p.tracks}
	if err := p.asset.Samples(ctx, from, segment, &f); err != nil {
		return nil, err
	}
	// stable, so video stays first
	slices.SortStableFunc(f.frames, func(a, b pendingFrame) int { return cmp.Compare(a.due, b.due) })
	seg := segmentBuilder{
		Segment: &Segment{hasVideo: p.Session.Media[0].Type == "video"}, packetizer: newPacketizer(), remaining: f.size,
	}
	s := p.segment(segment)
	for i := range f.frames {
		f.frames[i].due = min(f.frames[i].due, s.Begins+s.Lasts+maxOverhang)
		seg.add(&f.frames[i])
		if seg.size > maxSegmentSize {
			return nil, errSegmentTooLarge
		}
	}
	seg.usage = &segmentRefCount{size: seg.MemorySize()}
	return seg.Segment, nil
}

// A segmentBuilder appends packetized frames to a Segment.
type segmentBuilder struct {
	*Segment
	packetizer *frames.Packetizer
	last       *packetChunk
	size       int // bytes of the packets so far, with their index
	count      int // packets so far
	remaining  int // bytes of frames still to be added
}

// add appends the packets of a frame.
func (b *segmentBuilder) add(f *pendingFrame) {
	if f.isKey && f.number == 0 {
		b.keyframes = append(b.keyframes, keyframeIndexEntry{b.count, f.pts})
	}
	to, last := b.chunkFor(len(f.data)), -1
	f.packetize(b.packetizer, f.data, f.isKey, func(pkt []byte) {
		last = len(to.data)
		to.data = append(to.data, 0x80, byte(f.payloadType), 0, 0)
		to.data = binary.BigEndian.AppendUint32(to.data, uint32(rtp.Ticks(f.pts, f.rtp.ClockRate)))
		to.data = append(append(to.data, 0, 0, 0, 0), pkt[rtp.HeaderLen:]...)
		to.packets = append(to.packets, packetRef{f.due, int32(len(to.data)), int32(f.number)})
		b.count++
		b.size += len(to.data) - last + 16
	})
	if f.setsMarker && last >= 0 {
		to.data[last+1] |= 0x80
	}
}

// chunkFor returns a chunk with room for a frame of the given size.
func (b *segmentBuilder) chunkFor(size int) *packetChunk {
	packetizedSize := func(size int) int { return size + size/32 + 128 } // allows for headers and parameter sets
	if b.last == nil || len(b.last.data)+packetizedSize(size) > cap(b.last.data) {
		x := &packetChunk{data: make([]byte, 0, packetizedSize(max(size, min(b.remaining, chunkSize))))}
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
