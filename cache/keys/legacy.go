package keys

import (
	"strings"

	"github.com/cespare/xxhash/v2"
)

// LegacyID returns the key ID that earlier releases used for id: the decoded path and the normalized query.
func LegacyID(id string) string {
	_, query, _ := strings.Cut(id, "?")
	old := HostPrefix(id) + CanonicalPath(id)
	if query = NormalizeQuery(query); query != "" {
		old += "?" + query
	}
	return old
}

// Hash returns a hash of id that is the same for all equivalent spellings.
func Hash(id string) uint64 { return xxhash.Sum64String(LegacyID(id)) }
