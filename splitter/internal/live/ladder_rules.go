package live

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// MaxRenditions is the most renditions that a ladder can have.
const MaxRenditions = 9

// LadderRules are the ladders of -abr and of the admin API. The most specific pattern that matches a path decides
// whether that is a ladder or a member, so /live/a_720 is no ladder under /live/*=/live/*_{720,360}. The zero value has
// no ladders.
type LadderRules struct {
	patterns pathrule.Table[ladderPattern]
	Ladders  []string // the patterns of the ladders
}

// A ladderPattern is the path of a ladder or of a member, with at most one *.
type ladderPattern struct {
	pathrule.Pattern
	members []string // nil for a member
	owners  []string // the patterns of the ladders that have it as a member
}

// compare orders patterns from the most specific. Of two that are equally long, that of a member comes first.
func (p ladderPattern) compare(o ladderPattern) int {
	a, b := p.String(), o.String()
	return cmp.Or(len(b)-len(a), len(p.members)-len(o.members), cmp.Compare(a, b))
}

// pattern returns what the rules know about the pattern with the given text.
func (rules LadderRules) pattern(text string) (p ladderPattern, isKnown bool) {
	p, isKnown = rules.patterns.Get(pathrule.Glob(text))
	p.Pattern = pathrule.Glob(text)
	return p, isKnown
}

// wildcards returns the patterns with a * that match path, the most specific first.
func (rules LadderRules) wildcards(path string) (all []ladderPattern) {
	for _, p := range rules.patterns.Matches(path) {
		if p.IsWildcard() {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, ladderPattern.compare)
	return all
}

// ParseLadderRules parses entries of the form PATH=MEMBER,MEMBER, which are separated by white space.
func ParseLadderRules(list string) (rules LadderRules, err error) {
	for _, entry := range strings.Fields(list) {
		paths, err := parseLadder(entry)
		if err == nil {
			err = rules.Add(paths[0], paths[1:])
		}
		if err != nil {
			return LadderRules{}, fmt.Errorf("%s: %w", entry, err)
		}
	}
	return rules, nil
}

// Add adds a ladder, unless it is invalid or conflicts with the others.
func (rules *LadderRules) Add(path string, members []string) error {
	if err := cmp.Or(checkLadder(path, members), rules.checkConflicts(path, members)); err != nil {
		return err
	}
	for _, m := range members {
		member, _ := rules.pattern(m)
		member.owners = append(member.owners, path)
		rules.patterns.Set(member.Pattern, member)
	}
	ladder, _ := rules.pattern(path)
	ladder.members = members
	rules.patterns.Set(ladder.Pattern, ladder)
	rules.Ladders = append(rules.Ladders, path)
	return nil
}

func (rules *LadderRules) checkConflicts(path string, members []string) error {
	const nested = "%s is a ladder, and so cannot be a member"
	if p, _ := rules.pattern(path); p.members != nil {
		return errors.New("the path is given twice")
	}
	for _, other := range rules.Ladders {
		if p, _ := rules.pattern(other); hasLadder(p.members, path) {
			return fmt.Errorf(nested+" of %s", path, other)
		}
		if hasLadder(members, other) {
			return fmt.Errorf(nested, other)
		}
	}
	return nil
}

// hasLadder reports whether one of the members has the pattern of a ladder, or matches its name.
func hasLadder(members []string, path string) bool {
	return slices.ContainsFunc(members, func(pattern string) bool {
		_, matches := pathrule.Glob(pattern).Match(path)
		return path == pattern || matches && !strings.Contains(path, "*")
	})
}

var (
	memberPattern = regexp.MustCompile(`(?:\{[^}]*\}|[^,])+`)
	errLadderPath = errors.New("expected paths such as /cam/door or /live/*_720, with at most one *")
)

// parseLadder returns the path of an entry, and then its members.
func parseLadder(entry string) (paths []string, err error) {
	path, list, _ := strings.Cut(entry, "=")
	paths = []string{path}
	for _, item := range memberPattern.FindAllString(list, -1) {
		paths = append(paths, pathrule.ExpandBraces(item)...)
	}
	for i, text := range paths {
		paths[i], err = proxy.CleanPath(text)
		if err != nil || !strings.HasPrefix(text, "/") || strings.ContainsAny(text, "?#{}") {
			return nil, fmt.Errorf("%w and one {}", errLadderPath)
		}
	}
	return paths, nil
}

func checkLadder(path string, members []string) error {
	for i, m := range members {
		switch {
		case m == "/", path == "/", strings.Count(m, "*") > 1:
			return errLadderPath
		case m == path:
			return errors.New("a ladder cannot be its own member; give it a path of its own")
		case slices.Contains(members[:i], m):
			return fmt.Errorf("the member %s is given twice", m)
		case strings.Count(m, "*") != strings.Count(path, "*"):
			return errors.New("either the path and all members have a *, or none")
		}
	}
	if len(members) < 2 || len(members) > MaxRenditions {
		return fmt.Errorf("expected a path and 2 to %d members", MaxRenditions)
	}
	return nil
}

// match returns the members of the pattern that decides about path, and what their * stands for.
func (rules LadderRules) match(path string) (members []string, name string) {
	if p, isKnown := rules.pattern(path); isKnown {
		return p.members, "*"
	}
	if all := rules.wildcards(path); len(all) > 0 {
		name, _ = all[0].Match(path)
		return all[0].members, name
	}
	return nil, ""
}

// Members returns the members of the ladder at path, or nil if there is none. No member is a ladder.
func (rules LadderRules) Members(path string) (members []string) {
	patterns, name := rules.match(path)
	for _, m := range patterns {
		m = strings.Replace(m, "*", name, 1)
		if inner, _ := rules.match(m); inner != nil || !proxy.IsCleanPath(m) {
			return nil
		}
		members = append(members, m)
	}
	return members
}

// LaddersOf returns the ladders that have the given member.
func (rules LadderRules) LaddersOf(member string) []string {
	exact, _ := rules.pattern(member)
	all := slices.Clone(exact.owners)
	for _, p := range rules.wildcards(member) {
		name, _ := p.Match(member)
		for _, owner := range p.owners {
			all = append(all, strings.Replace(owner, "*", name, 1))
		}
	}
	// A more specific pattern may give such a path other members.
	return slices.DeleteFunc(all, func(path string) bool { return !slices.Contains(rules.Members(path), member) })
}

// SetLadderRules replaces the ladders. Their running feeds follow within a second.
func (r *Registry) SetLadderRules(rules LadderRules) {
	r.ladders.Store(&rules)
	r.States.Events.SetLadders(rules.LaddersOf)
}

// Members is LadderRules.Members. A source or a channel at path wins over a ladder.
func (r *Registry) Members(path string) []string {
	if !r.HasLadders() {
		return nil
	}
	members := r.ladders.Load().Members(path)
	if members == nil || r.origins.Source(path) || r.isChannel(path) {
		return nil
	}
	return members
}

// HasLadders reports whether any path can be a ladder or a member of one.
func (r *Registry) HasLadders() bool { return len(r.ladders.Load().Ladders) > 0 }

// WithMembers returns path, followed by its members if it is a ladder.
func (r *Registry) WithMembers(path string) []string {
	return append([]string{path}, r.Members(path)...)
}

// LaddersOf is the inverse of Members.
func (r *Registry) LaddersOf(member string) []string {
	return slices.DeleteFunc(r.ladders.Load().LaddersOf(member), func(path string) bool { return !r.IsLadder(path) })
}

// isMember reports whether the feed is a member of a ladder of -abr.
func (f *Feed) isMember() bool {
	return f.Query == "" && f.reg != nil && len(f.reg.LaddersOf(f.Path)) > 0
}

// IsLadder reports whether path is a ladder of -abr.
func (r *Registry) IsLadder(path string) bool { return r.Members(path) != nil }

// Ladders returns the sorted paths of the ladders that have a name, or a member among the sources or the given paths.
func (r *Registry) Ladders(published []string) (all []string) {
	rules := r.ladders.Load()
	for _, pattern := range rules.Ladders {
		if !strings.Contains(pattern, "*") {
			all = append(all, pattern)
		}
	}
	if hasWildcards := len(all) < len(rules.Ladders); hasWildcards {
		published = slices.Concat(published, r.Sources())
	}
	for _, path := range published {
		all = append(all, rules.LaddersOf(path)...)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(path string) bool { return !r.IsLadder(path) })
}

// Height returns the video height that a query asks of a ladder, or 0.
func Height(query string) int {
	values, _ := url.ParseQuery(query) // it returns the valid parameters
	height, _ := strconv.ParseUint(strings.TrimSuffix(values.Get("height"), "p"), 10, 16)
	return int(height)
}
