package manifest

import (
	"cmp"
	"hash/maphash"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/sys/host"
)

const (
	// MaxIndexBytes bounds the manifests and files of an Index on a large host, and MaxSubfolders its subfolders.
	MaxIndexBytes = 64 << 20
	MaxSubfolders = 1 << 14
	// minIndexBytes leaves room for several of the longest manifests.
	minIndexBytes = 8 << 20
	// maxPath bounds a path that is kept, and maxNesting the manifests above a file, which may refer to each other.
	maxPath, maxNesting = 1 << 10, 4
	// These are the bytes of a manifest, a rendition and a file without their paths; see BenchmarkIndexMemory.
	manifestWeight, renditionWeight, fileWeight = 400, 64, 100
	liveWeight                                  = 600 // of a liveProgress
)

// A Stream is what one player plays.
type Stream struct {
	// Folder is that of its outermost manifest. An edge that knows no manifest mostly finds the same.
	Folder string
	// Title is its name for operators: Folder, or if that has several streams, their manifest without its extension.
	Title string
}

// A File is what the manifests say about a path. If none lists it, it has only the Stream of its folder and a PeakRate.
type File struct {
	Stream
	// Referrer differs from Stream if the file is outside the folder of the stream that lists it, or IsShared. Only a
	// viewer of Referrer plays it as part of that, so that a manifest cannot claim the viewers of another stream.
	Referrer Stream
	IsShared bool // several streams list it, as with an advertisement

	Manifest  string // the media playlist or MPD that lists it; its own path if it is a manifest
	Top       string // the outermost manifest of Stream
	Rendition string // the same for the files of a media playlist or Representation; empty for a manifest
	IsLive    bool
	IsDASH    bool

	Duration time.Duration // 0 for an init section or a key; only the usual one in VOD and DASH
	Target   time.Duration // the longest of the manifest

	Rate     proxy.BitRate // of the rendition, as declared or else as observed
	PeakRate proxy.BitRate // declared for all that its viewer may play at once; 0 for an alternative rendition
}

// An Index says which proxied stream a path belongs to. It knows no hosts and no queries, and must decide no access. It
// is safe for concurrent use, and takes no other lock.
type Index struct {
	// OnLink is called for each new Link that a manifest shows. It may be nil, and must be set before the first use.
	OnLink func(Link)
	// Parser is shared with the other readers of the manifests that are added.
	Parser playlist.Parser

	seed      maphash.Seed
	maxWeight int // MaxIndexBytes, or less on a small host
	renames   atomic.Uint64

	mu         sync.Mutex
	manifests  simplelru.LRUCache[string, *entry]
	subfolders simplelru.LRUCache[string, string] // the folder above, whose manifest refers to it
	folders    map[string]folder                  // those with outermost manifests
	files      map[uint64]listedFile              // by the hash of a pattern
	live       map[*entry]*liveProgress
	weight     int

	// Unless a path has had anySession, or a listing a stem, lookups skip those patterns.
	hasSessions, hasNumberedStems bool
}

// An entry is a manifest that has been read, or that another one lists.
type entry struct {
	path, parent   string // parent is the multivariant playlist, if any
	firstID        string // see listing.firstID
	version        uint64
	isLive, isDASH bool
	target         time.Duration
	partTarget     time.Duration
	meanDuration   time.Duration // of the last segments
	rate           proxy.BitRate // declared by the parent, or else the highest that it declares
	renditions     []*rendition
	files          []uint64 // keys of Index.files
	weight         int
}

type rendition struct {
	manifest           *entry
	name               string
	declared, observed proxy.BitRate
}

type listedFile struct {
	*rendition
	duration time.Duration
	listedAt uint32 // Unix time
	isShared bool
}

// A pattern is the path of one file, or what comes before and after the number in the paths of several.
type pattern struct {
	before, after string
	isNumbered    bool
}

// A folder counts its outermost manifests. One playlist and one MPD are two forms of one stream.
type folder struct {
	playlists, mpds, unnamed int32
	rate                     proxy.BitRate // the highest that one has declared
}

func (f folder) hasSeveralStreams() bool { return f.unnamed == 0 && max(f.playlists, f.mpds) > 1 }

// add counts a manifest n times.
func (f *folder) add(name string, n int32) {
	switch {
	case IsUnnamed(name), isFormName(name), strings.Contains(name, "/chunklist_w"): // Wowza has one for each viewer
		f.unnamed += n
	case playlist.Of(name) == playlist.MPD:
		f.mpds += n
	default:
		f.playlists += n
	}
}

// IsUnnamed reports whether a manifest leaves the name of its stream to its folder.
func IsUnnamed(name string) bool {
	return slices.Contains([]string{"index", "master", "manifest", "playlist"}, TrimExt(path.Base(name)))
}

// isFormName reports whether a playlist is named after a form of its stream, as at ZLMediaKit and OvenMediaEngine.
// Unlike IsUnnamed, it does not widen the scope of a token.
func isFormName(name string) bool {
	return slices.Contains([]string{"hls", "hls.fmp4", "llhls", "ts:playlist"}, TrimExt(path.Base(name)))
}

// TrimExt returns the Title that a manifest has in a folder with several streams.
func TrimExt(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }

// NewIndex returns an empty Index.
func NewIndex() *Index {
	x := &Index{seed: maphash.MakeSeed(), folders: map[string]folder{}, files: map[uint64]listedFile{}}
	x.live = map[*entry]*liveProgress{}
	x.maxWeight = int(max(host.Budget(MaxIndexBytes), minIndexBytes))
	x.manifests, _ = simplelru.NewLRU(math.MaxInt, x.forget) // fails only for a size below 1
	x.subfolders, _ = simplelru.NewLRU[string, string](MaxSubfolders, nil)
	return x
}

// Lookup describes a canonical path.
func (x *Index) Lookup(name string) File {
	x.mu.Lock()
	defer x.mu.Unlock()
	m, listed := x.find(name)
	if m == nil {
		home := x.streamOf(name, playlist.Of(name).IsManifest(), 1)
		return File{Stream: home, Referrer: home, PeakRate: x.folders[home.Folder].rate}
	}
	f := File{
		Manifest: m.path, IsLive: m.isLive, IsDASH: m.isDASH, Target: m.target, Rate: m.rate, PeakRate: m.rate,
		Duration: listed.duration, IsShared: listed.isShared,
	}
	if r := listed.rendition; r != nil {
		f.Rendition, f.Rate = r.name, cmp.Or(r.declared, m.rate, r.observed)
	} else if f.Rate == 0 && len(m.renditions) == 1 {
		f.Rate = m.renditions[0].observed
	}
	top, outermost := x.topOf(m)
	f.Top, f.Stream = top, x.streamOf(top, true, 0)
	if strings.Contains(m.path, anySession) && !strings.HasPrefix(m.path, f.Title) {
		f.Top, f.Title = "", f.Folder // only the session says which of the folder's streams it is
	}
	f.Referrer = f.Stream
	if outermost != top {
		f.Referrer = x.streamOf(outermost, true, 0)
	}
	if f.IsShared || !isBelow(name, f.Folder) {
		f.Top, f.Stream = "", x.streamOf(name, false, 0)
	}
	return f
}

// find returns the manifest that has or lists a path, or nil. The remaining methods need x.mu too.
func (x *Index) find(name string) (*entry, listedFile) {
	if x.weight == 0 {
		return nil, listedFile{}
	}
	if m, ok := x.manifests.Get(name); ok {
		return m, listedFile{}
	}
	for p := range patternsOf(name) {
		if f, ok := x.match(name, p); ok {
			x.manifests.Get(f.manifest.path) // it is in use
			return f.manifest, f
		}
	}
	if !x.hasSessions || strings.Contains(name, anySession) || sessionIn(name) == "" {
		return nil, listedFile{}
	}
	return x.find(strings.Replace(name, sessionIn(name), anySession, 1))
}

// match returns the file for a pattern of name. The first digits of its number may be part of a listing.stem.
func (x *Index) match(name string, p pattern) (listedFile, bool) {
	f, ok := x.files[x.hash(p)]
	if !x.hasNumberedStems || !p.endsInNumber() {
		return f, ok
	}
	end := len(name) - len(p.after)
	for start := end - 1; !ok && start > max(len(p.before), end-maxDigits); start-- {
		f, ok = x.files[x.hash(pattern{name[:start], p.after, true})]
	}
	return f, ok
}

func (x *Index) hash(p pattern) uint64 {
	if !p.isNumbered {
		return maphash.String(x.seed, p.before)
	}
	return 31*maphash.String(x.seed, p.before) + maphash.String(x.seed, p.after)
}

// topOf returns the outermost manifest that has m within its folder, and the outermost in any folder.
func (x *Index) topOf(m *entry) (top, outermost string) {
	top, outermost = m.path, m.path
	for range maxNesting {
		if m == nil || m.parent == "" {
			break
		}
		if top == m.path && !m.isTop() {
			top = m.parent
		}
		outermost = m.parent
		m, _ = x.manifests.Get(m.parent)
	}
	return top, outermost
}

func (m *entry) isTop() bool { return m.parent == "" || !isBelow(m.path, folderOf(m.parent)) }

// streamOf returns the stream of an outermost manifest, or that of a file's folder. uncounted is 1 for a new manifest.
func (x *Index) streamOf(name string, isManifest bool, uncounted int32) (s Stream) {
	dir := folderOf(name)
	for above, ok := dir, true; ok; above, ok = x.subfolders.Get(above) {
		s = Stream{above, above}
	}
	if !isManifest || s.Folder != dir {
		return s
	}
	f := x.folders[dir]
	if uncounted > 0 {
		f.add(name, uncounted)
	}
	if f.hasSeveralStreams() {
		s.Title = TrimExt(name)
	}
	return s
}

// Observe records the size of a whole segment, for the bit rate of its rendition.
func (x *Index) Observe(name string, size int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, f := x.find(name); f.duration > 0 && size > 0 {
		rate := proxy.BitRate(min(8*float64(size)/f.duration.Seconds(), playlist.MaxRate))
		f.observed = (3*cmp.Or(f.observed, rate) + rate) / 4
	}
}

// Renames returns a number that grows whenever a Title may have changed.
func (x *Index) Renames() uint64 { return x.renames.Load() }

// Len returns the numbers of subfolders and manifests, and the most manifests that fit.
func (x *Index) Len() (subfolders, manifests, maxManifests int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.subfolders.Len(), x.manifests.Len(), x.maxWeight / manifestWeight
}

// folderOf returns the folder of a path, without a trailing slash unless it is "/".
func folderOf(name string) string {
	return cmp.Or(name[:max(0, strings.LastIndexByte(name, '/'))], "/")
}

func isBelow(name, folder string) bool {
	rest, ok := strings.CutPrefix(name, strings.TrimSuffix(folder, "/"))
	return ok && len(rest) > 1 && rest[0] == '/'
}
