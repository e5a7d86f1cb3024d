package admission

import (
	"strings"

	"weir/proxy/playlist"
)

// isSingle reports whether a file is watched by itself, unless its viewer watches the stream of its
// folder.
func isStandalone(k playlist.Kind) bool {
	return k == playlist.Numbered || k == playlist.Download || k == playlist.Archive
}

// folderOf returns the folder that a path is in, without a slash at its end; "/"
// is its own.
func folderOf(path string) string {
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return "/"
}
