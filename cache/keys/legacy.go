package keys

import (
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Formerly is the id that older versions had for what an id means.
func Formerly(id string) string {
	_, query, _ := strings.Cut(id, "?")
	old := HostIn(id) + PlaceOf(id)
	if query = Meaning(query); query != "" {
		old += "?" + query
	}
	return old
}

// Hash is the same for all ways to write an id.
func Hash(id string) uint64 { return xxhash.Sum64String(Formerly(id)) }
