package pathrule

import (
	"regexp"
	"strings"
)

// entryStart matches the white space before a PATH= that begins another entry.
var entryStart = regexp.MustCompile(`\s+(/[^=]*=|[^\s=]+=[a-z]+://)`)

// SplitEntries splits a list of PATH=VALUE entries that are separated by white space. Paths and values may contain
// spaces themselves.
func SplitEntries(list string) (entries []string) {
	for list = strings.TrimSpace(list); list != ""; {
		value := strings.IndexByte(list, '=') + 1
		next := entryStart.FindStringSubmatchIndex(list[value:])
		if next == nil {
			return append(entries, list)
		}
		entries, list = append(entries, list[:value+next[0]]), list[value+next[2]:]
	}
	return entries
}

// innerSpaces matches spaces that neither begin another path nor come before a delimiter.
var innerSpaces = regexp.MustCompile(` +[^\s\pZ/,=#]`)

// EscapeSpaces percent-encodes the spaces within the paths of a list, so that only those between its entries remain.
func EscapeSpaces(list string) string {
	return innerSpaces.ReplaceAllStringFunc(strings.Trim(list, " "), strings.NewReplacer(" ", "%20").Replace)
}
