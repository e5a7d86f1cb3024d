package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/proxy"
)

// IsStable is the failback rule of publishers, members of a ladder, backup URLs and HLS variants. A stream that plays
// returns to a preferred input once that has delivered new media, without a stall, for the delay of -splitter.failback.
// With a delay of 0 it never does.
func IsStable(since, until time.Time, delay time.Duration) bool {
	return delay > 0 && until.Sub(since) >= delay
}

// CatchUp precedes a check of inputs that was due at the given time. If that is long past, the process has stalled, and
// the inputs get time to read their backlog, or they would seem silent. That time is a series of sleeps, so that it
// grows while the backlog keeps the process from running on time.
func CatchUp(ctx context.Context, due time.Time) {
	const delay, steps = 500 * time.Millisecond, 20
	if time.Since(due) <= delay {
		return
	}
	for range steps {
		proxy.Sleep(ctx, delay/steps)
	}
}

// A SegmentHistory remembers the last segments that one URL has delivered, beyond the connection and the feed. A dead
// encoder leaves them on its server, where they would pass for new media. The zero value is empty.
type SegmentHistory struct {
	mu         sync.Mutex
	byPlaylist map[int][]SegmentID
}

// A SegmentID identifies a segment. Its number alone would not, since some servers count from 0 in each session.
type SegmentID struct {
	Sequence uint64
	Checksum uint32
}

// maxHistory is how many segments of a playlist are remembered.
const maxHistory = 16

// Add records that a segment has been delivered. The caller numbers the URL's playlists.
func (h *SegmentHistory) Add(playlist int, id SegmentID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byPlaylist == nil {
		h.byPlaylist = map[int][]SegmentID{}
	}
	ids := h.byPlaylist[playlist]
	h.byPlaylist[playlist] = append(ids[max(0, len(ids)+1-maxHistory):], id)
}

// Next returns the sequence number at which the playlist of a delivered segment continues, or 0 for a new segment.
func (h *SegmentHistory) Next(id SegmentID) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ids := range h.byPlaylist {
		if slices.Contains(ids, id) {
			return ids[len(ids)-1].Sequence + 1
		}
	}
	return 0
}
