package flow

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media/backlog"
)

// startCursor returns the ring's start point, or the live edge if a viewer would have to wait.
func startCursor(r *packetRing) ringCursor {
	at, waiting := r.start()
	if waiting {
		return *r.head.Load()
	}
	return at
}

// A modelRing is a ring together with a trivial model of it: one byte slice with all interleaved packets.
type modelRing struct {
	*packetRing
	rng            *rand.Rand
	noise          []byte // random bytes for packet contents
	stream         []byte
	ends           []int // end offset of each packet in stream
	publishedBytes int
}

func newModelRing(seed uint64) *modelRing {
	r := &modelRing{packetRing: newRing(), rng: rand.New(rand.NewPCG(seed, 0)), noise: make([]byte, 65535+1009)}
	for i := range r.noise {
		r.noise[i] = byte(r.rng.Uint32())
	}
	return r
}

// put appends a packet to both the ring and the model.
func (r *modelRing) put(channel uint8, size int) {
	at := len(r.stream)
	r.stream = append(r.stream, '$', channel, byte(size>>8), byte(size))
	r.stream = append(r.stream, r.noise[at%1009:at%1009+size]...)
	r.ends = append(r.ends, len(r.stream))
	copy(r.packetRing.append(channel, size), r.stream[at+headerLen:])
}

func (r *modelRing) publishAll(now time.Time) {
	r.publish(now)
	r.publishedBytes = len(r.stream)
}

// burst appends up to 30 packets of random sizes, including the extremes.
func (r *modelRing) burst() {
	for range 1 + r.rng.IntN(30) {
		size := r.rng.IntN(1460)
		switch r.rng.IntN(150) {
		case 0:
			size = 65535
		case 1, 2:
			size = 0
		case 3, 4:
			size = 1
		}
		r.put(uint8(r.rng.IntN(8)), size)
	}
}

// A modelCursor reads a ring and compares the result with the model.
type modelCursor struct {
	ringCursor
	pos int // byte offset in the model
	n   int // packet index in the model
}

// byRun reads all published packets in contiguous runs of up to limit bytes.
func (c *modelCursor) byRun(t *testing.T, r *modelRing, limit int) {
	for {
		b, after := c.contiguous(limit)
		if len(b) == 0 {
			break
		}
		if end := c.pos + len(b); end > r.publishedBytes || !bytes.Equal(b, r.stream[c.pos:end]) {
			t.Fatalf("run at %d: %d bytes are not what was published (%d)", c.pos, len(b), r.publishedBytes)
		}
		first := c.n
		for c.pos += len(b); c.n < len(r.ends) && r.ends[c.n] <= c.pos; c.n++ {
		}
		if r.ends[c.n-1] != c.pos {
			t.Fatalf("run(%d) ends at %d, inside a packet", limit, c.pos)
		}
		if len(b) > limit && c.n-first > 1 {
			t.Fatalf("run(%d) gave %d packets of %d bytes", limit, c.n-first, len(b))
		}
		if after.i < int(after.s.ready.Load()) && len(b)+r.ends[c.n]-c.pos <= limit {
			t.Fatalf("run(%d) gave %d bytes, the next packet of %d has room", limit, len(b), r.ends[c.n]-c.pos)
		}
		c.ringCursor = after
	}
	c.atEnd(t, r)
}

// byPacket reads all published packets one by one.
func (c *modelCursor) byPacket(t *testing.T, r *modelRing) {
	for {
		pkt, ch, after := c.packet()
		if pkt == nil {
			break
		}
		if end := r.ends[c.n]; end > r.publishedBytes || r.stream[c.pos+1] != ch ||
			!bytes.Equal(pkt, r.stream[c.pos+headerLen:end]) {
			t.Fatalf("packet %d at %d, channel %d, is not what was published", c.n, c.pos, ch)
		}
		c.pos = r.ends[c.n]
		c.ringCursor, c.n = after, c.n+1
	}
	c.atEnd(t, r)
}

func (c *modelCursor) atEnd(t *testing.T, r *modelRing) {
	if c.pos != r.publishedBytes || c.offset() != int64(c.pos) || r.head.Load().offset() != int64(r.publishedBytes) {
		t.Fatalf("read up to %d (offset %d) of %d published (offset %d)", c.pos, c.offset(), r.publishedBytes,
			r.head.Load().offset())
	}
}

// Every reader sees exactly the published packets, for any packet and burst sizes and across slab boundaries.
func TestRingIsAListOfPackets(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		r := newModelRing(seed)
		start := *r.head.Load()
		cursors := []*modelCursor{{ringCursor: start}, {ringCursor: start}, {ringCursor: start}}
		limits := []int{1, 100, 1500, 9000, 1 << 20}
		for range 60 {
			r.burst()
			if r.rng.IntN(3) > 0 {
				r.publishAll(time.Time{})
			}
			r.publish(time.Time{}) // either empty, or publishing late
			r.publishedBytes = len(r.stream)
			for i, c := range cursors {
				switch k := r.rng.IntN(3); {
				case k == 0 || i == 2: // the last cursor reads only at the end
				case k == 1:
					c.byRun(t, r, limits[r.rng.IntN(len(limits))])
				default:
					c.byPacket(t, r)
				}
			}
			r.burst()
			for _, c := range cursors[:2] { // the new burst must be invisible
				c.byRun(t, r, 1000)
			}
		}
		cursors[2].byRun(t, r, 4000)
	}
}

// walk also visits unpublished packets, and stops when the callback returns false.
func TestWalk(t *testing.T) {
	r := newModelRing(1)
	from := r.writePosition()
	for range 40 {
		r.burst()
		r.publishAll(time.Time{})
	}
	r.burst()
	var got []byte
	r.walk(from, func(ch uint8, pkt []byte) bool {
		got = append(got, '$', ch, byte(len(pkt)>>8), byte(len(pkt)))
		got = append(got, pkt...)
		return true
	})
	if !bytes.Equal(got, r.stream) {
		t.Errorf("walked over %d bytes, want the %d that were appended", len(got), len(r.stream))
	}
	n := 0
	r.walk(from, func(uint8, []byte) bool { n++; return n < 3 })
	if n != 3 {
		t.Errorf("walked over %d packets, want the 3 that were wanted", n)
	}
}

// Concurrent readers see exactly what the writer wrote. This exercises the race detector and the ordering of ready and
// next.
func TestRingWithManyReaders(t *testing.T) {
	t.Parallel()
	r := newModelRing(3)
	start := *r.head.Load()
	plan := newModelRing(3) // generates the same packets in advance
	for range 200 {
		plan.burst()
	}
	var wg sync.WaitGroup
	for reader := range 4 {
		wg.Go(func() { readAndCompare(t, start, plan.stream, reader%2 == 0) })
	}
	for range 200 {
		r.burst()
		r.publish(time.Time{})
	}
	wg.Wait()
}

// readAndCompare reads from c until it has seen all of want.
func readAndCompare(t *testing.T, c ringCursor, want []byte, byRun bool) {
	for len(want) > 0 {
		b, after := c.contiguous(5000)
		if !byRun {
			var pkt []byte
			if pkt, _, after = c.packet(); pkt != nil {
				b, want = pkt, want[headerLen:]
			} else {
				b = nil
			}
		}
		if !bytes.HasPrefix(want, b) {
			t.Errorf("%d bytes before the end: not what was written", len(want))
			return
		}
		c, want = after, want[len(b):]
		if len(b) == 0 {
			runtime.Gosched()
		}
	}
}

// A reader at the end of a slab misses no packet of a burst that continues into the next slab.
func TestReadersAtSlabBoundaries(t *testing.T) {
	t.Parallel()
	const size, perBurst = 50000, 6
	const bursts = backlog.MaxRetained / (perBurst * (headerLen + size)) // or the ring may drop a late reader's packets
	r := newRing()
	start := *r.head.Load()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			c := start
			for n := 0; n < bursts*perBurst; {
				pkt, _, after := c.packet()
				if pkt != nil && pkt[0] != byte(n%251) {
					t.Errorf("packet %d is missing", n)
					return
				}
				if c = after; pkt != nil {
					n++
				} else {
					runtime.Gosched()
				}
			}
		})
	}
	for n := range bursts * perBurst {
		r.append(0, size)[0] = byte(n % 251)
		if n%perBurst == perBurst-1 {
			r.publish(time.Time{})
		}
	}
	wg.Wait()
}

func TestFind(t *testing.T) {
	r := newModelRing(5)
	for range 12 {
		r.put(0, r.rng.IntN(300))
	}
	r.publishAll(time.Time{})
	for off := range r.publishedBytes + 10 {
		want := 0
		for _, e := range r.ends {
			if e <= off {
				want++
			}
		}
		if got := r.tail.find(off); got != want {
			t.Fatalf("find(%d) = %d, want %d of ends %v", off, got, want, r.ends)
		}
	}
}

func TestStartIsLastKeyframe(t *testing.T) {
	now := time.Now()
	r := newModelRing(7)
	f := func(what string, want ringCursor) {
		t.Helper()
		if got := startCursor(r.packetRing); got.offset() != want.offset() {
			t.Errorf("%s: a viewer starts at %d, want %d of %d", what, got.offset(), want.offset(), r.publishedBytes)
		}
	}
	put := func() (at ringCursor) {
		at = r.writePosition()
		r.put(0, 1000)
		return at
	}
	put()
	r.publishAll(now)
	f("no keyframe yet", *r.head.Load())

	first := put()
	r.markKeyframe(first, now)
	f("keyframe not published", *r.head.Load())
	r.publishAll(now)
	f("keyframe", first)
	put()
	r.publishAll(now.Add(maxGOPAge))
	f("keyframe at the maximum age", first)

	second := put()
	r.markKeyframe(second, now.Add(maxGOPAge))
	f("next keyframe not published", first)
	r.publishAll(now.Add(maxGOPAge))
	f("next keyframe", second)
	put()
	r.publishAll(now.Add(2*maxGOPAge + 1))
	f("too old", *r.head.Load())

	third := put()
	r.markKeyframe(third, now)
	r.publishAll(now)
	f("keyframe again", third)
	r.dropCache()
	f("forgotten", *r.head.Load())
	put()
	r.publishAll(now)
	f("forgotten for good", *r.head.Load())
}

// A GOP larger than maxGOPBytes is not cached.
func TestGOPCacheIsBoundedInBytes(t *testing.T) {
	now := time.Now()
	r := newRing()
	at := r.writePosition()
	r.markKeyframe(at, now)
	for range maxGOPBytes / (1000 + headerLen) {
		r.append(0, 1000)
		r.publish(now)
	}
	if startCursor(r) != at {
		t.Errorf("a GOP of just %d bytes: starts at %d", maxGOPBytes, startCursor(r).offset())
	}
	r.append(0, 1000)
	r.publish(now)
	if got, want := startCursor(r).offset(), r.writePosition().offset(); got != want {
		t.Errorf("a GOP over %d bytes: starts at %d, want the head, %d", maxGOPBytes, got, want)
	}
}

// Bursts are rarely split across slabs, because a split costs every viewer an extra write.
func TestBurstsAreContiguous(t *testing.T) {
	t.Parallel()
	f := func(packets, size int, swing int) {
		t.Helper()
		r := newModelRing(uint64(packets))
		c := startCursor(r.packetRing)
		cut := 0
		const warm, bursts = 40, 250
		for n := range warm + bursts {
			for range packets + r.rng.IntN(swing+1) {
				r.packetRing.append(0, size)
			}
			r.publish(time.Time{})
			_, c = c.contiguous(1 << 20)
			for more := 0; ; more++ {
				b, after := c.contiguous(1 << 20)
				if c = after; len(b) == 0 {
					if n >= warm {
						cut += more
					}
					break
				}
			}
		}
		if limit := bursts * swing / 500; cut > limit {
			t.Errorf("%d to %d packets of %d bytes: %d of %d bursts cut in two, want at most %d", packets,
				packets+swing, size, cut, bursts, limit)
		}
	}
	f(16, 1316, 0)
	f(16, 1316, 4)
	f(2, 200, 0)
	f(50, 1316, 0)
	f(50, 1316, 6)
	f(90, 1316, 0) // over 64 KiB
	f(4, 100, 3)   // an audio stream
}

// The garbage collector frees the slabs that lie before every cursor.
func TestSlabsAreCollected(t *testing.T) {
	r := newRing()
	behind := startCursor(r)
	var slabs slabCount
	for range 4000 {
		r.append(0, 4000)
		r.publish(time.Now())
		slabs.observe(r)
	}
	made := slabs.live.Load()
	runtime.GC()
	if n := slabs.live.Load(); n != made || n < 60 {
		t.Errorf("%d of %d slabs live behind a cursor, want all, of 16 MB", n, made)
	}
	runtime.KeepAlive(behind.s)
	proxytest.WaitFor(t, "all slabs but the newest collected", func() bool {
		runtime.GC()
		return slabs.live.Load() <= 2
	})
	runtime.KeepAlive(r)
}

// A slabCount counts a ring's slabs that have not been collected.
type slabCount struct {
	live *atomic.Int64
	last int64 // base of the newest counted slab
}

// observe counts the ring's tail slab if it is new. Call it at least once per slab.
func (c *slabCount) observe(r *packetRing) {
	if c.live == nil {
		c.live = &atomic.Int64{}
	}
	if r.tail.base != c.last || c.live.Load() == 0 {
		c.last = r.tail.base
		c.live.Add(1)
		runtime.AddCleanup(r.tail, func(n *atomic.Int64) { n.Add(-1) }, c.live)
	}
}
