package stream

import (
	"strings"

	"weir/proxy/pathrule"
)

// MatchPush reports whether a push with the given path or wildcard sends the stream at path. name is what the * stands
// for.
//
// Deprecated: Weir no longer uses it.
func MatchPush(pattern, path string) (name string, ok bool) {
	if !strings.HasSuffix(pattern, "/*") {
		return "", pattern == path
	}
	return pathrule.Glob(pattern).Match(path)
}
