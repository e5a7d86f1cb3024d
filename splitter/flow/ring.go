package flow

import (
	"sync/atomic"
	"time"
)

// Bounds of what a new viewer is given at once. A group of pictures beyond them
// is too dear to start with: new viewers wait for the next key frame.
const (
	maxGOPBytes   = 8 << 20
	maxGOPPackets = 16 << 10 // packets
	maxGOPAge     = 10 * time.Second
)

// A ring is at once a flow's queue, its store of the last group of pictures, and
// the queue of every viewer: who reads is a cursor. One writer appends and
// publishes; readers take no lock and copy nothing.
type ring struct {
	tail      *slab // the writer's
	published *slab // where the last publication ended; the writer's
	burst     int   // bytes appended since the last publication
	peakBurst int   // bytes of the largest recent burst

	gop     cursor // where the last key frame's access unit begins; the writer's
	gopTime time.Time
	history []historyMark // key frames before it that are kept; the writer's

	head         atomic.Pointer[cursor] // end of what is published
	key          atomic.Pointer[cursor] // where a new viewer starts; nil for nowhere
	historyStart atomic.Pointer[cursor] // where somebody starts who wants more of the past; nil: there is no more

	hasKeyframes atomic.Bool // key frames are known, and come
	audioOnly    bool        // there are no pictures

	budget       *budget     // nil: none; the writer's, like the two below
	reserved     int64       // bytes of it
	hasReceivers func() bool // there are viewers; nil: yes
}

func newRing() *ring {
	s := newSlab(minSlab, 0)
	r := &ring{tail: s, published: s}
	r.head.Store(&cursor{s, 0})
	return r
}

// here is where the next packet will stand.
func (r *ring) writePosition() cursor { return cursor{r.tail, r.tail.n} }

// append makes room for a packet of size bytes on a channel and returns it, to be
// filled before publish.
func (r *ring) append(channel uint8, size int) []byte {
	t := r.tail
	if !t.fits(size) {
		r.addSlab(headerLen + size)
		t = r.tail
	}
	r.burst += headerLen + size
	return t.append(channel, size)
}

// roll begins a new slab with room for a packet.
func (r *ring) addSlab(need int) {
	size := min(2*len(r.tail.buf), maxSlab)
	for size < need || size < 2*r.peakBurst && size < maxSlab {
		size *= 2
	}
	s := newSlab(size, r.tail.base+int64(r.tail.used))
	s.first = r.tail.first + int64(r.tail.n)
	r.tail.pendingNext = s
	r.tail = s
}

// mark says that the access unit of a key frame begins at c.
func (r *ring) markKeyframe(c cursor, now time.Time) {
	r.markStart(c, now)
	r.hasKeyframes.Store(true)
}

// begin says that new viewers do best to start at c, though no key frame is known.
func (r *ring) markStart(c cursor, now time.Time) {
	r.archiveGOP(now)
	r.gop, r.gopTime = c, now
}

// forget drops the start for new viewers until the next key frame.
func (r *ring) dropCache() {
	r.gop = cursor{}
	r.key.Store(nil)
	r.dropHistory()
	r.budget.reserve(r, 0)
}

// publish shows readers all that was appended.
func (r *ring) publish(now time.Time) {
	if r.burst == 0 {
		return
	}
	for s := r.published; s != r.tail; s = s.pendingNext {
		s.ready.Store(int32(s.n))
		s.next.Store(s.pendingNext)
	}
	r.published = r.tail
	r.tail.ready.Store(int32(r.tail.n))
	before, head := *r.head.Load(), r.writePosition()
	r.head.Store(&head)
	if r.audioOnly {
		r.updateAudioHistory(before, head, now)
	} else {
		r.updateGOPCache(head, now)
	}
	// A burst in one piece is one write for each viewer: rather leave the end of
	// a slab empty than cut a burst in two.
	r.peakBurst = max(r.burst, r.peakBurst*7/8)
	r.burst = 0
	if room := len(r.tail.buf) - r.tail.used; r.tail.n > 0 && room < r.peakBurst {
		r.addSlab(0)
	}
}

func (r *ring) updateGOPCache(head cursor, now time.Time) {
	if r.gop.s == nil {
		return
	}
	size := head.offset() - r.gop.offset()
	more := r.updateHistory(head)
	if size > maxGOPBytes || head.count()-r.gop.count() > maxGOPPackets || now.Sub(r.gopTime) > maxGOPAge || !r.budget.reserve(r, size+more) {
		r.dropCache()
		return
	}
	if old := r.key.Load(); old == nil || *old != r.gop {
		g := r.gop
		r.key.Store(&g)
	}
}

// walk visits the packets behind c, published or not, while visit wants more. It is
// the writer's.
func (r *ring) walk(c cursor, visit func(channel uint8, pkt []byte) (more bool)) {
	for s, i := c.s, c.i; s != nil; s, i = s.pendingNext, 0 {
		for ; i < s.n; i++ {
			if !visit(s.chans[i], s.buf[s.start(i)+headerLen:s.ends[i]]) {
				return
			}
		}
	}
}

// start is where a new viewer begins: at the last key frame. Without one at hand
// they wait for the next, and are nowhere; where key frames are not known (or do not
// come) they begin at the last tables of a transport stream, else at the head.
func (r *ring) start() (at cursor, waiting bool) {
	if k := r.key.Load(); k != nil {
		return *k, false
	}
	if r.hasKeyframes.Load() {
		return cursor{}, true
	}
	return *r.head.Load(), false
}
