package rtspcache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/rtspclient"
	"weir/splitter/internal/vod/playout"
)

// A pull is one session at the origin, which plays from one place on.
type pull struct {
	t     *Recording
	goal  int           // the piece that it was opened for
	place time.Duration // that is asked for
	cut   cutter        // for the goroutine that reads packets
	stop  context.CancelCauseFunc
	quiet *time.Timer // ends it when nothing comes

	// Guarded by Room.mu.
	answered    bool
	first, next int // pieces: with which it has begun, and that comes next
	over        bool
	err         error // why it has brought nothing
}

const (
	silence = 10 * time.Second // an origin that sends nothing for so long is left
	closing = 4                // pieces before the end: an origin that sends nothing more there has come to it, whether it says so or not
	sighs   = 2 * time.Second  // so long it may take for them
	astray  = 30 * time.Second // key frames are closer together: an origin that begins so far from where it was asked to cannot seek
)

// open makes a session for a piece, which Room.begin starts. The lock is held.
func (t *Recording) open(goal int, place time.Duration) *pull {
	p := &pull{t: t, goal: goal, place: place, first: goal, next: goal}
	if t.fixed {
		p.place, p.first, p.next = 0, 0, 0
	}
	t.pulls = append(t.pulls, p)
	return p
}

var errJoined = errors.New("what follows is in memory, or nobody comes for it")

// run plays until what follows is in memory, nobody comes behind, or the origin ends it.
func (p *pull) run(ctx context.Context) {
	ctx, p.stop = context.WithCancelCause(ctx)
	defer p.stop(nil)
	p.quiet = time.AfterFunc(silence, func() { p.stop(errSilent) })
	defer p.quiet.Stop()
	err := p.play(ctx)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errBye) {
		err = cause
	}
	p.end(err)
}

func (p *pull) play(ctx context.Context) (err error) {
	defer proxy.Recover(p.t.log, proxy.ScopeVOD, func(e error) { err = e })
	view, err := p.t.describe(ctx, p.packet)
	if err != nil {
		return err
	}
	defer view.Teardown()
	if err := view.SetUp(ctx, "tcp"); err != nil {
		return refusal(fmt.Errorf("set up: %w", err))
	}
	if err := view.Play(ctx, fmt.Sprintf("npt=%.3f-", p.place.Seconds())); err != nil {
		return refusal(fmt.Errorf("play from %v: %w", p.place, err))
	}
	if err := p.begin(view); err != nil {
		return err
	}
	err = view.Run(ctx)
	if errors.Is(err, rtspclient.ErrBye) || p.closes() {
		p.cut.finish()
		return errBye
	}
	if err == nil {
		return nil
	}
	return refusal(err)
}

// closes reports whether a session that is wanted has come to the end of the recording.
func (p *pull) closes() bool {
	p.t.room.mu.Lock()
	defer p.t.room.mu.Unlock()
	return !p.over && p.next > p.first && p.next >= p.t.length-closing
}

// begin reads where the origin has begun.
func (p *pull) begin(view *rtspclient.Client) error {
	from := p.place
	if said := view.PlayResponse().Header.Get("Range"); said != "" {
		if span, err := rtsp.ParseNPTRange(said); err == nil {
			from = span.From
		}
	}
	if (from - p.place).Abs() > astray {
		return errFixed
	}
	p.answer(min(pieceAt(from), len(p.t.cells)-1))
	p.cut.begin(p, from, view.Tracks())
	return nil
}

func (p *pull) answer(first int) {
	t := p.t
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	t.checked, t.seeks = time.Now(), t.seeks || p.place > 0
	p.answered, p.first, p.next = true, first, first
	for n := p.goal; n < first; n++ { // the origin has nothing to begin with before
		if t.cells[n] == nil {
			t.put(n, &cell{Segment: playout.NewSegment(nil, false), by: p, used: time.Now()})
		}
	}
	for v := range t.viewers { // who goes there begins where the origin does
		if v.waits && v.at == p.goal {
			v.at = min(v.at, first)
		}
	}
	t.changed()
}

// packet takes one of a track, as the viewer counts.
func (p *pull) packet(track int, pkt []byte) {
	defer proxy.Recover(p.t.log, proxy.ScopeVOD, p.stop)
	p.cut.take(track, pkt)
}

// bring takes the next piece, and what is before and behind it. It ends the session if that was the last one that is needed.
func (p *pull) bring(all, last, later []playout.TimedPacket, part bool) {
	p.quiet.Reset(silence)
	t := p.t
	var c *cell
	if all, lacks := p.lacks(all, last, later, part); lacks {
		c = &cell{Segment: playout.NewSegment(all, t.Session.Media[0].Type == "video"), by: p, part: part, used: time.Now()}
	}
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	if p.over {
		return
	}
	if p.next < t.length {
		if c != nil {
			t.put(p.next, c)
		}
		p.next++
	}
	if now := time.Now(); now.Sub(t.swept) > time.Second {
		t.sweep(now)
	}
	switch {
	case p.next >= t.length, p.next > p.goal && (p.joins() || !p.awaited()), p.next <= p.goal && !p.wanted():
		p.over = true
		p.stop(errJoined)
	case p.next >= t.length-closing:
		p.quiet.Reset(sighs)
	}
	t.changed()
}

// lacks reports whether the next piece is not in memory yet, and what it has.
func (p *pull) lacks(all, last, later []playout.TimedPacket, part bool) ([]playout.TimedPacket, bool) {
	p.t.room.mu.Lock()
	defer p.t.room.mu.Unlock()
	if p.over || p.next >= p.t.length {
		return nil, false
	}
	if was := p.t.cells[p.next]; was != nil && (part || !was.part) {
		return nil, false
	}
	return p.fit(all, last, later), true
}

// joins reports whether what follows is in memory, or another session brings it.
func (p *pull) joins() bool {
	t, n := p.t, p.next
	for n < min(p.next+lookAhead, t.length) && t.cells[n] != nil && !t.cells[n].part {
		n++
	}
	switch n {
	case p.next: // two sessions that have come to the same place: the older one goes on
		i := slices.IndexFunc(t.pulls, func(o *pull) bool { return o == p || !o.over && o.answered && o.next == n })
		return t.pulls[i] != p
	case min(p.next+lookAhead, t.length):
		return true
	}
	return slices.ContainsFunc(t.pulls, func(o *pull) bool { return o != p && !o.over && o.next == n })
}

// wanted reports whether a viewer is still there for whom a session is on its way to its goal. An origin that cannot seek takes
// long for that.
func (p *pull) wanted() bool {
	from := min(p.first, p.goal-lookAhead)
	return slices.ContainsFunc(p.t.places(), func(at int) bool { return at >= from && at <= p.goal+nearby })
}

// awaited reports whether a viewer comes behind who finds everything up to here.
func (p *pull) awaited() bool {
	places := p.t.places()
	i, there := slices.BinarySearch(places, p.next)
	if there {
		return true
	}
	if i == 0 {
		return false
	}
	for n := places[i-1]; n < p.next; n++ {
		if p.t.cells[n] == nil {
			return false
		}
	}
	return true
}

// end notes how a session has ended.
func (p *pull) end(err error) {
	t := p.t
	t.log.Debug("session for a recording has ended", zap.Duration("from", p.place), zap.Duration("to", time.Duration(p.next)*playout.RecordingSegmentDuration), zap.Error(err))
	t.room.mu.Lock()
	defer t.room.mu.Unlock()
	p.over = true
	t.pulls = slices.DeleteFunc(t.pulls, func(o *pull) bool { return o == p })
	switch further := p.next > p.goal; {
	case errors.Is(err, errJoined):
	case errors.Is(err, errFixed) && p.place > 0 && (t.seeks || p.goal >= t.length-closing): // there is nothing any more
		t.length = min(t.length, max(1, p.goal))
	case errors.Is(err, errBye) && (!further || p.next >= t.length-1): // else it may have been the server that has ended
		t.length = min(t.length, max(1, p.next, p.goal))
	case errors.Is(err, errBye):
	case errors.Is(err, errFixed) && p.place > 0:
		t.fixed = true
	default:
		t.failure, t.failed = err, time.Now()
	}
	if p.next == p.first {
		if p.err = err; err == nil || errors.Is(err, errBye) {
			p.err = errEmpty
		}
	}
	t.changed()
}
