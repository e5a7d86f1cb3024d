package catalog

import (
	"strings"
	"testing"

	"weir/passthrough/report"
	"weir/proxy/proxytest"
)

func TestInvalidFolders(t *testing.T) {
	file := "file://" + proxytest.File(t, "a.html", nil)
	for raw, want := range map[string]string{
		"file://srv/www": "absolute path", "file:www": "absolute path", "file://": "absolute path",
		"file:///a?b": "%3F", "file:///a%": "%25", "/srv/www": "file:// is missing", file: "is a file",
		"file:///a#writes": "file:///a: writes: not valid for a folder", "file:///a#probe=tcp": "not valid for a folder",
		"file:///a#strip": "needs a prefix", "file:///a file:///a/": "given twice",
	} {
		if _, err := ParseOrigins(strings.Fields(raw)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", raw, err, want)
		}
	}
}

// Agents report origins, and the API adds sources.
func TestOnlyTheConfigurationAddsFolders(t *testing.T) {
	dir := t.TempDir()
	for _, raw := range []string{"file://" + dir, "FILE://" + dir, "file://127.0.0.1:80" + dir} {
		if _, err := ParseDiscovered(report.DiscoveredOrigin{URL: raw}); err == nil {
			t.Errorf("an agent can add %s", raw)
		}
		if all, err := ParseSources([]string{"/a=" + raw}); err == nil && all[0].IsHTTP() {
			t.Errorf("a source can serve %s", raw)
		}
	}
}
