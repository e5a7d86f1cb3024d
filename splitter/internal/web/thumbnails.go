package web

import (
	"math"
	"sync"
	"time"

	"weir/proxy/sys/host"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// The names, below a stream's path, of the snapshots that never start a pull. An idle source has its Thumbnail there.
const (
	LastMP4Name  = "last-snapshot.mp4"
	LastJPEGName = "last-snapshot.jpg"
)

// maxThumbnailBytes bounds Thumbnails. It is enough for 300 keyframes of 1080p.
const maxThumbnailBytes = 32 << 20

// A Thumbnail is the last keyframe that was seen of a source, in one or both formats. It must not be modified.
// Its JSON form is stored, and shared with other releases.
type Thumbnail struct {
	At        time.Time
	MP4, JPEG []byte
}

func (t Thumbnail) size() int { return len(t.MP4) + len(t.JPEG) }

// name returns the name of the format that needs no decoder at the edge.
func (t Thumbnail) name() string {
	if t.MP4 == nil {
		return LastJPEGName
	}
	return LastMP4Name
}

// Thumbnails holds the most recent thumbnails by path.
type Thumbnails struct {
	mu     sync.Mutex
	byPath simplelru.LRUCache[string, Thumbnail]
	size   int
}

func newThumbnails() *Thumbnails {
	c := &Thumbnails{}
	c.byPath, _ = simplelru.NewLRU(math.MaxInt, func(_ string, t Thumbnail) { c.size -= t.size() }) // the size is valid
	return c
}

// Get returns the thumbnail of path. ok is false if it has none.
func (c *Thumbnails) Get(path string) (t Thumbnail, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byPath.Peek(path)
}

// All returns the thumbnails by path.
func (c *Thumbnails) All() map[string]Thumbnail {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[string]Thumbnail{}
	for _, path := range c.byPath.Keys() {
		all[path], _ = c.byPath.Peek(path)
	}
	return all
}

// Put replaces the thumbnail of path, and drops the oldest others to make room.
func (c *Thumbnails) Put(path string, t Thumbnail) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byPath.Remove(path)
	c.byPath.Add(path, t)
	for c.size += t.size(); int64(c.size) > host.Budget(maxThumbnailBytes); {
		c.byPath.RemoveOldest()
	}
}
