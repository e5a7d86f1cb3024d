package cachecontrol

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Limit shortens the lifetimes that h gives to any cache to at most ttl, rounded down to seconds. It does not write to
// the slices of h.
func Limit(h http.Header, ttl time.Duration) {
	seconds := uint64(ttl / time.Second)
	for name, lines := range h {
		if name != "Cache-Control" && !IsForSharedCaches(name) {
			continue
		}
		if limited, isChanged := limitDirectives(strings.Join(lines, ","), seconds); isChanged {
			h[name] = []string{limited}
		}
	}
	if h["Expires"] == nil || expiresIn(h) <= ttl {
		return
	}
	delete(h, "Expires")
	if !Has(h, "max-age") {
		h["Cache-Control"] = append(slices.Clip(h["Cache-Control"]), "max-age="+strconv.FormatUint(seconds, 10))
	}
}

func limitDirectives(value string, seconds uint64) (limited string, isChanged bool) {
	directives := strings.Split(value, ",")
	for i, d := range directives {
		name, argument, _ := strings.Cut(d, "=")
		switch strings.ToLower(strings.TrimSpace(name)) {
		case "max-age", "s-maxage", "stale-while-revalidate":
			if n, _ := strconv.ParseUint(strings.Trim(argument, `" `), 10, 64); n > seconds { // also after an overflow
				directives[i], isChanged = name+"="+strconv.FormatUint(seconds, 10), true
			}
		}
	}
	return strings.Join(directives, ","), isChanged
}

// expiresIn returns the time from Date to Expires.
func expiresIn(h http.Header) time.Duration {
	date, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		date = time.Now()
	}
	expires, _ := http.ParseTime(h.Get("Expires")) // an invalid one is in the past (RFC 9111 §5.3)
	return expires.Sub(date)
}
