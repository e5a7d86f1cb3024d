package rules

import (
	"net/http"
	"strings"
	"time"
)

// guessLimit is the longest lifetime that is guessed.
const maxHeuristicLifetime = 24 * time.Hour

// lifetime is the freshness lifetime of an answer (RFC 9111 §4.2.1), and whether
// the origin has said it.
func lifetime(p *cacheControl, status int, h http.Header, responseTime time.Time) (ttl time.Duration, explicit bool) {
	switch {
	case p.badLifetime:
		return 0, true
	case p.sMaxAge >= 0:
		return p.sMaxAge, true
	case p.maxAge >= 0:
		return p.maxAge, true
	case len(h["Expires"]) > 0 && !p.targeted:
		return expiresLifetime(h, responseTime), true
	case allowsHeuristic(p, status):
		return heuristicLifetime(h, responseTime), false
	}
	return 0, false
}

// expires is what Expires comes to, counted from Date (RFC 9111 §5.3). What is no
// date, or several, is in the past.
func expiresLifetime(h http.Header, responseTime time.Time) time.Duration {
	end, ok := HeaderDate(h, "Expires")
	if !ok {
		return 0
	}
	return min(max(0, end.Sub(DateOf(h, responseTime))), forever)
}

// guessed is a tenth of the time that an object had not changed for when it was
// sent, which RFC 9111 §4.2.2 calls typical.
func heuristicLifetime(h http.Header, responseTime time.Time) time.Duration {
	changed, ok := HeaderDate(h, "Last-Modified")
	if !ok {
		return 0
	}
	return min(max(0, DateOf(h, responseTime).Sub(changed)/10), maxHeuristicLifetime)
}

// InitialAge is corrected_initial_age (RFC 9111 §4.2.3).
//
// Date has no fractions: what was answered in its second is of that second. Else
// half of a lifetime of a second, as live playlists have it, would be gone at once.
func InitialAge(h http.Header, request, responseTime time.Time) time.Duration {
	apparent := responseTime.Truncate(time.Second).Sub(DateOf(h, responseTime))
	return min(max(apparent, CorrectedAge(h, request, responseTime)), forever)
}

// CorrectedAge is corrected_age_value (RFC 9111 §4.2.3): what caches on the way say of
// the age of an answer, whatever its Date.
func CorrectedAge(h http.Header, request, responseTime time.Time) time.Duration {
	return min(parseAge(h)+max(0, responseTime.Sub(request)), forever)
}

// ageIn reads Age: the first member, digits only, else there is none (RFC 9111
// §5.1).
func parseAge(h http.Header) time.Duration {
	lines := h["Age"]
	if len(lines) == 0 {
		return 0
	}
	first, _, _ := strings.Cut(lines[0], ",")
	var age time.Duration
	for _, c := range []byte(strings.Trim(first, " \t")) {
		if c < '0' || c > '9' {
			return 0
		}
		age = min(age*10+time.Duration(c-'0'), forever/time.Second)
	}
	return age * time.Second
}

// DateOf is when the origin made an answer, by its clock if it says so.
func DateOf(h http.Header, responseTime time.Time) time.Time {
	if date, ok := HeaderDate(h, "Date"); ok {
		return date
	}
	return responseTime
}

// DateIn reads a field that is one date; it is not ok if it is anything else. name
// is canonical.
func HeaderDate(h http.Header, name string) (date time.Time, ok bool) {
	return parseHTTPDate(SingleValue(h, name))
}

// Sole returns the value of a field of one line, else "".
func SingleValue(h http.Header, name string) string {
	if lines := h[name]; len(lines) == 1 {
		return lines[0]
	}
	return ""
}

// The formats of RFC 9110 §5.6.7, without the zone.
const (
	imfDate    = "Mon, 02 Jan 2006 15:04:05"
	rfc850Date = "Monday, 02-Jan-06 15:04:05"
	ansicDate  = time.ANSIC
)

// httpDate reads a date of RFC 9110 §5.6.7, in any case of letters (RFC 9111 §4.2).
// As package time reads much more than that – an hour of one digit, fractions,
// the wrong day of the week – a date must also come out as it went in.
//
// Years of two digits are those from 1969 to 2068. That is the RFC's "at most 50
// years ahead" but for a few years, which it takes for past ones: too old is safe.
func parseHTTPDate(s string) (date time.Time, ok bool) {
	if len(s) < len(ansicDate) { // most often there is none; the error would have to be allocated
		return time.Time{}, false
	}
	layout := ansicDate
	if cut := len(s) - len(" GMT"); strings.EqualFold(s[cut:], " GMT") {
		s, layout = s[:cut], imfDate
		if len(s) != len(imfDate) || s[3] != ',' {
			layout = rfc850Date
		}
	}
	date, err := time.Parse(layout, s)
	if err != nil {
		return time.Time{}, false
	}
	var room [40]byte
	return date, strings.EqualFold(string(date.AppendFormat(room[:0], layout)), s)
}
