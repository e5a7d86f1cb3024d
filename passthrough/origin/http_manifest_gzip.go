package origin

import (
	"bytes"
	"compress/gzip"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy/traffic/manifest"
)

const (
	// maxGzipCacheSize bounds the bytes of a gzipCache.
	maxGzipCacheSize = 16 << 20
	// gzipEntryWeight is the bytes of an entry without its path and its data.
	gzipEntryWeight = 256
)

// A gzipCache decompresses and compresses each version of a manifest once, although in pass-through every viewer brings
// a copy. It keeps the last result for each path, and returns it only for the very same input, so that nothing passes
// from one viewer to another. The results are shared, and must not be modified.
type gzipCache struct {
	mu      sync.Mutex
	entries simplelru.LRUCache[gzipKey, gzipEntry]
	size    int
}

type gzipKey struct {
	path       string
	isEncoding bool
}

type gzipEntry struct {
	input, output []byte
	weight        int
}

func newGzipCache() *gzipCache {
	c := &gzipCache{}
	// It fails only for a size below 1.
	c.entries, _ = simplelru.NewLRU(math.MaxInt, func(_ gzipKey, e gzipEntry) { c.size -= e.weight })
	return c
}

// decode is [manifest.Decode] for the body of x.
func (c *gzipCache) decode(x *exchange, body []byte) (text []byte, ok bool) {
	if !manifest.IsGzip(x.coding()) {
		return manifest.Decode(body, x.coding())
	}
	key := gzipKey{path: x.req.URL.Path}
	if text, ok := c.get(key, body); ok {
		return text, true
	}
	text, ok = manifest.Decode(body, x.coding())
	if ok {
		c.add(key, body, text)
	}
	return slices.Clip(text), ok
}

// encode returns text in the coding of x.
func (c *gzipCache) encode(x *exchange, text []byte) []byte {
	if !manifest.IsGzip(x.coding()) {
		return text
	}
	key := gzipKey{path: x.req.URL.Path, isEncoding: true}
	if body, ok := c.get(key, text); ok {
		return body
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	z.Write(text) // a Buffer does not fail
	z.Close()
	c.add(key, text, b.Bytes())
	return b.Bytes()
}

func (c *gzipCache) get(key gzipKey, input []byte) (output []byte, ok bool) {
	c.mu.Lock()
	e, ok := c.entries.Get(key)
	c.mu.Unlock()
	if !ok || !bytes.Equal(e.input, input) {
		return nil, false
	}
	return slices.Clip(e.output), true
}

func (c *gzipCache) add(key gzipKey, input, output []byte) {
	key.path = strings.Clone(key.path) // a substring would keep the whole request in memory
	e := gzipEntry{input: bytes.Clone(input), output: output}
	e.weight = gzipEntryWeight + len(key.path) + cap(e.input) + cap(e.output)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(key)
	c.entries.Add(key, e)
	c.size += e.weight
	for c.size > maxGzipCacheSize {
		c.entries.RemoveOldest()
	}
}
