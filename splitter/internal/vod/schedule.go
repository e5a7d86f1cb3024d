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
type programme struct {
	shows []*Presentation
	ahead atomic.Int64           // ns, of a programme that has begun in 1970
	later func(by time.Duration) // is told when it goes back; may be nil

	to     live.Sink
	now    *Presentation
	behind *Presentation // what comes then
	ends   time.Time     // what is shown now
	told   time.Time     // when the one behind was told last to prepare
	began  time.Time     // see reel.Began
	next   []uint16      // sequence numbers, by track
	pkt    []byte
}

func newProgramme(shows []*Presentation, ahead time.Duration) *programme {
	p := &programme{shows: shows, next: make([]uint16, len(shows[0].Session.Media))}
	p.ahead.Store(int64(ahead))
	return p
}

// at is which film is on, and the place in it.
func (p *programme) at(now time.Time) (film int, place time.Duration) {
	var all time.Duration
	for _, s := range p.shows {
		all += s.channels.Loop
	}
	place = (time.Duration(now.UnixNano() + p.ahead.Load())) % all
	for place >= p.shows[film].channels.Loop {
		place -= p.shows[film].channels.Loop
		film++
	}
	return film, place
}

// Description implements sources.Source.
func (p *programme) Description() *sdp.Session { return p.shows[0].Session }

// Close implements sources.Source.
func (*programme) Close() {}

// Run implements sources.Source. It begins with the last key frame, whose time has passed.
func (p *programme) Run(ctx context.Context, to live.Sink) error {
	now := time.Now()
	film, place := p.at(now)
	spot, begins, err := p.enter(ctx, film, now.Add(-place))
	if err != nil {
		return err
	}
	p.to = to
	now = time.Now()
	for i := range p.next {
		to.Report(i, rtp.NTP(now), playout.TimestampAt(now, p.rate(i)))
	}
	for {
		p.now, p.behind = p.shows[film], p.shows[(film+1)%len(p.shows)]
		p.ends = begins.Add(p.now.channels.Loop)
		p.began = p.now.StartTime(begins, 0)
		to.Title(path.Base(p.now.Path))
		if _, err := p.now.Run(ctx, spot, p.began, p); err != nil {
			return err
		}
		film, begins, spot = (film+1)%len(p.shows), p.ends, playout.Position{}
		if p.behind.tape != nil {
			if spot, begins, err = p.enter(ctx, film, begins); err != nil {
				return err
			}
		}
	}
}

// enter finds where to begin with a film that has begun at a time. An origin plays a recording no faster than it lasts, so what
// was due before would come too late for ever: the channel goes back to what is there.
func (p *programme) enter(ctx context.Context, film int, begins time.Time) (playout.Position, time.Time, error) {
	const punctual = 20 * time.Millisecond
	s := p.shows[film]
	spot, at, err := s.Seek(ctx, time.Since(begins))
	if late := time.Since(begins) - at; s.tape != nil && err == nil && late > punctual {
		begins = begins.Add(late)
		p.ahead.Add(-int64(late))
		if p.later != nil {
			p.later(late)
		}
	}
	return spot, begins, err
}

// rate is that of time stamps.
func (p *programme) rate(track int) int { return p.shows[0].Session.Media[track].ClockRate }

// Packet implements reel.Taker.
func (p *programme) Packet(track int, pkt []byte) {
	p.pkt = append(p.pkt[:0], pkt...)
	binary.BigEndian.PutUint16(p.pkt[2:], p.next[track])
	binary.BigEndian.PutUint32(p.pkt[4:], rtp.Timestamp(pkt)+playout.TimestampAt(p.began, p.rate(track)))
	p.next[track]++
	p.to.Packet(track, p.pkt, time.Now())
}

// Flush implements reel.Taker.
func (p *programme) Flush(context.Context) error {
	if now := time.Now(); p.ends.Sub(now) < prepareFor && now.Sub(p.told) > time.Second {
		p.told = now
		p.behind.prepare()
	}
	return nil
}
