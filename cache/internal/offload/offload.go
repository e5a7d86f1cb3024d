// Package offload notices streams whose viewers hardly share the media, and finds what differs between their requests.
//
// A low hit ratio alone proves nothing, since viewers of a library watch different things. A stream is therefore
// measured only from when one of its files is fetched a second time.
package offload

import (
	"hash/maphash"
	"maps"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"weir/cache/internal/sharing"
	"weir/proxy/sys/hashlru"
	"weir/proxy/traffic/manifest"
)

const (
	// MaxStreams bounds the streams that are measured, and so the alerts.
	MaxStreams = 64
	// maxFiles bounds the files whose last fetch is remembered.
	maxFiles = 8192
	// maxTraits and maxName bound the number and the names of a request's traits, and maxPath its host and path.
	maxTraits, maxName, maxPath = 24, 48, 1024

	// Window is how long a stream is measured at a time, and how long its alert outlasts the cause.
	Window = 5 * time.Minute
)

// A Fetch is a media response that has come from upstream for one viewer.
type Fetch struct {
	Host     string // of the cache key
	Request  *http.Request
	Client   netip.Addr
	Header   http.Header // of the response
	Bytes    int64       // sent to the viewer
	Size     int64       // of the file
	Checksum uint32      // 0 if unknown

	HasSessions bool     // see sharing.Memory.HasSessions
	Declared    []string // the values of the option credential
}

// A traitKind says where in a request a trait is.
type traitKind uint8

const (
	inPath traitKind = iota
	inQuery
	inCookie
	inHeader
)

// A trait is a part of a request in which viewers may differ.
type trait struct {
	kind traitKind
	name string // empty if the name itself may be a secret
}

// A fetchRecord has only hashes of what the viewer has sent.
type fetchRecord struct {
	at       time.Time
	client   netip.Addr
	size     int64
	checksum uint32
	etag     uint64
	traits   map[trait]uint64
}

// mayEqual reports whether two fetches may have had the same bytes.
func (r fetchRecord) mayEqual(other fetchRecord) bool {
	isUnknown := r.checksum == 0 || other.checksum == 0
	return r.size == other.size && (isUnknown || r.checksum == other.checksum)
}

type folder struct{ host, path string }

// A Monitor measures the streams of one cache. It is safe for concurrent use.
type Monitor struct {
	seed        maphash.Seed
	index       *manifest.Index
	files       *hashlru.Map[string, fetchRecord]
	isMeasuring atomic.Bool // spares the hits of a healthy cache the lock

	mu      sync.RWMutex
	streams map[folder]*stream
}

// NewMonitor returns an empty Monitor.
func NewMonitor(index *manifest.Index) *Monitor {
	return &Monitor{
		seed: maphash.MakeSeed(), index: index,
		files: hashlru.New[string, fetchRecord](maxFiles), streams: map[folder]*stream{},
	}
}

// folderOf returns the folder of a file's stream, for which the alert suggests a rule.
func (m *Monitor) folderOf(host, path string) folder {
	return folder{strings.Clone(host), strings.TrimSuffix(m.index.Lookup(path).Folder, "/") + "/"}
}

// CountShared counts media bytes that a viewer has got without a fetch of its own.
func (m *Monitor) CountShared(host, path string, n int64) {
	if !m.isMeasuring.Load() {
		return
	}
	at := m.folderOf(host, path)
	m.mu.RLock()
	defer m.mu.RUnlock()
	if s := m.streams[at]; s != nil {
		s.shared.Add(n)
	}
}

// CountFetch counts a fetch, and compares it with the last one of the same file.
func (m *Monitor) CountFetch(f Fetch) {
	u := f.Request.URL
	if len(f.Host)+len(u.Path) > maxPath {
		return
	}
	name := u.Path
	if f.HasSessions {
		name = sharing.WithoutSession(name)
	}
	now, selectors := m.recordOf(f)
	id := strings.Join([]string{f.Host, name, selectors, f.Request.Header.Get("Range")}, "\n")
	last, _ := m.files.Get(id)
	m.files.Add(id, now)
	isRepeat := now.at.Sub(last.at) < Window && (now.mayEqual(last) || f.HasSessions)
	if !isRepeat && !m.isMeasuring.Load() {
		return
	}
	at := m.folderOf(f.Host, u.Path)
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.streams[at]
	if s == nil && isRepeat {
		s = m.addStream(at)
	}
	if s == nil {
		return
	}
	s.countFetch(f)
	if isRepeat {
		s.countRepeat(f, last, now)
	}
}

// addStream returns nil if all measured streams are in use. m.mu must be held.
func (m *Monitor) addStream(at folder) *stream {
	if m.removeIdle(); len(m.streams) >= MaxStreams {
		return nil
	}
	m.streams[at] = &stream{folder: at}
	m.isMeasuring.Store(true)
	return m.streams[at]
}

func (m *Monitor) removeIdle() {
	maps.DeleteFunc(m.streams, func(_ folder, s *stream) bool { return time.Since(s.repeatedAt) >= Window })
	m.isMeasuring.Store(len(m.streams) > 0)
}

// Reset forgets the measurements, as after a change of the rules.
func (m *Monitor) Reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.streams)
}

// recordOf also returns the parameters that are known to select the media.
func (m *Monitor) recordOf(f Fetch) (r fetchRecord, selectors string) {
	etag := maphash.String(m.seed, f.Header.Get("Etag"))
	r = fetchRecord{time.Now(), f.Client, f.Size, f.Checksum, etag, map[trait]uint64{}}
	add := func(kind traitKind, name, value string) {
		if value == "" || len(name) > maxName || strings.ContainsFunc(name, isUnusual) {
			name, value = "", name+value
		}
		if len(r.traits) < maxTraits {
			r.traits[trait{kind, strings.Clone(name)}] += maphash.String(m.seed, value)
		}
	}
	add(inPath, "", f.Request.URL.Path)
	for pair := range strings.SplitSeq(f.Request.URL.RawQuery, "&") {
		switch name, value, _ := strings.Cut(pair, "="); {
		case !sharing.MayHaveCredential(pair):
			selectors += pair + "&"
		case !sharing.IsTracking(pair):
			add(inQuery, name, strings.TrimLeft(value, "=")) // a bare token may end in the padding of base64
		}
	}
	for name, values := range f.Request.Header {
		if sharing.IsCustomHeader(name) || name == "User-Agent" || name == "Referer" {
			add(inHeader, name, strings.Join(values, ","))
		}
	}
	for _, c := range f.Request.Cookies() {
		if !sharing.IsTracking(c.Name) {
			add(inCookie, c.Name, c.Value)
		}
	}
	return r, selectors
}

// isUnusual reports whether a character of a name would need quoting in a rule or a shell.
func isUnusual(r rune) bool {
	isAlphanumeric := r < unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r))
	return !isAlphanumeric && !strings.ContainsRune("_-.", r)
}
