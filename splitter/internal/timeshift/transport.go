package timeshift

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/timeline"
)

const (
	// A transport segment is one GOP within these limits.
	minTransportSegment, maxTransportSegment = 400 * time.Millisecond, 2500 * time.Millisecond
	maxTransportSegmentSize                  = 8 << 20
	// The segments that wait for the disk are bounded in number and in bytes. Further ones become a gap.
	maxTransportQueue, maxTransportQueueSize = 64, 32 << 20
	// transportReadInterval is how often the recorder reads the flow.
	transportReadInterval = 200 * time.Millisecond
	// maxTransportPause is the longest step of a feed's timestamps that is no gap.
	maxTransportPause = 2 * time.Second
	// transportYieldDelay is how long the old process of an upgrade goes on, until the new one has the stream too.
	transportYieldDelay = 3 * time.Second
)

// RecordTransport keeps the TransportRendition of the MPEG-TS feeds that this edge claims, until ctx is done.
func (a *Archive) RecordTransport(ctx context.Context, feeds *live.Registry) {
	if a == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var running sync.Map
	for a.closing.Err() == nil && proxy.Sleep(ctx, transportReadInterval) {
		for _, f := range feeds.Streams() {
			if _, isRunning := running.Load(f); !isRunning && f.IsUpFromOrigin() && a.hasTransport(f) {
				running.Store(f, true)
				wg.Go(func() {
					defer proxy.Recover(f.Log, proxy.ScopePackager, nil) // and do not try this feed again
					a.recordTransport(ctx, f)
					running.Delete(f)
				})
			}
		}
	}
	proxy.Sleep(ctx, transportYieldDelay)
	cancel()
	wg.Wait()
}

// hasTransport reports whether this edge is to record an open feed as it arrives.
func (a *Archive) hasTransport(f *live.Feed) bool {
	if !f.IsTS() || f.State() == live.Ended || f.Peer() != "" {
		return false
	}
	_, isElsewhere := f.PreferredHolder()
	return !isElsewhere && f.Query == "" && a.Keeps(f.Path) > 0
}

// recordTransport follows a feed from the start of its history, which covers a change of the recording edge. It never
// waits for the disk, since its position in the flow holds all later packets in memory.
func (a *Archive) recordTransport(ctx context.Context, f *live.Feed) {
	queue, room := make(chan *transportSegment, maxTransportQueue), semaphore.NewWeighted(maxTransportQueueSize)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(queue)
	wg.Go(func() {
		defer proxy.Recover(f.Log, proxy.ScopePackager, nil)
		proxy.Wait(ctx, a.locked) // only then is all that the old process of an upgrade has recorded in the past
		r := a.Record(f.Path)
		defer r.Close()
		for s := range queue {
			r.Write(ctx, &s.Input) //nolint:errcheck // fails only once the process stops recording
			room.Release(int64(len(s.ts)))
		}
	})
	c := transportCutter{emit: func(s *transportSegment) {
		if len(queue) < cap(queue) && room.TryAcquire(int64(len(s.ts))) {
			queue <- s
		}
	}}
	reader := f.Flow.NewHistoryReader()
	reader.Borrow()
	defer reader.Stop()
	track := slices.IndexFunc(f.SDP.Media, func(m sdp.Media) bool { return rtp.CodecOf(m.Encoding) == rtp.MP2T })
	for {
		isWanted, hasStopped := a.hasTransport(f), hasStopped(f)
		reader.CatchUp()
		for pkt, of := reader.Packet(); pkt != nil; pkt, of = reader.Packet() {
			if of == track {
				c.write(pkt)
			}
		}
		if hasStopped {
			c.finish()
		}
		c.flush(f.Flow.Arrivals().Any)
		if !isWanted || !proxy.Sleep(ctx, transportReadInterval) {
			return
		}
	}
}

// hasStopped reports whether a feed has ended, or has been without a source for long enough to make a gap.
func hasStopped(f *live.Feed) bool {
	return f.State() == live.Ended || f.State() == live.Away && time.Since(f.Since()) > maxTransportPause
}

// A transportSegment is an Input with its packets.
type transportSegment struct {
	Input
	ts []byte
}

// A transportCutter cuts a transport stream into segments that start with the PAT, the PMT and a keyframe.
type transportCutter struct {
	emit func(*transportSegment)

	tables   mpegts.TableTracker
	timeline frames.TimestampUnwrapper
	at       time.Duration // the send time of the last packet
	clock    timeline.Mapper

	ts       []byte // the open segment
	start    time.Duration
	isKey    bool
	hasKeys  bool // the stream marks keyframes
	isNeeded bool // it has had something that other renditions lack

	sequence, discontinuity int64
	complete                []*transportSegment // not dated yet
}

// write takes an RTP packet.
func (c *transportCutter) write(pkt []byte) {
	ticks, _ := c.timeline.Advance(rtp.Timestamp(pkt), tsrtp.ClockRate, 0)
	at := rtp.Duration(ticks, tsrtp.ClockRate)
	if c.discontinuity == 0 || at-c.at > maxTransportPause {
		c.finish()
		c.start = at
		c.discontinuity++
	}
	c.at = max(at, c.start)
	for ts := rtp.Payload(pkt); len(ts) >= tsrtp.PacketSize; ts = ts[tsrtp.PacketSize:] {
		p, d := ts[:tsrtp.PacketSize], c.at-c.start
		switch isKey := rtp.MP2T.IsKey(p); {
		case isKey && !c.hasKeys:
			c.start = c.at // drops what precedes it
			c.cut(true)
		case isKey && (d >= minTransportSegment || !c.isKey):
			c.cut(true)
		case d >= maxTransportSegment, len(c.ts) >= maxTransportSegmentSize:
			c.cut(false)
		}
		c.tables.Observe(p)
		c.ts = append(c.ts, p...)
	}
}

// cut completes the open segment, and begins the next. In a stream without keyframes, such as a radio channel,
// playback can start at any.
func (c *transportCutter) cut(isKey bool) {
	c.isNeeded = c.isNeeded || c.tables.HasExtras()
	if c.isNeeded && (c.at > c.start || c.hasKeys) {
		c.sequence++
		c.complete = append(c.complete, newTransportSegment(slices.Clone(c.ts), Input{
			Sequence: c.sequence, Discontinuity: c.discontinuity, Start: c.start,
			Duration: max(c.at-c.start, time.Millisecond), IsKey: c.isKey || !c.hasKeys,
		}))
	}
	c.ts = c.tables.AppendTables(c.ts[:0])
	c.start, c.isKey, c.hasKeys = c.at, isKey, c.hasKeys || isKey
}

// finish completes the last segment before a gap.
func (c *transportCutter) finish() {
	if c.hasKeys {
		c.at += 40 * time.Millisecond // for its last frame; a segment without a duration would count as a repeat
	}
	c.cut(false)
	c.hasKeys = false
}

// flush emits the complete segments, given when the last packet has arrived.
func (c *transportCutter) flush(now time.Time) {
	if c.ts != nil {
		c.clock.Observe(c.at, now)
	}
	for _, s := range c.complete {
		dates := c.clock.Span(s.Start, s.Duration)
		s.Zero, s.Duration, s.Discontinuity = dates.Zero, s.Duration+dates.Stretch, s.Discontinuity+dates.Gaps
		c.emit(s)
	}
	c.complete = nil
}

func newTransportSegment(ts []byte, in Input) *transportSegment {
	track := Track{Track: media.Track{Kind: media.Video, Codec: media.MPEGTS, ClockRate: tsrtp.ClockRate}, Key: "ts"}
	in.Rendition, in.Format = TransportRendition, Format{TargetDuration: maxTransportSegment, Tracks: []Track{track}}
	s := &transportSegment{in, ts}
	s.Pack = func(offset time.Duration) Packed {
		span := manifest.Span{Start: track.Ticks(offset + s.Start), Duration: track.Ticks(s.Duration)}
		return Packed{Spans: []manifest.Span{span}, Content: [][][]byte{{ts}}}
	}
	return s
}
