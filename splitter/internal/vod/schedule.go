package vod

import (
	"context"
	"encoding/binary"
	"path"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod/playout"
)

// A playoutSource is a live source that plays a list of assets in a loop. Its position follows the wall clock.
type playoutSource struct {
	items   []*Presentation
	lead    atomic.Int64           // nanoseconds ahead of a loop started at the Unix epoch
	onDelay func(by time.Duration) // called when the schedule falls behind; may be nil

	sink       live.Sink
	current    *Presentation
	upcoming   *Presentation
	end        time.Time // of the current item
	prefetched time.Time // when the upcoming item was last prefetched
	start      time.Time // see playout.RTPAsset.StartTime
	seq        []uint16  // next RTP sequence number, by track
	pkt        []byte
}

func newSchedule(items []*Presentation, lead time.Duration) *playoutSource {
	s := &playoutSource{items: items, seq: make([]uint16, len(items[0].Session.Media))}
	s.lead.Store(int64(lead))
	return s
}

// position returns the item that plays at a given time, and the offset in it.
func (s *playoutSource) position(now time.Time) (item int, offset time.Duration) {
	var all time.Duration
	for _, presentation := range s.items {
		all += presentation.carousel.Loop
	}
	offset = (time.Duration(now.UnixNano() + s.lead.Load())) % all
	for offset >= s.items[item].carousel.Loop {
		offset -= s.items[item].carousel.Loop
		item++
	}
	return item, offset
}

// Features implements live.Source.
func (*playoutSource) Features() live.SourceFeatures { return live.SourceFeatures{} }

// Description implements live.Source.
func (s *playoutSource) Description() *sdp.Session { return s.items[0].Session }

// Close implements live.Source.
func (*playoutSource) Close() {}

// Run implements live.Source. It starts at the last keyframe before the current position.
func (s *playoutSource) Run(ctx context.Context, to live.Sink) error {
	now := time.Now()
	item, offset := s.position(now)
	pos, itemStart, err := s.seek(ctx, item, now.Add(-offset))
	if err != nil {
		return err
	}
	s.sink = to
	now = time.Now()
	for i := range s.seq {
		to.Report(i, rtp.NTP(now), playout.TimestampAt(now, s.clockRate(i)))
	}
	for {
		s.current, s.upcoming = s.items[item], s.items[(item+1)%len(s.items)]
		s.end = itemStart.Add(s.current.carousel.Loop)
		s.start = s.current.StartTime(itemStart, 0)
		to.Title(path.Base(s.current.Path))
		if _, err := s.current.Run(ctx, pos, s.start, s); err != nil {
			return err
		}
		item, itemStart, pos = (item+1)%len(s.items), s.end, playout.Position{}
		if s.upcoming.recording != nil {
			if pos, itemStart, err = s.seek(ctx, item, itemStart); err != nil {
				return err
			}
		}
	}
}

// seek returns the position at which to start playing an item that began at itemStart, and the updated start time. An
// RTSP origin sends a recording only in real time, so playback that starts late cannot catch up. seek delays the
// schedule instead.
func (s *playoutSource) seek(ctx context.Context, item int, itemStart time.Time) (playout.Position, time.Time, error) {
	const tolerance = 20 * time.Millisecond
	presentation := s.items[item]
	pos, at, err := presentation.Seek(ctx, time.Since(itemStart))
	if late := time.Since(itemStart) - at; presentation.recording != nil && err == nil && late > tolerance {
		itemStart = itemStart.Add(late)
		s.lead.Add(-int64(late))
		if s.onDelay != nil {
			s.onDelay(late)
		}
	}
	return pos, itemStart, err
}

// clockRate returns the RTP clock rate of a track.
func (s *playoutSource) clockRate(track int) int { return s.items[0].Session.Media[track].ClockRate }

// Packet implements playout.PacketSink.
func (s *playoutSource) Packet(track int, pkt []byte) {
	s.pkt = append(s.pkt[:0], pkt...)
	binary.BigEndian.PutUint16(s.pkt[2:], s.seq[track])
	binary.BigEndian.PutUint32(s.pkt[4:], rtp.Timestamp(pkt)+playout.TimestampAt(s.start, s.clockRate(track)))
	s.seq[track]++
	s.sink.Packet(track, s.pkt, time.Now())
}

// Flush implements playout.PacketSink.
func (s *playoutSource) Flush(context.Context) error {
	if now := time.Now(); s.end.Sub(now) < prefetchLead && now.Sub(s.prefetched) > time.Second {
		s.prefetched = now
		s.upcoming.prefetch()
	}
	return nil
}
