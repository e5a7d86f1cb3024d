package publish

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/stream"
)

// A Rule opens a path and everything below it for publishing.
type Rule struct {
	Prefix   string // canonical; see proxy.CleanPath
	Fallback string // the path of the stream that viewers see while no publisher delivers; may be empty

	IsForwarded bool // publishers go to an origin, and viewers get only what origins offer
}

func (r *Rule) options() pathrule.Options {
	setFallback := func(path string) (err error) {
		r.Fallback, err = parsePath(path)
		return err
	}
	return pathrule.Options{
		{Name: "fallback", Value: pathrule.Func(setFallback), IsLiteral: true},
		{Name: "origin", Kind: pathrule.Switch, Value: pathrule.Bool(&r.IsForwarded)},
	}
}

// Rules are the values of -publish.
type Rules []Rule

// ParseRules parses entries of the form PATH, PATH#origin or PATH#fallback=PATH, which are separated by white space.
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
	return rules, nil
}

func parseRule(entry string) (r Rule, err error) {
	prefix, options, _ := strings.Cut(entry, "#")
	if r.Prefix, err = parsePath(prefix); err != nil {
		return r, err
	}
	if err := r.options().Apply(options); err != nil {
		return r, err
	}
	if r.IsForwarded && r.Fallback != "" {
		return r, errors.New("origin excludes fallback, since viewers get only what the origin offers")
	}
	return r, nil
}

func parsePath(text string) (string, error) {
	if !strings.HasPrefix(text, "/") || strings.ContainsAny(text, "?*,") {
		return "", errors.New("expected one path, such as /live/")
	}
	return proxy.CleanPath(text)
}

// Index returns the rules in a form that can be searched.
func (rules Rules) Index() Index {
	return Index{pathrule.ByPrefix(rules, func(r Rule) string { return r.Prefix })}
}

// An Index finds the rule for a path.
type Index struct{ table pathrule.Table[Rule] }

// match returns the rule with the longest prefix of path. No stream can be published at the root.
func (x Index) match(path string) (Rule, bool) {
	if path == "/" {
		return Rule{}, false
	}
	return x.table.Lookup(path)
}

// Accepts reports whether path is at or below the prefix of a rule.
func (x Index) Accepts(path string) bool {
	_, ok := x.match(path)
	return ok
}

// Overlaps reports whether a path at or below the given one may accept publishers.
func (x Index) Overlaps(path string) bool {
	for _, r := range x.table.All() {
		if pathrule.IsUnder(r.Prefix, path) {
			return true
		}
	}
	return x.Accepts(path)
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
