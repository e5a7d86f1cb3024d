package sharing

import (
	"bytes"
	"hash/maphash"
	"iter"
	"net/http"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/manifest"
)

// An origin that gives a manifest to anyone may still make it for one viewer. The manifest may open a session in its
// URIs, or set a cookie for the segments.

// personalTTL is how long viewers request a personal manifest themselves before a fill examines it again.
const personalTTL = 30 * time.Second

// An Audience says who may have a manifest.
type Audience uint8

// The values of Audience.
const (
	Everyone  Audience = iota
	Undecided          // the next fill shows it
	OneViewer
)

// A manifestRecord describes the last fill of a manifest that looked personal.
type manifestRecord struct {
	session    uint64 // the hash of sessionIn; 0 if there was none
	client     netip.Addr
	at         time.Time
	audience   Audience
	setsCookie bool
	isOwn      bool // see Request.MakeOwn
}

// awaitsEdge reports whether a viewer's own fill has left the audience undecided. An anonymous fill then decides, since
// the next viewer may be the same.
func (r manifestRecord) awaitsEdge() bool { return r.audience == Undecided && r.isOwn }

// A folder is what the files at any depth below a manifest have shown.
type folder struct {
	withoutCookie int       // segments that were served without one
	checksUntil   time.Time // a file has needed a viewer's token or cookie
	sessionsUntil time.Time // a manifest has had URIs for one viewer

	hasKeys     bool // a playlist that sets a cookie is encrypted
	isKeyOpen   bool // the last request for its key without a cookie was served
	keyTestedAt time.Time
}

// maxDepth bounds the folders above a file that are searched for its manifest. Flussonic has six between them.
const maxDepth = 8

// Folders returns the folders above a path, innermost first, each with its trailing slash.
func Folders(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for range maxDepth {
			i := strings.LastIndexByte(name, '/')
			if i < 0 || !yield(name[:i+1]) {
				return
			}
			name = name[:i]
		}
	}
}

// foldersOf returns the Folders of a file, or those of its manifest if that is not above it.
func (m *Memory) foldersOf(name string) iter.Seq[string] {
	f := m.streams.Lookup(name)
	if dir, _ := path.Split(f.Manifest); !f.IsShared && !strings.HasPrefix(name, dir) {
		name = f.Manifest
	}
	return Folders(name)
}

func folderName(k keys.Key, name string) string {
	return k.Host() + name[:strings.LastIndexByte(name, '/')+1]
}

// updateFolder changes the folder of a manifest, which is watched from then on. m.mu must be held.
func (m *Memory) updateFolder(k keys.Key, name string, change func(f *folder)) {
	f, _ := m.folders.Get(folderName(k, name))
	change(&f)
	m.folders.Add(folderName(k, name), f)
}

// LearnForManifests records the last response to a fill for the manifests above its file. isListed is true if one
// lists the file, so that a denial is not that of a scanner.
func (m *Memory) LearnForManifests(r *Request, res *http.Response, isListed func() bool) {
	if m.folders.Len() == 0 || r.Class == media.Other {
		return
	}
	isAccepted := r.IsAccepted(res)
	needsViewer := isAccepted && (r.HasFullKey || r.Header["Cookie"] != nil)
	isDenied := DenialOf(r.Class, res.StatusCode, res.Header) == Denied && isListed()
	m.mu.Lock()
	defer m.mu.Unlock()
	for dir := range m.foldersOf(r.Path) {
		f, isWatched := m.folders.Get(r.Key.Host() + dir)
		switch {
		case !isWatched:
			continue
		case needsViewer || isDenied:
			f.withoutCookie, f.checksUntil = 0, time.Now().Add(GroupTTL)
		case isAccepted && r.Class == media.Segment && playlist.Of(r.Path) != playlist.Init:
			f.withoutCookie++
		}
		m.folders.Add(r.Key.Host()+dir, f)
	}
}

// IsWatched reports whether a manifest above a file has looked personal, so that LearnForManifests has to see whether
// the file needs a viewer's cookie.
func (m *Memory) IsWatched(k keys.Key, name string) bool {
	for dir := range m.foldersOf(name) {
		if _, isWatched := m.folders.Get(k.Host() + dir); isWatched {
			return true
		}
	}
	return false
}

// MayNeedCookie reports whether the segments or keys of a manifest may need the cookie that it sets. Those of load
// balancers turn out not to matter.
func (m *Memory) MayNeedCookie(k keys.Key, name string) bool {
	f, _ := m.folders.Get(folderName(k, name))
	return f.withoutCookie < MinRun || f.hasKeys && !f.isKeyOpen || time.Now().Before(f.checksUntil)
}

// LearnFromKey records the response to a request, if that is for the key of a playlist that sets a cookie. Most players
// return that cookie. It then reports whether the caller should repeat the request without it.
func (m *Memory) LearnFromKey(k keys.Key, req *http.Request, res *http.Response) (needsTest bool) {
	name, isKey := m.keyFolders.Get(k.Host() + req.URL.Path)
	if !isKey || IsFailure(res) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	f, _ := m.folders.Get(name)
	isServed := IsFile(res) || res.StatusCode == http.StatusNotModified
	if req.Header["Cookie"] == nil {
		f.isKeyOpen = isServed
	} else if isServed && !f.isKeyOpen && time.Since(f.keyTestedAt) >= personalTTL {
		f.keyTestedAt, needsTest = time.Now(), true
	}
	m.folders.Add(name, f)
	return needsTest
}

// NoteURIs records a media playlist that was requested with a credential, and lists segments with one.
func (m *Memory) NoteURIs(k keys.Key, name string, segments []keys.RequestTarget) {
	if len(segments) == 0 || !MayHaveCredential(k.Query) || !MayHaveCredential(segments[len(segments)-1].Query) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.updateFolder(k, name, func(f *folder) { f.sessionsUntil = time.Now().Add(GroupTTL) })
}

// HasSessions reports whether a manifest above a file has URIs for one viewer.
func (m *Memory) HasSessions(k keys.Key, name string) bool {
	if m.folders.Len() == 0 {
		return false
	}
	for dir := range m.foldersOf(name) {
		if f, _ := m.folders.Get(k.Host() + dir); time.Now().Before(f.sessionsUntil) {
			return true
		}
	}
	return false
}

// IsForOneViewer reports whether each viewer requests the manifest with the key k itself.
func (m *Memory) IsForOneViewer(k keys.Key, name string) bool {
	last, _ := m.manifests.Get(k.Stream())
	if last.audience != OneViewer || time.Since(last.at) >= personalTTL {
		return false
	}
	return last.session != 0 || m.MayNeedCookie(k, name)
}

// A Manifest is the response to a fill.
type Manifest struct {
	Header  http.Header
	Text    []byte
	Summary *media.PlaylistSummary
}

// AudienceOf decides who may have the response to r. What looks like a session is taken for one until the fills for
// two clients agree.
func (m *Memory) AudienceOf(r *Request, got Manifest) Audience {
	now := manifestRecord{at: time.Now(), setsCookie: got.Header["Set-Cookie"] != nil, isOwn: r.IsMadeOwn}
	if session := r.sessionIn(got); session != "" {
		now.session = maphash.String(pathSeed, session)
	}
	if now.session == 0 && !now.setsCookie {
		m.manifests.Remove(r.Key.Stream())
		return Everyone
	}
	if r.IsForLeader() {
		now.client = r.Client
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	last, _ := m.manifests.Get(r.Key.Stream())
	now.audience = now.audienceAfter(last)
	m.updateFolder(r.Key, r.Path, func(f *folder) {
		if now.audience != Everyone {
			f.sessionsUntil = now.at.Add(GroupTTL)
		} else if last.audience == Undecided {
			f.sessionsUntil = time.Time{}
		}
		if now.setsCookie && r.hasKeyedOrUnkeyedCredential() {
			f.checksUntil = now.at.Add(GroupTTL)
		}
		if now.setsCookie && bytes.Contains(got.Text, []byte("#EXT-X-KEY")) {
			f.hasKeys = true
		}
	})
	if uris := got.Summary.KeyURIs(); now.setsCookie && len(uris) > 0 { // the first may be that of a preview
		m.keyFolders.Add(r.Key.Host()+keys.PathOf(uris[len(uris)-1].Path), folderName(r.Key, r.Path))
	}
	if now.setsCookie && m.MayNeedCookie(r.Key, r.Path) {
		now.audience = OneViewer
	}
	m.manifests.Add(r.Key.Stream(), now)
	return now.audience
}

func (r manifestRecord) audienceAfter(last manifestRecord) Audience {
	isOtherClient := r.client != last.client || !r.client.IsValid()
	switch {
	case r.session == 0, r.session == last.session && (isOtherClient || last.audience == Everyone):
		return Everyone
	case last.audience == Everyone:
		return Undecided
	}
	return OneViewer
}

// generatedID matches what may be a session in a path, such as that in Wowza's chunklist_w1234567.m3u8.
var generatedID = regexp.MustCompile(`_w\d+|[[:alnum:]]{20,}|[[:xdigit:]-]{8,}|\d{6,}`)

// newIDs returns the generated IDs in the path of a variant that the path of its playlist lacks.
func newIDs(variant, playlist string) string {
	isKnown := func(id string) bool { return strings.Contains(playlist, id) }
	return strings.Join(slices.DeleteFunc(generatedID.FindAllString(variant, -1), isKnown), "")
}

// WithoutSession returns the path of a segment without what may be a session.
func WithoutSession(name string) string {
	before, _ := search.CutNumber(name)
	return generatedID.ReplaceAllString(before, "") + name[len(before):]
}

// sessionIn returns what the URIs of a manifest have that may identify a session, and that the request has not had.
func (r *Request) sessionIn(got Manifest) (session string) {
	if rules.IsPublic(got.Header) {
		return ""
	}
	if isFile := got.Header["Last-Modified"] != nil; !isFile && len(got.Summary.Variants) > 0 {
		session = newIDs(got.Summary.Variants[0].Path, r.Name)
	}
	if bytes.IndexByte(got.Text, '?') < 0 {
		return session
	}
	// The signatures and numbers of single segments change as a live stream advances, so only what two share counts.
	queries, sent := manifest.Queries(got.Text, 3), strings.Split(r.Key.Query, "&")
	if len(queries) == 0 {
		return session
	}
	last := strings.Split(queries[len(queries)-1], "&")
	for pair := range strings.SplitSeq(CredentialsIn(queries[max(0, len(queries)-2)]), "&") {
		if !slices.Contains(sent, pair) && (len(got.Summary.Variants) > 0 || slices.Contains(last, pair)) {
			session += pair
		}
	}
	return session
}
