package credentials

import (
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	// classWarnInterval is the minimum time between warnings about credentials that name an unknown priority class.
	classWarnInterval = time.Minute
	// maxLoggedClass is the number of bytes of a class name that are logged.
	maxLoggedClass = 64
)

// An unknownClassLogger warns when valid credentials name a class that is missing from -admission.class, which is
// usually a typo. Such viewers get the lowest class instead of a refusal, so that classes can be renamed while tokens
// are in circulation.
type unknownClassLogger struct {
	classes []string
	log     *zap.Logger

	mu         sync.Mutex
	lastWarned time.Time
}

// check logs a rate-limited warning if class is neither empty nor configured.
func (u *unknownClassLogger) check(class string, now time.Time) {
	if class == "" || u == nil || len(u.classes) == 0 || slices.Contains(u.classes, class) {
		return
	}
	u.mu.Lock()
	warn := u.lastWarned.IsZero() || now.Sub(u.lastWarned) >= classWarnInterval
	if warn {
		u.lastWarned = now
	}
	u.mu.Unlock()
	if warn {
		name := strings.ToValidUTF8(class[:min(len(class), maxLoggedClass)], "")
		u.log.Warn("credentials name a class that is not in -admission.class; using the lowest class",
			zap.String("class", name), zap.String("lowest", u.classes[len(u.classes)-1]))
	}
}
