// Package httprule implements -rule: options for the HTTP requests of a path. A [Set] holds the rules, and finds the
// [Chain] that applies to a path. The cache reads its TTL and key options from the chain, and the front its methods and
// header edits ([Editor]). Some options answer a request in place of an origin ([Set.Answer]).
package httprule

import (
	"errors"
	"flag"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// FlagName is the name of the flag.
const FlagName = "rule"

// A Set is the value of -rule. It is immutable once it is in use. A nil Set has no rules.
type Set struct {
	// Aliases returns the other paths whose media a path serves. The options that refuse requests judge them too. It
	// may be nil, and is set before the first request. isStream is false for the path of an HTTP request.
	// It is a pointer because a reload compares sets with reflect.DeepEqual, for which no two functions are equal.
	Aliases *func(path string, isStream bool) []string
	// Ladders finds the ladders whose restrictions a stream inherits. It is set like Aliases, and may be nil.
	Ladders proxy.LadderResolver

	all    []*Rule
	table  ruleTable
	values int // the number of calls of Set

	hasLimits bool // a rule has a rate

	answering ruleTable // the rules with an option that answers
	folded    ruleTable // the same, by the fold of their paths

	flat, foldedFlat map[string]bool // the folders with the option flat, and their folds; nil if there are none
}

type ruleTable = pathrule.Table[[]*Rule]

var _ pathrule.Flag = (*Set)(nil)

// Flags declares -rule on fs.
func Flags(fs *flag.FlagSet) *Set {
	s := &Set{}
	fs.Var(s, FlagName, "`PATH#options` for the HTTP requests at and below a path, which may end in a pattern such "+
		"as *.{ts,m4s}; repeatable. Longer paths inherit the options of shorter ones. "+s.Options().Usage())
	return s
}

// Of returns the rules in fs, or nil if it does not have the flag.
func Of(fs *flag.FlagSet) *Set {
	if f := fs.Lookup(FlagName); f != nil {
		return f.Value.(*Set)
	}
	return nil
}

// Options implements pathrule.Flag.
func (*Set) Options() pathrule.Options { return new(Rule).options() }

// String implements flag.Value.
func (s *Set) String() string {
	var entries []string
	for _, r := range s.all {
		entries = append(entries, r.String())
	}
	return strings.Join(entries, " ")
}

// nextEntry matches the white space and the PATH# that begin another rule, as in an environment variable.
var nextEntry = regexp.MustCompile(`\s+[/*][^\s#]*#`)

// Set implements flag.Value.
func (s *Set) Set(list string) error {
	defer func() { s.values++ }()
	for list = strings.TrimSpace(list); list != ""; {
		escaped, options, _ := strings.Cut(list, "#")
		list = ""
		if next := nextEntry.FindStringIndex(options); next != nil {
			options, list = options[:next[0]], strings.TrimSpace(options[next[0]:])
		}
		paths, err := parsePaths(escaped)
		if err != nil {
			return err
		}
		for _, path := range paths {
			if err := s.add(path, escaped, options); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	return nil
}

// add adds the rule for one of the paths that were written as escaped.
func (s *Set) add(path, escaped, options string) error {
	r := &Rule{Path: path, Index: s.values, isEscaped: strings.HasSuffix(strings.ToUpper(escaped), "/%2E*")}
	same, _ := s.table.Get(patternOf(path))
	if err := r.parse(options, same); err != nil {
		return err
	}
	if err := errors.Join(s.addFlat(r), s.addLimit(r, escaped)); err != nil {
		return err
	}
	s.all = append(s.all, r)
	insert(&s.table, path, r)
	if slices.ContainsFunc([]string{"status", "redirect", "https-only", "referer"}, r.sets) {
		insert(&s.answering, path, r)
		insert(&s.folded, fold(path), r)
	}
	return nil
}

func insert(t *ruleTable, path string, r *Rule) {
	same, _ := t.Get(patternOf(path))
	t.Set(patternOf(path), append(same, r))
}

func patternOf(path string) pathrule.Pattern {
	if strings.Contains(path, "*") {
		return pathrule.Glob(path)
	}
	return pathrule.Prefix(path)
}

// choices matches a list such as {ts,m4s}. Braces without a comma are ordinary characters.
var choices = regexp.MustCompile(`\{[^{}]*,[^{}]*\}`)

// parsePaths returns the canonical paths of a rule: one, or one for each of its choices.
func parsePaths(escaped string) ([]string, error) {
	isPath := strings.IndexAny(escaped, "/*") == 0 && !strings.Contains(escaped, "?")
	clean, err := proxy.CleanPath(escaped)
	if err != nil || !isPath {
		return nil, errors.New("must be PATH#options with a path that has no host or query, as in /vod/#ttl=30d; " +
			pathRemedy)
	}
	all := []string{clean}
	if list := choices.FindString(clean); list != "" {
		all = pathrule.ExpandBraces(strings.Replace(clean, list, strings.ReplaceAll(list, ", ", ","), 1))
	}
	for _, p := range all {
		switch {
		case choices.MatchString(p), !proxy.IsCleanPath(p):
			return nil, fmt.Errorf("%s: a path can have one list of names in braces, as in /*.{ts,m4s}", clean)
		case strings.Count(p, "*") > 1, strings.Contains(path.Dir(p), "*"):
			return nil, fmt.Errorf("%s: only the last segment can have a *, and only one; write /vod/ for everything "+
				"below a folder, or /vod/*.ts for some files at any depth", p)
		}
	}
	return all, nil
}

// parse sets the options in text. same are the earlier rules for the same path, which r must not contradict.
func (r *Rule) parse(text string, same []*Rule) error {
	options := r.options()
	if problems := options.Parse(text); len(problems) > 0 {
		unknown, _ := new(Rule).options().Extract(text)
		isHost := func(field string) bool {
			return strings.Contains(field, ".") && hostPattern.MatchString(strings.TrimSpace(field))
		}
		if r.referers != nil && slices.ContainsFunc(unknown, isHost) {
			return errors.New("referer: repeat the option for each host, as in referer=a.com,referer=b.com")
		}
		if len(unknown) > 0 && len(r.headers) > 0 {
			return fmt.Errorf("%w; write a comma in a header's value as %%2C", problems[0])
		}
		return problems[0]
	}
	if len(options.Format()) == 0 {
		return errors.New("the rule has no options; write them after a #, as in /vod/#ttl=30d")
	}
	for _, o := range options {
		if Chain(same).sets(o.Name) && r.sets(o.Name) {
			return fmt.Errorf("%s: another rule for this path has set it already", o.Name)
		}
	}
	r.summarizeEdits()
	return r.checkRedirect(same)
}

// All returns the rules in the order of the configuration.
func (s *Set) All() []*Rule { return slices.Clip(s.all) }

// AppendMatches appends the rules for a canonical path to c. The path may have a trailing slash.
func (s *Set) AppendMatches(c Chain, path string) Chain {
	if s == nil || len(s.all) == 0 {
		return c
	}
	if path != "/" {
		path = strings.TrimSuffix(path, "/")
	}
	return appendMatches(c, s.table, path)
}

func appendMatches(c Chain, t ruleTable, path string) Chain {
	for _, same := range t.Matches(path) {
		c = append(c, same...)
	}
	return c
}
