package edge

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/traffic/httprule"
)

// validateCredentialRules rejects the rules whose option credential covers a path that is open to everyone.
func (c *Config) validateCredentialRules() error {
	var rules, paths []string
	for _, r := range c.rules.All() {
		if open := c.unguardedPath(r); open != "" {
			rules = append(rules, r.Path)
			paths = append(paths, open)
		}
	}
	if rules == nil {
		return nil
	}
	return unguardedError(strings.Join(rules, ", "), strings.Join(paths, ", "))
}

// validateSourcePath is like validateCredentialRules for one source of the admin API.
func (c *Config) validateSourcePath(path string) error {
	for _, r := range c.rules.AppendMatches(nil, path) {
		if c.isOnlyGuard(r, path) {
			return unguardedError(r.Path, path)
		}
	}
	return nil
}

func unguardedError(rules, paths string) error {
	return fmt.Errorf("-rule %s: credential does not guard %s, since no origin checks the viewers of a source or a "+
		"folder; use -admission.keys or -admission.hook, or set credential=off there", rules, paths)
}

// credentialWarnings describes the rules whose option credential does not reach an origin.
func (c *Config) credentialWarnings() (all []string) {
	own := c.tokenParameters()
	for _, r := range c.rules.All() {
		declared := httprule.Chain{r}.Credentials()
		if declared == nil {
			continue
		}
		if i := slices.IndexFunc(own, declared.Parameters.Has); i >= 0 {
			all = append(all, fmt.Sprintf("-rule %s: the origin never gets the credential %s, since Weir takes that "+
				"parameter for its own tokens; name another in -admission.tokens", r.Path, own[i]))
		}
	}
	return all
}

// tokenParameters returns the query parameters that admission control removes.
func (c *Config) tokenParameters() []string {
	a := c.Admission
	if a.Keys+a.JWT+a.Users+a.Hook+a.PublishHook+c.Front.ClientCA == "" {
		return nil
	}
	return (&credentials.Options{Tokens: a.Tokens}).TokenParameters()
}

// unguardedPath returns a path of a source or a folder that only the option credential of r restricts, or "".
func (c *Config) unguardedPath(r *httprule.Rule) string {
	if (httprule.Chain{r}).Credentials() == nil {
		return ""
	}
	paths, prefixes := slices.Collect(maps.Keys(sourceTargets(*c.Origins))), c.uncheckedPrefixes()
	for prefix, isUnchecked := range prefixes.All() {
		if isUnchecked {
			paths = append(paths, prefix.String(), patternBelow(r.Path, prefix.String()))
		}
	}
	if isUnchecked, _ := prefixes.Lookup(r.Path); isUnchecked {
		paths = append(paths, r.Path)
	}
	slices.Sort(paths)
	for _, p := range paths {
		if c.isOnlyGuard(r, p) {
			return p
		}
	}
	return ""
}

// patternBelow returns a path in a folder that a pattern with a * matches, if there is one, and otherwise the folder.
func patternBelow(pattern, folder string) string {
	before, after, isPattern := strings.Cut(pattern, "*")
	if !isPattern || !strings.HasPrefix(folder, before) {
		return folder
	}
	return path.Join(folder, "*"+after)
}

// isOnlyGuard reports whether the option credential of r applies to a path, and nothing else restricts that.
func (c *Config) isOnlyGuard(r *httprule.Rule, path string) bool {
	declared, rules := httprule.Chain{r}.Credentials(), c.rules.AppendMatches(nil, path)
	if declared == nil || rules.Credentials() != declared {
		return false
	}
	return !rules.Denies() && !c.admissionGuards(r.Path)
}

// admissionGuards reports whether admission control restricts who may watch at a path. An -admission.anonymous further
// down does not count: it exempts that part on purpose.
func (c *Config) admissionGuards(at string) bool {
	a := c.Admission
	if len(a.Allow) > 0 {
		return true
	}
	isOpen := len(a.AnonymousFrom) == 0 && slices.ContainsFunc(a.Anonymous, func(prefix string) bool {
		clean, _ := proxy.CleanPath(prefix) // Validate reports it
		_, covers := pathrule.Prefix(clean).Match(at)
		return covers
	})
	return a.Keys+a.JWT+a.Users+a.Hook+c.Front.ClientCA != "" && !isOpen
}

// uncheckedPrefixes has true for the paths of folders and channel lists, and false for those of other HTTP origins.
func (c *Config) uncheckedPrefixes() (t pathrule.Table[bool]) {
	for prefix, folders := range c.Origins.Folders() {
		t.Set(pathrule.Prefix(prefix), folders != nil)
	}
	for _, entry := range slices.Concat(c.vod.Mounts, []string(*c.lists)) {
		pattern, target, _ := strings.Cut(entry, "=")
		prefix, _, _ := strings.Cut(pattern, "*")
		isAtOrigin := strings.HasPrefix(target, "http") || strings.HasPrefix(target, "/") && !c.vod.LocalPaths
		if !isAtOrigin || slices.Contains(*c.lists, entry) {
			t.Set(pathrule.Prefix(path.Clean(prefix)), true)
		}
	}
	return t
}
