//go:build e2e

package edge

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// Each name that the changelog lists as removed is an error that points there, and its replacement is a flag.
func TestRemovedFlagNamesPointToChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../../../../CHANGELOG.md")
	proxytest.Must(t, err)
	rows := regexp.MustCompile("(?m)^\\| `-(\\S+)` \\| `-(\\S+)` \\|$").FindAllStringSubmatch(string(changelog), -1)
	if len(rows) < 32 {
		t.Fatalf("the changelog maps %d flags, want 32", len(rows))
	}
	for _, row := range rows {
		removed, current := row[1], row[2]
		check := func(form string, err error) {
			t.Helper()
			if err == nil || strings.Count(err.Error(), "CHANGELOG.md") != 1 {
				t.Errorf("%s as %s: %v", removed, form, err)
			}
		}
		c := NewConfig("weir")
		if c.Flags.Lookup(current) == nil {
			t.Errorf("the changelog recommends the unknown flag -%s", current)
		}
		check("a flag", c.Parse([]string{"-" + removed, "1"}))
		variable := "WEIR_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(removed))
		check("a variable", c.ValidateEnv([]string{variable + "=1"}))
		section, key, _ := strings.Cut(removed, ".")
		for _, text := range []string{
			removed + ": 1", variable + ": 1", section + ": {" + key + ": 1}", section + ": [{" + key + ": 1}]",
			removed + ": {/a: {url: 'rtsp://a'}, /b: 'rtsp://b'}",
		} {
			_, err := parseConfigText(t, text)
			check(text, err)
		}
	}
}

func TestUnknownFrontVariableIsError(t *testing.T) {
	c := NewConfig("weir")
	err := c.ValidateEnv([]string{"WEIR_FRONT_TRUSTED=10.0.0.1"})
	if err == nil || !strings.Contains(err.Error(), "CHANGELOG.md") {
		t.Errorf("got %v, want an error that points to the changelog", err)
	}
	proxytest.Must(t, c.ValidateEnv([]string{
		"WEIR_FRONT_PUBLIC_ADDRESS=example.com", "WEIR_FRONT_FORWARDED=", "WEIR_FRONT_SERVICE_HOST=10.0.0.1",
	}))
}
