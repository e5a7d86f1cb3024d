package load

import (
	"context"
	"errors"
	"net/url"
	"time"

	"weir/proxy"
)

// hlsAhead is how far a player fetches ahead of what it plays.
const maxBufferAhead = 30 * time.Second

// An hlsPlayer loads a stream as RFC 8216 §6.3 asks of players, of several variants
// the one with most bits a second, and at the end begins anew. It decodes nothing
// and plays by the clock: what is there too late stops it until it is there. Sound
// that has a playlist of its own it loads beside the pictures. It fetches no keys. Where
// there are parts, it plays them as they come.
type hlsPlayer struct {
	*httpClient
	list    *url.URL // of segments
	init    resource // fetched last
	started bool     // next is known
	next    uint64   // number of the segment to fetch
	end     uint64   // that behind the last one in the list before
}

// play returns nil when ctx is done.
func (p *hlsPlayer) play(ctx context.Context, first response) error {
	list, audio, err := p.selectVariant(ctx, first)
	if err != nil {
		return err
	}
	p.markMilestone(milestoneResponse)
	if audio != nil {
		defer p.playAudio(ctx, audio)()
	}
	return p.follow(ctx, list)
}

// follow plays a list of segments, and what comes behind them, until ctx is done.
func (p *hlsPlayer) follow(ctx context.Context, list *mediaPlaylist) error {
	for requested := p.start; ; requested = time.Now() {
		if list.part > 0 {
			var err error
			if list, err = p.playParts(ctx, list); err != nil {
				return err
			}
		}
		changed, err := p.fetch(ctx, list)
		if err != nil {
			return err
		}
		again := requested.Add(list.reloadInterval(changed))
		if list.ended {
			again = p.finish()
		}
		if !proxy.Sleep(ctx, time.Until(again)) {
			return nil
		}
		if list, err = p.reload(ctx, resource{url: p.list}); err != nil {
			return err
		}
	}
}

// choose returns the list of segments that the first playlist is or leads to, and where the sound is, if that is elsewhere.
func (p *hlsPlayer) selectVariant(ctx context.Context, first response) (list *mediaPlaylist, audio *url.URL, err error) {
	list, variant, err := readHLS(first)
	if err != nil {
		return nil, nil, p.countError(err)
	}
	if p.list = p.url; variant == nil {
		return list, nil, nil
	}
	p.list = variant.video
	list, err = p.reload(ctx, resource{url: p.list})
	return list, variant.audio, err
}

// reload gets the list of segments, and tries again where that fails.
func (p *hlsPlayer) reload(ctx context.Context, w resource) (*mediaPlaylist, error) {
	w.playlist, w.kind = true, "playlist"
	var t retryCounter
	for {
		g, err := p.get(ctx, w)
		if err == nil {
			var list *mediaPlaylist
			if list, _, err = readHLS(g); err == nil && list != nil {
				return list, nil
			}
			if err == nil {
				err = errors.New("a multivariant playlist lists another")
			}
			err = p.countError(err)
		}
		if err := t.after(ctx, err); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// failed counts what is wrong with an answer.
func (p *hlsPlayer) countError(err error) error {
	p.update(func(stats *clientStats) { stats.errors = stats.errors.with(errorReason(err, p.url), 1) })
	return err
}

// fetch gets the segments that are new, not too far ahead. changed says whether
// there were any in the list.
func (p *hlsPlayer) fetch(ctx context.Context, list *mediaPlaylist) (changed bool, err error) {
	if !p.started {
		p.started, p.next = true, list.start()
	}
	if p.next < list.first {
		p.update(func(stats *clientStats) { stats.missed += list.first - p.next })
		p.next = list.first
	}
	end := list.first + uint64(len(list.segments))
	changed, p.end = end != p.end, end
	for ; p.next < end; p.next++ {
		s := &list.segments[p.next-list.first]
		if s.gap {
			continue
		}
		if !p.waitForBufferSpace(ctx) {
			return changed, nil
		}
		if err := p.segment(ctx, s); err != nil {
			return changed, err
		}
		p.bufferSegment(s.duration)
	}
	return changed, nil
}

// room waits until more is to be fetched; false if ctx ended first.
func (p *hlsPlayer) waitForBufferSpace(ctx context.Context) bool {
	p.mu.Lock()
	due := p.due
	p.mu.Unlock()
	return due.IsZero() || proxy.Sleep(ctx, time.Until(due)-maxBufferAhead)
}

// segment gets a segment, and before it, where it has changed, what it is
// initialised with.
func (p *hlsPlayer) segment(ctx context.Context, s *hlsSegment) error {
	if s.init.url != nil && !s.init.equal(&p.init) {
		if err := p.getWithRetry(ctx, s.init); err != nil {
			return err
		}
		p.init = s.init
	}
	if err := p.getWithRetry(ctx, s.resource); err != nil {
		return err
	}
	p.markMilestone(milestonePlayable)
	return nil
}

// insist tries again where it fails.
func (p *hlsPlayer) getWithRetry(ctx context.Context, w resource) error {
	var t retryCounter
	for {
		_, err := p.get(ctx, w)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if err := t.after(ctx, err); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// arrived plays a segment, once those before it are over.
func (p *hlsPlayer) bufferSegment(length time.Duration) {
	p.update(func(stats *clientStats) {
		stats.segments++
		p.schedule(stats, length)
	})
}

// plays has what has come played when it is its turn; mu is held.
func (p *hlsPlayer) schedule(stats *clientStats, length time.Duration) {
	now := time.Now()
	if p.due.IsZero() { // nothing was played before
		p.due = now
	}
	if late := now.Sub(p.due); late > 0 {
		stats.stalls++
		stats.stallTime += late
		p.due = now
	}
	p.due = p.due.Add(length)
}

// finish returns when all is played, and lets the player begin anew then.
func (p *hlsPlayer) finish() (over time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	over, p.due = p.due, time.Time{}
	p.started, p.init = false, resource{}
	return over
}
