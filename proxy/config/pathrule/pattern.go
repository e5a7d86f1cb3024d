// Package pathrule has what all settings of the form PATH=VALUE#option,option share: a [Pattern] selects paths, a
// [Table] finds the patterns that match a path, and [Options] declares, parses and documents what follows the #.
//
// All paths are canonical; see proxy.CleanPath.
package pathrule

import "strings"

// A Pattern selects paths. Patterns are comparable.
type Pattern struct {
	kind          patternKind
	before, after string // the path; for a wildcard, the text on either side of the *
}

// The kinds are ordered from general to specific.
type patternKind int

const (
	prefix patternKind = iota
	wildcard
	exact
)

// Prefix returns the pattern that matches path and everything below it. A * in path is an ordinary character.
func Prefix(path string) Pattern { return Pattern{kind: prefix, before: path} }

// Glob returns the pattern in which the first * stands for one or more characters, slashes included. Without a *, it
// matches only that path.
func Glob(text string) Pattern {
	before, after, hasStar := strings.Cut(text, "*")
	if !hasStar {
		return Pattern{kind: exact, before: text}
	}
	return Pattern{wildcard, before, after}
}

// IsWildcard reports whether p is a Glob with a *.
func (p Pattern) IsWildcard() bool { return p.kind == wildcard }

// Match reports whether p matches path. name is what a * stands for.
func (p Pattern) Match(path string) (name string, ok bool) {
	switch p.kind {
	case prefix:
		return "", IsUnder(path, p.before)
	case exact:
		return "", path == p.before
	}
	rest, hasBefore := strings.CutPrefix(path, p.before)
	name, hasAfter := strings.CutSuffix(rest, p.after)
	if !hasBefore || !hasAfter {
		return "", false
	}
	return name, name != ""
}

// String returns the text that p was made from.
func (p Pattern) String() string {
	if p.IsWildcard() {
		return p.before + "*" + p.after
	}
	return p.before
}

// IsUnder reports whether path equals prefix or lies below it. "/live/a" is under "/live" and "/", but "/lively" is not
// under "/live".
func IsUnder(path, prefix string) bool {
	rest, ok := strings.CutPrefix(path, prefix)
	return prefix == "/" || ok && (rest == "" || rest[0] == '/')
}

// ExpandBraces returns the paths or URLs that one with {a,b} stands for.
func ExpandBraces(s string) (all []string) {
	before, rest, ok := strings.Cut(s, "{")
	choice, after, closed := strings.Cut(rest, "}")
	if !ok || !closed {
		return []string{s}
	}
	for c := range strings.SplitSeq(choice, ",") {
		all = append(all, before+c+after)
	}
	return all
}
