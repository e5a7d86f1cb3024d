package consistency

import (
	"path"
	"regexp"
	"strings"

	"weir/proxy/format/playlist"
	"weir/proxy/traffic/manifest"
)

// All renditions of a stream must hash to one origin, also at an edge that has not seen their multivariant playlist. So
// the key depends only on the path, and leaves out the words with which packagers name renditions. A stream that is
// itself named so shares its key with its neighbors.

// renditionWords name a rendition anywhere.
var renditionWords = setOf("video audio subs subtitle subtitles tracks low lo mid medium high hi sd hd fhd uhd avc " +
	"hevc aac h264 h265 chunklist variant rendition")

// innerWords name one after such a word, or below two folders. All words may then have a digit, as for ffmpeg's %v.
var innerWords = setOf("v a vs stream out output media track level layer sub text main src source " +
	"en eng english de deu ger fr fra fre es spa it ita pt por ru rus nl")

// qualities are the usual heights and audio bit rates.
var qualities = setOf("144 180 216 234 240 270 288 360 432 480 540 576 720 1080 1440 2160 32 48 64 96 128 160 192 256")

// measure matches a size, a bit rate, or the tracks of Flussonic.
var measure = regexp.MustCompile(`^(\d{3,4}p\d*|\d+x\d+|\d+k(bps)?|b\d{5,}|(v\d)+(a\d)+)$`)

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

// A unit is what a path says about its stream.
type unit struct {
	key    string // for hashing
	stream string // empty unless the path names nothing but a rendition below it
}

// unitOf returns the unit of a manifest or a segment.
func unitOf(p string) unit {
	dir, name := path.Dir(p), manifest.TrimExt(path.Base(p))
	depth := strings.Count(p, "/") - 1 // of dir
	if prefix, ok := cutRendition(path.Base(dir), depth > 2); ok && depth > 0 {
		u := unit{key: path.Join(path.Dir(dir), prefix)}
		if prefix == "" {
			u.stream = u.key
		}
		return u
	}
	u, isManifest := unit{key: dir}, playlist.Of(p).IsManifest()
	if prefix, ok := cutRendition(name, depth > 1); ok && prefix == "" && isManifest {
		u.stream = dir
	}
	if depth <= 1 {
		u.key = path.Join(dir, stemOf(name, isManifest))
	}
	return u
}

func isSeparator(r rune) bool { return r == '_' || r == '-' || r == '.' || r == '=' }

// cutRendition returns a name without its last words, if those name a rendition.
func cutRendition(name string, isInner bool) (prefix string, ok bool) {
	start, end, previous := 0, 0, ""
	for word := range strings.FieldsFuncSeq(name, isSeparator) {
		at := end + strings.Index(name[end:], word)
		end = at + len(word)
		word = strings.ToLower(word)
		switch {
		case ok && continuesRendition(previous, word, isInner):
		case beginsRendition(word, isInner):
			start, ok = at, true
		default:
			ok = false
		}
		previous = word
	}
	return name[:max(0, start-1)], ok
}

func beginsRendition(word string, isInner bool) bool {
	return renditionWords[word] || isMeasure(word) || (isInner && isIndexed(word))
}

// continuesRendition accepts any word after "audio", which is a language. /live/video_1 may be a stream.
func continuesRendition(previous, word string, isInner bool) bool {
	if strings.Trim(word, digits) == "" {
		isBitRate := len(word) > 3 && strings.HasSuffix(word, "00")
		return qualities[word] || isBitRate || (isInner && len(word) == 1)
	}
	isLanguage := (previous == "audio" || strings.HasPrefix(previous, "sub")) && !strings.ContainsAny(word, digits)
	return isLanguage || beginsRendition(word, true)
}

func isMeasure(word string) bool {
	return strings.ContainsAny(word, digits) && measure.MatchString(word)
}

// isIndexed reports whether a word is a digit, or a known one with at most one digit.
func isIndexed(word string) bool {
	letters := strings.TrimRight(word, digits)
	return len(word)-len(letters) <= 1 && (letters == "" || innerWords[letters] || renditionWords[letters])
}

const digits = "0123456789"

// stemOf returns the stream of a file in a folder such as /hls, which may have many: "news" for news_low.m3u8 and
// news-12.ts, and "ch_101" for ch_101.m3u8. It returns "" if the folder may be that of one stream.
func stemOf(name string, isManifest bool) string {
	words := strings.FieldsFunc(strings.ToLower(name), isSeparator)
	if !isManifest && len(words) > 0 {
		words = words[:len(words)-1] // its number
	}
	if len(words) == 0 {
		return ""
	}
	stem, number := words[0], ""
	if len(words) > 1 && strings.Trim(words[1], digits) == "" && !continuesRendition(stem, words[1], false) {
		number = words[1]
	}
	hasIndex := len(number) == 1 || len(stem)-len(strings.TrimRight(stem, digits)) == 1
	switch {
	case hasIndex, manifest.IsUnnamed(stem), segmentWords[stem]:
		return ""
	case number != "":
		return stem + "_" + number
	case beginsRendition(stem, true), qualities[stem]:
		return ""
	}
	return stem
}

var segmentWords = setOf("seg segment chunk init")
