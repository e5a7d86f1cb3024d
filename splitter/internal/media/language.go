package media

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/language"

	"weir/splitter/internal/media/codec"
)

// maxLanguageTag is the length that RFC 5646 §4.4.1 asks implementations to support.
const maxLanguageTag = 35

// LanguageTag returns the RFC 5646 tag for a tag or an ISO 639 code: "de" for "ger" and "deu". It returns "" for an
// invalid or undetermined language.
func LanguageTag(code string) string {
	if code == "" || len(code) > maxLanguageTag {
		return ""
	}
	tag, err := language.Parse(code)
	if err != nil || tag == language.Und {
		return ""
	}
	return tag.String()
}

// ISO639 returns the three-letter code for a tag, as in a PMT or an MP4 file, or "und".
func ISO639(tag string) string {
	base, _, _ := language.Make(tag).Raw()
	return base.ISO3()
}

// Keys returns a name for each track that is unique, safe in a URL, and independent of the tracks of other kinds and
// languages, such as "audio-de" or "text-en-forced-subtitle". The same track thus has the same key at every edge and in
// a backup source.
func Keys(tracks []Track) []string {
	keys := make([]string, len(tracks))
	for i, t := range tracks {
		key := string(t.Kind)
		if t.Kind == Data {
			key = string(t.Codec)
		}
		key = strings.Trim(notInKey.ReplaceAllString(strings.ToLower(key+"-"+t.Language+"-"+string(t.Role)), "-"), "-")
		if t.IsDerived {
			key += "-" + strings.ToLower(codec.Name(string(t.Codec)))
		}
		keys[i] = key
		for n := 2; slices.Contains(keys[:i], keys[i]); n++ {
			keys[i] = fmt.Sprint(key, "-", n)
		}
	}
	return keys
}

var notInKey = regexp.MustCompile("[^a-z0-9]+")

// A Caption is a CEA-608 channel or a CEA-708 service in the SEI of a video track.
type Caption struct {
	ID       string // "CC1" to "CC4", or "SERVICE1" to "SERVICE63"
	Language string // "" if unknown
}

var captionID = regexp.MustCompile(`^(CC[1-4]|SERVICE([1-9]|[1-5][0-9]|6[0-3]))$`)

// ParseCaptions returns the valid entries of a list such as "CC1:en,CC3". The first entry for an ID counts.
func ParseCaptions(list string) (all []Caption) {
	for entry := range strings.SplitSeq(list, ",") {
		id, code, _ := strings.Cut(entry, ":")
		isKnown := slices.ContainsFunc(all, func(c Caption) bool { return c.ID == id })
		if captionID.MatchString(id) && !isKnown {
			all = append(all, Caption{id, LanguageTag(code)})
		}
	}
	return all
}
