package live

import (
	"net/http"
	"sync/atomic"
	"time"

	"weir/cache/internal/rules"
)

const (
	// maxListedRanges bounds the remembered byte ranges, each of which counts twice. Others are fetched in slices.
	maxListedRanges = 1 << 16
	// maxOpenRange is how far before the listed end of a file an open-ended range may start, in bytes, to be an object.
	maxOpenRange = 8 << 20
)

// OpenRangeEnd is the exclusive end of a range that a client leaves open by requesting up to byte 2^53-1 (RFC 8673
// §2.1).
const OpenRangeEnd = 1 << 53

// SizeTTL is how long after an origin response the cache assumes that the object has not grown. During that time, it
// answers a range past the end of the object without asking the origin.
const SizeTTL = time.Second

// A rangedFile is a file of which a live manifest lists byte ranges.
type rangedFile struct {
	end      int64        // of the last listed range
	listedAt time.Time    // when that range was listed
	ownerKey string       // of the manifest
	hintEnd  atomic.Int64 // of the first closed range that was requested at end; see IsListed
	size     atomic.Pointer[reportedSize]
}

// A reportedSize is the size of a file according to a 416 response.
type reportedSize struct {
	bytes int64
	at    time.Time
}

// A fileRange is a byte range of the file with a key ID. A To of -1 stands for any open end.
type fileRange struct {
	id string
	rules.ByteRange
}

// AddRanges records the newly listed byte ranges of the file with a key ID. ownerKey is that of its manifest.
func (l *Tracker) AddRanges(id string, list []rules.ByteRange, ownerKey string) {
	for _, r := range list {
		l.ranges.Add(fileRange{id, r}, struct{}{})
		l.ranges.Add(fileRange{id, rules.ByteRange{From: r.From, To: -1}}, struct{}{})
	}
	l.files.Add(id, &rangedFile{end: list[len(list)-1].To, listedAt: time.Now(), ownerKey: ownerKey})
}

// EndRanges forgets a file that has stopped growing.
func (l *Tracker) EndRanges(id string) { l.files.Remove(id) }

// OwnerKeyOf returns what AddRanges has recorded for a file. ok is false unless a live manifest lists ranges of it.
func (l *Tracker) OwnerKeyOf(id string) (key string, ok bool) {
	file, ok := l.files.Get(id)
	if !ok {
		return "", false
	}
	return file.ownerKey, true
}

// A RangeRequest is a request for one byte range of a rangedFile. The zero value is any other request.
type RangeRequest struct {
	fileRange
	file   *rangedFile
	Header string // the Range header, if the range is an object of its own
}

// HasRanges reports whether RangeRequestOf may return a valid request for the file with a key ID.
func (l *Tracker) HasRanges(id string) bool {
	file, _ := l.files.Get(id)
	return file != nil
}

// RangeRequestOf describes a request for the file with a key ID.
func (l *Tracker) RangeRequestOf(id string, req *http.Request) (r RangeRequest) {
	headers := req.Header["Range"]
	if len(headers) != 1 || req.Method != http.MethodGet || l.files.Len() == 0 {
		return r
	}
	file, _ := l.files.Get(id)
	if file == nil {
		return r
	}
	specs, _ := rules.ParseRange(headers[0])
	if len(specs) != 1 || req.Header["If-Range"] != nil { // If-Range may select the whole file
		return r
	}
	return RangeRequest{fileRange: fileRange{id, rules.ByteRange(specs[0])}, file: file}
}

// IsValid reports whether r is not the zero value.
func (r *RangeRequest) IsValid() bool { return r.file != nil }

func (r *RangeRequest) isOpen() bool { return r.To < 0 || r.To == OpenRangeEnd }

// ListedEnd returns the offset up to which the requested bytes are known to exist.
func (r *RangeRequest) ListedEnd() int64 {
	if r.isOpen() {
		return r.file.end
	}
	return min(r.To, r.file.end)
}

// IsListed reports whether a manifest lists the range. A preload hint starts where the listed bytes end. Only one
// length counts there, so that a client cannot make up further objects.
func (l *Tracker) IsListed(r *RangeRequest) bool {
	key := r.fileRange
	if r.isOpen() {
		key.To = -1
	}
	if _, ok := l.ranges.Get(key); ok {
		return !r.isOpen() || r.file.end-r.From <= maxOpenRange
	}
	if r.From != r.file.end {
		return false
	}
	return r.isOpen() || r.file.hintEnd.CompareAndSwap(0, r.To) || r.file.hintEnd.Load() == r.To
}

// IsComplete reports whether a response has exactly the range, so that it stays the same while the file grows.
func (r *RangeRequest) IsComplete(contentRange string) bool {
	s, _, _ := rules.ParseContentRange(contentRange)
	return s == r.ByteRange && !r.isOpen()
}

// IsAnsweredBy reports whether a 206 response has the range, as far as the file reaches.
func (r *RangeRequest) IsAnsweredBy(res *http.Response) bool {
	s, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
	if !ok || res.ContentLength >= 0 && res.ContentLength != s.To-s.From {
		return false
	}
	if r.isOpen() {
		return s.From == r.From
	}
	return s == r.Within(size)
}

// NeededEnd returns the offset up to which a copy of the whole file must have its bytes to serve the request.
func (r *RangeRequest) NeededEnd() int64 {
	if r.isOpen() {
		return max(r.From+1, r.file.end)
	}
	return r.To
}

// Outdates reports whether a response that ends at the offset end lacks bytes of the range that were listed after it
// was requested.
func (r *RangeRequest) Outdates(end int64, requested time.Time) bool {
	return requested.Before(r.file.listedAt) && end < r.ListedEnd()
}

// RecordSize records the size of the file according to a 416 response.
func (r *RangeRequest) RecordSize(size int64, at time.Time) {
	r.file.size.Store(&reportedSize{size, at})
}

// IsPastEnd reports whether the range is unlisted, and the origin has just reported a size that it starts beyond.
func (r *RangeRequest) IsPastEnd(now time.Time) (size int64, ok bool) {
	if r.file == nil || r.Header != "" {
		return 0, false
	}
	known := r.file.size.Load()
	if known == nil {
		return 0, false
	}
	return known.bytes, r.From >= known.bytes && now.Sub(known.at) < SizeTTL
}
