package stream

import (
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy/format/playlist"
)

const (
	// maxEntries bounds the streams of an DeclarationIndex, and its manifests.
	maxEntries = 4096
	// maxSamples is how many responses may be copied at once, each up to playlist.MaxSize.
	maxSamples = 8
	// sampleInterval is how often a manifest is read, however many viewers reload it.
	sampleInterval = 10 * time.Second
)

// An DeclarationIndex describes HTTP streams from samples of the manifests that their viewers get.
type DeclarationIndex struct {
	// Parser may have read a sample already. It may be nil, and must be set before the first use.
	Parser *playlist.Parser

	mu      sync.Mutex
	streams simplelru.LRUCache[string, Declaration]
	sampled simplelru.LRUCache[string, time.Time] // by the path of the manifest
	samples int                                   // in progress
}

// NewDeclarationIndex returns an empty index.
func NewDeclarationIndex() *DeclarationIndex {
	streams, _ := simplelru.NewLRU[string, Declaration](maxEntries, nil) // fails only for size 0
	sampled, _ := simplelru.NewLRU[string, time.Time](maxEntries, nil)
	return &DeclarationIndex{streams: streams, sampled: sampled}
}

// BeginSample reports whether the manifest at path is to be copied for Add. If so, the caller must call EndSample.
func (x *DeclarationIndex) BeginSample(path string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	last, _ := x.sampled.Get(path)
	if time.Since(last) < sampleInterval || x.samples == maxSamples {
		return false
	}
	x.sampled.Add(strings.Clone(path), time.Now())
	x.samples++
	return true
}

// EndSample makes room for another sample.
func (x *DeclarationIndex) EndSample() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.samples--
}

// Add records the decoded manifest at path, which belongs to a stream.
func (x *DeclarationIndex) Add(stream, path string, body []byte) {
	path = strings.Clone(path) // do not pin the request in memory
	if h, err := x.Parser.ReadHLS(body); err == nil {
		x.update(stream, func(s *Declaration) { s.addHLS(path, h) })
	} else if d, err := x.Parser.ReadMPD(body); err == nil {
		x.update(stream, func(s *Declaration) { s.addMPD(path, d) })
	}
}

func (x *DeclarationIndex) update(stream string, change func(*Declaration)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s, _ := x.streams.Get(stream)
	change(&s)
	x.streams.Add(strings.Clone(stream), s)
}

// Get returns the zero Declaration if no manifest of the stream has been seen.
func (x *DeclarationIndex) Get(stream string) Declaration {
	x.mu.Lock()
	defer x.mu.Unlock()
	s, _ := x.streams.Get(stream)
	return s
}
