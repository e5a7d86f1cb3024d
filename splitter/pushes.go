package splitter

import (
	"errors"
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"

	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/httprule"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/protocol"
)

// pushRules returns the valid values of -push in fs, which Flags has declared.
func pushRules(fs *flag.FlagSet) []push.Rule {
	rules, _ := protocol.ParsePushes(string(*fs.Lookup("push").Value.(*pushList)))
	return rules
}

// Change applies the values of -abr, -timeshift, -timeshift.export, -rule and -push in fs. Pushes that stay the same
// keep their connections.
func (s *Splitter) Change(fs *flag.FlagSet) {
	s.env.Rules.Store(httprule.Of(fs))
	s.changeLadders(func(c *ladderConfig) { c.configured = fs.Lookup("abr").Value.String() })
	if s.CanTimeshift() {
		s.env.Feeds.SetTimeshiftRules(timeshiftRules(fs))
		s.setExportRules(fs.Lookup("timeshift.export").Value.String())
	}
	s.servers.Pushes.SetConfigured(pushRules(fs))
}

// SetStoredPushes replaces the pushes of the admin API, by ID. When it returns, those that are gone have disconnected.
func (s *Splitter) SetStoredPushes(all map[string]stream.PushConfig) { s.servers.Pushes.SetStored(all) }

// CheckPush returns an error unless SetStoredPushes could add or replace a push. The error contains no stream key.
func (s *Splitter) CheckPush(id string, c stream.PushConfig) error {
	return s.servers.Pushes.Check(id, c)
}

// Pushes describes the pushes as this edge sees them. They are not summarized yet.
func (s *Splitter) Pushes() []stream.Push { return s.servers.Pushes.List() }

// CheckPaths reports the pushes, fallbacks and ladders in fs whose streams can never exist. canPull reports whether a
// source or an origin may have the stream at a path, or below one that ends in "/*". isPublic says that publishers need
// no credentials.
func CheckPaths(
	fs *flag.FlagSet, library *VODLibrary, canPull func(path string) bool, isPublic bool,
) (warnings []string, err error) {
	rules, _ := publish.ParseRules(fs.Lookup("publish").Value.String())
	published, ladders := rules.Index(), ladderRules(fs)
	canExist := func(path string) bool {
		_, channel := library.Channel(path)
		return channel != nil || canPull(path) || published.Accepts(path) || ladders.Members(path) != nil
	}
	var errs []error
	for _, path := range ladders.Ladders {
		for _, m := range ladders.Members(path) {
			if !strings.Contains(m, "*") && !canExist(m) {
				errs = append(errs, fmt.Errorf("-abr %s=...: %s is not a source, channel or published path", path, m))
			}
		}
	}
	for _, r := range rules {
		if r.Fallback != "" && !canExist(library.LoopOf(r.Fallback)) {
			errs = append(errs, fmt.Errorf(
				"-publish %s: the fallback %s is not a VOD asset, source, channel or published path",
				r.Prefix, r.Fallback))
		}
	}
	for _, r := range pushRules(fs) {
		name := fmt.Sprintf("-push %s=%s", r.Path, r.Target)
		isPublished := published.Accepts(r.Path) || r.IsWildcard() && published.Overlaps(path.Dir(r.Path))
		switch {
		case isPublished && isPublic && r.IsWildcard():
			warnings = append(warnings, name+": anyone may publish below this path, and so to that server; require "+
				"credentials with -admission.users, -admission.keys, -admission.jwt or -admission.hook")
		case isPublished, !r.IsWildcard() && slices.ContainsFunc(ladders.Members(r.Path), published.Accepts):
		case r.PublishedOnly:
			errs = append(errs, errors.New(name+": it waits for an encoder, but -publish lacks this path"))
		case !canExist(r.Path):
			errs = append(errs, errors.New(name+": no source, channel or published stream can have this path"))
		}
	}
	return slices.Compact(warnings), errors.Join(errs...)
}
