package load

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"weir/proxy"
)

// partHoldBack is how far a low-latency player stays behind the live edge, in part target durations (rfc8216bis
// §4.4.3.8).
const partHoldBack = 3

// playParts plays LL-HLS: it makes a blocking playlist request for each next part, and then fetches the part. It starts
// with the segment in progress, which begins with a keyframe. It returns when a playlist no longer has parts.
func (p *hlsPlayer) playParts(ctx context.Context, list *mediaPlaylist) (*mediaPlaylist, error) {
	fresh := list.parts[len(list.parts)-list.openParts:]
	for list.part > 0 {
		if err := p.fetchParts(ctx, fresh); err != nil {
			return nil, err
		}
		p.update(func(*clientStats) {
			if p.due.IsZero() {
				p.due = time.Now().Add(partHoldBack * list.part)
			}
		})
		next, err := p.reload(ctx, fetchTarget{url: list.blockingReloadURL(p.list), isBlocking: true})
		if err != nil {
			return nil, err
		}
		var missed uint64
		// avoids a busy loop if the server does not block
		if fresh, missed = next.partsSince(list); len(fresh) == 0 && !proxy.Sleep(ctx, list.part) {
			return nil, ctx.Err()
		}
		p.update(func(stats *clientStats) {
			stats.missed += missed
			stats.segments += max(next.end(), list.end()) - list.end()
		})
		list = next
	}
	p.started, p.next = true, list.end()
	return list, nil
}

// fetchParts fetches LL-HLS parts and adds them to the simulated playback buffer. Parts fetched before playback starts
// are not added, because the player starts near the end of the last one.
func (p *hlsPlayer) fetchParts(ctx context.Context, parts []hlsSegment) error {
	for i := range parts {
		if parts[i].gap {
			continue
		}
		if err := p.segment(ctx, &parts[i]); err != nil {
			return err
		}
		p.update(func(stats *clientStats) {
			if stats.parts++; !p.due.IsZero() {
				p.schedule(stats, parts[i].duration)
			}
		})
	}
	return nil
}

// end returns the media sequence number of the segment in progress.
func (p *mediaPlaylist) end() uint64 { return p.first + uint64(len(p.segments)) }

// blockingReloadURL returns the playlist URL that blocks until the next part exists.
func (p *mediaPlaylist) blockingReloadURL(at *url.URL) *url.URL {
	u := *at
	if u.RawQuery != "" {
		u.RawQuery += "&"
	}
	u.RawQuery += fmt.Sprintf("_HLS_msn=%d&_HLS_part=%d", p.end(), p.openParts)
	return &u
}

// partsSince returns the LL-HLS parts that have been added since old, an earlier version of the playlist. If old is too
// far behind, it returns the parts of the segment in progress and the number of missed segments.
func (p *mediaPlaylist) partsSince(old *mediaPlaylist) (fresh []hlsSegment, missed uint64) {
	last := &old.parts[len(old.parts)-1]
	for i := len(p.parts) - 1; i >= 0; i-- {
		if p.parts[i].equal(&last.fetchTarget) {
			return p.parts[i+1:], 0
		}
	}
	return p.parts[len(p.parts)-p.openParts:], max(p.end(), old.end()) - old.end()
}
