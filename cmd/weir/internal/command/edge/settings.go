package edge

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"weir/proxy/sys/textfile"
	"weir/proxy/traffic/roster"
)

// sharedSettings holds the settings that must be the same at all edges of a cluster, by flag.
type sharedSettings struct {
	values   roster.Settings
	keyFiles map[string]string // their paths, which may differ; the files are reloaded on their own
}

// recordSharedSettings stores the shared settings that are in effect once c is applied. r.mu must be held.
func (r *configReloader) recordSharedSettings(c *Config) {
	value := func(name string) string { return r.effective[name].flag.Value.String() }
	s := &sharedSettings{values: roster.Settings{}, keyFiles: map[string]string{}}
	var rules, origins []string
	for _, rule := range c.rules.All() {
		rules = append(rules, rule.String())
	}
	s.values["rule"] = digestOfSet(rules)
	if value("cluster.share") != "off" { // otherwise each edge may have origins of its own
		for _, origin := range c.Origins.Origins {
			origins = append(origins, normalizeOrigin(origin))
		}
		s.values["origin"] = digestOfSet(origins)
	}
	for _, name := range []string{"admission.keys", "admission.jwt", "cluster.key-file"} {
		if path := value(name); path == "" || strings.Contains(path, "://") {
			s.values[name] = digestOfSet([]string{path})
		} else {
			s.keyFiles[name] = path
		}
	}
	r.sharedSettings.Store(s)
}

// localOriginOptions do not affect what an origin serves, or name local files. Each edge may have its own.
var localOriginOptions = []string{"weight", "backup", "max", "probe", "proxy", "ca"}

// normalizeOrigin returns an -origin with its options in order, and without the local ones.
func normalizeOrigin(origin string) string {
	url, list, _ := strings.Cut(origin, "#")
	options := slices.DeleteFunc(strings.Split(list, ","), func(option string) bool {
		name, _, _ := strings.Cut(option, "=")
		return name == "" || slices.Contains(localOriginOptions, name)
	})
	slices.Sort(options)
	return strings.TrimSuffix(url, "/") + "#" + strings.Join(options, ",")
}

// digests reads the key files, and returns the digests of all settings. An unreadable file has an alert of its own.
func (s *sharedSettings) digests() roster.Settings {
	all := maps.Clone(s.values)
	for name, path := range s.keyFiles {
		if text, err := textfile.ReadFile(path, textfile.SmallLimit); err == nil {
			all[name] = digestOfSet(keyLines(string(textfile.Clean(text))))
		}
	}
	return all
}

// keyLines returns the lines of a key file without comments and extra white space.
func keyLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(" "+strings.Join(strings.Fields(line), " "), " #")
		if strings.TrimSpace(line) != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// digestOfSet hashes items regardless of their order. Only other edges get the result, over TLS.
func digestOfSet(items []string) uint64 {
	sum := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(items)), "\n")))
	return binary.BigEndian.Uint64(sum[:])
}
