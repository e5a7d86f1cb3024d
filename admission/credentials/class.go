package credentials

import (
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	// classTold is the least time between two lines about classes that are not configured.
	classWarnInterval = time.Minute
	// maxClassTold is how much of its name is logged, in bytes.
	maxLoggedClass = 64
)

// unknownClasses tells operators of viewers who are in the lowest class because
// their credentials, which are good, name one that -admission.class has not: a
// typing error there or where tokens are made. Such viewers are not refused, so
// that classes can be renamed while tokens are about.
type unknownClassLogger struct {
	classes []string
	log     *zap.Logger

	mu         sync.Mutex
	lastWarned time.Time
}

// look is given the class of each grant; "" is none.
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
		u.log.Warn("credentials name a class that -admission.class has not: their viewers are in the lowest",
			zap.String("class", name), zap.String("lowest", u.classes[len(u.classes)-1]))
	}
}
