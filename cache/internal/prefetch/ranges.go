package prefetch

import (
	"time"

	"weir/cache/internal/rules"
)

// Segments that are byte ranges follow each other in their file. The next ones are therefore found without the file's
// index, be that a playlist, a sidx box or Matroska cues: they are assumed to be as large as the largest one known.

// maxSegment is the size in bytes above which a range is taken for a download.
const maxSegment = 16 << 20

// OnRanges records that a manifest has a file whose segments are byte ranges. list may be empty.
func (p *Prefetcher) OnRanges(host, name string, list []rules.ByteRange) {
	longest, _ := p.longest.Get(host + name)
	for _, r := range list {
		longest = max(longest, min(r.To-r.From, maxSegment))
	}
	p.longest.Add(host+name, longest)
}

// HasRanges reports whether players request only parts of a file.
func (p *Prefetcher) HasRanges(host, name string) bool {
	_, ok := p.longest.Get(host + name)
	return ok
}

// IsNext reports whether a viewer has just requested the range before r.
func (p *Prefetcher) IsNext(id string, r rules.ByteRange) bool {
	return p.isExpected(place{id, r.From})
}

// AfterRange is After for a byte range. It returns how many of the following bytes to fetch.
func (p *Prefetcher) AfterRange(f File, r rules.ByteRange, n int) int64 {
	name, size := f.Key.Host()+f.Path, r.To-r.From
	longest, ok := p.longest.Get(name)
	if !ok || size > maxSegment {
		return 0
	}
	p.expected.Add(place{f.ID, r.To}, time.Now())
	if !p.IsNext(f.ID, r) {
		return 0
	}
	p.longest.Add(name, max(longest, size))
	return int64(n) * max(longest, size)
}
