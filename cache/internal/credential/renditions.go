package credential

import (
	"hash/maphash"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy/policy/search"
)

// Only a manifest shows which files are one rendition: episode1.ts and episode2.ts may be two segments, or two titles
// with a price each. A file that no manifest lists needs a verdict of its own.

// maxListed bounds the segments and templates whose rendition is known, at about 130 bytes each.
const maxListed = 1 << 18

// A renditionID identifies a rendition. It is 0 for none.
type renditionID uint64

// A Manifest is a playlist or MPD as a viewer has received it.
type Manifest struct {
	ID      string // of its key, which has no credentials
	Summary *media.PlaylistSummary
	KeyOf   func(keys.RequestTarget) keys.Key // for its URIs
}

// Learn records the renditions of a manifest.
func (c *Checker) Learn(m Manifest) {
	if class := m.Summary.Class; class == media.LiveMPD || class == media.StaticMPD {
		c.learnMPD(m)
		return
	}
	c.learnFiles(m, slices.DeleteFunc(slices.Concat(m.Summary.Segments, m.Summary.Pieces),
		func(t keys.RequestTarget) bool { return t.Path == "" || slices.Contains(m.Summary.Inits, t) }))
	c.learnPart(m)
}

// maxPartName bounds the name of a partial segment that is kept for renewals.
const maxPartName = 256

func (c *Checker) learnPart(m Manifest) {
	s := m.Summary
	i := slices.Index(s.Pieces, s.Hint) - 1
	if i < len(s.Inits) || len(s.Segments) == 0 || len(s.Pieces[i].Path) > maxPartName {
		return
	}
	if r, ok := c.listed.Get(m.KeyOf(s.Segments[len(s.Segments)-1]).ID); ok {
		c.parts.Add(r, s.Pieces[i].Path)
	}
}

// numberMark stands for the number or time in the ID of a template. It needs no escaping.
const numberMark = "--number--"

func (c *Checker) learnMPD(m Manifest) {
	for _, track := range m.Summary.Tracks {
		var files []keys.RequestTarget
		for _, uri := range track.Segments {
			files = append(files, live.TargetOf(uri))
		}
		switch {
		case len(files) > 1:
			c.learnFiles(m, files)
		case track.Template != "":
			id := m.KeyOf(live.TargetOf(track.Expand(numberMark))).ID
			c.listed.Add(id, c.newRenditionID(m.ID, id))
		}
	}
}

// learnFiles records the segments of one playlist or Representation. Those with another folder or kind of name, such as
// an ad that is in many streams, are a rendition of their own.
func (c *Checker) learnFiles(m Manifest, files []keys.RequestTarget) {
	if len(files) > 1 && unkeyedPart(m.KeyOf(files[0])) != unkeyedPart(m.KeyOf(files[1])) {
		return // each file has a signature of its own
	}
	members := map[string]int{}
	for _, t := range slices.Compact(slices.Clone(files)) {
		members[search.Family(t.Path)]++
	}
	for _, t := range files {
		pattern := search.Family(t.Path)
		if members[pattern] == 1 { // the name has a hash, or several numbers that change
			dir, name := path.Split(t.Path)
			pattern = dir + hexDigits.ReplaceAllString(name, "")
		}
		c.listed.Add(m.KeyOf(t).ID, c.newRenditionID(m.ID, pattern))
	}
}

var (
	hexDigits = regexp.MustCompile(`[[:xdigit:]]+`)
	number    = regexp.MustCompile(`\d+`)
)

func unkeyedPart(k keys.Key) string {
	_, query, _ := strings.Cut(k.ID, "?")
	keyed := strings.Split(query, "&")
	isKeyed := func(pair string) bool { return slices.Contains(keyed, pair) }
	return strings.Join(slices.DeleteFunc(strings.Split(k.Query, "&"), isKeyed), "&")
}

func (c *Checker) newRenditionID(manifest, pattern string) renditionID {
	return renditionID(maphash.Comparable(c.seed, [2]string{manifest, pattern}))
}

// maxNumbers bounds the numbers in a URL that are tried as that of a template.
const maxNumbers = 32

// renditionOf returns the rendition of the file with a key ID.
func (c *Checker) renditionOf(id string) renditionID {
	if r, ok := c.listed.Get(id); ok {
		return r
	}
	for _, at := range slices.Backward(number.FindAllStringIndex(id, maxNumbers)) {
		if r, ok := c.listed.Get(id[:at[0]] + numberMark + id[at[1]:]); ok {
			return r
		}
	}
	return 0
}

// IsListed reports whether the file with a key ID is a segment of a known rendition.
func (c *Checker) IsListed(id string) bool { return c.renditionOf(id) != 0 }
