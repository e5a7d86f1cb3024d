package declaration

import (
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy/playlist"
)

const (
	// maxEntries bounds the streams of an Index, and its manifests.
	maxEntries = 4096
	// maxSamples is how many responses may be copied at once, each up to playlist.MaxSize.
	maxSamples = 8
	// sampleInterval is how often a manifest is read, however many viewers reload it.
	sampleInterval = 10 * time.Second
)

// An Index describes HTTP streams from samples of the manifests that their viewers get.
type Index struct {
	// Parser may have read a sample already. It may be nil, and must be set before the first use.
	Parser *playlist.Parser

	mu      sync.Mutex
	streams simplelru.LRUCache[string, Stream]
	sampled simplelru.LRUCache[string, time.Time] // by the path of the manifest
	samples int                                   // in progress
}

// NewIndex returns an empty index.
func NewIndex() *Index {
	streams, _ := simplelru.NewLRU[string, Stream](maxEntries, nil) // fails only for size 0
	sampled, _ := simplelru.NewLRU[string, time.Time](maxEntries, nil)
	return &Index{streams: streams, sampled: sampled}
}

// BeginSample reports whether the manifest at path is to be copied for Add. If so, the caller must call EndSample.
func (x *Index) BeginSample(path string) bool {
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
func (x *Index) EndSample() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.samples--
}

// Add records the decoded manifest at path, which belongs to a stream.
func (x *Index) Add(stream, path string, body []byte) {
	path = strings.Clone(path) // do not pin the request in memory
	if h, err := x.Parser.ReadHLS(body); err == nil {
		x.update(stream, func(s *Stream) { s.addHLS(path, h) })
	} else if d, err := x.Parser.ReadMPD(body); err == nil {
		x.update(stream, func(s *Stream) { s.addMPD(path, d) })
	}
}

func (x *Index) update(stream string, change func(*Stream)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s, _ := x.streams.Get(stream)
	change(&s)
	x.streams.Add(strings.Clone(stream), s)
}

// Get returns the zero Stream if no manifest of the stream has been seen.
func (x *Index) Get(stream string) Stream {
	x.mu.Lock()
	defer x.mu.Unlock()
	s, _ := x.streams.Get(stream)
	return s
}
