package load

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"time"

	"weir/proxy"
)

// maxBufferAhead is how much media a player buffers.
const maxBufferAhead = 30 * time.Second

// An hlsPlayer loads an HLS stream as RFC 8216 §6.3 requires of players. It picks the variant with the highest bit
// rate, also loads a separate audio rendition, and loads parts if the stream has them. It decodes nothing and fetches
// no keys. Playback is simulated by the clock: a late segment counts as a stall. A VOD playlist restarts at its end.
type hlsPlayer struct {
	*httpClient
	list    *url.URL    // the media playlist
	init    fetchTarget // the init segment fetched last
	started bool        // next is valid
	next    uint64      // media sequence number to fetch next
	end     uint64      // media sequence number after the previous playlist's last segment
}

// play plays an HLS stream, starting from first, the response to the initial playlist request. It returns nil when ctx
// is done.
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

// follow plays a media playlist and reloads it until ctx is done.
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
		if list, err = p.reload(ctx, fetchTarget{url: p.list}); err != nil {
			return err
		}
	}
}

// selectVariant returns the media playlist to play. That is the playlist in the response first or, if that is a
// multivariant playlist, its variant with the highest bit rate. It also returns the URL of a separate audio rendition,
// if any.
func (p *hlsPlayer) selectVariant(
	ctx context.Context, first response,
) (list *mediaPlaylist, audio *url.URL, err error) {
	list, variant, err := readHLS(p.parser, first)
	if err != nil {
		return nil, nil, p.countError(err)
	}
	if p.list = p.url; variant == nil {
		return list, nil, nil
	}
	p.list = variant.video
	list, err = p.reload(ctx, fetchTarget{url: p.list})
	return list, variant.audio, err
}

// reload fetches the media playlist, with retries.
func (p *hlsPlayer) reload(ctx context.Context, w fetchTarget) (list *mediaPlaylist, err error) {
	w.playlist, w.kind = true, "playlist"
	err = retry(ctx, func() error {
		g, err := p.get(ctx, w)
		if err != nil {
			return err
		}
		list, _, err = readHLS(p.parser, g)
		if err == nil && list == nil {
			err = errors.New("a multivariant playlist lists another")
		}
		if err != nil {
			return p.countError(err)
		}
		return nil
	})
	return list, err
}

// countError records an invalid response, and returns err.
func (p *hlsPlayer) countError(err error) error {
	p.update(func(stats *clientStats) { stats.errors = stats.errors.with(errorReason(err, p.url), 1) })
	return err
}

// fetch loads the playlist's new segments, up to maxBufferAhead. changed reports whether the playlist has grown.
func (p *hlsPlayer) fetch(ctx context.Context, list *mediaPlaylist) (changed bool, err error) {
	if !p.started {
		p.started, p.next = true, list.start()
	}
	if p.next < list.first {
		p.update(func(stats *clientStats) { stats.missed += list.first - p.next })
		p.next = list.first
	}
	end := list.end()
	changed, p.end = end != p.end, end
	for ; p.next < end; p.next++ {
		s, err := list.segment(p.next)
		if err != nil {
			return changed, p.countError(err)
		}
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

// waitForBufferSpace blocks until the buffer is below maxBufferAhead. It returns false if ctx is done first.
func (p *hlsPlayer) waitForBufferSpace(ctx context.Context) bool {
	p.mu.Lock()
	due := p.due
	p.mu.Unlock()
	return due.IsZero() || proxy.Sleep(ctx, time.Until(due)-maxBufferAhead)
}

// segment fetches s, preceded by its init segment if that has changed.
func (p *hlsPlayer) segment(ctx context.Context, s *hlsSegment) error {
	if s.init.url != nil && !s.init.equal(&p.init) {
		if err := p.getWithRetry(ctx, s.init); err != nil {
			return err
		}
		p.init = s.init
	}
	if err := p.getWithRetry(ctx, s.fetchTarget); err != nil {
		return err
	}
	p.markMilestone(milestonePlayable)
	return nil
}

// bufferSegment counts a fetched segment and adds its duration to the simulated playback buffer.
func (p *hlsPlayer) bufferSegment(length time.Duration) {
	p.update(func(stats *clientStats) {
		stats.segments++
		p.schedule(stats, length)
	})
}

// schedule appends media to the simulated playback buffer, and counts a stall if that had run empty. p.mu must be held.
func (p *hlsPlayer) schedule(stats *clientStats, length time.Duration) {
	now := time.Now()
	if p.due.IsZero() { // playback starts now
		p.due = now
	}
	if late := now.Sub(p.due); late > 0 {
		stats.stalls++
		stats.stallTime += late
		p.due = now
	}
	p.due = p.due.Add(length)
}

// finish returns the time at which the buffer will have played out, and resets the player for the next loop.
func (p *hlsPlayer) finish() (over time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	over, p.due = p.due, time.Time{}
	p.started, p.init = false, fetchTarget{}
	return over
}

// playAudio plays a separate audio rendition until stop is called. If it fails, the errors are counted and video
// continues.
func (p *hlsPlayer) playAudio(ctx context.Context, list *url.URL) (stop func()) {
	audio := &httpClient{
		url: p.url, http: p.http, buf: make([]byte, ChunkSize), maxLatencies: p.maxLatencies, start: p.start,
		parser: p.parser,
	}
	p.audio.Store(audio)
	ctx, cancel := context.WithCancel(ctx)
	var playing sync.WaitGroup
	playing.Go(func() {
		player := &hlsPlayer{httpClient: audio, list: list}
		if first, err := player.reload(ctx, fetchTarget{url: list}); err == nil {
			player.follow(ctx, first) //nolint:errcheck // the errors are counted
		}
	})
	return func() {
		cancel()
		playing.Wait()
	}
}

// addAudio adds the statistics of a viewer's audio rendition to those of its video. It does not add segment and part
// counts, and it keeps the stalls of whichever rendition stalled longer.
func (s *clientStats) addAudio(audio clientStats) {
	s.requests += audio.requests
	s.latencies = append(s.latencies, audio.latencies...)
	for reason, n := range audio.errors {
		s.errors = s.errors.with(reason, n)
	}
	if audio.stallTime > s.stallTime {
		s.stalls, s.stallTime = audio.stalls, audio.stallTime
	}
}
