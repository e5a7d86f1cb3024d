package hls

import (
	"strings"
	"sync"
	"time"

	"weir/proxy/sys/host"
	"weir/splitter/internal/format/hls"
)

const (
	recentFileTTL  = 4 * time.Second
	minRecentFile  = 64 << 10 // bytes; the front copies smaller bodies anyway
	maxRecentBytes = 64 << 20 // most of them belong to the muxer's window
)

// recentFiles holds the segments and parts that a feed has just served, so that all players get the same buffers. The
// front recognizes a shared body by those, but a muxer writes the moof box of a single track for each request. The zero
// value is ready to use.
type recentFiles struct {
	mu     sync.Mutex
	byName map[string]recentFile
	bytes  int
}

type recentFile struct {
	*hls.Response
	expires time.Time
}

// get returns a recent file, or nil.
func (r *recentFiles) get(name string) *hls.Response {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byName[name].Response
}

// share returns a, or what a concurrent request has stored first. All low-latency players wait for a part together.
func (r *recentFiles) share(name string, a *hls.Response) *hls.Response {
	size := a.Size()
	if size < minRecentFile || a.Keeps == 0 || isPlaylist(name) {
		return a
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if first, ok := r.byName[name]; ok {
		return first.Response
	}
	if r.byName == nil {
		r.byName = map[string]recentFile{}
	}
	if int64(r.bytes+size) <= host.Budget(maxRecentBytes) {
		r.byName[strings.Clone(name)] = recentFile{a, time.Now().Add(recentFileTTL)}
		r.bytes += size
	}
	return a
}

// sweep drops the files that have expired by a time. It is called once per second.
func (r *recentFiles) sweep(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, f := range r.byName {
		if !now.Before(f.expires) {
			delete(r.byName, name)
			r.bytes -= f.Size()
		}
	}
}
