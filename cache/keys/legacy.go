package keys

import (
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Formerly is the id that older versions had for what an id means.
func LegacyID(id string) string {
	_, query, _ := strings.Cut(id, "?")
	old := HostPrefix(id) + CanonicalPath(id)
	if query = NormalizeQuery(query); query != "" {
		old += "?" + query
	}
	return old
}

// Hash is the same for all ways to write an id.
func Hash(id string) uint64 { return xxhash.Sum64String(LegacyID(id)) }
