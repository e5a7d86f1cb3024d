package cachecontrol

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// unstatedLifetime limits, in seconds, the lifetime that a redirect lends to a response that has none. Caches choose
// their own for such a response, and a permanent redirect must not extend that of a playlist to a year.
const unstatedLifetime = 10

// ApplyRedirect gives h, the header of a redirect's target, the stricter of its own caching rules and those of the
// redirect, so that it can stand for the URL that was redirected. A redirect without rules limits no lifetime, but it
// has not allowed sharing with other viewers either.
func ApplyRedirect(h, redirect http.Header) {
	merged := http.Header{"Cache-Control": nil}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(h)), maps.Keys(redirect)) {
		if IsForSharedCaches(name) {
			merged[name] = nil
		}
	}
	for name := range merged {
		if strings.HasSuffix(name, "Cache-Control") { // the others have a syntax of their own, and are dropped
			merged[name] = policyOf(h, name).restrict(policyOf(redirect, name)).lines()
		}
	}
	for _, name := range []string{"Vary", "Set-Cookie"} {
		merged[name] = slices.Concat(redirect[name], h[name])
	}
	merged["Expires"] = nil
	maps.Copy(h, merged)
	maps.DeleteFunc(h, func(_ string, lines []string) bool { return len(lines) == 0 })
}

// A policy maps the directives of a response to their seconds, or to noArgument.
type policy map[string]int64

const noArgument = -1

var timedDirectives = []string{"max-age", "s-maxage", "stale-while-revalidate", "stale-if-error"}

// policyOf returns the directives in the named header, for which Cache-Control stands in (RFC 9213 §2.2). Expires
// becomes max-age, and an invalid number 0.
func policyOf(h http.Header, name string) policy {
	if h[name] == nil {
		name = "Cache-Control"
	}
	p := policy{}
	isSeparator := func(r rune) bool { return r == ',' || r == ';' }
	for d := range strings.FieldsFuncSeq(strings.ToLower(strings.Join(h[name], ",")), isSeparator) {
		directive, argument, _ := strings.Cut(strings.TrimSpace(d), "=")
		if !slices.Contains(timedDirectives, directive) {
			p[directive] = noArgument
			continue
		}
		seconds, _ := strconv.ParseUint(strings.Trim(argument, `"`), 10, 31)
		p.limit(directive, int64(seconds))
	}
	if h["Expires"] != nil && !p.has("max-age") && name == "Cache-Control" {
		p["max-age"] = int64(max(0, expiresIn(h)) / time.Second)
	}
	return p
}

func (p policy) has(directives ...string) bool {
	return slices.ContainsFunc(directives, func(d string) bool { _, ok := p[d]; return ok })
}

// limit lowers a directive to the given seconds, or adds it.
func (p policy) limit(directive string, seconds int64) {
	if old, ok := p[directive]; !ok || seconds < old {
		p[directive] = seconds
	}
}

// sharedLifetime returns the seconds for which a shared cache may keep the response, if it says so.
func (p policy) sharedLifetime() (seconds int64, ok bool) {
	if seconds, ok = p["s-maxage"]; ok {
		return seconds, true
	}
	seconds, ok = p["max-age"]
	return seconds, ok
}

// SharedLifetime returns the explicit lifetime for which a shared cache may serve a response without asking, or 0.
func SharedLifetime(h http.Header) time.Duration {
	p := policyOf(h, "Cache-Control")
	if p.has("no-cache", "no-store", "private") {
		return 0
	}
	seconds, _ := p.sharedLifetime()
	return time.Duration(seconds) * time.Second
}

// restrict returns what both the target's policy p and the redirect's allow.
func (p policy) restrict(redirect policy) policy {
	both := policy{}
	isPublic := p.has("public", "s-maxage") && redirect.has("public", "s-maxage")
	for _, q := range []policy{p, redirect} {
		for _, d := range []string{"no-store", "no-cache", "private", "no-transform", "max-age", "stale-if-error"} {
			if q.has(d) {
				both.limit(d, q[d])
			}
		}
		if q.has("must-revalidate", "proxy-revalidate", "s-maxage") {
			both["proxy-revalidate"] = noArgument // the others would also let an authorized response be shared
		}
		seconds, ok := q.sharedLifetime()
		switch {
		case !ok:
		case isPublic && (p.has("s-maxage") || redirect.has("s-maxage")):
			both.limit("s-maxage", seconds)
		default:
			both.limit("max-age", seconds)
		}
	}
	if isPublic && !both.has("private") {
		both["public"] = noArgument
	}
	for _, d := range []string{"immutable", "must-revalidate", "stale-while-revalidate"} {
		if p.has(d) && redirect.has(d) {
			both[d] = min(p[d], redirect[d])
		}
	}
	for _, d := range []string{"max-age", "s-maxage"} {
		if both.has(d) && !p.has("max-age", "s-maxage") {
			both.limit(d, unstatedLifetime)
		}
	}
	return both
}

// lines returns the value of a header with the directives, or nil if there are none.
func (p policy) lines() []string {
	if len(p) == 0 {
		return nil
	}
	directives := slices.Sorted(maps.Keys(p))
	for i, d := range directives {
		if p[d] != noArgument {
			directives[i] += "=" + strconv.FormatInt(p[d], 10)
		}
	}
	return []string{strings.Join(directives, ", ")}
}
