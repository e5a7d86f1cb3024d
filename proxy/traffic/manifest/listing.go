package manifest

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"iter"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

const (
	// maxEntries bounds the variants, Representations and subfolders of one manifest, and maxFiles its patterns, so
	// that it cannot evict all others. Live streams keep their newest.
	maxEntries, maxFiles = 128, 1 << 14
	// liveEdge is how many segments of a live playlist are known by their own path and duration.
	liveEdge = 8
	// maxNumbers is how many of the last numbers in a path may be that of its segment, and maxDigits how long that
	// may be if it directly follows another.
	maxNumbers, maxDigits = 4, 16

	digits     = "0123456789"
	anySession = "*"
)

// A listing is what an Index takes from one version of a manifest.
type listing struct {
	path, session  string // session is the one in its path or in those of its variants, if any
	firstID        string // what looked like a session in the variants of the first version
	stem           string // its path without the extension, if that ends in a digit and begins those of all segments
	version        uint64
	isLive, isDASH bool
	target         time.Duration
	partTarget     time.Duration
	rate           proxy.BitRate

	position    Position
	hasPosition bool
	segments    []playlist.MediaSegment

	variants, renditions []listedRendition
	subfolders           []string
	files                int
}

type listedRendition struct {
	name  string
	rate  proxy.BitRate
	files map[pattern]time.Duration
}

// versionOf hashes a manifest without the queries of its URIs.
func versionOf(seed maphash.Seed, text []byte) (sum uint64) {
	for len(text) > 0 {
		before, query, _ := bytes.Cut(text, []byte("?"))
		sum = sum*31 + maphash.Bytes(seed, before)
		text = bytes.TrimLeftFunc(query, func(r rune) bool { return !strings.ContainsRune("\n\"'<", r) })
	}
	return sum | 1
}

// read reports whether text is a playlist or an MPD.
func (l *listing) read(parser *playlist.Parser, text []byte) bool {
	if h, err := parser.ReadHLS(text); err == nil && h.Multivariant {
		l.readVariants(h.Variants[:min(len(h.Variants), maxEntries)])
	} else if err == nil {
		l.readSegments(h)
	} else if d, err := parser.ReadMPD(text); err == nil {
		l.readMPD(d)
	} else {
		return false
	}
	return true
}

// findSession looks for a session in the paths of the variants. Below a named playlist, an ID may instead be that of
// one of the folder's streams, so it must have been seen to change.
func (l *listing) findSession(all []playlist.Variant) {
	id := sessionIn(l.resolve(all[0].URI))
	lacksID := func(v playlist.Variant) bool { return !strings.Contains(v.URI, id) }
	if strings.Contains(l.path, id) || slices.ContainsFunc(all, lacksID) {
		return
	}
	l.firstID = cmp.Or(l.firstID, strings.Clone(id))
	if IsUnnamed(l.path) || id != l.firstID {
		l.session = id
	}
}

func (l *listing) readVariants(all []playlist.Variant) {
	if len(all) > 0 {
		l.findSession(all)
	}
	for _, v := range all {
		l.rate = max(l.rate, proxy.BitRate(v.Bandwidth))
		if name := l.resolve(v.URI); name != "" {
			l.variants = append(l.variants, listedRendition{name: name, rate: proxy.BitRate(v.Bandwidth)})
		}
	}
}

func (l *listing) readSegments(h *playlist.HLS) {
	l.isLive, l.target, l.segments = !h.Stored, h.Target, h.Segments
	l.partTarget = h.PartTarget
	l.position, l.hasPosition = PositionOfHLS(h)
	l.renditions = []listedRendition{{files: map[pattern]time.Duration{}}}
	for _, init := range h.Inits {
		l.add(pattern{before: l.resolve(init.URI)}, 0)
	}
	parts := append(slices.Clip(h.Parts), playlist.PartialSegment{URI: h.Hint})
	l.addSeries(len(parts), func(i int) (string, time.Duration) { return parts[i].URI, h.PartTarget })
	name := path.Base(TrimExt(l.path))
	hasOtherName := func(s playlist.MediaSegment) bool { return !strings.HasPrefix(s.URI, name) }
	if skipBack(name, true) < len(name) && !slices.ContainsFunc(h.Segments, hasOtherName) {
		l.stem = TrimExt(l.path)
	}
	l.addSeries(len(h.Segments), func(i int) (string, time.Duration) { return h.Segments[i].URI, h.Segments[i].Length })
	for i, s := range h.Segments {
		if l.isLive && i >= len(h.Segments)-liveEdge {
			l.add(pattern{before: l.resolve(s.URI)}, s.Length)
		}
		if len(s.Locks) > 0 && (i == 0 || !slices.Equal(s.Locks, h.Segments[i-1].Locks)) {
			l.add(pattern{before: l.resolve(s.Locks[0].URI)}, 0)
		}
	}
}

// meanDuration returns that of the last segments of a playlist, or 0 if it has none.
func (l *listing) meanDuration() (mean time.Duration) {
	const count = 10
	last := l.segments[max(0, len(l.segments)-count):]
	for _, s := range last {
		mean += s.Length / time.Duration(len(last))
	}
	return mean
}

func (l *listing) readMPD(d *playlist.DASH) {
	l.isDASH, l.isLive, l.target, l.rate = true, d.Live, d.Segment, proxy.BitRate(d.Bandwidth)
	l.position, l.hasPosition = PositionOfDASH(d)
	for _, t := range d.Tracks[max(0, len(d.Tracks)-maxEntries):] {
		init, template := l.resolve(t.Init), l.resolve(t.Expand("$"))
		name := "#" + cmp.Or(template, init, strconv.Itoa(len(l.renditions)))
		r := listedRendition{name, proxy.BitRate(t.Bandwidth), map[pattern]time.Duration{}}
		l.renditions = append(l.renditions, r)
		l.addSeries(len(t.Segments), func(i int) (string, time.Duration) { return t.Segments[i], d.Segment })
		l.add(pattern{before: init}, 0)
		before, after, isNumbered := strings.Cut(template, "$")
		l.add(pattern{strings.TrimRight(before, digits), strings.TrimLeft(after, digits), isNumbered}, d.Segment)
	}
}

// addSeries adds n files, the last first. Neighbors that differ only in one number take one pattern.
func (l *listing) addSeries(n int, file func(i int) (uri string, duration time.Duration)) {
	var run pattern // of the URIs
	for i := n - 1; i >= 0; i-- {
		uri, duration := file(i)
		if run.matches(uri) {
			continue
		}
		previous, usual := file(max(0, i-1))
		run = commonPattern(uri, previous)
		if name := l.resolve(uri); run.isNumbered {
			l.add(commonPattern(name, l.resolve(previous)), usual)
		} else {
			l.add(pattern{before: name}, duration)
		}
	}
}

// add adds files to the last rendition.
func (l *listing) add(p pattern, duration time.Duration) {
	if p.endsInNumber() && p.before == strings.TrimRight(l.stem, digits) {
		p.before = l.stem // ffmpeg names the segments of ep1.m3u8 ep10.ts, ep11.ts and so on
	}
	if p.before != "" && l.files < maxFiles {
		l.renditions[len(l.renditions)-1].files[p] = duration
		l.files++
	}
}

// resolve returns the path of a URI, or "", and records its folder. It ignores the host, since an edge does not know
// all of its own.
func (l *listing) resolve(uri string) string {
	u, err := url.Parse(uri)
	if err != nil || u.Path == "" || len(l.path)+len(u.Path) > 2*maxPath {
		return ""
	}
	home, name := folderOf(l.path), path.Clean(u.Path)
	if !path.IsAbs(name) {
		name = path.Join(home, name)
	}
	dir := folderOf(name)
	if isBelow(dir, home) && len(l.subfolders) < maxEntries && !slices.Contains(l.subfolders, dir) {
		l.subfolders = append(l.subfolders, dir)
	}
	return l.withoutSession(name)
}

func (l *listing) withoutSession(name string) string {
	if l.session == "" {
		return name
	}
	return strings.Replace(name, l.session, anySession, 1)
}

// sessionIn returns the last part of a path that may be a session: a long ID, or that of Wowza's chunklist_w123.m3u8.
func sessionIn(name string) (id string) {
	const minIDLength = 16
	for word := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' || r == '_' || r == '.' }) {
		isWowza := len(word) > 4 && word[0] == 'w' && strings.Trim(word[1:], digits) == ""
		if isWowza || len(word) >= minIDLength && strings.ContainsAny(word, digits) {
			id = word
		}
	}
	return id
}

// patternsOf yields the patterns that match a path, the most specific first.
func patternsOf(name string) iter.Seq[pattern] {
	return func(yield func(pattern) bool) {
		p, start := pattern{before: name}, len(strings.TrimSuffix(strings.TrimSuffix(name, ".m4s"), ".mp4"))
		for n := 0; yield(p) && n < maxNumbers; n++ {
			end := skipBack(name[:start], false)
			if end == 0 {
				return
			}
			start = skipBack(name[:end], true)
			p = pattern{name[:start], name[end:], true}
		}
	}
}

// skipBack returns the length of s without the digits, or the other bytes, at its end.
func skipBack(s string, skipsDigits bool) int {
	n := len(s)
	for n > 0 && (s[n-1]-'0' < 10) == skipsDigits {
		n--
	}
	return n
}

// commonPattern returns the pattern of two URIs that differ in one number, and otherwise that of the first alone.
func commonPattern(uri, other string) pattern {
	uri, _, _ = strings.Cut(uri, "?")
	for p := range patternsOf(uri) {
		if p.matches(other) && !strings.HasPrefix(other, uri) {
			return p
		}
	}
	return pattern{before: uri}
}

func (p pattern) endsInNumber() bool { return p.isNumbered && p.after == path.Ext(p.after) }

func (p pattern) matches(uri string) bool {
	uri, _, _ = strings.Cut(uri, "?")
	rest, ok := strings.CutPrefix(uri, p.before)
	if !ok || !p.isNumbered {
		return uri == p.before
	}
	number, ok := strings.CutSuffix(rest, p.after)
	return ok && number != "" && skipBack(number, true) == 0
}
