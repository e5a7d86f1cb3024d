package httprule

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A Chain is the rules for one path, from general to specific. For each option, the last rule that sets it decides.
type Chain []*Rule

// last returns the last rule for which isSet is true, or else an empty one.
func (c Chain) last(isSet func(*Rule) bool) *Rule {
	for _, r := range slices.Backward(c) {
		if isSet(r) {
			return r
		}
	}
	return &emptyRule
}

var emptyRule Rule

// TTL returns how long the cache keeps files. 0 bypasses the cache. isSet is false if the origin decides.
func (c Chain) TTL() (ttl time.Duration, isSet bool) {
	l := c.last(func(r *Rule) bool { return r.ttl.text != "" }).ttl
	return l.duration, l.text != "" && l.text != followOrigin
}

// IsPublic reports whether the option public applies. It never does together with the option credential.
func (c Chain) IsPublic() bool {
	return c.last(func(r *Rule) bool { return r.public.isSet }).public.isOn && c.Credentials() == nil
}

// Unkeyed returns the query parameters that are sent to the origin, but are not in the cache key.
func (c Chain) Unkeyed() proxy.QueryFilter {
	return c.last(func(r *Rule) bool { return r.unkeyed != nil }).unkeyed
}

// ReadMethods lists the methods that read-only allows, as in an Allow header.
const ReadMethods = "GET, HEAD, OPTIONS"

// Allows reports whether requests with the method are allowed.
func (c Chain) Allows(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return true
	}
	return !c.last(func(r *Rule) bool { return r.readOnly.isSet }).readOnly.isOn
}

// AllowsWrites reports whether the option allow-writes applies.
func (c Chain) AllowsWrites() bool {
	return c.last(func(r *Rule) bool { return r.writes.isSet }).writes.isOn
}

// sites returns the sites that may read responses, or nil if the mode decides.
func (c Chain) sites() siteList { return c.last(func(r *Rule) bool { return r.sites != nil }).sites }

// SetsCORS reports whether a rule has the option cors.
func (c Chain) SetsCORS() bool { return c.sites() != nil }

func (c Chain) sets(option string) bool {
	return slices.ContainsFunc(c, func(r *Rule) bool { return r.sets(option) })
}

// SetsCacheControl reports whether a rule sets or hides Cache-Control, or a header that a CDN prefers to it.
func (c Chain) SetsCacheControl() bool {
	return slices.ContainsFunc(c, func(r *Rule) bool { return r.setsCacheControl })
}

// replaces reports whether a rule sets or hides the header with the given canonical name.
func (c Chain) replaces(name string) bool {
	return slices.ContainsFunc(c, func(r *Rule) bool { return r.replaces(name) })
}

// Describe returns the options of the first rule as text: those that apply, and those that later rules override.
func (c Chain) Describe() (effective, overridden []string) {
	for _, o := range c[0].options() {
		for _, value := range o.Value.Values() {
			text := o.Name
			if value != "" {
				text += "=" + value
			}
			header, _, _ := strings.Cut(value, ":")
			if c[1:].sets(o.Name) || o.Name == responseHeaderOption && c[1:].replaces(header) {
				overridden = append(overridden, text)
			} else {
				effective = append(effective, text)
			}
		}
	}
	return effective, overridden
}
