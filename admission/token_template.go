package admission

import (
	"bytes"
	"crypto/rand"
	"hash/maphash"
	"math"
	"net/url"
	"slices"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxTemplates and maxTemplateBytes bound a templateCache. A two-hour playlist of 2 s segments takes 0.8 MB.
const maxTemplates, maxTemplateBytes = 1024, 32 << 20

// A tokenTemplate is a playlist or MPD that is cut at the places for a token. It is immutable.
type tokenTemplate struct {
	source []byte // the manifest that it was made from
	isMPD  bool
	text   []byte   // with the parameter's name in each URI, but no value
	places []uint32 // offsets in text
}

// newTokenTemplate finds the places for the query parameter name. It adds a random token, and then takes that out.
func newTokenTemplate(source []byte, name string, isMPD bool) *tokenTemplate {
	marker := rand.Text()
	marked, separator := addToken(source, name, marker, isMPD), []byte(marker)
	n := bytes.Count(marked, separator)
	t := &tokenTemplate{
		source: bytes.Clone(source), isMPD: isMPD,
		text: make([]byte, 0, len(marked)-n*len(marker)), places: make([]uint32, 0, n),
	}
	for piece := range bytes.SplitSeq(marked, separator) {
		t.text = append(t.text, piece...)
		if len(t.places) < n {
			t.places = append(t.places, uint32(len(t.text)))
		}
	}
	return t
}

func addToken(source []byte, name, token string, isMPD bool) []byte {
	if isMPD {
		return addTokenToMPD(source, name, token)
	}
	return addTokenToHLS(source, name, token)
}

// appendTo appends the manifest with a token that is escaped for a query.
func (t *tokenTemplate) appendTo(b []byte, token string) []byte {
	b = slices.Grow(b, len(t.text)+len(t.places)*len(token))
	var copied uint32
	for _, place := range t.places {
		b = append(append(b, t.text[copied:place]...), token...)
		copied = place
	}
	return append(b, t.text[copied:]...)
}

func (t *tokenTemplate) size() int {
	if t == nil {
		return 0
	}
	return len(t.source) + len(t.text) + 4*len(t.places)
}

// A templateCache holds the templates of the latest manifests. It finds them by their bytes, because an origin may send
// each viewer another manifest under one URL and ETag. Such a manifest is not worth a template, so only the second
// request for the same bytes makes one.
type templateCache struct {
	name string // of the query parameter
	seed maphash.Seed

	mu     sync.Mutex
	byHash simplelru.LRUCache[uint64, *tokenTemplate] // nil after the first request
	size   int
}

func newTemplateCache(name string) *templateCache {
	c := &templateCache{name: name, seed: maphash.MakeSeed()}
	c.byHash, _ = simplelru.NewLRU[uint64, *tokenTemplate](math.MaxInt, nil) // fails only for size 0
	return c
}

// appendWithToken appends a manifest to b, with the token in its URIs. It does not retain source.
func (c *templateCache) appendWithToken(b, source []byte, token string, isMPD bool) []byte {
	hash := maphash.Bytes(c.seed, source)
	c.mu.Lock()
	t, isRepeated := c.byHash.Get(hash)
	c.mu.Unlock()
	if !isRepeated {
		c.add(hash, nil)
		return append(b, addToken(source, c.name, token, isMPD)...)
	}
	if t == nil || t.isMPD != isMPD || !bytes.Equal(t.source, source) {
		t = newTokenTemplate(source, c.name, isMPD)
		c.add(hash, t)
	}
	return t.appendTo(b, url.QueryEscape(token))
}

func (c *templateCache) add(hash uint64, t *tokenTemplate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, _ := c.byHash.Peek(hash); known != nil {
		return
	}
	c.byHash.Add(hash, t)
	c.size += t.size()
	for c.size > maxTemplateBytes || c.byHash.Len() > maxTemplates {
		_, oldest, _ := c.byHash.RemoveOldest()
		c.size -= oldest.size()
	}
}
