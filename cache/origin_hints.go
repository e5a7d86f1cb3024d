package cache

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/cache/internal/hashlru"
)

// learnedOriginBehavior holds what earlier responses have shown about the origin, beyond its checks of viewers,
// which package sharing knows.
type learnedOriginBehavior struct {
	decodableUntil *hashlru.Map[string, time.Time] // by key; see decodableOnlyTTL
	changed        *hashlru.Map[string, struct{}]  // keys not fetched since an unsafe request changed them

	unshared *lru.Cache[string, unsharedFiles] // by sharing.GroupOf

	accepted *hashlru.Map[acceptedViewer, time.Time] // when each was last served
}

// maxHintKeys is the number of cache keys that learnedOriginBehavior remembers in each of its per-key tables.
const maxHintKeys = 4096

func newOriginHints() *learnedOriginBehavior {
	unshared, _ := lru.New[string, unsharedFiles](maxUnshared) // fails only if the size is not positive
	return &learnedOriginBehavior{
		decodableUntil: hashlru.New[string, time.Time](maxHintKeys),
		changed:        hashlru.New[string, struct{}](maxHintKeys),
		unshared:       unshared,
		accepted:       hashlru.New[acceptedViewer, time.Time](maxAccepted),
	}
}
