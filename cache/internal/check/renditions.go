package check

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy/policy/search"
)

// Only a manifest shows which files are one rendition: episode1.ts and episode2.ts may be two segments, or two titles
// with a price each. A file that no manifest lists needs a verdict of its own.

const (
	// A listing outlasts the playback of a film, and the lag of a live viewer.
	vodListingTTL, liveListingTTL = 24 * time.Hour, time.Hour
	// maxNesting bounds the manifests above a file, which may list each other.
	maxNesting = 3
)

// A listing says that a manifest lists a file or a template.
type listing struct {
	Expires   instant
	Rendition Scope  // 0 for a file that needs a verdict of its own, such as an init section or a playlist
	Manifest  uint64 // the fileKey of the manifest
}

func (l listing) keptUntil() instant { return l.Expires }

func (v *Verdicts) fileKey(id string) uint64 { return v.key.sum("listed", id) }

// A Manifest is a playlist or MPD as the origin has sent it.
type Manifest struct {
	ID      string // of its key, without the LL-HLS directives
	Summary *media.PlaylistSummary
	KeyOf   func(keys.RequestTarget) keys.Key // for its URIs
}

// A learner records the files of one manifest.
type learner struct {
	*Verdicts
	Manifest
	entry listing // without a rendition
}

// Learn records the renditions of a manifest.
func (v *Verdicts) Learn(m Manifest) {
	s, ttl := m.Summary, vodListingTTL
	if s.Class.IsLive() {
		ttl = liveListingTTL
	}
	l := learner{v, m, listing{Expires: instantOf(time.Now().Add(ttl)), Manifest: v.fileKey(m.ID)}}
	if s.Class == media.LiveMPD || s.Class == media.StaticMPD {
		l.addMPD()
		return
	}
	for _, t := range slices.Concat(s.Variants, s.Inits) {
		l.add(t, 0)
	}
	l.addSegments(s.Segments)
	if parts := s.Pieces[len(s.Inits):]; len(parts) > 0 && !l.hasOwnSignatures(parts) {
		for _, t := range parts {
			l.add(t, l.renditionOf(withoutNumbers(t.Path)))
		}
	}
}

func (l *learner) add(t keys.RequestTarget, rendition Scope) {
	if t.Path != "" { // not a gap, nor on another host
		entry := l.entry
		entry.Rendition = rendition
		l.listed.set(l.fileKey(l.KeyOf(t).ID), entry)
	}
}

func (l *learner) listedAs(t keys.RequestTarget) Scope {
	return l.listed.get(l.fileKey(l.KeyOf(t).ID)).Rendition
}

func (l *learner) renditionOf(pattern string) Scope {
	return Scope(l.key.sum("rendition", l.ID, pattern))
}

// numberMark stands for the number or time in the ID of a template. It needs no escaping.
const numberMark = "--number--"

func (l *learner) addMPD() {
	for _, track := range l.Summary.Tracks {
		l.add(live.TargetOf(track.Init), 0)
		var files []keys.RequestTarget
		for _, uri := range track.Segments {
			files = append(files, live.TargetOf(uri))
		}
		switch template := live.TargetOf(track.Expand(numberMark)); {
		case len(files) > 1:
			l.addSegments(files)
		case len(files) == 1: // its segments are byte ranges
			l.add(files[0], l.renditionOf(files[0].String()))
		case track.Template != "":
			l.add(template, l.renditionOf(template.String()))
		}
	}
}

// addSegments records the segments of one playlist or Representation. Those with another folder or kind of name, such
// as an ad that is in many streams, are a rendition of their own.
func (l *learner) addSegments(files []keys.RequestTarget) {
	if l.hasOwnSignatures(files) {
		return
	}
	known := l.countKnown(files)
	from := max(0, known-2) // two known names show the pattern of the new ones
	patterns := patternsOf(files[from:])
	for i, t := range files[known:] {
		pattern := patterns[known-from+i]
		if known > 0 && pattern == patterns[known-from-1] {
			l.add(t, l.listedAs(files[known-1]))
		} else {
			l.add(t, l.renditionOf(pattern))
		}
	}
}

// countKnown returns how many of the first files are listed already, or 0 if those are not the majority. The next
// version of a live playlist thus costs only its new segments, and the playlists of many sessions are one rendition.
func (l *learner) countKnown(files []keys.RequestTarget) int {
	if len(files) == 0 || !l.isCurrent(files[0]) {
		return 0
	}
	for n := len(files); n > len(files)/2; n-- {
		if l.listedAs(files[n-1]) != 0 {
			return n
		}
	}
	return 0
}

// isCurrent reports whether a segment has a listing that is not about to expire.
func (l *learner) isCurrent(t keys.RequestTarget) bool {
	known := l.listed.get(l.fileKey(l.KeyOf(t).ID))
	return known.Rendition != 0 && l.entry.Expires.sub(known.Expires) < liveListingTTL/2
}

// patternsOf returns for each file what its name has in common with those of its rendition.
func patternsOf(files []keys.RequestTarget) []string {
	members := map[string]int{}
	for _, t := range slices.Compact(slices.Clone(files)) {
		members[search.Family(t.Path)]++
	}
	patterns := make([]string, len(files))
	for i, t := range files {
		patterns[i] = search.Family(t.Path)
		if members[patterns[i]] == 1 { // the name has a hash, or several numbers that change
			patterns[i] = withoutNumbers(t.Path)
		}
	}
	return patterns
}

func withoutNumbers(name string) string {
	dir, file := path.Split(name)
	return dir + strings.Map(func(r rune) rune {
		if strings.ContainsRune("0123456789abcdefABCDEF", r) {
			return -1
		}
		return r
	}, file)
}

func (l *learner) hasOwnSignatures(files []keys.RequestTarget) bool {
	return len(files) > 1 && unkeyedPart(l.KeyOf(files[0])) != unkeyedPart(l.KeyOf(files[1]))
}

func unkeyedPart(k keys.Key) string {
	_, query, _ := strings.Cut(k.ID, "?")
	keyed := strings.Split(query, "&")
	isKeyed := func(pair string) bool { return slices.Contains(keyed, pair) }
	return strings.Join(slices.DeleteFunc(strings.Split(k.Query, "&"), isKeyed), "&")
}

var number = regexp.MustCompile(`\d+`)

// maxNumbers bounds the numbers in a URL that are tried as that of a template.
const maxNumbers = 32

func (v *Verdicts) listingOf(id string) listing {
	if l := v.listed.get(v.fileKey(id)); l.Manifest != 0 {
		return l
	}
	for _, at := range slices.Backward(number.FindAllStringIndex(id, maxNumbers)) {
		if l := v.listed.get(v.fileKey(id[:at[0]] + numberMark + id[at[1]:])); l.Manifest != 0 {
			return l
		}
	}
	return listing{}
}

// RenditionOf returns the scope of the rendition whose segment has the key ID id, or 0 if no known manifest lists it.
func (v *Verdicts) RenditionOf(id string) Scope { return v.listingOf(id).Rendition }

// StreamOf returns the scope of the outermost manifest above the file with a key ID, or 0 if none lists the file.
func (v *Verdicts) StreamOf(id string) Scope {
	top := v.listingOf(id).Manifest
	for range maxNesting {
		above := v.listed.get(top).Manifest
		if above == 0 {
			break
		}
		top = above
	}
	return Scope(top)
}
