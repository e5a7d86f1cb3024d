package live

import (
	"errors"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/sys/hashlru"
)

const (
	storedTTL      = 30 * time.Second // how long a path is known to be a recording
	openErrorTTL   = time.Second      // how long any other error is returned without contacting the origin
	maxCached      = 4096             // entries in each table
	maxCachedQuery = 1 << 10          // bytes; a key with a longer query is not cached
)

// A negativeCache remembers the errors of streams that recently failed to open.
type negativeCache struct {
	errors   simplelru.LRUCache[StreamKey, cachedError]
	logged   simplelru.LRUCache[StreamKey, proxy.Reason] // the reason that was logged last
	demanded simplelru.LRUCache[string, time.Time]       // Feed.LoginRefusedAt, by path

	// when an origin last refused a key, although it served that with a viewer's ignored parameters
	incomplete *hashlru.Map[StreamKey, time.Time]
}

type cachedError struct {
	err     error
	expires time.Time
}

func newNegativeCache() (c negativeCache) {
	c.errors, _ = lru.New[StreamKey, cachedError](maxCached) // fails only for a size below 1
	c.logged, _ = lru.New[StreamKey, proxy.Reason](maxCached)
	c.demanded, _ = lru.New[string, time.Time](maxCached)
	c.incomplete = hashlru.New[StreamKey, time.Time](maxCached)
	return c
}

// get returns the cached error of k, or nil.
func (c *negativeCache) get(k StreamKey) error {
	if err := c.lookup(k); err != nil {
		return err
	}
	if err := c.lookup(StreamKey{Path: k.Path}); errors.Is(err, ErrVOD) { // only that applies to every query of a path
		return err
	}
	return nil
}

func (c *negativeCache) lookup(k StreamKey) error {
	if e, ok := c.errors.Get(k); ok && time.Now().Before(e.expires) {
		return e.err
	}
	return nil
}

func (c *negativeCache) add(k StreamKey, err error) {
	if errors.Is(err, ErrVOD) {
		addBounded(c.errors, StreamKey{Path: k.Path}, cachedError{err, time.Now().Add(storedTTL)})
		return
	}
	addBounded(c.errors, k, cachedError{err, time.Now().Add(openErrorTTL)})
}

// isRepeated records the reason why k failed, and reports whether the previous failure had the same one.
func (c *negativeCache) isRepeated(k StreamKey, reason proxy.Reason) bool {
	previous, _ := c.logged.Get(k)
	addBounded(c.logged, k, reason)
	return previous == reason
}

// addBounded adds an entry of bounded size. Clients choose the key, whose strings may be parts of a long request line.
func addBounded[V any](table simplelru.LRUCache[StreamKey, V], k StreamKey, value V) {
	if len(k.Query) <= maxCachedQuery {
		table.Add(StreamKey{strings.Clone(k.Path), strings.Clone(k.Query)}, value)
	}
}
