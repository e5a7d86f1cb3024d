package manifest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/playlist"
)

// unlistedTTL is how long a file stays known that its manifest no longer lists, for players that lag and for origins
// that name their segments differently.
const unlistedTTL = 30 * time.Second

// A Link says that Path is part of Stream: a folder of a folder above, a playlist of a multivariant playlist, or an
// outermost manifest of its folder. Edges exchange links, since each sees only some of a viewer's requests.
type Link struct{ Path, Stream string }

// Add records the playlist or MPD with a canonical path. It parses each version once, whatever queries its URIs have.
func (x *Index) Add(name string, text []byte) {
	l := listing{path: name, version: versionOf(x.seed, text)}
	x.mu.Lock()
	m, listed := x.find(name)
	isKnown := m != nil && m.version == l.version
	if isKnown {
		x.live[m].confirm()
	}
	if m != nil && m.path == name {
		l.firstID = m.firstID
	} else if m != nil && listed.rendition == nil {
		l.session = sessionIn(name)
	}
	x.mu.Unlock()
	if isKnown || len(name) > maxPath || !l.read(&x.Parser, text) {
		return
	}
	for _, link := range x.apply(&l) {
		if x.OnLink != nil {
			x.OnLink(link)
		}
	}
}

// apply returns the new links.
func (x *Index) apply(l *listing) (links []Link) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hasNumberedStems = x.hasNumberedStems || l.stem != ""
	m := x.entryOf(l.withoutSession(l.path))
	if m.version == 0 && m.parent == "" {
		links = append(links, m.link())
	}
	m.version, m.firstID, m.rate = l.version, l.firstID, cmp.Or(l.rate, m.rate)
	x.weigh(m)
	if f, ok := x.folders[folderOf(m.path)]; ok {
		f.rate = max(f.rate, l.rate)
		x.folders[folderOf(m.path)] = f
	}
	for _, dir := range l.subfolders {
		link := Link{dir, folderOf(m.path)}
		if dir != l.withoutSession(dir) || x.linkFolder(link) {
			links = append(links, link)
		}
	}
	for _, v := range l.variants {
		variant := x.entryOf(v.name)
		variant.rate = v.rate
		// Two multivariant playlists in a folder that list the same variant are forms of one stream.
		hasSibling := variant.parent != "" && folderOf(variant.parent) == folderOf(m.path)
		if hasSibling && v.rate > 0 && l.session == "" {
			links = x.linkPlaylist(links, m, variant.parent)
		}
		links = x.linkPlaylist(links, variant, m.path)
	}
	if len(l.variants) == 0 { // SRS has both kinds of playlist under one path
		m.isLive, m.isDASH, m.target = l.isLive, l.isDASH, l.target
		m.partTarget, m.meanDuration = l.partTarget, l.meanDuration()
		x.follow(m, l)
		x.list(m, l.renditions)
	}
	x.trim()
	return links
}

// AddLink records a link that is known from elsewhere, and reports whether it is a new one between folders.
func (x *Index) AddLink(link Link) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	defer x.trim()
	switch {
	case max(len(link.Path), len(link.Stream)) > maxPath:
	case playlist.Of(link.Stream).IsManifest() && folderOf(link.Path) != link.Stream:
		x.linkPlaylist(nil, x.entryOf(link.Path), link.Stream)
	case playlist.Of(link.Path).IsManifest():
		x.entryOf(link.Path)
	default:
		return x.linkFolder(link)
	}
	return false
}

// Links returns those of the recently used manifests and subfolders.
func (x *Index) Links() (all []Link) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, m := range x.manifests.Values()[max(0, x.manifests.Len()-MaxSubfolders):] {
		all = append(all, m.link())
	}
	for _, dir := range x.subfolders.Keys() {
		above, _ := x.subfolders.Peek(dir)
		all = append(all, Link{dir, above})
	}
	return all
}

func (m *entry) link() Link { return Link{m.path, cmp.Or(m.parent, folderOf(m.path))} }

// linkFolder reports whether the link is new. The outermost folder wins, so the order of the manifests does not matter.
// The remaining methods need x.mu too.
func (x *Index) linkFolder(link Link) bool {
	old, ok := x.subfolders.Get(link.Path)
	isNew := isBelow(link.Path, link.Stream) && (!ok || len(link.Stream) < len(old))
	if isNew {
		x.subfolders.Add(strings.Clone(link.Path), link.Stream)
	}
	return isNew
}

// linkPlaylist gives m a parent, and appends that link, unless m has one that is as close.
func (x *Index) linkPlaylist(links []Link, m *entry, parent string) []Link {
	isCloser := m.parent == "" || m.isTop() && isBelow(m.path, folderOf(parent))
	if _, outermost := x.topOf(x.entryOf(parent)); !isCloser || outermost == m.path {
		return links
	}
	x.count(m, -1)
	m.parent = parent
	x.count(m, 1)
	x.weigh(m)
	return append(links, m.link())
}

func (x *Index) entryOf(name string) *entry {
	m, ok := x.manifests.Get(name)
	if !ok {
		m = &entry{path: strings.Clone(name)}
		x.manifests.Add(m.path, m)
		x.hasSessions = x.hasSessions || strings.Contains(name, anySession)
		x.count(m, 1)
		x.weigh(m)
	}
	return m
}

// count counts m n times in its folder, if it is an outermost manifest.
func (x *Index) count(m *entry, n int32) {
	if !m.isTop() {
		return
	}
	dir := folderOf(m.path)
	f := x.folders[dir]
	hadSeveral := f.hasSeveralStreams()
	f.add(m.path, n)
	if hadSeveral || f.hasSeveralStreams() {
		x.renames.Add(1)
	}
	x.folders[dir] = f
	if f.playlists+f.mpds+f.unnamed == 0 {
		delete(x.folders, dir)
	}
}

// list adds the files of a new version of m.
func (x *Index) list(m *entry, all []listedRendition) {
	now, old := uint32(time.Now().Unix()), m.renditions
	x.unlist(m, func(listedFile) bool { return len(m.files) > 2*maxFiles })
	_, outermost := x.topOf(m)
	m.renditions = nil
	for i, l := range all {
		r := &rendition{manifest: m, name: m.path + l.name, declared: l.rate}
		if i < len(old) && old[i].name == r.name {
			r = old[i]
		}
		m.renditions = append(m.renditions, r)
		for p, duration := range l.files {
			key := x.hash(p)
			f, ok := x.files[key]
			if !ok || f.manifest != m {
				m.files = append(m.files, key)
			}
			if ok && f.manifest != m {
				_, other := x.topOf(f.manifest)
				f.isShared = f.isShared || TrimExt(other) != TrimExt(outermost)
			}
			x.files[key] = listedFile{r, duration, now, f.isShared}
		}
	}
	x.unlist(m, func(f listedFile) bool { return time.Duration(now-f.listedAt)*time.Second > unlistedTTL })
	x.weigh(m)
}

// unlist removes some files of m, and the keys that another manifest has taken over.
func (x *Index) unlist(m *entry, isOld func(listedFile) bool) {
	m.files = slices.DeleteFunc(m.files, func(key uint64) bool {
		f, ok := x.files[key]
		isOwn := ok && f.manifest == m
		if isOwn && isOld(f) {
			delete(x.files, key)
			return true
		}
		return !isOwn
	})
}

func (x *Index) weigh(m *entry) {
	x.weight -= m.weight
	m.weight = manifestWeight + len(m.path) + len(m.parent) + len(m.firstID) + fileWeight*len(m.files)
	for _, r := range m.renditions {
		m.weight += renditionWeight + len(r.name)
	}
	if m.isLive {
		m.weight += liveWeight
	}
	x.weight += m.weight
}

func (x *Index) trim() {
	for x.weight > x.maxWeight {
		x.manifests.RemoveOldest()
	}
}

// forget is called for an evicted manifest.
func (x *Index) forget(_ string, m *entry) {
	x.unlist(m, func(listedFile) bool { return true })
	delete(x.live, m)
	x.count(m, -1)
	x.weight -= m.weight
	if parent, ok := x.manifests.Peek(m.parent); ok {
		parent.version = 0 // it has to list m again
	}
}
