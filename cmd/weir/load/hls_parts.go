package load

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"weir/proxy"
)

// lowBehind is how far a player with low latency stays behind what has come, in target durations of parts
// (rfc8216bis §4.4.3.8).
const partHoldBack = 3

// playParts plays each part of a stream as it comes: a playlist that waits for it, and then the part. It begins with the
// segment to come, since that has a key frame. It returns a list that has no parts any more.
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
		next, err := p.reload(ctx, resource{url: list.blockingReloadURL(p.list), isBlocking: true})
		if err != nil {
			return nil, err
		}
		var missed uint64
		if fresh, missed = next.partsSince(list); len(fresh) == 0 && !proxy.Sleep(ctx, list.part) { // a server that does not wait would be asked without end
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

// fetchParts gets parts. The first ones of all are not played: the player begins near the end of them.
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

// end is the number of the segment to come.
func (l *mediaPlaylist) end() uint64 { return l.first + uint64(len(l.segments)) }

// toCome is where the list is that has the next part, as soon as there is one.
func (l *mediaPlaylist) blockingReloadURL(at *url.URL) *url.URL {
	u := *at
	if u.RawQuery != "" {
		u.RawQuery += "&"
	}
	u.RawQuery += fmt.Sprintf("_HLS_msn=%d&_HLS_part=%d", l.end(), l.openParts)
	return &u
}

// behind returns the parts that an older list does not have. If that is too old it is those of the segment to come, and
// segments are missed.
func (l *mediaPlaylist) partsSince(old *mediaPlaylist) (fresh []hlsSegment, missed uint64) {
	last := &old.parts[len(old.parts)-1]
	for i := len(l.parts) - 1; i >= 0; i-- {
		if l.parts[i].equal(&last.resource) {
			return l.parts[i+1:], 0
		}
	}
	return l.parts[len(l.parts)-l.openParts:], max(l.end(), old.end()) - old.end()
}
