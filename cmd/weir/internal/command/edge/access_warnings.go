package edge

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"weir/admission/credentials"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/osfile"
	"weir/proxy/traffic/httprule"
)

// credentialWarnings describes the rules whose option credential does not reach an origin.
func (c *Config) credentialWarnings() (all []string) {
	for _, r := range c.rules.All() {
		declared := httprule.Chain{r}.Credentials()
		if declared == nil {
			continue
		}
		if open := c.uncheckedPath(r); open != "" {
			all = append(all, fmt.Sprintf("-rule %s: credential does not guard %s, since no origin checks the viewers "+
				"of a source or a folder; use -admission.keys or -admission.hook, or set credential=off there",
				r.Path, open))
		}
		own := c.tokenParameters()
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

// uncheckedPath returns a path of a source or a folder to which the option credential of r applies, or "".
func (c *Config) uncheckedPath(r *httprule.Rule) string {
	paths, prefixes := slices.Collect(maps.Keys(sourceTargets(*c.Origins))), c.uncheckedPrefixes()
	for prefix, isUnchecked := range prefixes.All() {
		if isUnchecked {
			paths = append(paths, prefix.String())
		}
	}
	if isUnchecked, _ := prefixes.Lookup(r.Path); isUnchecked {
		paths = append(paths, r.Path)
	}
	slices.Sort(paths)
	declared := httprule.Chain{r}.Credentials()
	for _, p := range paths {
		if c.rules.AppendMatches(nil, p).Credentials() == declared {
			return p
		}
	}
	return ""
}

// uncheckedPrefixes has true for the paths of folders and channel lists, and false for those of other HTTP origins.
func (c *Config) uncheckedPrefixes() (t pathrule.Table[bool]) {
	for prefix, folders := range c.Origins.Folders() {
		t.Set(pathrule.Prefix(prefix), folders != nil)
	}
	for _, entry := range slices.Concat(c.vod.Titles, []string(*c.lists)) {
		pattern, target, _ := strings.Cut(entry, "=")
		prefix, _, _ := strings.Cut(pattern, "*")
		isAtOrigin := strings.HasPrefix(target, "http") || strings.HasPrefix(target, "/") && !c.vod.LocalPaths
		if !isAtOrigin || slices.Contains(*c.lists, entry) {
			t.Set(pathrule.Prefix(path.Clean(prefix)), true)
		}
	}
	return t
}

// secretFlags name the files and directories that may hold keys or passwords.
var secretFlags = []string{
	"admission.keys", "admission.users", "admission.jwt", "cluster.key-file", "tls.key", "tls.acme-dir", "config",
	"splitter.source-file",
}

// servedSecretWarnings describes the files of secretFlags that a file:// origin serves.
func (c *Config) servedSecretWarnings() (all []string) {
	folders := slices.Concat(slices.Collect(maps.Values(c.Origins.Folders()))...)
	for _, name := range secretFlags {
		file := c.Flags.Lookup(name).Value.String()
		serves := func(folder string) bool {
			relative, err := filepath.Rel(realPath(folder), realPath(file))
			return err == nil && !osfile.IsHidden(filepath.ToSlash(relative))
		}
		if file != "" && slices.ContainsFunc(folders, serves) {
			all = append(all, fmt.Sprintf("-%s %s is in the folder of a file:// origin, which serves it to viewers; "+
				"move it out of that folder", name, file))
		}
	}
	return all
}

// realPath returns the absolute path of a file without symbolic links, or "" if it does not exist.
func realPath(name string) string {
	name, _ = filepath.Abs(name)
	name, _ = filepath.EvalSymlinks(name)
	return name
}
