package flow

import (
	"sync/atomic"
	"time"

	"weir/splitter/internal/media/backlog"
)

// Limits of the GOP cache. If a GOP exceeds one, new viewers wait for the next keyframe.
const (
	maxGOPBytes   = 8 << 20
	maxGOPPackets = 16 << 10 // packets
	maxGOPAge     = 10 * time.Second
)

// A packetRing is a flow's packet log, a linked list of slabs. It serves as both the GOP cache and the send queue of
// every viewer, each of which is only a cursor into it. One writer appends and publishes; readers take no lock and copy
// nothing.
type packetRing struct {
	tail      *packetSlab // the slab being written; writer only
	published *packetSlab // the slab where the last publication ended; writer only
	burst     int         // bytes appended since the last publication
	meanBurst int         // moving average of the burst size, in bytes
	peakBurst int         // decaying maximum of the usual burst size, in bytes

	trimmer  backlog.Trimmer[packetSlab]
	recycler slabRecycler

	gop     ringCursor // start of the last keyframe's access unit; writer only
	gopTime time.Time
	// A publication uses these copies, since the slabs of gop and history have long left the CPU's cache.
	gopOffset, gopCount int64
	historySize         int64              // bytes before gop
	historyTTL          time.Duration      // from gopTime
	isCrowded           bool               // the budget was at the last keyframe
	hasMoved            bool               // the cache may start or end in another slab than at the last recycling
	history             []keyframePosition // earlier keyframes that are kept; writer only

	head         atomic.Pointer[ringCursor] // end of the published packets
	key          atomic.Pointer[ringCursor] // where a new viewer starts; nil if no GOP is cached
	historyStart atomic.Pointer[ringCursor] // where a history reader starts; nil if there is none
	peekedUntil  atomic.Int64               // see keepsBurstsWhole

	hasKeyframes   atomic.Bool // keyframes can be detected, and do arrive
	isHistoryShort atomic.Bool // the history has been cut to save memory, and has not grown back
	omitsHistory   atomic.Bool // see Flow.OmitHistory
	audioOnly      bool

	budget       *gopCacheBudget // may be nil; writer only, like the next three fields
	reserved     int64           // bytes reserved in budget
	idle         idleShare       // counted in budget
	hasReceivers func() bool     // nil counts as true
}

func newRing() *packetRing {
	s := newSlab(minSlab, minSlab/64)
	r := &packetRing{tail: s, published: s}
	r.head.Store(&ringCursor{s, 0})
	return r
}

// writePosition returns the position of the next packet to be appended.
func (r *packetRing) writePosition() ringCursor { return ringCursor{r.tail, r.tail.n} }

// append reserves space for a packet of size bytes on a channel. The caller fills it before publish.
func (r *packetRing) append(channel uint8, size int) []byte {
	t := r.tail
	if !t.fits(size) {
		r.addSlab(headerLen + size)
		t = r.tail
	}
	r.burst += headerLen + size
	return t.append(channel, size)
}

// setShift stores, for the last appended packet, the value that packagers add to its RTP timestamp to remove the
// source's jumps and drift.
func (r *packetRing) setShift(shift uint32) { r.tail.index[r.tail.n-1].shift = shift }

// slabBursts is about how many bursts a slab holds. Larger slabs waste memory at both ends of the ring, and smaller
// ones between them.
const slabBursts = 8

// addSlab starts a new slab of at least need bytes. Its index has room for packets of half the size of those in the
// previous slab. With smaller ones, it runs out of entries before it is full.
func (r *packetRing) addSlab(need int) {
	const page = 8 << 10 // Go allocates large objects in such units
	last := r.tail
	packetSize := max(last.used/max(last.n, 1)/2, 16)
	size := min(max(slabBursts*r.meanBurst, 2*r.burst, need, minSlab), maxSlab)
	unit, makeSlab := page, newSlab
	if r.recycler.isActive() {
		unit, makeSlab = pooledSlab, reuseSlab
	}
	if !r.keepsBurstsWhole() {
		size = need
	}
	size = (size + unit - 1) / unit * unit
	r.link(makeSlab(size, min(size/packetSize+32, slabPkts)))
}

// notePeek records that a reader sends the bytes of a slab as they are.
func (r *packetRing) notePeek(s *packetSlab) {
	if until := s.base + maxLagBytes; until > r.peekedUntil.Load() {
		r.peekedUntil.Store(until)
	}
}

// keepsBurstsWhole reports whether a reader may gain from contiguous bursts. Small and full slabs save memory.
func (r *packetRing) keepsBurstsWhole() bool {
	return !r.recycler.isActive() || r.tail.base < r.peekedUntil.Load()
}

// link makes s the slab being written.
func (r *packetRing) link(s *packetSlab) {
	last := r.tail
	s.base, s.first = last.base+int64(last.used), last.first+int64(last.n)
	last.pendingNext, r.tail, r.hasMoved = s, s, true
}

// clear drops the cache and the last slab of a ring that has no readers and no unpublished packets.
func (r *packetRing) clear() {
	r.dropCache()
	r.link(&packetSlab{})
	r.published = r.tail
	r.head.Store(new(r.writePosition()))
}

// markKeyframe records that a keyframe's access unit starts at c.
func (r *packetRing) markKeyframe(c ringCursor, now time.Time) {
	r.markStart(c, now)
	r.hasKeyframes.Store(true)
}

// markStart makes c the start point for new viewers, whether or not it is a keyframe.
func (r *packetRing) markStart(c ringCursor, now time.Time) {
	if r.omitsHistory.Load() {
		r.dropHistory()
		r.budget.setIdle(r, idleShare{})
	} else {
		r.archiveGOP(now)
	}
	r.gop, r.gopTime, r.gopOffset, r.gopCount, r.hasMoved = c, now, c.offset(), c.count(), true
}

// OmitHistory sets whether a flow with video keeps only its current GOP, from its next keyframe on.
func (f *Flow) OmitHistory(omit bool) { f.ring.omitsHistory.Store(omit) }

// dropCache drops the GOP cache and the history. There is no start point until the next keyframe.
func (r *packetRing) dropCache() {
	r.gop = ringCursor{}
	r.key.Store(nil)
	r.dropHistory()
	r.budget.reserve(r, 0)
	r.budget.setIdle(r, idleShare{})
}

// publish makes all appended packets visible to readers.
func (r *packetRing) publish(now time.Time) {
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
	r.trimmer.Add(r.published, r.published.base, r.relink)
	r.endBurst()
}

// relink makes the newest slab follow an old one that only idle cursors hold. To their readers it is packet loss.
func (r *packetRing) relink(old *packetSlab) {
	old.pendingNext = r.published
	old.next.Store(r.published)
}

// endBurst prepares for the next burst. A contiguous burst takes one write per viewer, so it leaves the end of a slab
// unused rather than split a burst. It does not expect one of three times the mean, such as a keyframe.
func (r *packetRing) endBurst() {
	r.meanBurst += (r.burst - r.meanBurst) / 16
	r.peakBurst = r.peakBurst * 7 / 8
	if r.burst <= 3*r.meanBurst {
		r.peakBurst = max(r.peakBurst, r.burst)
	}
	r.burst = 0
	if room := len(r.tail.buf) - r.tail.used; r.tail.n > 0 && room < r.peakBurst && r.keepsBurstsWhole() {
		r.addSlab(0)
	}
}

func (r *packetRing) updateGOPCache(head ringCursor, now time.Time) {
	if r.gop.s == nil {
		return
	}
	age := now.Sub(r.gopTime)
	if r.hasMoved || age > r.historyTTL {
		r.historySize = r.updateHistory(head, now)
	}
	size := head.offset() - r.gopOffset
	isTooLong := size > maxGOPBytes || head.count()-r.gopCount > maxGOPPackets || age > maxGOPAge
	if isTooLong || !r.budget.reserve(r, size+r.historySize) {
		r.dropCache()
		return
	}
	if r.hasMoved {
		r.key.Store(new(r.gop))
	}
}

// walk calls visit for each packet after c, published or not, until it returns false. Only the writer may call it.
func (r *packetRing) walk(c ringCursor, visit func(channel uint8, pkt []byte) (more bool)) {
	for s, i := c.s, c.i; s != nil; s, i = s.pendingNext, 0 {
		for ; i < s.n; i++ {
			if pkt, channel := s.packet(i); !visit(channel, pkt) {
				return
			}
		}
	}
}

// start returns where a new viewer starts: at the cached keyframe. If there is none, the viewer must wait for the next.
// In a stream without detectable keyframes, it starts at the last PAT of an MPEG-TS, or else at the live edge.
func (r *packetRing) start() (at ringCursor, waiting bool) {
	if k := r.key.Load(); k != nil {
		return *k, false
	}
	if r.hasKeyframes.Load() {
		return ringCursor{}, true
	}
	return *r.head.Load(), false
}
