package vod

import (
	"context"
	"encoding/binary"
	"path"
	"sync/atomic"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod/playout"
)

// A programme shows films one after another, over and over, by the clock. It is a source of a flow.
type schedule struct {
	items   []*Presentation
	lead    atomic.Int64           // ns, of a programme that has begun in 1970
	onDelay func(by time.Duration) // is told when it goes back; may be nil

	sink       live.Sink
	current    *Presentation
	upcoming   *Presentation // what comes then
	end        time.Time     // what is shown now
	prefetched time.Time     // when the one behind was told last to prepare
	start      time.Time     // see reel.Began
	seq        []uint16      // sequence numbers, by track
	pkt        []byte
}

func newSchedule(items []*Presentation, ahead time.Duration) *schedule {
	p := &schedule{items: items, seq: make([]uint16, len(items[0].Session.Media))}
	p.lead.Store(int64(ahead))
	return p
}

// at is which film is on, and the place in it.
func (s *schedule) position(now time.Time) (item int, offset time.Duration) {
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

// Description implements sources.Source.
func (s *schedule) Description() *sdp.Session { return s.items[0].Session }

// Close implements sources.Source.
func (*schedule) Close() {}

// Run implements sources.Source. It begins with the last key frame, whose time has passed.
func (s *schedule) Run(ctx context.Context, to live.Sink) error {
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

// enter finds where to begin with a film that has begun at a time. An origin plays a recording no faster than it lasts, so what
// was due before would come too late for ever: the channel goes back to what is there.
func (s *schedule) seek(ctx context.Context, item int, itemStart time.Time) (playout.Position, time.Time, error) {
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

// rate is that of time stamps.
func (s *schedule) clockRate(track int) int { return s.items[0].Session.Media[track].ClockRate }

// Packet implements reel.Taker.
func (s *schedule) Packet(track int, pkt []byte) {
	s.pkt = append(s.pkt[:0], pkt...)
	binary.BigEndian.PutUint16(s.pkt[2:], s.seq[track])
	binary.BigEndian.PutUint32(s.pkt[4:], rtp.Timestamp(pkt)+playout.TimestampAt(s.start, s.clockRate(track)))
	s.seq[track]++
	s.sink.Packet(track, s.pkt, time.Now())
}

// Flush implements reel.Taker.
func (s *schedule) Flush(context.Context) error {
	if now := time.Now(); s.end.Sub(now) < prefetchLead && now.Sub(s.prefetched) > time.Second {
		s.prefetched = now
		s.upcoming.prefetch()
	}
	return nil
}
