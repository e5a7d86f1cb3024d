package rules

import (
	"net/http"
	"strings"
	"time"
)

// maxHeuristicLifetime caps the lifetime that is derived from Last-Modified.
const maxHeuristicLifetime = 24 * time.Hour

// lifetime returns the freshness lifetime of a response (RFC 9111 §4.2.1), and whether the origin set it explicitly.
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

// expiresLifetime returns Expires minus Date (RFC 9111 §5.3). An invalid or repeated Expires counts as expired.
func expiresLifetime(h http.Header, responseTime time.Time) time.Duration {
	end, ok := HeaderDate(h, "Expires")
	if !ok {
		return 0
	}
	return min(max(0, end.Sub(DateOf(h, responseTime))), forever)
}

// heuristicLifetime returns a tenth of the time between Last-Modified and Date, as RFC 9111 §4.2.2 suggests.
func heuristicLifetime(h http.Header, responseTime time.Time) time.Duration {
	changed, ok := HeaderDate(h, "Last-Modified")
	if !ok {
		return 0
	}
	return min(max(0, DateOf(h, responseTime).Sub(changed)/10), maxHeuristicLifetime)
}

// InitialAge returns the corrected_initial_age of a response (RFC 9111 §4.2.3).
//
// It truncates the response time to whole seconds, like Date. Otherwise a one-second lifetime, which is typical for
// live playlists, would lose half a second on average.
func InitialAge(h http.Header, request, responseTime time.Time) time.Duration {
	apparent := responseTime.Truncate(time.Second).Sub(DateOf(h, responseTime))
	return min(max(apparent, CorrectedAge(h, request, responseTime)), forever)
}

// CorrectedAge returns the corrected_age_value of a response (RFC 9111 §4.2.3): its Age header plus the response delay.
// It ignores Date.
func CorrectedAge(h http.Header, request, responseTime time.Time) time.Duration {
	return min(parseAge(h)+max(0, responseTime.Sub(request)), forever)
}

// parseAge returns the first value of the Age header, or 0 if that is absent or not a number (RFC 9111 §5.1).
func parseAge(h http.Header) time.Duration {
	first, _, _ := strings.Cut(h.Get("Age"), ",")
	age, _ := parseDigits(strings.Trim(first, " \t"))
	return min(time.Duration(age), forever/time.Second) * time.Second
}

// DateOf returns the Date header of a response, or responseTime if it is absent or invalid.
func DateOf(h http.Header, responseTime time.Time) time.Time {
	if date, ok := HeaderDate(h, "Date"); ok {
		return date
	}
	return responseTime
}

// HeaderDate parses the header with the given canonical name as a single HTTP date.
func HeaderDate(h http.Header, name string) (date time.Time, ok bool) {
	return parseHTTPDate(SingleValue(h, name))
}

// SingleValue returns the value of a header that occurs exactly once, and "" otherwise.
func SingleValue(h http.Header, name string) string {
	if lines := h[name]; len(lines) == 1 {
		return lines[0]
	}
	return ""
}

// The HTTP date formats (RFC 9110 §5.6.7), without the time zone.
const (
	imfDate    = "Mon, 02 Jan 2006 15:04:05"
	rfc850Date = "Monday, 02-Jan-06 15:04:05"
	ansicDate  = time.ANSIC
)

// parseHTTPDate parses an HTTP date (RFC 9110 §5.6.7), ignoring case (RFC 9111 §4.2). The result must format back to
// the input, because package time also accepts one-digit hours, fractions and wrong weekdays.
//
// Two-digit years mean 1969 to 2068. That differs from the RFC's "at most 50 years ahead" for a few years, which are
// read as past dates. That is the safe direction.
func parseHTTPDate(s string) (date time.Time, ok bool) {
	if len(s) < len(ansicDate) { // usually empty; avoid allocating a parse error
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
