package replay

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/splitter/internal/media/loadcache"
	"weir/splitter/internal/timeshift"
)

const (
	// maxPreparing is how many clips are read for their index at a time, and queueTimeout how long a further one waits.
	maxPreparing = 4
	queueTimeout = time.Second
	// Bounds of the indexes of clips in bytes: those that are kept for further range requests, and those in use.
	maxCachedClips, maxServedClips = 32 << 20, 96 << 20
)

var errBusy = &proxy.Refusal{
	Reason: proxy.Overloaded, RetryAfter: 5 * time.Second, Detail: "too many clips are being prepared or downloaded",
}

// Clips prepares clips, and keeps their indexes for further range requests.
type Clips struct {
	archive   *timeshift.Archive
	preparing *semaphore.Weighted
	cache     *loadcache.Cache[*Clip]

	mu     sync.Mutex
	users  map[*Clip]int // the requests in progress
	memory int           // of those clips
}

// NewClips returns an empty set of clips.
func NewClips(a *timeshift.Archive, log *zap.Logger) *Clips {
	return &Clips{
		archive: a, preparing: semaphore.NewWeighted(maxPreparing), cache: loadcache.New[*Clip](maxCachedClips, log),
		users: map[*Clip]int{},
	}
}

// Serve calls serve with the clip of a request. An error is a refusal, unless ctx is done.
func (c *Clips) Serve(ctx context.Context, req Request, serve func(*Clip)) error {
	w, err := c.archive.Window(ctx, req.Stream)
	if err != nil {
		return err
	}
	if err := checkClip(req.Range, w); err != nil {
		return err
	}
	key := fmt.Sprintf("%q %v %v %q %d %t",
		req.Stream, req.Range, w.Stored(req.Range), req.Language, req.Height, req.IsMP4)
	prepare := func(ctx context.Context) (*Clip, int64, error) { return c.prepare(ctx, req, w) }
	clip, err := c.cache.Get(ctx, key, prepare)
	if err != nil {
		return err
	}
	if !c.acquire(clip) {
		return errBusy
	}
	defer c.release(clip)
	serve(clip)
	return nil
}

// prepare returns a new clip, and its memory.
func (c *Clips) prepare(ctx context.Context, req Request, w *timeshift.Window) (*Clip, int64, error) {
	queue, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if c.preparing.Acquire(queue, 1) != nil {
		return nil, 0, errBusy
	}
	defer c.preparing.Release(1)
	clip, err := NewClip(ctx, c.archive, req)
	if err != nil {
		return nil, 0, err
	}
	if req.IsMP4 && slices.Contains(w.Renditions(), timeshift.TransportRendition) {
		clip.Warnings = append(clip.Warnings, "the source has streams that only clip.ts can carry")
	}
	return clip, int64(clip.memory()), nil
}

// acquire counts a request for a clip, unless its index does not fit.
func (c *Clips) acquire(clip *Clip) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users[clip] == 0 {
		if c.memory+clip.memory() > maxServedClips {
			return false
		}
		c.memory += clip.memory()
	}
	c.users[clip]++
	return true
}

func (c *Clips) release(clip *Clip) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users[clip]--
	if c.users[clip] == 0 {
		c.memory -= clip.memory()
		delete(c.users, clip)
	}
}
