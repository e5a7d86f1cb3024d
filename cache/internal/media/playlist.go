package media

import (
	"bytes"
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/keys"
	"weir/proxy/format/playlist"
	"weir/proxy/traffic/manifest"
)

// A PlaylistSummary is the cache's immutable summary of an HLS playlist or a DASH MPD. Its URIs are resolved to targets
// on the same host; those on other hosts are omitted.
type PlaylistSummary struct {
	Class       FileClass
	Target      time.Duration        // target duration, or the longest segment of an MPD
	PartTarget  time.Duration        // part target duration; 0 without partial segments
	Update      time.Duration        // minimumUpdatePeriod of an MPD
	Window      time.Duration        // timeShiftBufferDepth of an MPD; 0 if it has none
	Blocks      bool                 // CAN-BLOCK-RELOAD
	Chunked     bool                 // an MPD whose segments are published before they are complete
	First, Last int64                // media sequence numbers; Last < First if there are no segments
	Parts       int                  // partial segments listed after segment Last
	Segments    []keys.RequestTarget // indexed from First; zero for a gap or another host
	Pieces      []keys.RequestTarget // parts, preload hints and init segments; for an MPD, segment directories
	Hint        keys.RequestTarget   // the next partial segment (EXT-X-PRELOAD-HINT)
	Variants    []keys.RequestTarget // media playlists of a multivariant playlist
	Inits       []keys.RequestTarget // init segments (EXT-X-MAP), newest last
	Path        string               // of the manifest itself
	Tracks      []playlist.Track     // of an MPD, with URIs that begin with a slash
	Clocks      []Clock              // of a live MPD

	encryptionKeys []keys.RequestTarget // EXT-X-KEY
	ranges         rangesByFile
	timeline       manifest.Position // of a live MPD; Next is 0 if it lists no segments

	// These fields reveal that segment names are being reused; see streams_epoch.go.
	Moments []segmentTiming // timing of each of Segments
	Stored  bool            // EXT-X-PLAYLIST-TYPE is VOD, so it was never live
	Life    string          // epoch: if it changes, all segments are new; "" if unknown
	Turn    string          // last discontinuity or Period: if it changes, files may have been rewritten; "" if none
	Begun   time.Time       // when a VOD manifest was written or a live MPD began; zero if unknown
}

// A Clock is a playlist.Clock whose URI has been resolved.
type Clock struct {
	Target keys.RequestTarget
	IsHead bool
}

// Parse parses the playlist or MPD that was served for path. It returns nil if body is not one.
func Parse(path string, c FileClass, body []byte) *PlaylistSummary {
	return Reader{}.Parse(path, c, body)
}

// A Reader saves work that has been done already. Its fields may be nil, and never change a result.
type Reader struct {
	Parser   *playlist.Parser // may have read the same text
	Previous *PlaylistSummary // an earlier version, with which the new one shares the paths of its segments
}

// Parse is like the function Parse.
func (r Reader) Parse(path string, c FileClass, body []byte) *PlaylistSummary {
	switch c {
	case Multivariant, LivePlaylist, VODPlaylist:
		if h, err := r.Parser.ReadHLS(body); err == nil {
			return fromHLS(path, h, r.Previous)
		}
	case LiveMPD, StaticMPD:
		if d, err := r.Parser.ReadMPD(body); err == nil {
			m := fromMPD(path, d)
			m.Chunked = bytes.Contains(body, []byte(`availabilityTimeComplete="false"`)) ||
				bytes.Contains(body, []byte("availabilityTimeOffset="))
			return m
		}
	}
	return nil
}

func fromMPD(path string, d *playlist.DASH) *PlaylistSummary {
	m := &PlaylistSummary{Path: path, Class: StaticMPD, Last: -1, Update: d.Update, Target: d.Segment}
	m.Life = strconv.FormatUint(d.Sum, 16)
	if d.Live {
		m.Class, m.Life, m.Turn, m.Window = LiveMPD, "", d.Period, d.Window
		m.timeline, _ = manifest.PositionOfDASH(d)
		if !d.Born.IsZero() {
			m.Life, m.Begun = strconv.FormatInt(d.Born.Unix(), 10), d.Born
		}
	}
	r := &uriResolver{base: keys.BaseOf(path)}
	m.ranges = groupRanges(d.Ranges, func(uri string) keys.RequestTarget { return r.resolve(stripHost(uri)) })
	if d.Live {
		m.Clocks = r.resolveClocks(d.Clocks)
	}
	if d.Beside {
		m.Pieces = r.appendURI(m.Pieces, "./")
	}
	for _, uri := range d.Folders {
		m.Pieces = r.appendURI(m.Pieces, stripHost(uri))
	}
	for _, t := range d.Tracks {
		t.Init, t.Template = r.resolveText(t.Init), r.resolveTemplate(t.Template)
		t.Segments = slices.Clone(t.Segments) // d is shared
		for i, uri := range t.Segments {
			t.Segments[i] = r.resolveText(uri)
		}
		t.Segments = slices.DeleteFunc(t.Segments, func(uri string) bool { return uri == "" })
		m.Tracks = append(m.Tracks, t)
	}
	return m
}

// resolveClocks is like stripHost in taking every host for that of the edge. A clock may also be the MPD itself.
func (r *uriResolver) resolveClocks(clocks []playlist.Clock) (all []Clock) {
	for _, clock := range clocks {
		uri := clock.URI
		if u, err := url.Parse(uri); err == nil && u.Host != "" {
			uri = u.RequestURI()
		}
		if t := r.resolveReference(uri); t.Path != "" {
			all = append(all, Clock{t, clock.IsHead})
		}
	}
	return all
}

// HasTimeline reports whether m is a live MPD that lists its segments.
func (m *PlaylistSummary) HasTimeline() bool { return m.timeline.Next > 0 }

// IsNextInMPD reports whether the segment with the given path directly follows those that a live MPD has.
func (m *PlaylistSummary) IsNextInMPD(name string) bool {
	elapsed := time.Since(cmp.Or(m.Begun, time.Now().Add(time.Second)))
	return m.Class == LiveMPD && slices.ContainsFunc(m.Tracks, func(t playlist.Track) bool {
		value, ok := t.ValueOf(name)
		return ok && t.IsNext(value, elapsed)
	})
}

// stripHost removes the scheme and host from uri. An edge does not know all the host names under which players reach
// it.
func stripHost(uri string) string {
	if u, err := url.Parse(uri); err == nil && u.Host != "" {
		return u.EscapedPath()
	}
	return uri
}

// fromHLS summarizes an HLS playlist and resolves its URIs against path. previous may be nil.
func fromHLS(path string, h *playlist.HLS, previous *PlaylistSummary) *PlaylistSummary {
	r := &uriResolver{base: keys.BaseOf(path)}
	if h.Multivariant {
		m := &PlaylistSummary{Path: path, Class: Multivariant, Last: -1}
		for _, v := range h.Variants {
			m.Variants = r.appendURI(m.Variants, v.URI)
		}
		return m
	}
	m := &PlaylistSummary{
		Path: path, Class: LivePlaylist, Target: h.Target, PartTarget: h.PartTarget, Blocks: h.Blocks,
		First: int64(h.First()), Last: int64(h.Next()) - 1, Parts: h.Open, Hint: r.resolve(h.Hint),
	}
	if h.Stored {
		m.Class = VODPlaylist
	}
	m.setEpochSigns(h)
	m.Segments = slices.Grow(m.Segments, len(h.Segments))
	for i := range h.Segments {
		var t keys.RequestTarget
		if s := &h.Segments[i]; !s.Gap {
			t = r.resolveLike(s.URI, previous.segment(m.First+int64(i)))
		}
		m.Segments = append(m.Segments, t)
	}
	for _, i := range h.Inits {
		m.Inits = r.appendURI(m.Inits, i.URI)
	}
	m.Pieces = slices.Clone(m.Inits)
	for _, p := range h.Parts {
		if !p.Gap {
			m.Pieces = r.appendURI(m.Pieces, p.URI)
		}
	}
	for _, uri := range h.Hints {
		m.Pieces = r.appendURI(m.Pieces, uri)
	}
	m.ranges = groupRanges(h.Ranges, r.resolve)
	var known []playlist.EncryptionKey
	for _, s := range h.Segments {
		if slices.Equal(s.Locks, known) {
			continue
		}
		for _, key := range s.Locks {
			m.encryptionKeys = r.appendURI(m.encryptionKeys, key.URI)
		}
		known = s.Locks
	}
	return m
}

// segment returns the segment with a media sequence number, or the zero value. m may be nil.
func (m *PlaylistSummary) segment(number int64) keys.RequestTarget {
	if m == nil || number < m.First || number-m.First >= int64(len(m.Segments)) {
		return keys.RequestTarget{}
	}
	return m.Segments[number-m.First]
}

// KeyURIs returns the URIs of EXT-X-KEY that are on the playlist's own host.
func (m *PlaylistSummary) KeyURIs() []keys.RequestTarget { return m.encryptionKeys }

// Contains reports whether the playlist satisfies a blocking reload for the given media sequence number and part. part
// is -1 for the whole segment. An ended playlist satisfies every reload.
func (m *PlaylistSummary) Contains(msn int64, part int) bool {
	if m.Class == VODPlaylist || msn <= m.Last {
		return true
	}
	return part >= 0 && msn == m.Last+1 && part < m.Parts
}

// Duration returns the target duration, or a default if the playlist has none.
func (m *PlaylistSummary) Duration() time.Duration {
	if m.Target <= 0 {
		return defaultTargetDuration
	}
	return m.Target
}

// Live reports whether m is an HLS media playlist that has not ended.
func (m *PlaylistSummary) Live() bool { return m.Class == LivePlaylist }

// position returns how far m has come. ok is false unless it is live and lists its segments.
func (m *PlaylistSummary) position() (p manifest.Position, ok bool) {
	if m.Class == LiveMPD {
		return m.timeline, m.timeline.Next > 0
	}
	return manifest.Position{First: uint64(m.First), Next: uint64(m.Last + 1), Target: m.Duration()}, m.Live()
}

// hasSequenceNumbers reports whether m is an HLS media playlist.
func (m *PlaylistSummary) hasSequenceNumbers() bool {
	return m.Class == LivePlaylist || m.Class == VODPlaylist
}

// A uriResolver converts playlist URIs into the targets that the cache sees when a player requests them.
type uriResolver struct {
	base *url.URL
	size int // bytes resolved so far

	// The folder of the last URI that had a plain file name, as it is written and as it is resolved.
	folder, resolvedFolder string
}

// maxResolved limits the total bytes of one playlist's URIs after they are resolved to absolute paths. Each path
// repeats the playlist's directory, so the total can far exceed the playlist's size. URIs beyond the limit are ignored,
// like those of another host.
const maxResolved = 16 << 20

// resolve returns the target for uri. It returns the zero RequestTarget if uri is on another host, contains a variable
// that only the player can expand, or is a path that the edge would reject.
func (r *uriResolver) resolve(uri string) keys.RequestTarget {
	return r.resolveLike(uri, keys.RequestTarget{})
}

// resolveLike is resolve, but allocates nothing if uri has a plain file name and the result equals likely.
func (r *uriResolver) resolveLike(uri string, likely keys.RequestTarget) keys.RequestTarget {
	if uri == "" || r.size > maxResolved || strings.Contains(uri, "{$") {
		return keys.RequestTarget{}
	}
	var t keys.RequestTarget
	folder, file, query, isPlain := splitPlain(uri)
	if isPlain && r.isKnownFolder(folder) {
		t = keys.RequestTarget{Path: likely.Path, Query: query}
		if rest, ok := strings.CutPrefix(likely.Path, r.resolvedFolder); !ok || rest != file {
			t.Path = r.resolvedFolder + file
		}
	} else {
		t = r.resolveReference(uri)
		if resolved, ok := strings.CutSuffix(t.Path, file); ok && isPlain {
			r.folder, r.resolvedFolder = folder, resolved
		}
	}
	if t.Path == r.base.Path && t.Query == "" {
		return keys.RequestTarget{}
	}
	r.size += len(t.Path) + len(t.Query)
	if t == likely {
		return likely
	}
	t.Query = strings.Clone(t.Query) // a substring would keep the whole playlist in memory
	return t
}

// resolveReference resolves any URI (RFC 3986 §5.2). That costs three times as much as parsing its segment's tags.
func (r *uriResolver) resolveReference(uri string) keys.RequestTarget {
	ref, err := url.Parse(keys.EscapeURI(uri))
	if err != nil || ref.Scheme != "" || ref.Host != "" || ref.Opaque != "" || ref.User != nil {
		return keys.RequestTarget{}
	}
	ref.Fragment, ref.RawFragment = "", ""
	u := r.base.ResolveReference(ref)
	p, err := keys.NameFromURL(u)
	if err != nil {
		return keys.RequestTarget{}
	}
	return keys.RequestTarget{Path: p, Query: u.RawQuery}
}

// maxPlainSize bounds a plain file name and its folder, so that together they never exceed the limit of a path.
const maxPlainSize = 256

func (r *uriResolver) isKnownFolder(folder string) bool {
	return folder == r.folder && strings.HasSuffix(r.resolvedFolder, "/") && len(r.resolvedFolder) <= maxPlainSize
}

// splitPlain splits a URI. isPlain reports whether resolving it leaves the file name and the query as they are.
func splitPlain(uri string) (folder, file, query string, isPlain bool) {
	name, query, _ := strings.Cut(uri, "?")
	slash := strings.LastIndexByte(name, '/')
	folder, file = name[:slash+1], name[slash+1:]
	if file == "" || file[0] == '.' || len(file) > maxPlainSize || strings.Contains(uri, "#") {
		return "", "", "", false
	}
	for i := range len(file) {
		if !isUnreserved[file[i]] {
			return "", "", "", false
		}
	}
	return folder, file, query, keys.EscapeURI(query) == query
}

// isUnreserved has the bytes that no URI escapes (RFC 3986 §2.3).
var isUnreserved = func() (set [256]bool) {
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~" {
		set[c] = true
	}
	return set
}()

// resolveText is resolve with the result as a URI. It returns "" if that would be ambiguous.
func (r *uriResolver) resolveText(uri string) string {
	switch t := r.resolve(uri); {
	case strings.Contains(t.Path, "?"):
		return ""
	case t.Query == "":
		return t.Path
	default:
		return t.Path + "?" + t.Query
	}
}

// resolveTemplate is resolveText for a DASH template, in which $Number%05d$ has no escape.
func (r *uriResolver) resolveTemplate(template string) string {
	return restoreWidths.Replace(r.resolveText(hideWidths.Replace(template)))
}

var (
	hideWidths    = strings.NewReplacer("$Number%", "$Number~", "$Time%", "$Time~")
	restoreWidths = strings.NewReplacer("$Number~", "$Number%", "$Time~", "$Time%")
)

// appendURI resolves uri and appends it to list, unless it repeats the last element: partial segments may be byte
// ranges of one file.
func (r *uriResolver) appendURI(list []keys.RequestTarget, uri string) []keys.RequestTarget {
	t := r.resolve(uri)
	if t == (keys.RequestTarget{}) || len(list) > 0 && list[len(list)-1] == t {
		return list
	}
	return append(list, t)
}
