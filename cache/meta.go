package cache

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/cache/store"
)

// A meta is all that is known of an object but its bytes. It never changes: a
// 304 makes a new one. It is the Record of the disk tier.
type meta struct {
	store.Meta               // its Key is that of keys.Rules, and Answered when the origin had last answered about it
	Path       string        // what the origin is asked for
	Query      string        // as it goes upstream
	Host       string        // as well, if it is part of the key
	Vary       []string      // the request fields that chose it
	Asks       http.Header   // those fields
	Variant    string        // what they said (rules.VariantOf)
	Status     int           // 200, or what else was stored
	Header     http.Header   // as the viewer gets it, see rules.Storable; shared, never changed
	Asked      time.Time     // when the origin was last asked about it
	Age        time.Duration // rules.InitialAge, of the moment of Answered
	Verdict    rules.Verdict
	Class      media.Class
	Tags       []string
	Written    bool // Key, Path and Query are as a viewer wrote them; older versions had one form for all, see older_versions.go
}

// age is current_age (RFC 9111 §4.2.3).
func (m *meta) age(now time.Time) time.Duration { return m.Age + max(0, now.Sub(m.Answered)) }

// secretWords stand in the names of fields by which viewers are let in.
var credentialWords = []string{"token", "auth", "key", "secret", "signature", "ticket", "password", "credential", "session", "account"}

// credential reports whether a field other than Cookie is likely to let one viewer in.
func isCredentialHeader(name string) bool {
	if isStrippedHeader(name) || slices.Contains(irrelevantHeaders, name) || strings.HasPrefix(name, "Sec-") || strings.HasPrefix(name, "Proxy-") {
		return false
	}
	name = strings.ToLower(name)
	return slices.ContainsFunc(credentialWords, func(word string) bool { return strings.Contains(name, word) })
}

// personal reports whether what is known of an object has what lets one viewer in: that is
// neither shown nor written to disk.
func (m *meta) hasCredentials() bool { return slices.ContainsFunc(m.Vary, m.isSecretHeader) }

// hides: cookies that an origin itself varies by were always stored.
func (m *meta) isSecretHeader(name string) bool {
	return isCredentialHeader(name) || name == "Cookie" && m.Class != media.Other
}

// shownVariant is the variant as operators read it.
func (m *meta) redactedVariant() string {
	if !m.hasCredentials() {
		return m.Variant
	}
	var b strings.Builder
	for line := range strings.Lines(m.Variant) {
		if name, _, sent := strings.Cut(line, ":"); sent && m.isSecretHeader(name) {
			line = name + ": …\n"
		}
		b.WriteString(line)
	}
	return b.String()
}
