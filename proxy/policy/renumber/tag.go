package renumber

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/proxy/format/manifesturi"
)

// TagParameter begins the query parameter with an Offset.Tag.
const TagParameter = "weir_move="

// NewTag returns the tag for the segments that an origin supplies from a sequence number on. It names the origin to
// every edge, but not to viewers. shift is added to the timestamps of the segments, in whole seconds.
func NewTag(origin string, sequence uint64, shift time.Duration) string {
	tag := fmt.Sprint(tagPrefix(origin), sequence)
	if shift < time.Second {
		return tag
	}
	return fmt.Sprint(tag, shiftSeparator, int(shift.Seconds()))
}

const shiftSeparator = "-t"

// ShiftOf returns the shift that a tag was made with.
func ShiftOf(tag string) time.Duration {
	_, text, ok := strings.Cut(tag, shiftSeparator)
	if !ok {
		return 0
	}
	seconds, _ := strconv.ParseUint(text, 10, 16) // a viewer's own value only garbles its own URL
	return time.Duration(seconds) * time.Second
}

func tagPrefix(origin string) string { return fmt.Sprintf("%08x-", crc32.ChecksumIEEE([]byte(origin))) }

// IsTagOf reports whether a tag names an origin.
func IsTagOf(tag, origin string) bool { return strings.HasPrefix(tag, tagPrefix(origin)) }

// CanTag reports whether a URI leads to the edge.
func CanTag(uri string) bool { return !manifesturi.MayNameHost(strings.TrimSpace(uri)) }

// AddTags returns a playlist with the tag, if any, in its URIs.
func (o Offset) AddTags(text []byte) []byte {
	if o.Tag == "" {
		return text
	}
	return manifesturi.ReplaceInHLS(text, o.addTag)
}

func (o Offset) addTag(uri string) string {
	if !CanTag(uri) || strings.TrimSpace(uri) == "" {
		return uri
	}
	uri, fragment, hasFragment := strings.Cut(strings.TrimSpace(uri), "#")
	separator := "?"
	if strings.Contains(uri, "?") {
		separator = "&"
	}
	uri += separator + TagParameter + o.Tag
	if hasFragment {
		uri += "#" + fragment
	}
	return uri
}

// CutTag returns a query without its last tag, and that tag or "". Earlier ones are those of upper tiers.
func CutTag(query string) (rest, tag string) {
	if !strings.Contains(query, TagParameter) {
		return query, ""
	}
	pairs := strings.Split(query, "&")
	for i, pair := range slices.Backward(pairs) {
		if tag, ok := strings.CutPrefix(pair, TagParameter); ok {
			return strings.Join(slices.Delete(pairs, i, i+1), "&"), tag
		}
	}
	return query, ""
}
