package proxy

import (
	"strings"
	"sync"
)

// MaxNames is how many streams or origins that nobody configured get a label of their own.
const MaxLabelValues = 500

// OtherNames is the label that the rest share. No path and no host reads like it.
const OverflowLabel = "(other)"

// Names bounds the values of a label. What is configured always has its name. Others get theirs in the
// order in which they come, up to MaxNames, and keep it, or a graph would end while its stream goes on.
// The zero value is ready, and any goroutine may use it.
type LabelValues struct {
	mu       sync.Mutex
	assigned map[string]bool
}

// Of returns the label of a name that nobody configured, a path or an origin.
func (n *LabelValues) Label(name string) string {
	name = RedactPath(name)
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.assigned[name]:
		return name
	case len(n.assigned) >= MaxLabelValues:
		return OverflowLabel
	case n.assigned == nil:
		n.assigned = map[string]bool{}
	}
	n.assigned[name] = true
	return name
}

// RedactPath returns a path for labels and logs, as valid UTF-8. Some cameras take a password in their
// path, as in /user=admin_password=x_channel=1: what stands behind a "=" is left out of each segment.
func RedactPath(path string) string {
	path = strings.ToValidUTF8(path, "\uFFFD")
	if !strings.Contains(path, "=") {
		return path
	}
	segments := strings.Split(path, "/")
	for i, s := range segments {
		if name, _, ok := strings.Cut(s, "="); ok {
			segments[i] = name + "=…"
		}
	}
	return strings.Join(segments, "/")
}
