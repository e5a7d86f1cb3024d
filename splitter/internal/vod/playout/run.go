package playout

import (
	"context"
	"errors"
	"math"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
)

// A PacketSink receives RTP packets at their send time.
type PacketSink interface {
	// Packet receives a packet, which it must not modify. The packet has no sequence number or SSRC, and its timestamp
	// is on the asset's timeline. track is the index in the SDP.
	Packet(track int, pkt []byte)
	// Flush is called when no more packets are due, or after MaxBurst packets. It may block; packets that become due
	// meanwhile follow at once.
	Flush(ctx context.Context) error
}

// MaxBurst is the maximum number of packets between two calls of Flush.
const MaxBurst = 64

const (
	// maxAudioDelay is how long audio waits to be sent with the next video frame. The cost of sending is per write.
	maxAudioDelay = 50 * time.Millisecond
	// tick is the interval to which packet send times are rounded up, for all assets and viewers.
	tick = 5 * time.Millisecond
	// minPrefetchLead and maxPrefetchLead bound how long before the end of a segment the next one is requested. Later
	// is better: a viewer holds the segment from then on, and many seek away before they need it.
	minPrefetchLead = time.Second
	maxPrefetchLead = 4 * time.Second
)

// StartTime returns the start argument to pass to Run, so that playback is at the given offset at time now.
func (p *RTPAsset) StartTime(now time.Time, offset time.Duration) time.Time {
	return now.Add(-offset - p.firstPTS())
}

// Offset is the inverse of StartTime: it returns the playback offset at time now.
func (p *RTPAsset) Offset(start, now time.Time) time.Duration {
	return min(max(0, now.Sub(start)-p.firstPTS()), p.Lasts)
}

// Run plays the asset from a position until its end or an error, and returns the position reached. Packets that are
// already overdue are sent at once.
func (p *RTPAsset) Run(ctx context.Context, at Position, start time.Time, to PacketSink) (Position, error) {
	ctx, cancel := context.WithCancel(ctx)
	next := p.startPrefetch(ctx, at.segment, start)
	defer func() { cancel(); <-next.done }()
	var usage *segmentRefCount
	defer func() { p.Room.release(usage) }()
	for {
		<-next.done
		switch {
		case errors.Is(next.err, ErrEnd): // the recording is shorter than declared
			return at, nil
		case next.err != nil:
			return at, next.err
		}
		cur, s := next.segment.cursorAt(at.packet), p.segment(at.segment)
		p.Room.release(usage)
		usage = next.segment.usage
		p.Room.acquire(usage)
		next.segment = nil // lets the sent chunks be collected
		end := s.Begins + s.Lasts
		n, err := cur.play(ctx, end-p.prefetchLead(), start, to)
		if at.packet += n; err != nil {
			return at, err
		}
		last := at.segment+1 == p.segmentCount()
		if !last {
			next = p.startPrefetch(ctx, at.segment+1, start)
		}
		n, err = cur.play(ctx, math.MaxInt64, start, to)
		if at.packet += n; err != nil {
			return at, err
		}
		if last {
			proxy.Sleep(ctx, end-time.Since(start))
			return at, ctx.Err()
		}
		at = Position{at.segment + 1, 0}
	}
}

// prefetchLead returns how long before the end of a segment the next one is requested.
func (p *RTPAsset) prefetchLead() time.Duration {
	return min(minPrefetchLead+2*time.Duration(p.loadTime.Load()), maxPrefetchLead)
}

// play sends each packet at its send time, and stops at the first one that is not due before the given time. It returns
// the number of packets sent.
func (c *packetCursor) play(
	ctx context.Context, before time.Duration, start time.Time, to PacketSink,
) (sent int, err error) {
	for c.packetChunk != nil && c.due() < before {
		if !proxy.Sleep(ctx, time.Until(roundUpToTick(start.Add(c.nextSendTime())))) {
			return sent, ctx.Err()
		}
		now := time.Since(start)
		for n := 0; n < MaxBurst && c.packetChunk != nil && c.due() <= now; n++ {
			to.Packet(c.pop())
			sent++
		}
		if err := to.Flush(ctx); err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// roundUpToTick rounds a send time up to a multiple of tick. The goroutines of all viewers then wake at the same
// moments, which costs far less CPU than waking each separately.
func roundUpToTick(due time.Time) time.Time {
	if early := due.Sub(due.Truncate(tick)); early > 0 {
		return due.Add(tick - early)
	}
	return due
}

// nextSendTime returns the time of the next write. Audio waits for the next video frame, but at most maxAudioDelay.
func (c packetCursor) nextSendTime() time.Duration {
	deadline := c.due() + maxAudioDelay
	for ; c.packetChunk != nil; c.skip() {
		if due := c.due(); due >= deadline || c.hasVideo && c.packets[c.i].track == 0 {
			return min(due, deadline)
		}
	}
	return deadline
}

// A segmentPrefetch is a segment that is being loaded in the background.
type segmentPrefetch struct {
	done    chan struct{}
	segment *Segment
	err     error
}

func (p *RTPAsset) startPrefetch(ctx context.Context, segment int, start time.Time) *segmentPrefetch {
	next := &segmentPrefetch{done: make(chan struct{})}
	go p.runPrefetch(ctx, segment, start, next)
	return next
}

func (p *RTPAsset) runPrefetch(ctx context.Context, segment int, start time.Time, next *segmentPrefetch) {
	defer close(next.done)
	defer proxy.Recover(p.Log, proxy.ScopeVOD, func(err error) { next.err = err })
	if p.canStall {
		deadline, cancel := context.WithDeadline(ctx, start.Add(p.segment(segment).Begins+maxLateness))
		defer cancel()
		ctx = deadline
	}
	next.segment, next.err = p.loadSegment(ctx, segment)
}

// TimestampAt returns the RTP timestamp of a wall-clock time. It is the same for every asset and every viewer.
func TimestampAt(at time.Time, rate int) uint32 {
	return uint32(rtp.Ticks(time.Duration(at.UnixNano()), rate))
}

// TimeOfTimestamp is the inverse of TimestampAt. It returns the matching time closest to near.
func TimeOfTimestamp(ts uint32, rate int, near time.Time) time.Time {
	off := int64(int32(ts - TimestampAt(near, rate)))
	return near.Add(time.Duration(off * int64(time.Second) / int64(rate)))
}
