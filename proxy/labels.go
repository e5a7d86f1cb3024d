package proxy

import (
	"strings"
	"sync"
)

// MaxLabelValues is how many streams or origins get their own metric label value, besides those in the configuration.
const MaxLabelValues = 500

// OverflowLabel is the metric label value that streams or origins share once MaxLabelValues is reached. It cannot be
// mistaken for a path or a host.
const OverflowLabel = "(other)"

// LabelLimiter bounds the cardinality of a metric label. A name keeps its own value until Retain releases it, so that a
// time series does not end while its stream continues. Configured names bypass it. The zero value is ready to use, and
// is safe for concurrent use.
type LabelLimiter struct {
	mu       sync.Mutex
	assigned map[string]bool
}

// Label returns the metric label value for a path or origin that comes from a request rather than from the
// configuration. It returns RedactPath(name) for up to MaxLabelValues names at a time, and otherwise OverflowLabel.
func (l *LabelLimiter) Label(name string) string {
	name = RedactPath(name)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.assigned[name]:
		return name
	case len(l.assigned) >= MaxLabelValues:
		return OverflowLabel
	case l.assigned == nil:
		l.assigned = map[string]bool{}
	}
	l.assigned[name] = true
	return name
}

// Retain releases the values of all names but the given ones. It suits gauges, whose series may end at any time.
func (l *LabelLimiter) Retain(names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	kept := map[string]bool{}
	for _, name := range names {
		if name = RedactPath(name); l.assigned[name] {
			kept[name] = true
		}
	}
	l.assigned = kept
}

// RedactPhrase returns a server's reason phrase without the words that may be part of a URL. Some servers repeat the
// request's, whose path or query may hold a password.
func RedactPhrase(phrase string) string {
	words := strings.Split(phrase, " ")
	for i, word := range words {
		if strings.ContainsAny(word, "/?=") {
			words[i] = "***"
		}
	}
	return strings.Join(words, " ")
}

// RedactPath returns a path as valid UTF-8 for labels and logs. It removes everything after "=" in each segment,
// because some cameras take a password in the path, as in /user=admin_password=x_channel=1.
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
