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

// SplitPaths splits a list whose entries begin with a slash, and are separated by white space. Any other word continues
// the entry before it, so that a path may contain spaces.
func SplitPaths(list string) (entries []string) {
	start, end := 0, 0 // of the current entry
	for word := range strings.FieldsSeq(list) {
		at := end + strings.Index(list[end:], word)
		if end == 0 || word[0] == '/' {
			start, entries = at, append(entries, "")
		}
		end = at + len(word)
		entries[len(entries)-1] = list[start:end]
	}
	return entries
}
