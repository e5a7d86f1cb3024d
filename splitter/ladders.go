package splitter

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
)

// ladderRules returns the values of -abr in fs, which Flags has declared, or none if one is invalid.
func ladderRules(fs *flag.FlagSet) live.LadderRules {
	rules, _ := live.ParseLadderRules(fs.Lookup("abr").Value.String())
	return rules
}

// CheckLadders reports the ladders of -abr in fs that have the path of one of the values of -source.
func CheckLadders(fs *flag.FlagSet, sources []string) error {
	var errs []error
	ladders := ladderRules(fs).Ladders
	for _, entry := range sources {
		path, _, _ := strings.Cut(entry, "=")
		if path, _ = proxy.CleanPath(path); slices.Contains(ladders, path) {
			errs = append(errs, fmt.Errorf("-abr %s=...: a source has this path; give the ladder one of its own", path))
		}
	}
	return errors.Join(errs...)
}

// maxStoredLadders limits the ladders of the admin API, since each change compares all pairs of them.
const maxStoredLadders = 1000

// A ladderConfig holds the ladders of -abr and those of the admin API.
type ladderConfig struct {
	mu         sync.Mutex
	configured string              // -abr, which is valid
	stored     map[string][]string // members by path
	all        []stream.Ladder
}

// merge returns the configured ladders, and the stored ones that fit them. c.mu must be held.
func (c *ladderConfig) merge(stored map[string][]string) (rules live.LadderRules, all []stream.Ladder) {
	rules, _ = live.ParseLadderRules(c.configured)
	for _, path := range rules.Ladders {
		all = append(all, stream.Ladder{Path: path, Members: rules.Members(path)})
	}
	configured := slices.Clone(rules.Ladders)
	for _, path := range slices.Sorted(maps.Keys(stored)) {
		if slices.Contains(configured, path) {
			continue
		}
		l := stream.Ladder{Path: path, Members: append([]string{}, stored[path]...), Editable: true}
		if err := rules.Add(path, l.Members); err != nil {
			l.Error = err.Error()
		}
		all = append(all, l)
	}
	return rules, all
}

// changeLadders calls change with the lock held, and puts the result into effect.
func (s *Splitter) changeLadders(change func(*ladderConfig)) {
	c := &s.ladders
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c)
	rules, all := c.merge(c.stored)
	c.all = all
	s.env.Feeds.SetLadderRules(rules)
}

// SetStoredLadders replaces the ladders of the admin API, which are members by path. Those of -abr win over them.
func (s *Splitter) SetStoredLadders(all map[string][]string) {
	s.changeLadders(func(c *ladderConfig) { c.stored = all })
}

// CheckLadder returns an error unless SetStoredLadders could add or replace a ladder.
func (s *Splitter) CheckLadder(path string, members []string) error {
	c := &s.ladders
	c.mu.Lock()
	defer c.mu.Unlock()
	others := maps.Clone(c.stored)
	delete(others, path)
	if len(others) >= maxStoredLadders {
		return fmt.Errorf("there are already %d ladders; one with a * can stand for many", maxStoredLadders)
	}
	rules, _ := c.merge(others)
	return rules.Add(path, members)
}

// LadderConfigs returns the ladders of -abr and of the admin API.
func (s *Splitter) LadderConfigs() []stream.Ladder {
	s.ladders.mu.Lock()
	defer s.ladders.mu.Unlock()
	return slices.Clone(s.ladders.all)
}

// Ladders returns the sorted paths of the ladders. That of a wildcard is listed while it has a member.
func (s *Splitter) Ladders() []string { return s.env.Feeds.Ladders(s.listing.Paths()) }

// ResolveLadder implements proxy.LadderResolver.
func (s *Splitter) ResolveLadder(path string) *proxy.LadderGroup {
	feeds := s.env.Feeds
	if !feeds.HasLadders() {
		return nil
	}
	if members := feeds.Members(path); members != nil {
		return &proxy.LadderGroup{Ladders: []string{path}, Members: members}
	}
	ladders := feeds.LaddersOf(path)
	if len(ladders) == 0 {
		return nil
	}
	return &proxy.LadderGroup{Ladders: ladders, Members: feeds.Members(ladders[0])}
}

// Renditions describes the renditions of the stream at path, or returns nil if it is no ladder. It starts no pull.
func (s *Splitter) Renditions(path string) []stream.Rendition { return s.env.Feeds.Renditions(path) }
