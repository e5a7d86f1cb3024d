package source

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ParseTimeshift parses the length of a time-shift window. 0 means that the stream is not recorded.
func ParseTimeshift(text string) (time.Duration, error) {
	d, err := time.ParseDuration(durationPart.ReplaceAllStringFunc(strings.ToLower(text), toGoDuration))
	if err != nil || d != 0 && d < time.Second {
		return 0, errors.New("must be 0, or a duration of at least 1s, such as 90m, 48h or 7d")
	}
	return d, nil
}

func checkTimeshift(text string) error {
	_, err := ParseTimeshift(text)
	return err
}

// durationPart matches a number with its unit.
var durationPart = regexp.MustCompile(`([\d.]+) ?([a-z]+) ?`)

var secondsPerUnit = map[string]float64{
	"sec": 1, "second": 1, "min": 60, "minute": 60, "hr": 3600, "hour": 3600,
	"d": 24 * 3600, "day": 24 * 3600, "w": 7 * 24 * 3600, "week": 7 * 24 * 3600,
}

// toGoDuration rewrites a durationPart such as "7d" or "2 hours" for time.ParseDuration.
func toGoDuration(part string) string {
	m := durationPart.FindStringSubmatch(part)
	n, err := strconv.ParseFloat(m[1], 64)
	if seconds, ok := secondsPerUnit[strings.TrimSuffix(m[2], "s")]; ok && err == nil {
		return strconv.FormatFloat(n*seconds, 'f', -1, 64) + "s"
	}
	return m[1] + m[2]
}

// Window returns the value of the option timeshift, or 0 if there is no valid one.
func (c Config) Window() time.Duration {
	d, _ := ParseTimeshift(c.Timeshift)
	return d
}

// CutTimeshift returns a target without its option timeshift, and the value of that option.
func CutTimeshift(target string) (rest, window string) {
	var c Config
	address, options, _ := strings.Cut(target, "#")
	others, _ := c.Options().Select("timeshift").Extract(options)
	if c.Timeshift == "" {
		return target, ""
	}
	return strings.TrimSuffix(address+"#"+strings.Join(others, ","), "#"), c.Timeshift
}
