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
	first    *part // nil: there are no packets
	begins   []begin
	pictures bool   // the first track has them
	share    *share // nil: it takes no room
}

// A part is some of a piece, which may have megabytes: whoever plays it holds what is yet to come, and no more.
type part struct {
	data    []byte // without numbers: each viewer has their own
	packets []packet
	next    *part // nil: it is the last one
}

// partSize is how many bytes of data a part has, or those of one picture that is larger.
const partSize = 64 << 10

// A packet is where one is in the data of its part, and when it may leave, in the time of the film. That is not before what it
// has is shown: players take a packet that comes too early for a sign that their clock is slow.
type packet struct {
	due   time.Duration
	end   int32
	track int32 // as the description counts
}

// A begin is a packet with which a player can begin, and when what it has is shown.
type begin struct {
	packet int
	shown  time.Duration
}

// Weight is in bytes of memory.
func (p *Segment) MemorySize() (n int64) {
	for x := p.first; x != nil; x = x.next {
		n += int64(cap(x.data) + 16*cap(x.packets))
	}
	return n
}

// A rest is what is yet to come of a piece. It is over when it has no part.
type rest struct {
	*part
	i        int // the next packet, in the part
	pictures bool
}

// behind is the rest behind so many packets.
func (p *Segment) behind(packets int) rest {
	r := rest{p.first, packets, p.pictures}
	r.settle()
	return r
}

// settle goes on to the part that has the next packet.
func (r *rest) settle() {
	for r.part != nil && r.i >= len(r.packets) {
		r.i -= len(r.packets)
		r.part = r.next
	}
}

func (r *rest) skip() {
	r.i++
	r.settle()
}

// due is when the next packet may leave.
func (r *rest) due() time.Duration { return r.packets[r.i].due }

// take returns the next packet, behind its track.
func (r *rest) take() (int, []byte) {
	from, p := int32(0), r.packets[r.i]
	if r.i > 0 {
		from = r.packets[r.i-1].end
	}
	pkt := r.data[from:p.end]
	r.skip()
	return int(p.track), pkt
}

// before is the last begin up to a time, if there is one.
func (p *Segment) before(at time.Duration) (b begin, ok bool) {
	for _, next := range p.begins {
		if next.shown > at {
			break
		}
		b, ok = next, true
	}
	return b, ok
}

// A frame is a picture or some sound on its way into packets.
type frame struct {
	*track
	due, shown time.Duration
	data       []byte
	key        bool
}

// frames takes those that a segment has.
type frames struct {
	tracks []*track
	of     *track
	at     int64         // when the next one is decoded
	newest time.Duration // when the last one is shown of all pictures so far
	all    []frame
	size   int
}

// Track implements film.Taker.
func (f *frames) Track(number int, at int64) { f.of, f.at, f.newest = f.tracks[number-1], at, 0 }

// Add implements film.Taker.
func (f *frames) Add(data []byte, ticks, shift int, key bool) {
	if f.of != nil && len(data) > 0 {
		shown := f.of.Time(f.at + int64(shift))
		f.newest = max(f.newest, shown)
		f.all = append(f.all, frame{f.of, f.newest, shown, data, key})
		f.size += len(data)
	}
	f.at += int64(ticks)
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
func (r *Program) Packetize(ctx context.Context, from asset.File, segment int) (*Segment, error) {
	f := frames{tracks: r.tracks}
	if err := r.film.Samples(ctx, from, segment, &f); err != nil {
		return nil, err
	}
	slices.SortStableFunc(f.all, func(a, b frame) int { return cmp.Compare(a.due, b.due) }) // pictures first
	p := packer{Segment: &Segment{pictures: r.Session.Media[0].Type == "video"}, left: f.size}
	s := r.parts.part(segment)
	for i := range f.all {
		f.all[i].due = min(f.all[i].due, s.Begins+s.Lasts+maxOverhang)
		if p.add(&f.all[i]); p.size > maxSegmentSize {
			return nil, errSegmentTooLarge
		}
	}
	p.share = &share{weight: p.MemorySize()}
	return p.Segment, nil
}

// A packer makes a piece.
type packer struct {
	*Segment
	last  *part
	size  int // bytes of the packets so far, with their index
	count int // packets
	left  int // bytes of frames that are yet to come
}

// add appends the packets of a frame.
func (p *packer) add(f *frame) {
	if f.key && f.number == 0 {
		p.begins = append(p.begins, begin{p.count, f.shown})
	}
	to, last := p.room(len(f.data)), -1
	f.cut(f.data, f.key, func(head, body []byte) {
		last = len(to.data)
		to.data = append(to.data, 0x80, byte(f.typ), 0, 0)
		to.data = binary.BigEndian.AppendUint32(to.data, ticks(f.shown, f.rate))
		to.data = append(append(append(to.data, 0, 0, 0, 0), head...), body...)
		to.packets = append(to.packets, packet{f.due, int32(len(to.data)), int32(f.number)})
		p.count++
		p.size += len(to.data) - last + 16
	})
	if f.marks && last >= 0 {
		to.data[last+1] |= 0x80
	}
}

// room returns the part that has room for a frame.
func (p *packer) room(size int) *part {
	packed := func(size int) int { return size + size/32 + 128 } // with headers and parameter sets
	if p.last == nil || len(p.last.data)+packed(size) > cap(p.last.data) {
		x := &part{data: make([]byte, 0, packed(max(size, min(p.left, partSize))))}
		if p.last == nil {
			p.first = x
		} else {
			p.last.next = x
		}
		p.last = x
	}
	p.left -= size
	return p.last
}
