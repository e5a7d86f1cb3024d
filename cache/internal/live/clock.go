package live

import (
	"regexp"
	"time"
)

// clockTTL is how long after a live MPD has named a URL in UTCTiming it counts as a clock, and how long a body that is
// not the time speaks against that.
const clockTTL = 10 * time.Minute

// A clockKey is one use of a URL as a clock.
type clockKey struct {
	id     string // the key ID
	isHead bool
}

// RecordClock records that players of a live MPD take the time from the URL with a key ID.
func (l *Tracker) RecordClock(id string, isHead bool) {
	l.hasClocks.Store(true)
	l.clocks.Add(clockKey{id, isHead}, time.Now())
}

// RecordNoClock records that the body of a URL is not the time. The MPD may have meant that path at another host.
func (l *Tracker) RecordNoClock(id string) { l.noClocks.Add(id, time.Now()) }

// IsClock reports whether a HEAD, or else a GET, for a key ID may be a player's request for the time.
func (l *Tracker) IsClock(id string, isHead bool) bool {
	if !l.hasClocks.Load() {
		return false
	}
	named, _ := l.clocks.Get(clockKey{id, isHead})
	if time.Since(named) >= clockTTL {
		return false
	}
	refuted, _ := l.noClocks.Get(id)
	return isHead || time.Since(refuted) >= clockTTL
}

// MaxTimeSize is the size in bytes of the longest body that is the time, also if it is compressed.
const MaxTimeSize = 128

const ntpTimestampSize = 8

var isoTime = regexp.MustCompile(`^\W*\d{4}-?\d\d-?\d\d[T ]\d\d`)

// IsTime reports whether a body may be the time in a format of UTCTiming (ISO/IEC 23009-1 §5.8.5.7).
func IsTime(body []byte, isEncoded bool) bool {
	return len(body) <= MaxTimeSize && (isEncoded || len(body) == ntpTimestampSize || isoTime.Match(body))
}
