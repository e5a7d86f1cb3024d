package media

import (
	"slices"

	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// rangesByFile holds the byte ranges that a manifest lists of each file, in the manifest's order. No list is empty.
type rangesByFile map[keys.RequestTarget][]rules.ByteRange

func groupRanges(list []playlist.Range, resolve func(uri string) keys.RequestTarget) rangesByFile {
	files := rangesByFile{}
	var file keys.RequestTarget
	for i, r := range list {
		if i == 0 || r.URI != list[i-1].URI {
			file = resolve(r.URI)
		}
		if file.Path != "" {
			files[file] = append(files[file], rules.ByteRange{From: r.Offset, To: r.Offset + r.Size})
		}
	}
	return files
}

// since returns the ranges that an older version of the manifest did not reach. A file whose last range has moved
// was rewritten, so all its ranges are new.
func (files rangesByFile) since(old rangesByFile) (added rangesByFile, rewritten []keys.RequestTarget) {
	added = rangesByFile{}
	for file, list := range files {
		var before rules.ByteRange
		if n := len(old[file]); n > 0 {
			before = old[file][n-1]
		}
		last, i := list[len(list)-1], slices.Index(list, before)
		spansOldEnd := func(r rules.ByteRange) bool { return r.From < before.To && before.To < r.To }
		switch {
		case last.To < before.To, i < 0 && slices.ContainsFunc(list, spansOldEnd):
			added[file], rewritten = list, append(rewritten, file)
		case last != before:
			added[file] = list[i+1:]
		}
	}
	return added, rewritten
}
