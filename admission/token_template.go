package admission

import (
	"bytes"
	"crypto/rand"
	"hash/maphash"
	"math"
	"net/url"
	"slices"
	"strconv"
	"sync"

	"weir/proxy/traffic/manifest"

	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxTemplates and maxTemplateBytes bound a templateCache. A two-hour playlist of 2 s segments takes 0.8 MB.
const maxTemplates, maxTemplateBytes = 1024, 32 << 20

// maxScans bounds the manifests whose needs are remembered, which take at most 3 KiB each.
const maxScans = 4096

// A tokenTemplate is a playlist or MPD that is cut at the places for a token. It is immutable.
type tokenTemplate struct {
	source []byte // the manifest that it was made from
	isMPD  bool
	text   []byte // with the parameter's name in each URI, but no value
	places []tokenPlace
	needs  []tokenNeed // each once
}

// A tokenPlace is the part of a template's text from the separator before a parameter to the place for its value.
type tokenPlace struct {
	start, end uint32
	need       uint32 // an index
}

// newTokenTemplate finds the places for the query parameter name. It adds a random token, and then takes that out.
func newTokenTemplate(source []byte, name string, isMPD bool) *tokenTemplate {
	t := &tokenTemplate{source: bytes.Clone(source), isMPD: isMPD}
	marker, indexes := rand.Text(), map[tokenNeed]int{}
	marked := replaceURIs(source, isMPD, func(uri string, n tokenNeed) string {
		i, ok := indexes[n]
		if !ok {
			i, indexes[n] = len(t.needs), len(t.needs)
			t.needs = append(t.needs, n.clone())
		}
		return withParameter(uri, name, marker+strconv.Itoa(i)+marker)
	})
	pieces := bytes.Split(marked, []byte(marker)) // text and indexes in turn
	t.text, t.places = make([]byte, 0, len(source)+len(pieces)/2*(len(name)+2)), make([]tokenPlace, 0, len(pieces)/2)
	for ; len(pieces) > 1; pieces = pieces[2:] {
		t.text = append(t.text, pieces[0]...)
		need, _ := strconv.Atoi(string(pieces[1]))
		start := bytes.LastIndexAny(t.text, "?&")
		t.places = append(t.places, tokenPlace{uint32(start), uint32(len(t.text)), uint32(need)})
	}
	t.text = append(t.text, pieces[0]...)
	return t
}

// appendTo appends the manifest for v, with a token that is escaped for a query.
func (t *tokenTemplate) appendTo(b []byte, v tokenAudience, token string) []byte {
	b = slices.Grow(b, len(t.text)+len(t.places)*len(token))
	var copied uint32
	last, isNeeded := uint32(math.MaxUint32), false
	for _, place := range t.places {
		if place.need != last {
			last, isNeeded = place.need, t.needs[place.need].isFor(v)
		}
		if isNeeded {
			b = append(append(b, t.text[copied:place.end]...), token...)
		} else {
			b = append(b, t.text[copied:place.start]...)
		}
		copied = place.end
	}
	return append(b, t.text[copied:]...)
}

func (t *tokenTemplate) size() int {
	if t == nil {
		return 0
	}
	const placeSize, needSize = 12, 56 + maxHost
	return len(t.source) + len(t.text) + placeSize*len(t.places) + needSize*len(t.needs)
}

// A templateCache holds the templates of the latest manifests. It finds them by their bytes, because an origin may send
// each viewer another manifest under one URL and ETag. Such a manifest is not worth a template, so only the second
// request for the same bytes makes one.
type templateCache struct {
	name string // of the query parameter
	seed maphash.Seed
	// needs holds the results of needsOf by the hash of a body. A collision could only withhold a token.
	needs *lru.Cache[uint64, []tokenNeed]

	mu     sync.Mutex
	byHash simplelru.LRUCache[uint64, *tokenTemplate] // nil after the first request
	size   int
}

func newTemplateCache(name string) *templateCache {
	c := &templateCache{name: name, seed: maphash.MakeSeed()}
	c.byHash, _ = simplelru.NewLRU[uint64, *tokenTemplate](math.MaxInt, nil) // fails only for size 0
	c.needs, _ = lru.New[uint64, []tokenNeed](maxScans)
	return c
}

// needsOf is the function of that name for a body with a content coding. It reads the same body only once.
func (c *templateCache) needsOf(body [][]byte, coding string, isMPD bool) []tokenNeed {
	var digest xxhash.Digest
	digest.Reset()
	for _, b := range body {
		digest.Write(b) // never fails
	}
	needs, ok := c.needs.Get(digest.Sum64())
	if ok {
		return needs
	}
	if text, ok := manifest.Decode(joined(body), coding); ok {
		needs = needsOf(text, isMPD)
	}
	c.needs.Add(digest.Sum64(), needs)
	return needs
}

// appendWithToken appends a manifest to b, with the token in its URIs. It does not retain source.
func (c *templateCache) appendWithToken(b, source []byte, isMPD bool, v tokenAudience, token string) []byte {
	hash := maphash.Bytes(c.seed, source)
	c.mu.Lock()
	t, isRepeated := c.byHash.Get(hash)
	c.mu.Unlock()
	if !isRepeated {
		c.add(hash, nil)
		return append(b, addToken(source, isMPD, v, c.name, token)...)
	}
	if t == nil || t.isMPD != isMPD || !bytes.Equal(t.source, source) {
		t = newTokenTemplate(source, c.name, isMPD)
		c.add(hash, t)
	}
	return t.appendTo(b, v, url.QueryEscape(token))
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
