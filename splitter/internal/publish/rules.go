package publish

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/stream"
)

// A Rule opens a path and everything below it for publishing.
type Rule struct {
	Prefix   string // canonical; see proxy.CleanPath
	Fallback string // the path of the stream that viewers see while no publisher delivers; may be empty
}

// Rules are the values of -publish, the longest prefix first.
type Rules []Rule

// ParseRules parses entries of the form PATH or PATH#fallback=PATH, which are separated by white space.
func ParseRules(list string) (rules Rules, err error) {
	for entry := range strings.FieldsSeq(list) {
		r, err := parseRule(entry)
		if err == nil && slices.ContainsFunc(rules, func(o Rule) bool { return o.Prefix == r.Prefix }) {
			err = errors.New("the path is given twice")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry, err)
		}
		rules = append(rules, r)
	}
	slices.SortStableFunc(rules, func(a, b Rule) int { return len(b.Prefix) - len(a.Prefix) })
	return rules, nil
}

func parseRule(entry string) (r Rule, err error) {
	prefix, option, hasOption := strings.Cut(entry, "#")
	if r.Prefix, err = parsePath(prefix); err != nil || !hasOption {
		return r, err
	}
	fallback, ok := strings.CutPrefix(option, "fallback=")
	if !ok {
		return r, errors.New("the only option is fallback=PATH")
	}
	if r.Fallback, err = parsePath(fallback); err != nil {
		return r, fmt.Errorf("fallback: %w", err)
	}
	return r, nil
}

func parsePath(text string) (string, error) {
	if !strings.HasPrefix(text, "/") || strings.ContainsAny(text, "?*,") {
		return "", errors.New("expected one path, such as /live/")
	}
	return proxy.CleanPath(text)
}

// match returns the rule with the longest prefix of path. "/live" matches "/live" and "/live/a", but not "/lively".
func (rules Rules) match(path string) (Rule, bool) {
	for _, r := range rules {
		rest, ok := strings.CutPrefix(path, r.Prefix)
		if ok && path != "/" && (rest == "" || rest[0] == '/' || r.Prefix == "/") {
			return r, true
		}
	}
	return Rule{}, false
}

// Overlaps reports whether a path at or below the given one may accept publishers.
func (rules Rules) Overlaps(path string) bool {
	isBelow := func(r Rule) bool { return strings.HasPrefix(r.Prefix, path+"/") }
	return rules.Accepts(path) || slices.ContainsFunc(rules, isBelow)
}

// Accepts reports whether path is at or below the prefix of a rule.
func (rules Rules) Accepts(path string) bool {
	_, ok := rules.match(path)
	return ok
}

// parseRole returns the role that a publisher's query requests.
func parseRole(query string) (stream.Role, error) {
	values, _ := url.ParseQuery(query) // other parameters may be malformed
	if !values.Has("backup") {
		return stream.Primary, nil
	}
	switch isBackup, err := strconv.ParseBool(values.Get("backup")); {
	case err != nil:
		return "", refusal(proxy.BadRequest, "the parameter backup must be 1 or 0")
	case isBackup:
		return stream.Backup, nil
	}
	return stream.Primary, nil
}
