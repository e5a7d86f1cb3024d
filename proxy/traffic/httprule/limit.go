package httprule

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"
)

// A Limit is the value of the options rate and burst. Requests with equal limits count together.
type Limit struct {
	count, burst int
	period       time.Duration
	text         optionText // of rate
	paths        string     // of the rule as written, which may have a list of names
}

// PerSecond returns the rate.
func (l *Limit) PerSecond() float64 { return float64(l.count) / l.period.Seconds() }

// Burst returns how many requests may arrive at once.
func (l *Limit) Burst() int { return cmp.Or(l.burst, l.count) }

// LimitOf returns the limit for a canonical path, or nil. It does not allocate for up to eight matching rules.
func (s *Set) LimitOf(path string) *Limit {
	if s == nil || !s.hasLimits {
		return nil
	}
	r := s.AppendMatches(make(Chain, 0, 8), path).last(func(r *Rule) bool { return r.limit.text != "" })
	if r.limit.count == 0 {
		return nil
	}
	return &r.limit
}

// addLimit completes the limit of a rule whose paths are written as given.
func (s *Set) addLimit(r *Rule, paths string) error {
	if r.limit.burst > 0 && r.limit.count == 0 {
		return errors.New("burst: needs a rate in the same rule, as in rate=10/s,burst=50")
	}
	r.limit.paths = paths
	s.hasLimits = s.hasLimits || r.limit.count > 0
	return nil
}

var periods = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour}

type rateValue Limit

func (l *rateValue) Set(value string) error {
	l.text = optionText(value)
	count, unit, _ := strings.Cut(value, "/")
	l.count, l.period = parseCount(count), periods[unit]
	if value != off && (l.count == 0 || l.period == 0) {
		return errors.New("must be off, or a positive whole number of requests per s, m or h, as in 10/s")
	}
	return nil
}

func (l *rateValue) Values() []string { return l.text.values() }

type burstValue Limit

func (l *burstValue) Set(value string) error {
	l.burst = parseCount(value)
	if l.burst == 0 {
		return errors.New("must be a positive whole number")
	}
	return nil
}

func (l *burstValue) Values() []string {
	if l.burst == 0 {
		return nil
	}
	return []string{strconv.Itoa(l.burst)}
}

// parseCount returns 0 unless text is a decimal number.
func parseCount(text string) int {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0
	}
	return int(n)
}
