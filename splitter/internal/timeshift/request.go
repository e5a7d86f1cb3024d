package timeshift

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
)

// A Range is the time from Start to just before End. In a request, a zero End means that playback continues.
type Range struct{ Start, End time.Time }

// IsOpen reports whether the range has no end.
func (r Range) IsOpen() bool { return r.End.IsZero() }

// Parameters are the query parameters that select the past. Kodi adds lutc, its own time, which has no effect.
var Parameters = proxy.QueryFilter{"utc", "lutc", "duration"}

// ParseQuery returns the range that a query asks for. ok is false if it asks for the live stream. An error is a
// refusal that names the parameter.
func ParseQuery(query url.Values) (r Range, ok bool, err error) {
	if !query.Has("utc") {
		return r, false, nil
	}
	r, err = ParseRange(query.Get("utc"), query.Get("duration"))
	return r, true, err
}

// ParseRange parses a time in Unix seconds or ISO 8601, and a duration in seconds or with units, which may be empty.
func ParseRange(start, duration string) (r Range, err error) {
	r.Start, err = parseTime(start)
	if err != nil {
		return r, badRequest("utc=%.40q is neither Unix seconds nor a time with a zone, such as 2026-01-31T20:15:00Z",
			start)
	}
	if duration == "" {
		return r, nil
	}
	d, ok := parseSeconds(duration)
	if !ok {
		d, err = source.ParseTimeshift(duration)
	}
	if err != nil || d == 0 {
		return r, badRequest("duration=%.40q is not a positive number of seconds, or a duration such as 90m", duration)
	}
	r.End = r.Start.Add(d)
	return r, nil
}

// maxSeconds keeps the sum of a time and a duration within a time.Duration. A time in milliseconds exceeds it.
const maxSeconds = 1 << 32

func parseSeconds(text string) (d time.Duration, ok bool) {
	seconds, err := strconv.ParseFloat(text, 64)
	ok = err == nil && seconds >= 0 && seconds < maxSeconds
	return time.Duration(math.Round(seconds*1000)) * time.Millisecond, ok
}

// isoTime matches the basic and the extended format of ISO 8601, with optional seconds. The "+" of a zone arrives as a
// space if the client has not escaped it.
var isoTime = regexp.MustCompile(
	`^(\d{4})-?(\d\d)-?(\d\d)[-T ](\d\d):?(\d\d)(?::?(\d\d(?:[.,]\d+)?))? ?(?:Z|UTC|(?:(-)|[+ ])(\d\d):?(\d\d)?)$`)

// parseTime parses Unix seconds or an isoTime.
func parseTime(text string) (time.Time, error) {
	if since, ok := parseSeconds(text); ok {
		return time.Unix(0, 0).Add(since), nil
	}
	if m := isoTime.FindStringSubmatch(strings.ToUpper(text)); m != nil {
		zone := fmt.Sprintf("%s%02s:%02s", cmp.Or(m[7], "+"), m[8], m[9])
		text = fmt.Sprintf("%s-%s-%sT%s:%s:%02s%s", m[1], m[2], m[3], m[4], m[5], m[6], zone)
	}
	t, err := time.Parse(time.RFC3339, text)
	if err == nil && (t.Unix() < 0 || t.Unix() >= maxSeconds) {
		err = strconv.ErrRange
	}
	return t, err
}

func badRequest(format string, args ...any) error {
	return &proxy.Refusal{Reason: proxy.BadRequest, Detail: fmt.Sprintf(format, args...)}
}
