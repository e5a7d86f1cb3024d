package vod

import (
	"path/filepath"

	"weir/proxy/config/pathrule"
)

// relativeName returns the name of a file or directory within the folder, or false if it is outside.
func (d localFolder) relativeName(file string) (string, bool) {
	abs, err := filepath.Abs(file)
	if err != nil {
		return "", false
	}
	name, err := filepath.Rel(string(d), abs)
	return filepath.ToSlash(name), err == nil && filepath.IsLocal(name)
}

// receivesExports reports whether time-shift exports are written to the mount's folder, or below it.
func (m *mount) receivesExports() bool {
	for _, rule := range m.exports {
		if _, isInside := m.folder.relativeName(rule.Dir); isInside {
			return true
		}
	}
	return false
}

// PathOfFile returns the path of the asset that plays a local file, or "" if no mount has the file.
func (l *Library) PathOfFile(file string) string {
	for _, m := range l.mounts {
		if m.folder == "" {
			continue
		}
		name, isInside := m.folder.relativeName(file)
		wildcard, matches := pathrule.Glob("/" + nameOf(m.urls[0])).Match("/" + name)
		if isInside && matches {
			return m.pathPrefix + wildcard + m.pathSuffix
		}
	}
	return ""
}
